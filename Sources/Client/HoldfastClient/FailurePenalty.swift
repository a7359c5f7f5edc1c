import HoldfastUtilities

/// The period in which a host competes for a lease without its priority, because its service has failed. Candidates
/// with equal priority get the lease in the order of their arrival, so the healthy hosts that already wait get the
/// lease first.
package struct FailurePenalty: Sendable {
    private static let backoff = ExponentialBackoff(first: .seconds(15), longest: .seconds(3_600))

    package let end: ContinuousClock.Instant

    /// Creates a penalty that begins now.
    init(failures: Int, limit: Duration? = nil) {
        let time = Self.time(afterFailures: failures)
        self.end = .now + min(time, limit ?? time)
    }

    /// Returns the length of the penalty after `count` failures in a row. It doubles with each failure.
    static func time(afterFailures count: Int) -> Duration {
        count > 0 ? Self.backoff.delay(afterFailures: count, random: 1) : .zero
    }
}
