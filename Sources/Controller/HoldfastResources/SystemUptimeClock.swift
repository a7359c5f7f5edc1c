import DependencyEngine
package import Timing
package import Utilities

/// The machine's own clock. It also counts time during which the machine is suspended.
///
/// It sleeps on the engine's timers, which fire even while a plugin occupies all of Swift's threads.
package struct SystemUptimeClock: UptimeClock {
    package var now: Uptime { .sinceBoot() }

    package func sleep(until instant: Uptime) async throws { try await EngineClock.real.sleep(for: instant - self.now) }
}

extension UptimeClock where Self == SystemUptimeClock {
    package static var system: SystemUptimeClock { SystemUptimeClock() }
}
