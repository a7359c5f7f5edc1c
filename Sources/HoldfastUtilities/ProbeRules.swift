/// Decides when to run probes, which check whether a service is ready or still works. Workers, external programs and
/// `holdfast lease run` all use these rules.
///
/// A probe is a closure that receives its time limit. It returns nil if the check succeeds, and otherwise a description
/// of the problem. The functions throw if the task is cancelled.
package enum ProbeRules {
    // The defaults for external programs.
    package static let defaultInterval = Duration.seconds(2)
    package static let failureLimit = 3

    private static let firstPause = Duration.milliseconds(50)

    /// Repeats a probe until it succeeds. Each attempt has `interval` as its time limit, but at least one second.
    ///
    /// The first attempts follow each other quickly, so that a fast start is noticed early. The pauses then grow with
    /// the elapsed time, until there is one attempt per `interval`.
    package static func waitUntilReady(
        every interval: Duration,
        clock: some Clock<Duration>,
        probe: (Duration) async throws -> String?
    ) async throws {
        let start = clock.now
        // Pause for at least as long as the probe took, so that a slow probe leaves processor time for the starting
        // service.
        func pause(afterProbe time: Duration) -> Duration {
            max(Self.firstPause, start.duration(to: clock.now) / 5, time)
        }
        try await Self.repeating(every: interval, longestPause: pause, clock: clock) {
            try await probe(max(interval, .seconds(1))) == nil ? () : nil
        }
    }

    /// Probes a ready service once per `interval` until the probe has failed `failures` times in a row. Then returns a
    /// description of the last failure. Each attempt has `interval` as its time limit.
    package static func waitUntilStuck(
        every interval: Duration,
        failures: Int = Self.failureLimit,
        clock: some Clock<Duration>,
        probe: (Duration) async throws -> String?
    ) async throws -> String {
        var failuresInARow = 0
        return try await Self.repeating(every: interval, longestPause: { _ in interval }, clock: clock) {
            let problem = try await probe(interval)
            failuresInARow = problem == nil ? 0 : failuresInARow + 1
            return failuresInARow < failures ? nil : problem.map { "its liveness probe fails: \($0)" }
        }
    }

    /// Repeats `attempt` until it returns a value. After each attempt, pauses for the time that `longestPause` returns
    /// for the attempt's duration. The pause is shortened if necessary, so that an attempt begins at least once per
    /// `interval`.
    private static func repeating<Result>(
        every interval: Duration,
        longestPause: (Duration) -> Duration,
        clock: some Clock<Duration>,
        _ attempt: () async throws -> Result?
    ) async throws -> Result {
        while true {
            let begin = clock.now
            let result = try await attempt()
            try Task.checkCancellation()
            if let result { return result }
            let time = begin.duration(to: clock.now)
            try await clock.sleep(until: begin.advanced(by: min(interval, time + longestPause(time))), tolerance: nil)
        }
    }
}
