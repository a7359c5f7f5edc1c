import HoldfastUtilities

/// The time for which a host whose service has failed gives up its priority. Equal candidates take turns, so the healthy ones go first.
package struct FailurePenalty: Sendable {
    private static let backoff = ExponentialBackoff(first: .seconds(15), longest: .seconds(3_600))

    package let end: ContinuousClock.Instant

    /// Creates a penalty that begins now.
    init(failures: Int, limit: Duration? = nil) {
        let time = Self.time(afterFailures: failures)
        self.end = .now + min(time, limit ?? time)
    }

    /// The time doubles with each failure in a row.
    static func time(afterFailures count: Int) -> Duration {
        count > 0 ? Self.backoff.delay(afterFailures: count, random: 1) : .zero
    }
}
