package import DependencyEngine
package import HoldfastUtilities

/// The engine's clock, with times that count from the boot of the machine. Workers pass such deadlines to Raft and to
/// event loops.
package struct EngineUptimeClock: UptimeClock {
    fileprivate let clock: EngineClock

    package var now: Uptime { self.clock.isReal ? .sinceBoot() : self.clock.now.offset }

    package func sleep(until instant: Uptime) async throws { try await self.clock.sleep(for: instant - self.now) }
}

extension UptimeClock where Self == EngineUptimeClock {
    /// The clock of the engine that runs the current start function.
    package static var engine: EngineUptimeClock { EngineUptimeClock(clock: .current) }
}

extension UptimeClock {
    /// Returns the time of the next poll. Workers with the same interval get the same time, so the process wakes once.
    package func nextPoll(every interval: Duration) -> Uptime {
        // Controllers on one host poll at different moments.
        let phase: Duration = (self as? EngineUptimeClock)?.clock.isReal == true ? pollPhase : .zero
        return interval * ((self.now + phase).wholeMilliseconds / interval.wholeMilliseconds + 1) - phase
    }
}

private let pollPhase: Duration = .milliseconds(Int.random(in: 0..<1_000))

extension EngineClock {
    /// Sleeps for at most `interval`. All workers of a controller that poll use this, so that it wakes only once.
    package func sleepUntilPoll(every interval: Duration = .seconds(1)) async throws {
        let clock: EngineUptimeClock = .init(clock: self)
        try await clock.sleep(until: clock.nextPoll(every: interval))
    }
}
