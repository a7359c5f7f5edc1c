package import DependencyEngine
package import HoldfastUtilities

/// The engine's clock, with times that count from the boot of the machine. Workers pass such deadlines to Raft and to
/// event loops.
package struct EngineUptimeClock: UptimeClock {
    fileprivate let clock = EngineClock.current

    package var now: Uptime { self.clock.isReal ? .sinceBoot() : self.clock.now.offset }

    package func sleep(until instant: Uptime) async throws { try await self.clock.sleep(for: instant - self.now) }
}

extension UptimeClock where Self == EngineUptimeClock {
    /// The clock of the engine that runs the current start function.
    package static var engine: EngineUptimeClock { EngineUptimeClock() }
}

extension Uptime {
    /// Returns the next multiple of `interval`. Workers that poll at these times wake the process together.
    package func next(multipleOf interval: Duration) -> Uptime { interval * (Int(self / interval) + 1) }
}

extension EngineClock {
    /// Sleeps until the next whole second. All workers of a controller that poll use this, so that it wakes only once.
    package func sleepUntilNextSecond() async throws {
        let now: Uptime = self.isReal ? .sinceBoot() : self.now.offset
        try await self.sleep(for: now.next(multipleOf: .seconds(1)) - now)
    }
}
