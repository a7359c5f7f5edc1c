public import DependencyEngine
import HoldfastUtilities

/// A clock that moves only when the test calls `pass(_:patience:)` or `advance(by:)`. Tests of delays and deadlines
/// therefore need no real time.
///
/// Pass it to `withEngine` or `Engine(clock:)`. It can be used from any task.
public final class ManualClock: CallingClock, SteppingClock, Sendable {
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
        let task: SleepingTask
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
        var engines: [@Sendable @concurrent (Wakefulness) async -> Wakefulness?] = []
        /// The number of tasks outside workers that were woken, and do not sleep again yet.
        var awakeCount = 0
        /// The number of `sleepers` that the user's code has begun.
        var sleeperCount = 0

        mutating func add(_ sleeper: Sleeper, id: UInt64) {
            self.sleepers[id] = sleeper
            if sleeper.task.isUsers { self.sleeperCount += 1 }
            if !sleeper.task.countAwake(-1) { self.awakeCount = max(self.awakeCount - 1, 0) }
        }

        mutating func removeSleeper(_ id: UInt64) -> Sleeper? {
            guard let sleeper = self.sleepers.removeValue(forKey: id) else { return nil }
            if sleeper.task.isUsers { self.sleeperCount -= 1 }
            if !sleeper.task.countAwake(1) { self.awakeCount += 1 }
            return sleeper
        }

        mutating func makeID() -> UInt64 {
            self.lastID += 1
            return self.lastID
        }
    }

    private let state = Locked(State())
    private let unixTimeAtZero: Double = currentUnixTime

    package var unixTime: Double { self.unixTimeAtZero + self.now.offset.inSeconds }

    /// Creates a clock at zero.
    public init() {}

    /// The current time.
    public var now: Instant { self.state.withLock { $0.now } }
    /// One nanosecond.
    public var minimumResolution: Duration { .nanoseconds(1) }
    /// The number of tasks that currently sleep on this clock. The timers, checks and periodic workers of an engine
    /// are not counted.
    public var sleepers: Int { self.state.withLock { $0.sleeperCount } }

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
                    if state.sleeperCount >= count || Task.isCancelled { return true }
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
        let (id, task) = (self.state.withLock { $0.makeID() }, SleepingTask())
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                let (result, observers) = self.state.withLock { state -> (Result<Void, any Error>?, [Observer]) in
                    if Task.isCancelled { return (.failure(CancellationError()), []) }
                    if deadline <= state.now { return (.success(()), []) }
                    state.add(Sleeper(deadline: deadline, task: task, continuation: continuation), id: id)
                    let due = state.observers.filter { $0.value.count <= state.sleeperCount }
                    for id in due.keys { state.observers[id] = nil }
                    return (nil, Array(due.values))
                }
                if let result { continuation.resume(with: result) }
                for observer in observers { observer.continuation.resume() }
            }
        } onCancel: {
            let sleeper = self.state.withLock { $0.removeSleeper(id) }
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

    package func addEngine(check: @escaping @Sendable @concurrent (Wakefulness) async -> Wakefulness?) {
        self.state.withLock { $0.engines.append(check) }
    }

    /// Lets time pass from one deadline to the next. Before each step, and at the end, waits until the workers have
    /// done what is due. So a worker that sleeps for a minute between its rounds does 60 rounds in an hour.
    ///
    /// A worker has done what is due when it sleeps on this clock, waits for its stop or its next round, or has ended.
    ///
    /// - Parameters:
    ///   - duration: How far the clock moves.
    ///   - patience: The real time after which the clock moves on without a worker that does none of this, for example
    ///     because it is stuck. A ready worker that has never slept on this clock, such as a server, gets a tenth of
    ///     it.
    /// - Throws: `CancellationError`.
    public func pass(_ duration: Duration, patience: Duration = .seconds(5)) async throws {
        let end = self.now.advanced(by: duration)
        while true {
            try await self.waitForRest(patience: patience)
            let (now, next) = self.state.withLock { state in
                (state.now, (state.sleepers.values.map(\.deadline) + state.calls.values.map(\.deadline)).min())
            }
            guard now < end else { return }
            self.advance(by: now.duration(to: min(next ?? end, end)))
        }
    }

    private func waitForRest(patience: Duration) async throws {
        var (start, restingCount) = (ContinuousClock.now, 0)
        // One check is not enough, because a worker can wake another one that was already checked.
        while restingCount < 2 {
            try Task.checkCancellation()
            let waited = start.duration(to: .now)
            let excused: Wakefulness = waited >= patience ? .working : waited >= patience / 10 ? .unknown : .resting
            restingCount = await self.wakefulness(excusing: excused) == .resting ? restingCount + 1 : 0
            // Only the work that was in progress all the time is excused, and not the work that has followed it.
            if excused == .working, restingCount == 0 { start = .now }
            if restingCount == 0, waited > .milliseconds(1) { try await EngineClock.real.sleep(for: .milliseconds(1)) }
        }
    }

    private func wakefulness(excusing excused: Wakefulness) async -> Wakefulness {
        let (engines, awakeCount) = self.state.withLock { state in
            if excused >= .unknown { state.awakeCount = 0 }
            return (state.engines, state.awakeCount)
        }
        var result: Wakefulness = awakeCount > 0 ? .unknown : .resting
        for check in engines { result = max(result, await check(excused) ?? .resting) }
        return result
    }

    /// Moves the clock forward in one jump. Wakes all tasks whose deadline has passed, and fires the timers of engines,
    /// earliest first. A worker then sees the time as if its process had been suspended.
    public func advance(by duration: Duration) {
        let (sleepers, calls) = self.state.withLock { state -> ([Sleeper], [Call]) in
            let now = state.now.advanced(by: duration)
            state.now = now
            let sleepers = state.sleepers.filter { $0.value.deadline <= now }
            for id in sleepers.keys { _ = state.removeSleeper(id) }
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
