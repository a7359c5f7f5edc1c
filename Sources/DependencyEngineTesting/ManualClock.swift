public import DependencyEngine
import HoldfastUtilities

/// A clock that moves only when `advance(by:)` is called. Tests of delays and deadlines therefore need no real time.
///
/// Pass it to `withEngine` or `Engine(clock:)`. It can be used from any task.
public final class ManualClock: CallingClock, Sendable {
    /// A time of this clock.
    public struct Instant: InstantProtocol {
        /// How far the clock has been advanced since it was created.
        public var offset = Duration.zero

        /// Returns the instant that is `duration` later.
        public func advanced(by duration: Duration) -> Instant { Instant(offset: self.offset + duration) }
        /// Returns the time until `other`.
        public func duration(to other: Instant) -> Duration { other.offset - self.offset }
        /// Whether `left` is earlier.
        public static func < (left: Instant, right: Instant) -> Bool { left.offset < right.offset }
    }

    private struct Sleeper {
        let deadline: Instant
        let continuation: CheckedContinuation<Void, any Error>
    }

    private struct Call {
        let deadline: Instant
        let body: @Sendable () -> Void
    }

    /// A task that waits in `sleepers(atLeast:)`.
    private struct Observer {
        let count: Int
        let continuation: CheckedContinuation<Void, Never>
    }

    private struct State {
        var now = Instant()
        var sleepers: [UInt64: Sleeper] = [:]
        /// The timers of engines.
        var calls: [UInt64: Call] = [:]
        var observers: [UInt64: Observer] = [:]
        var lastID: UInt64 = 0

        mutating func makeID() -> UInt64 {
            self.lastID += 1
            return self.lastID
        }
    }

    private let state = Locked(State())

    /// Creates a clock at zero.
    public init() {}

    /// The current time.
    public var now: Instant { self.state.withLock { $0.now } }
    /// One nanosecond.
    public var minimumResolution: Duration { .nanoseconds(1) }
    /// The number of tasks that currently sleep on this clock. The timers of an engine are not counted.
    public var sleepers: Int { self.state.withLock { $0.sleepers.count } }

    /// Waits until at least `count` tasks sleep on this clock. Throws an error after `limit`, which is
    /// real time.
    ///
    /// Call this before `advance(by:)` if the tested code sleeps *for* a duration. Otherwise, the clock could move
    /// before the code begins to sleep, and the code would sleep too long.
    public func sleepers(atLeast count: Int, within limit: Duration = .seconds(45)) async throws {
        guard self.sleepers < count else { return }
        try await withThrowingTaskGroup { group in
            group.addTask { await self.waitForSleepers(count) }
            group.addTask {
                try await Task.sleep(for: limit)
                throw TestTimeout(
                    "\(self.sleepers) of \(count) tasks sleep on this clock; workers must sleep with context.clock"
                )
            }
            try await group.next()
            group.cancelAll()
        }
        try Task.checkCancellation()
    }

    private func waitForSleepers(_ count: Int) async {
        let id = self.state.withLock { $0.makeID() }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isDone = self.state.withLock { state -> Bool in
                    // If the task is cancelled after this check, the cancellation handler finds the stored observer and
                    // resumes the task.
                    if state.sleepers.count >= count || Task.isCancelled { return true }
                    state.observers[id] = Observer(count: count, continuation: continuation)
                    return false
                }
                if isDone { continuation.resume() }
            }
        } onCancel: {
            self.state.withLock { $0.observers.removeValue(forKey: id) }?.continuation.resume()
        }
    }

    /// Returns when the clock has reached `deadline`. Throws `CancellationError` if the current task is cancelled.
    public func sleep(until deadline: Instant, tolerance: Duration? = nil) async throws {
        let id = self.state.withLock { $0.makeID() }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                let (result, observers) = self.state.withLock { state -> (Result<Void, any Error>?, [Observer]) in
                    if Task.isCancelled { return (.failure(CancellationError()), []) }
                    if deadline <= state.now { return (.success(()), []) }
                    state.sleepers[id] = Sleeper(deadline: deadline, continuation: continuation)
                    let due = state.observers.filter { $0.value.count <= state.sleepers.count }
                    for id in due.keys { state.observers[id] = nil }
                    return (nil, Array(due.values))
                }
                if let result { continuation.resume(with: result) }
                for observer in observers { observer.continuation.resume() }
            }
        } onCancel: {
            let sleeper = self.state.withLock { $0.sleepers.removeValue(forKey: id) }
            sleeper?.continuation.resume(throwing: CancellationError())
        }
    }

    package func call(at deadline: Instant, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let (id, isDue) = self.state.withLock { state -> (UInt64, Bool) in
            let id = state.makeID()
            if deadline > state.now { state.calls[id] = Call(deadline: deadline, body: body) }
            return (id, deadline <= state.now)
        }
        if isDue { body() }
        return { _ = self.state.withLock { $0.calls.removeValue(forKey: id) } }
    }

    /// Moves the clock forward. Wakes all tasks whose deadline has passed, and fires the timers of engines, earliest
    /// first.
    public func advance(by duration: Duration) {
        let (sleepers, calls) = self.state.withLock { state -> ([Sleeper], [Call]) in
            let now = state.now.advanced(by: duration)
            state.now = now
            let sleepers = state.sleepers.filter { $0.value.deadline <= now }
            for id in sleepers.keys { state.sleepers[id] = nil }
            let calls = state.calls.filter { $0.value.deadline <= now }
            for id in calls.keys { state.calls[id] = nil }
            return (
                sleepers.values.sorted { $0.deadline < $1.deadline }, calls.values.sorted { $0.deadline < $1.deadline }
            )
        }
        for call in calls { call.body() }
        for sleeper in sleepers { sleeper.continuation.resume() }
    }
}
