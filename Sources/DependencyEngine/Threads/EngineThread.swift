import HoldfastUtilities

/// The thread on which all engines of the process run, with their timers.
///
/// Workers never run on this thread. So an engine can answer, stop workers and keep its deadlines even while workers
/// block all other threads.
final class EngineThread: SerialExecutor {
    static let shared = EngineThread()

    /// The longest time for which the thread sleeps. Time in which the computer is suspended does not count towards a
    /// sleep, so timers can be late after a suspension. This limit keeps that delay short.
    private static let longestSleep = Duration.seconds(60)

    private enum Work {
        /// A part of a task that runs on an `Engine`.
        case job(UnownedJob)
        case call(@Sendable () -> Void)
    }

    private struct State {
        var thread: ThreadID?
        var isSleeping = false
        var work: [Work] = []
        var timers = TimerHeap<@Sendable () -> Void>()
    }

    private let state = Locked(State())
    private let wakeUp = MonotonicSemaphore()

    private init() {
        startThread(name: "engine") { self.run() }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.change { $0.work.append(.job(job)) }
    }

    /// Calls `body` on this thread, after the work that was added earlier.
    func call(_ body: @escaping @Sendable () -> Void) {
        self.change { $0.work.append(.call(body)) }
    }

    /// Calls `body` on this thread when `delay` has passed.
    ///
    /// - Returns: The id for `cancel`.
    func call(after delay: Duration, _ body: @escaping @Sendable () -> Void) -> TimerID {
        let now: Uptime = .sinceBoot()
        let time = now + min(delay, .longestDelay)
        // The thread wakes for an earlier timer anyway.
        let (timer, wakes): (TimerID, Bool) = self.state.withLock { state in
            let wakes: Bool = state.isSleeping && state.timers.nextTime.map { $0 <= now || time < $0 } ?? true
            if wakes { state.isSleeping = false }
            return (state.timers.insert(body, at: time), wakes)
        }
        if wakes { self.wakeUp.signal() }
        return timer
    }

    /// Prevents a delayed call. Has no effect if the call has already begun.
    func cancel(_ timer: TimerID) {
        // `withLock` returns the closure, so that it is destroyed only after the lock was released.
        _ = self.state.withLock { $0.timers.cancel(timer) }
    }

    func isIsolatingCurrentContext() -> Bool? {
        self.state.withLock { $0.thread } == ThreadID.current
    }

    func checkIsolated() {
        precondition(self.isIsolatingCurrentContext() == true, "this code must run on the thread of the engines")
    }

    private func change<Result>(_ body: (inout State) -> Result) -> Result {
        let (result, wasSleeping) = self.state.withLock { state in
            defer { state.isSleeping = false }
            return (body(&state), state.isSleeping)
        }
        if wasSleeping { self.wakeUp.signal() }
        return result
    }

    private func run() -> Never {
        self.state.withLock { $0.thread = .current }
        var work: [Work] = []
        while true {
            let sleep = self.takeWork(into: &work)
            for item in work {
                switch item {
                case .job(let job): job.runSynchronously(on: self.asUnownedSerialExecutor())
                case .call(let body): body()
                }
            }
            work.removeAll(keepingCapacity: work.capacity <= 1_024)
            // If the semaphore is signalled just after this wait has timed out, the next wait returns early. That is
            // harmless.
            if let sleep { self.wakeUp.wait(upTo: sleep) }
        }
    }

    /// Moves the work that is due into `work`, which must be empty.
    ///
    /// - Returns: How long the thread must sleep. Nil if there is work.
    private func takeWork(into work: inout [Work]) -> Duration? {
        self.state.withLock { state in
            swap(&state.work, &work)
            var pause = Self.longestSleep
            if state.timers.nextTime != nil {
                let now = Uptime.sinceBoot()
                while let call = state.timers.popDue(now: now) { work.append(.call(call)) }
                if let next = state.timers.nextTime { pause = min(next - now, pause) }
            }
            state.isSleeping = work.isEmpty
            return state.isSleeping ? pause : nil
        }
    }
}
