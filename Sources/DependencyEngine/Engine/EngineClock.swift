import HoldfastUtilities

/// The clock of an engine. Its time begins when the engine is created.
///
/// Workers should use this clock instead of `Task.sleep`, for two reasons. A test can move its time forward, see
/// `ManualClock` of `DependencyEngineTesting`. And `Task.sleep` does not end while other code blocks all of Swift's
/// threads. An `EngineClock` can be used from any task.
public struct EngineClock: Clock {
    /// A time of this clock.
    public struct Instant: InstantProtocol {
        /// The time since the engine was created.
        public var offset: Duration

        /// Returns the instant that is `duration` later.
        public func advanced(by duration: Duration) -> Instant { Instant(offset: self.offset + duration) }
        /// Returns the time until `other`.
        public func duration(to other: Instant) -> Duration { other.offset - self.offset }
        /// Whether `left` is earlier.
        public static func < (left: Instant, right: Instant) -> Bool { left.offset < right.offset }
    }

    /// A clock with the real time, for code that has no `WorkerContext`.
    package static let real = EngineClock(ContinuousClock())

    /// The clock of the engine that runs the current start function or worker.
    @TaskLocal package static var current = EngineClock.real

    /// Whether this clock shows real time. If not, it is the clock of a test.
    package let isReal: Bool
    /// Whether the engine itself sleeps with this copy of the clock.
    private var isTimer = false
    private let unixTimeAtCreation: Double
    private let readTime: @Sendable () -> Duration
    private let sleepOfTest: @Sendable (_ until: Duration) async throws -> Void
    private let callOfTest: (@Sendable (_ at: Duration, @escaping @Sendable () -> Void) -> @Sendable () -> Void)?

    init(_ clock: any Clock<Duration>) {
        self.init(opening: clock)
    }

    private init<C: Clock>(opening clock: C) where C.Duration == Duration {
        let origin = clock.now
        self.isReal = clock is ContinuousClock || clock is SuspendingClock || (clock as? EngineClock)?.isReal == true
        self.readTime = { origin.duration(to: clock.now) }
        self.sleepOfTest = { try await clock.sleep(until: origin.advanced(by: $0), tolerance: nil) }
        self.unixTimeAtCreation = (clock as? any CallingClock)?.unixTime ?? currentUnixTime
        self.callOfTest = (clock as? any CallingClock).flatMap { Self.call(on: $0, since: origin) }
    }

    private static func call<C: CallingClock>(
        on clock: C,
        since origin: any Sendable
    ) -> (@Sendable (Duration, @escaping @Sendable () -> Void) -> @Sendable () -> Void)? {
        guard let origin = origin as? C.Instant else { return nil }
        return { clock.call(at: origin.advanced(by: $0), $1) }
    }

    /// The current time.
    public var now: Instant { Instant(offset: self.elapsed) }
    /// One nanosecond.
    public var minimumResolution: Duration { .nanoseconds(1) }
    /// The time since the engine was created.
    var elapsed: Duration { self.readTime() }

    /// The Unix time at which this clock showed zero. With the real time, it follows changes of the system's clock.
    private var origin: Double { self.isReal ? currentUnixTime - self.elapsed.inSeconds : self.unixTimeAtCreation }

    func unixTime(at offset: Duration) -> Double { self.origin + offset.inSeconds }

    /// Returns the offset of a date. Very distant dates are moved closer, so that they cause no overflow.
    func offset(ofUnixTime time: Double) -> Duration {
        let limit = Duration.longestDelay.inSeconds
        return .seconds(max(-limit, min(limit, time - self.origin)))
    }

    /// Returns when the clock has reached `deadline`. Throws `CancellationError` if the current task is cancelled.
    public func sleep(until deadline: Instant, tolerance: Duration? = nil) async throws {
        guard self.isReal else { return try await self.sleepInTest(until: deadline.offset) }
        try Task.checkCancellation()
        while self.elapsed < deadline.offset {
            let (end, wakeUp) = StopSignal.standalone()
            let call = self.call(at: deadline.offset, wakeUp)
            defer { call.cancel() }
            // This returns early if the task is cancelled.
            await end.wait()
            try Task.checkCancellation()
        }
    }

    @inline(never)
    private func sleepInTest(until deadline: Duration) async throws {
        try await SleepingTask.$isTimer.withValue(self.isTimer) {
            try await self.sleepOfTest(min(deadline, .longestDelay))
        }
    }

    /// A copy for the engine's own sleeps, which a test clock does not count as sleepers.
    var forTimers: EngineClock {
        var copy = self
        copy.isTimer = true
        return copy
    }

    /// Calls `body` when `deadline` has passed. `body` must not block.
    func call(at deadline: Duration, _ body: @escaping @Sendable () -> Void) -> DelayedCall {
        if self.isReal { return .timer(EngineThread.shared.call(after: deadline - self.elapsed, body)) }
        if let call = self.callOfTest { return .test(cancel: call(min(deadline, .longestDelay), body)) }
        return .task(
            Task.detached(executorPreference: WorkerThreads.shared) {
                do { try await self.sleepOfTest(min(deadline, .longestDelay)) } catch { return }
                body()
            }
        )
    }
}

/// A test clock that can call a function at a deadline. The engine uses such calls for its own timers, so these timers
/// do not count as tasks that sleep on the clock.
package protocol CallingClock: Clock where Duration == Swift.Duration {
    /// The date that the clock shows now. All engines with this clock agree on it.
    var unixTime: Double { get }

    /// Calls `body` when the clock has reached `deadline`.
    ///
    /// - Returns: A function that prevents the call.
    func call(at deadline: Instant, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void
}

extension EngineClock: CallingClock {
    package var unixTime: Double { self.unixTime(at: self.elapsed) }

    package func call(at deadline: Instant, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let call = self.call(at: deadline.offset, body)
        return { call.cancel() }
    }
}

/// A call that `EngineClock` makes later, unless it is cancelled before.
enum DelayedCall {
    case timer(TimerID)
    case test(cancel: @Sendable () -> Void)
    case task(Task<Void, Never>)

    func cancel() {
        switch self {
        case .timer(let timer): EngineThread.shared.cancel(timer)
        case .test(let cancel): cancel()
        case .task(let task): task.cancel()
        }
    }
}
