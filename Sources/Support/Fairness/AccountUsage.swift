/// Whether an account that uses `own` units of a shared space may use more, if `free` units are left.
///
/// An account may use `factor` times the free space. By default, one account can thus fill three quarters of the space.
/// Several busy accounts get equal parts, and always leave some space for others. This is the "dynamic threshold" of
/// Choudhury and Hahne (1998).
package func isWithinFairShare(_ own: Int, free: Int, factor: Int = 3) -> Bool { own < factor * free }

/// How much of something each account uses.
package struct AccountUsage: Sendable {
    private var amounts: [UInt64: Int] = [:]
    package private(set) var total = 0

    package init() {}

    package subscript(account: UInt64) -> Int { self.amounts[account] ?? 0 }

    /// Whether the account may use more of a space with this capacity; see `isWithinFairShare`.
    package func hasSpace(for account: UInt64, capacity: Int) -> Bool {
        isWithinFairShare(self[account], free: capacity - self.total)
    }

    /// Changes the usage of an account. A negative amount reduces it.
    package mutating func add(_ amount: Int, to account: UInt64) {
        let sum = self[account] + amount
        assert(sum >= 0)
        self.amounts[account] = sum == 0 ? nil : sum
        self.total += amount
    }

    package mutating func subtract(_ other: AccountUsage) {
        for (account, amount) in other.amounts { self.add(-amount, to: account) }
    }
}
