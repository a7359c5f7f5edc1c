/// The schedule of probes, which workers, program files and `lease run` share.
///
/// A probe receives its time limit, and returns nil if it succeeds, or else its problem. The functions throw if the
/// task is cancelled.
package enum ProbeRules {
    // The defaults for external programs.
    package static let defaultInterval = Duration.seconds(2)
    package static let failureLimit = 3

    private static let firstPause = Duration.milliseconds(50)

    /// Repeats a probe until it succeeds. The time limit is the interval, but at least a second.
    ///
    /// The pauses grow with the time that the start has taken, until the probes have their interval.
    package static func waitUntilReady(
        every interval: Duration,
        clock: some Clock<Duration>,
        probe: (Duration) async throws -> String?
    ) async throws {
        let start = clock.now
        // A slow probe gets an equally long pause, so that it leaves processor time to the service.
        func pause(afterProbe time: Duration) -> Duration {
            max(Self.firstPause, start.duration(to: clock.now) / 5, time)
        }
        try await Self.repeating(every: interval, longestPause: pause, clock: clock) {
            try await probe(max(interval, .seconds(1))) == nil ? () : nil
        }
    }

    /// Repeats the probe of a ready service until it has failed too often in a row, and returns the reason. The time
    /// limit is the interval.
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

    /// - Parameter longestPause: receives the time that an attempt has taken, and limits the pause after it.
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
