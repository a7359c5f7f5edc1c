import HoldfastUtilities

/// The period after a failure of a service, in which the service's host competes for the lease without its priority.
/// Candidates with equal priority get the lease in the order of their arrival. So healthy hosts that are already
/// waiting get the lease before the host that has failed.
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
