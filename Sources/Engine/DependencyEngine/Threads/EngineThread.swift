import Dispatch
import HeapModule
import HoldfastUtilities

/// The thread on which all engines of the process run, with their timers.
///
/// Workers never run on this thread. So an engine can answer, stop workers and keep its deadlines even while workers
/// block all other threads.
final class EngineThread: SerialExecutor {
    static let shared = EngineThread()

    /// The longest time for which the thread sleeps. Its sleep takes longer if the computer is suspended meanwhile. With
    /// this limit, the timers are late by at most this time.
    private static let longestSleep = Duration.seconds(60)

    private enum Work {
        /// A part of a task that runs on an `Engine`.
        case job(UnownedJob)
        case call(@Sendable () -> Void)
    }

    private struct Timer: Comparable {
        let at: ContinuousClock.Instant
        /// Increases with each timer. Of two timers with the same time, the one with the lower id fires first.
        let id: UInt64

        static func < (left: Timer, right: Timer) -> Bool {
            left.at != right.at ? left.at < right.at : left.id < right.id
        }
    }

    private struct State {
        var thread: ThreadID?
        var isSleeping = false
        var work: [Work] = []
        var timers = Heap<Timer>()
        /// What the timers call. Cancelled timers are removed from here, but usually stay in `timers` until their time.
        var calls: [UInt64: @Sendable () -> Void] = [:]
        var lastTimer: UInt64 = 0
    }

    private let state = Locked(State())
    private let wakeUp = DispatchSemaphore(value: 0)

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
    func call(after delay: Duration, _ body: @escaping @Sendable () -> Void) -> UInt64 {
        let at = ContinuousClock.now.advanced(by: min(delay, .longestDelay))
        return self.change { state in
            state.lastTimer += 1
            state.timers.insert(Timer(at: at, id: state.lastTimer))
            state.calls[state.lastTimer] = body
            return state.lastTimer
        }
    }

    /// Prevents a delayed call. Has no effect if the call has already begun.
    func cancel(_ timer: UInt64) {
        // `withLock` returns the closure, so that it is destroyed only after the lock was released.
        _ = self.state.withLock { state in
            let call = state.calls.removeValue(forKey: timer)
            if state.timers.count > 64, state.timers.count > 4 * state.calls.count {
                state.timers = Heap(state.timers.unordered.filter { state.calls[$0.id] != nil })
            }
            return call
        }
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
            if let sleep, self.wakeUp.wait(timeout: .now() + sleep.inSeconds) == .timedOut { self.endSleep() }
        }
    }

    /// Moves the work that is due into `work`, which must be empty.
    ///
    /// - Returns: How long the thread must sleep. Nil if there is work.
    private func takeWork(into work: inout [Work]) -> Duration? {
        self.state.withLock { state in
            swap(&state.work, &work)
            var pause = Self.longestSleep
            if !state.timers.isEmpty {
                let now = ContinuousClock.now
                while let timer = state.timers.min, timer.at <= now {
                    state.timers.removeMin()
                    if let call = state.calls.removeValue(forKey: timer.id) { work.append(.call(call)) }
                }
                if let next = state.timers.min { pause = min(now.duration(to: next.at), pause) }
            }
            state.isSleeping = work.isEmpty
            return state.isSleeping ? pause : nil
        }
    }

    /// Called when the time of a sleep has passed. Another thread may have tried to wake this one at the same moment.
    /// Then the semaphore has a signal, which must be consumed.
    private func endSleep() {
        let wasWoken = self.state.withLock { state in
            defer { state.isSleeping = false }
            return !state.isSleeping
        }
        if wasWoken { self.wakeUp.wait() }
    }
}
