import HoldfastUtilities

/// The time for which a host whose service has failed gives up its priority. Equal candidates take turns, so the healthy ones go first.
package struct FailurePenalty: Sendable {
    private static let backoff = ExponentialBackoff(first: .seconds(15), longest: .seconds(3_600))

    package let end: ContinuousClock.Instant

    /// Creates a penalty that begins now.
    package init(failures: Int, limit: Duration? = nil) {
        let time = Self.time(afterFailures: failures)
        self.end = .now + min(time, limit ?? time)
    }

    /// The time doubles with each failure in a row.
    static func time(afterFailures count: Int) -> Duration {
        count > 0 ? Self.backoff.delay(afterFailures: count, random: 1) : .zero
    }

    /// Waits for a lease with `hold`: without a priority until the penalty ends, and then as `contender`.
    package func hold(
        as contender: Contender,
        until deadline: ContinuousClock.Instant? = nil,
        _ hold: (Contender, _ waiting: Duration?) async throws -> HeldLease
    ) async throws -> HeldLease {
        if contender.priority > 0, .now < self.end {
            var ordinary = contender
            (ordinary.priority, ordinary.requestsHandover) = (0, false)
            do {
                return try await hold(ordinary, min(self.end, deadline ?? self.end).timeLeft)
            } catch let error as LeaseClientError where error.code == .leaseHeld || error.mayEndLater {
                if let deadline, deadline <= max(self.end, .now) { throw error }
            }
        }
        return try await hold(contender, deadline?.timeLeft)
    }
}
