/// Returns whether an account may use more of a shared capacity, such as a queue. The account already uses `own` units,
/// and `free` units are unused.
///
/// An account may use up to `factor` times as much as is still free. With the default of 3, a single account can fill
/// three quarters of the capacity. Several busy accounts get equal parts, and always leave some capacity for others.
/// This is the "dynamic threshold" of Choudhury and Hahne (1998).
package func isWithinFairShare(_ own: Int, free: Int, factor: Int = 3) -> Bool { own < factor * free }

/// Counts how much of a shared capacity, such as a queue, each account uses.
package struct AccountUsage: Sendable {
    private var amounts: [UInt64: Int] = [:]
    package private(set) var total = 0

    package init() {}

    package subscript(account: UInt64) -> Int { self.amounts[account] ?? 0 }

    /// Returns whether the account is still below its fair share of `capacity`, and so may use more; see
    /// `isWithinFairShare`.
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
