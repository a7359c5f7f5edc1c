/// The schedule of probes, which workers, program files and `lease run` share.
///
/// A probe receives its time limit, and returns nil if it succeeds, or else its problem. The functions throw if the task is cancelled.
package enum ProbeRules {
    // The defaults for external programs.
    package static let intervalSeconds = 2
    package static let readySeconds = 30
    package static let stopSeconds = 10
    package static let failureLimit = 3

    /// Repeats a probe until it succeeds. The time limit is the interval, but at least a second.
    package static func waitUntilReady(
        every interval: Duration,
        clock: some Clock<Duration>,
        probe: (Duration) async throws -> String?
    ) async throws {
        try await Self.repeating(every: interval, clock: clock) {
            try await probe(max(interval, .seconds(1))) == nil ? () : nil
        }
    }

    /// Repeats the probe of a ready service until it has failed too often in a row, and returns the reason. The time limit is the interval.
    package static func waitUntilStuck(
        every interval: Duration,
        failures: Int = Self.failureLimit,
        clock: some Clock<Duration>,
        probe: (Duration) async throws -> String?
    ) async throws -> String {
        var failuresInARow = 0
        return try await Self.repeating(every: interval, clock: clock) {
            let problem = try await probe(interval)
            failuresInARow = problem == nil ? 0 : failuresInARow + 1
            return failuresInARow < failures ? nil : problem.map { "its liveness probe fails: \($0)" }
        }
    }

    private static func repeating<Result>(
        every interval: Duration,
        clock: some Clock<Duration>,
        _ attempt: () async throws -> Result?
    ) async throws -> Result {
        while true {
            let next = clock.now.advanced(by: interval)
            let result = try await attempt()
            try Task.checkCancellation()
            if let result { return result }
            try await clock.sleep(until: next, tolerance: nil)
        }
    }
}
