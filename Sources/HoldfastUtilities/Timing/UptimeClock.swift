/// The clock that workers use for deadlines and timers. Tests replace it with a clock that they control.
package protocol UptimeClock: Sendable {
    /// The time since boot, as `Duration.sinceBoot()` returns it.
    var now: Uptime { get }
    /// Waits until `instant`, or slightly longer.
    ///
    /// - Throws: `CancellationError` if the task is cancelled.
    func sleep(until instant: Uptime) async throws
}
