import HoldfastFairness
import HoldfastLeases

/// Divides the replicas' space for results among the accounts. Otherwise one account could fill the space, and the
/// replicas would reject the operations of all accounts.
///
/// The replicated state does not record accounts. So the leader counts the operations that it has accepted, until their
/// results expire.
struct StoredResultShares: Sendable {
    private var usage = AccountUsage()
    /// The part of `usage` that expires in each second since boot.
    private var expiries: [Int: AccountUsage] = [:]
    private var second = 0

    /// Due operations are counted separately, so that an account's claims do not block its renewals.
    private static func key(_ account: AccountID, isDue: Bool) -> UInt64 { isDue ? ~account : account }

    /// Whether the account may store another result. Due operations may use much more space.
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
