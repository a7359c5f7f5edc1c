/// Divides the space for stored results among the accounts. Replicas store the result of each operation for some time,
/// to recognize retries. Without this division, one account could fill the space, and the replicas would reject the
/// operations of all accounts.
///
/// The replicated state does not record accounts. So the leader counts the operations that it has accepted, until their
/// results expire.
struct StoredResultShares: Sendable {
    private var usage = AccountUsage()
    /// How many results of each account expire in each second. The key is the second since boot.
    private var expiries: [Int: AccountUsage] = [:]
    private var second = 0

    /// Returns the key under which `usage` counts an account's stored results. Each account has two keys: one for its
    /// urgent operations (`Assessment.isDue`), and one for all others. So its claims do not use up the space for its
    /// renewals.
    private static func key(_ account: AccountID, isDue: Bool) -> UInt64 { isDue ? ~account : account }

    /// Whether the account is within its fair share and may store another result. `free` is how many more results all
    /// accounts together can store. Urgent operations (`isDue`) get a much larger share.
    func hasSpace(for account: AccountID, isDue: Bool, free: Int) -> Bool {
        let own = self.usage[Self.key(account, isDue: isDue)]
        return isDue ? isWithinFairShare(own, free: max(free, 64), factor: 64) : isWithinFairShare(own, free: free)
    }

    mutating func add(_ operation: QueuedOperation) {
        let key = Self.key(operation.account, isDue: operation.assessment.isDue)
        self.usage.add(1, to: key)
        self.expiries[self.second + operation.assessment.resultSeconds, default: AccountUsage()].add(
            1,
            to: key
        )
    }

    mutating func removeExpired(now: Double) {
        guard exchange(&self.second, with: Int(now)) != Int(now) else { return }
        for (second, expired) in self.expiries where second < self.second {
            self.usage.subtract(expired)
            self.expiries[second] = nil
        }
    }
}
