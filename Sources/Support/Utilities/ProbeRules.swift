/// Decides when a service that fails its probe must stop. Workers, plugins and `lease run` share these rules.
package struct ProbeRules: Sendable {
    // The defaults for external programs.
    package static let intervalSeconds = 2
    package static let readySeconds = 30
    package static let stopSeconds = 10
    package static let failureLimit = 3

    private let failureLimit: Int
    private var failuresInARow = 0

    package init(failureLimit: Int = Self.failureLimit) { self.failureLimit = failureLimit }

    /// The time limit for one probe of a service that is not ready yet. Afterwards, the interval itself is the limit.
    package static func timeLimitAtStart(interval: Duration) -> Duration { max(interval, .seconds(1)) }

    /// Records the result of a probe of a ready service. Returns the reason if the service must stop.
    package mutating func record(failure: String?) -> String? {
        self.failuresInARow = failure == nil ? 0 : self.failuresInARow + 1
        guard let failure, self.failuresInARow >= self.failureLimit else { return nil }
        return "its liveness probe fails: \(failure)"
    }
}
