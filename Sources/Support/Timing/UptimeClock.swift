package import Utilities

/// The clock that workers use for deadlines and timers. Tests replace it with a clock that they control.
package protocol UptimeClock: Sendable {
    /// The time since boot, as `Duration.sinceBoot()` returns it.
    var now: Uptime { get }
    /// Waits until `instant`, or slightly longer.
    ///
    /// - Throws: `CancellationError` if the task is cancelled.
    func sleep(until instant: Uptime) async throws
}

/// The machine's own clock. It also counts time during which the machine is suspended.
package struct SystemUptimeClock: UptimeClock {
    package init() {}

    package var now: Uptime { .sinceBoot() }

    package func sleep(until instant: Uptime) async throws {
        try await Task.sleep(for: max(instant - self.now, Duration.zero), clock: .continuous)
    }
}

extension UptimeClock where Self == SystemUptimeClock {
    package static var system: SystemUptimeClock { SystemUptimeClock() }
}
