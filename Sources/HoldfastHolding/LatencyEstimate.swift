package import HoldfastUtilities

/// How long the cluster takes to answer a client's operations.
package struct LatencyEstimate: Sendable {
    private var latest = (Duration.zero, Duration.zero)
    private var lastAnswer = Uptime.zero
    /// When the cluster last delivered the result of any operation.
    package private(set) var lastResult = Uptime.zero

    package init() {}

    /// Returns the shorter of the last two latencies, so that one stall does not count as a slow cluster. Returns zero
    /// if these measurements are outdated.
    package func usual(now: Uptime) -> Duration {
        now - self.lastAnswer < .seconds(30) ? min(self.latest.0, self.latest.1) : .zero
    }

    /// Records the time from an attempt to its answer. Ignores failures, because they can be time-outs. Also ignores
    /// the time of an attempt that was sent before the last recorded answer, so that one stall is not measured twice.
    package mutating func record(_ answer: LeaseHolding.Answer, sent: Uptime, now: Uptime) {
        if case .failed = answer { return }
        self.lastResult = now
        if sent >= self.lastAnswer { (self.latest, self.lastAnswer) = ((self.latest.1, now - sent), now) }
    }
}
