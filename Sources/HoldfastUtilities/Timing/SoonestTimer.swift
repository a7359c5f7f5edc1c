/// A single timer for many deadlines, armed for the earliest one. Thread-safe.
///
/// Use it for a state machine that is protected by a lock. After each change of the state machine, read its earliest
/// deadline, release the lock, and pass the deadline to `arm`.
///
/// If the state machine drops its earliest deadline, the timer still fires at that time. So the action must check which
/// deadlines have really passed. Then it must read the earliest remaining deadline and call `arm` again.
package final class SoonestTimer: Sendable {
    private struct State: Sendable {
        /// The time at which the current timer fires. `nil` if there is no timer.
        var armed: Uptime?
        var id: TimerID?
        /// Identifies the latest timer. When an older timer fires, it must not reset `armed`.
        var number: UInt64 = 0
    }

    private let timers: Timers
    private let state = Locked(State())

    package init(_ timers: Timers) { self.timers = timers }

    /// Schedules `action` for `instant`, unless a timer for that time or earlier is armed already. Does nothing if
    /// `instant` is `nil`.
    ///
    /// Do not call this while holding a lock that `action` acquires. This would be a deadlock after `Timers.close()`,
    /// because this method then calls `action` itself.
    package func arm(_ instant: Uptime?, _ action: @escaping @Sendable () -> Void) {
        guard let instant else { return }
        let number = self.state.withLock { state -> UInt64? in
            guard state.armed.map({ instant < $0 }) ?? true else { return nil }
            state.armed = instant
            state.number += 1
            return state.number
        }
        guard let number else { return }
        let id = self.timers.schedule(at: instant) { [weak self] in
            self?.fired(number)
            action()
        }
        let unneeded = self.state.withLock { state -> TimerID? in
            // If another thread has armed an earlier timer in the meantime, cancel the timer of this call. Otherwise
            // cancel the timer that this call has replaced.
            guard state.number == number else { return id }
            defer { state.id = id }
            return state.id
        }
        if let unneeded { self.timers.cancel(unneeded) }
    }

    private func fired(_ number: UInt64) {
        self.state.withLock { if $0.number == number { $0.armed = nil } }
    }
}
