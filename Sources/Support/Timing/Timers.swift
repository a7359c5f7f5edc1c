import HeapModule
package import HoldfastUtilities

/// A collection of timers that share one task. Thread-safe.
///
/// Timers fire while `run()` is running. Their actions run on the task that called `run()`, one after the other, and
/// must not block. `close()` runs the remaining actions.
package final class Timers: Sendable {
    package struct ID: Hashable, Sendable {
        fileprivate var rawValue: UInt64
    }

    private struct Entry: Comparable, Sendable {
        var instant: Uptime
        var id: UInt64

        static func < (left: Self, right: Self) -> Bool { (left.instant, left.id) < (right.instant, right.id) }
    }

    private struct State: Sendable {
        var nextID: UInt64 = 0
        /// All timers, with the earliest first. A cancelled timer is removed when its time comes, or earlier if there
        /// are many cancelled timers.
        var order: Heap<Entry> = []
        var actions: [UInt64: @Sendable () -> Void] = [:]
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
        return self.state.withLock { state in
            !state.isFiring
                && !state.order.unordered.contains { $0.instant <= now && state.actions[$0.id] != nil }
        }
    }

    /// Calls `action` once at `instant` or soon after, unless the timer is cancelled. After `close()`, calls `action`
    /// immediately.
    @discardableResult
    package func schedule(at instant: Uptime, _ action: @escaping @Sendable () -> Void) -> ID {
        let (id, sleeper) = self.state.withLock { state -> (UInt64?, CheckedContinuation<Void, Never>?) in
            guard !state.isClosed else { return (nil, nil) }
            let id = state.nextID
            state.nextID += 1
            state.actions[id] = action
            state.order.insert(Entry(instant: instant, id: id))
            if let armed = state.armed, armed <= instant { return (id, nil) }
            return (id, state.takeSleeper())
        }
        sleeper?.resume()
        guard let id else {
            action()
            return ID(rawValue: .max)
        }
        return ID(rawValue: id)
    }

    /// Runs the actions of all remaining timers immediately, even if their time has not come. Timers that are scheduled
    /// later also run their action immediately. Call this after `run()` has returned.
    package func close() {
        let actions = self.state.withLock { state in
            state.isClosed = true
            state.order = []
            defer { state.actions = [:] }
            return state.actions
        }
        for (_, action) in actions.sorted(by: { $0.key < $1.key }) { action() }
    }

    /// Cancels a timer. If its time has already come, the action may still run.
    package func cancel(_ id: ID) {
        self.state.withLock { state in
            state.actions[id.rawValue] = nil
            guard state.order.count > 64 + 2 * state.actions.count else { return }
            state.order = Heap(state.order.unordered.filter { state.actions[$0.id] != nil })
        }
    }

    /// Runs the action of each timer when its time comes, until the task is cancelled.
    package func run() async {
        while !Task.isCancelled {
            for action in self.takeDue() { action() }
            let next = self.state.withLock { state in
                state.isFiring = false
                state.armed = state.order.min?.instant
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
            while let first = state.order.min, first.instant <= now {
                state.order.removeMin()
                if let action = state.actions.removeValue(forKey: first.id) { due.append(action) }
            }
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
                    if let first = state.order.min?.instant, instant.map({ first < $0 }) ?? true { return true }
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
