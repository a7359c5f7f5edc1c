package import HoldfastUtilities

/// Spreads the routine work and the retries of waiting contenders over time. This type has no side effects.
///
/// After a failure, all waiters of a program retry at once. Tens of thousands of them would occupy the client's thread, so that
/// extensions and handshakes time out, which causes further retries. To a `LeaseHolding`, the delay is the same as a late timer.
package struct WaiterPacing: Sendable {
    /// The time for one step of a waiter, with enough left over for the holders.
    private static let interval = Duration.microseconds(300)
    /// How many steps may run at the same time.
    private static let burst = 256

    private var nextTurn: Uptime?

    package init() {}

    /// Reserves the next turn, and returns how long the waiter must wait for it.
    package mutating func delay(now: Uptime) -> Duration {
        let earliest = now - Self.interval * Self.burst
        let turn = max(self.nextTurn ?? earliest, earliest) + Self.interval
        self.nextTurn = turn
        return max(turn - now, .zero)
    }
}
