/// A collection of timers that share one task. Thread-safe.
///
/// Timers fire while `run()` is running. Their actions run on the task that called `run()`, one after the other, and
/// must not block. `close()` runs the remaining actions.
package final class Timers: Sendable {
    private struct State: Sendable {
        var actions = TimerHeap<@Sendable () -> Void>()
        /// The time at which the task in `run()` wakes up. `nil` if it does not wait for a timer.
        var armed: Uptime?
        var sleeper: CheckedContinuation<Void, Never>?
        var isFiring = false
        var isClosed = false

        mutating func takeSleeper() -> CheckedContinuation<Void, Never>? {
            defer { self.sleeper = nil }
            return self.sleeper
        }
    }

    package let clock: any UptimeClock
    private let state = Locked(State())

    package init(clock: any UptimeClock) { self.clock = clock }

    package var count: Int { self.state.withLock { $0.actions.count } }

    /// True if no timer is due and no action is running.
    package var isSettled: Bool {
        let now = self.clock.now
        return self.state.withLock { state in !state.isFiring && state.actions.nextTime.map { $0 > now } ?? true }
    }

    /// Calls `action` once at `instant` or soon after, unless the timer is cancelled. After `close()`, calls `action`
    /// immediately.
    @discardableResult
    package func schedule(at instant: Uptime, _ action: @escaping @Sendable () -> Void) -> TimerID {
        let (id, sleeper, isClosed) = self.state.withLock { state in
            let isEarlier = state.armed.map { instant < $0 } ?? true
            let id = state.actions.insert(action, at: instant)
            if state.isClosed { state.actions.cancel(id) }
            return (id, isEarlier ? state.takeSleeper() : nil, state.isClosed)
        }
        sleeper?.resume()
        if isClosed { action() }
        return id
    }

    /// Runs the actions of all remaining timers immediately, even if their time has not come. Timers that are scheduled
    /// later also run their action immediately. Call this after `run()` has returned.
    package func close() {
        self.state.withLock { $0.isClosed = true }
        while let action = self.state.withLock({ $0.actions.cancel($0.actions.first?.id) }) { action() }
    }

    /// Cancels a timer. If its time has already come, the action may still run.
    package func cancel(_ id: TimerID) { _ = self.state.withLock { $0.actions.cancel(id) } }

    /// Runs the action of each timer when its time comes, until the task is cancelled.
    package func run() async {
        while !Task.isCancelled {
            for action in self.takeDue() { action() }
            let next = self.state.withLock { state in
                state.isFiring = false
                state.armed = state.actions.nextTime
                return state.armed
            }
            if let next, next <= self.clock.now { continue }
            await self.sleep(until: next)
        }
    }

    private func takeDue() -> [@Sendable () -> Void] {
        let now = self.clock.now
        return self.state.withLock { state in
            var due: [@Sendable () -> Void] = []
            while let action = state.actions.popDue(now: now) { due.append(action) }
            state.isFiring = !due.isEmpty
            return due
        }
    }

    /// Sleeps until `instant`, or without a time limit if it is `nil`. Returns earlier if an earlier timer is scheduled
    /// or the task is cancelled.
    private func sleep(until instant: Uptime?) async {
        await withTaskGroup(of: Void.self) { group in
            if let instant {
                group.addTask { try? await self.clock.sleep(until: instant) }
            }
            group.addTask { await self.waitForEarlier(than: instant) }
            await group.next()
            group.cancelAll()
        }
    }

    private func waitForEarlier(than instant: Uptime?) async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let resumeNow = self.state.withLock { state -> Bool in
                    if Task.isCancelled { return true }
                    // Return immediately if `schedule` has added an earlier timer since `instant` was determined.
                    // `schedule` could not wake this task, because `sleeper` was still `nil`.
                    if let first = state.actions.nextTime, instant.map({ first < $0 }) ?? true { return true }
                    state.sleeper = continuation
                    return false
                }
                if resumeNow { continuation.resume() }
            }
        } onCancel: {
            self.state.withLock { $0.takeSleeper() }?.resume()
        }
    }
}
