package import HoldfastUtilities

/// Limits how often a client repeats calls. This type has no side effects.
///
/// A client can send one retry for every ten calls that change leases, and one more for every second that passes.
/// Without this limit, retries would multiply the load when most calls fail because of overload. Up to 20 unused
/// retries are saved, which is usually enough for the failed calls during a change of leader.
package struct RetryBudget: Sendable {
    private static let reserve = 20.0

    private var retries = Self.reserve
    private var updated: Uptime?

    package init() {}

    /// Adds a tenth of a retry. Call this once for each call that changes leases.
    package mutating func addCall() { self.retries = min(self.retries + 0.1, Self.reserve) }

    /// Uses up one retry. Returns false if none is left.
    package mutating func spend(now: Uptime) -> Bool {
        if let updated = self.updated { self.retries = min(self.retries + (now - updated).inSeconds, Self.reserve) }
        self.updated = now
        guard self.retries >= 1 else { return false }
        self.retries -= 1
        return true
    }
}
