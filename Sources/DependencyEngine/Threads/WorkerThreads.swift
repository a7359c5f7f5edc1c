import DequeModule
import Dispatch
import HoldfastUtilities

/// The threads that run the start functions and workers of all engines, and that write the engines' log lines.
///
/// There is one thread for each processor core. While jobs wait because threads block or never pause, another
/// thread is added every 10 ms. So a worker that blocks does not prevent others from running. Swift's own threads are
/// not used, because their number is fixed: a few workers that block could stop the whole program.
///
/// A `ThreadShare` keeps a worker whose tasks compute from getting more threads than there are cores.
final class WorkerThreads: TaskExecutor {
    static let shared = WorkerThreads()

    /// The highest number of threads.
    private static let limit = 2_048
    /// The highest number of threads while the existing threads still make progress, that is, still begin new jobs. It
    /// is lower than `limit`, because such threads may look blocked only because they wait for the same lock. More
    /// threads would not help them.
    private static let limitWithProgress = 128 + coreCount
    /// How long jobs may wait for a thread before another one is added.
    private static let longestWait = Duration.milliseconds(10)
    /// How many jobs `inBatch` collects at most.
    private static let batchSize: Int = 32
    /// If a worker uses a thread for this number of seconds without a pause, the engine logs a warning.
    private static let warningAfterSeconds = 5

    fileprivate struct Job {
        enum Work {
            /// A part of a task, which runs until the task ends or has to wait.
            case part(UnownedJob)
            case call(@Sendable () -> Void)
        }

        let work: Work
        /// The worker that the task belongs to. Nil for other tasks, for example the one that writes log lines.
        let worker: WorkerHandle?
        /// Set if the task runs a readiness or liveness check. Such a job does not count towards the worker's limit on
        /// concurrent jobs (see `ThreadShare`).
        var probe: ProbeExecutor?
    }

    /// The `ThreadShare` of one worker. The lock of `state` protects it.
    final class Share: @unchecked Sendable {
        fileprivate var jobs = ThreadShare<Job>(cores: coreCount)
        /// Whether a call of `adjustShare` is already scheduled for this worker.
        fileprivate var isWatched = false
    }

    /// What one thread is doing. The lock of `state` protects these values.
    private final class Activity: @unchecked Sendable {
        var worker: WorkerHandle?
        var isProbing = false
        /// The value of `State.seconds` when the current job began.
        var begunAt = 0
        /// The value of `State.begunCount` when the current job began.
        var jobNumber = 0
        var status: ThreadStatus?
    }

    private struct State {
        var jobs = Deque<Job>()
        var threads: [Activity] = []
        /// The number of threads that sleep and were not woken yet.
        var sleepingCount = 0
        /// Whether a thread was woken and has not looked for a job yet. While this is true, no other thread is woken.
        /// The woken thread itself wakes the next one if more jobs are waiting.
        var isWaking = false
        /// How many jobs the threads have begun.
        var begunCount = 0
        /// Whether a call of `addThreadIfBlocked` is already scheduled.
        var isWaitLimited = false
        /// Counts the calls of `warnAboutLongJobs`. While jobs run, it is called once a second.
        var seconds = 0
        var isCountingSeconds = false
        /// Surplus idle threads do not exit until `seconds` reaches this value. Jobs have blocked recently, so these
        /// threads will probably be needed again.
        var keepsThreadsUntil = 0

        /// The thread that is in `inBatch`.
        var batching: ThreadID?

        /// Whether the caller must wake a thread because of the waiting jobs.
        mutating func mustWake() -> Bool {
            guard !self.jobs.isEmpty, self.sleepingCount > 0, !self.isWaking else { return false }
            self.sleepingCount -= 1
            self.isWaking = true
            return true
        }

        mutating func addThread() -> Activity {
            let activity = Activity()
            self.threads.append(activity)
            return activity
        }
    }

    private let state = Locked(State())
    private let wakeUp = DispatchSemaphore(value: 0)

    func enqueue(_ job: consuming ExecutorJob) {
        self.add(Job(work: .part(UnownedJob(job)), worker: nil))
    }

    /// Runs a part of a task that belongs to `worker`.
    func enqueue(_ job: consuming ExecutorJob, of worker: WorkerHandle) {
        self.admit(Job(work: .part(UnownedJob(job)), worker: worker), of: worker)
    }

    /// Calls `body` without a task, which would cost more than most such calls. It may block.
    func call(for worker: WorkerHandle? = nil, _ body: @escaping @Sendable () -> Void) {
        let job = Job(work: .call(body), worker: worker)
        if let worker { self.admit(job, of: worker) } else { self.add(job) }
    }

    private func admit(_ job: Job, of worker: WorkerHandle) {
        let (admitted, mustWatch) = self.state.withLock { _ -> (Job?, Bool) in
            let admitted = worker.share.jobs.admit(job)
            return (admitted, admitted == nil && !exchange(&worker.share.isWatched, with: true))
        }
        if let admitted { self.add(admitted) }
        if mustWatch { self.watchShare(of: worker) }
    }

    func enqueue(_ job: consuming ExecutorJob, of probe: ProbeExecutor) {
        self.add(Job(work: .part(UnownedJob(job)), worker: probe.worker, probe: probe))
    }

    /// Whether a task of this worker runs or waits for a thread.
    func isUsed(by worker: WorkerHandle) -> Bool { self.state.withLock { _ in worker.share.jobs.admittedCount > 0 } }

    /// Returns the statuses of the threads that have begun a job most recently, at most one for each core. If all of
    /// these threads are computing, the cores are busy, and more threads would not help.
    private static func latest(_ threads: [Activity]) -> [ThreadStatus] {
        threads.sorted { $0.jobNumber < $1.jobNumber }.suffix(coreCount).compactMap(\.status)
    }

    private func watchShare(of worker: WorkerHandle) {
        _ = EngineThread.shared.call(after: Self.longestWait) { [weak worker] in worker.map(self.adjustShare) }
    }

    /// Lets a worker use one more thread if its running jobs are blocked while more of its jobs wait.
    private func adjustShare(of worker: WorkerHandle) {
        let latest = self.state.withLock { state -> [ThreadStatus]? in
            let threads = state.threads.filter { $0.worker === worker && !$0.isProbing }
            guard worker.share.jobs.hasBacklog, threads.count == worker.share.jobs.admittedCount else { return nil }
            return Self.latest(threads)
        }
        // Treat a draining or stopping worker as blocked even if it computes, so that it gets more threads. One of its
        // waiting jobs may be the job that cancels the computations.
        let isComputing = latest.map { worker.tasks.phase == .running && $0.allSatisfy(\.isComputing) }
        let (admitted, hasBacklog) = self.state.withLock { _ -> (Job?, Bool) in
            let admitted = isComputing.flatMap { worker.share.jobs.adjust(isComputing: $0) }
            worker.share.isWatched = worker.share.jobs.hasBacklog
            return (admitted, worker.share.isWatched)
        }
        if let admitted { self.add(admitted) }
        if hasBacklog { self.watchShare(of: worker) }
    }

    /// Wakes no thread for the first jobs that `body` adds, until it returns. Otherwise a thread would end each short
    /// job and fall asleep before the next one arrives. Only the engine's thread calls this, and `body` must not block.
    func inBatch(_ body: () -> Void) {
        self.state.withLock { $0.batching = .current }
        body()
        // Each job may need a new thread, as if it had been added alone.
        for _ in 0...self.state.withLock({ $0.jobs.count }) { guard self.add(nil) else { return } }
    }

    /// Returns whether it has added a thread.
    ///
    /// - Parameter job: nil ends a batch.
    @discardableResult
    private func add(_ job: Job?) -> Bool {
        enum Reaction { case none, run(Activity), limitWait(begunCount: Int) }
        var mustWake = false
        let reaction = self.state.withLock { state -> Reaction in
            if let job { state.jobs.append(job) } else { state.batching = nil }
            guard !state.jobs.isEmpty, state.jobs.count >= Self.batchSize || state.batching != .current else {
                return .none
            }
            mustWake = state.mustWake()
            // No new thread is needed if there is a sleeping thread for each waiting job. Each woken thread takes one
            // job and wakes the next thread.
            if state.jobs.count <= state.sleepingCount + (state.isWaking ? 1 : 0) { return .none }
            if state.threads.count < coreCount { return .run(state.addThread()) }
            if state.isWaitLimited { return .none }
            state.isWaitLimited = true
            return .limitWait(begunCount: state.begunCount)
        }
        if mustWake { self.wakeUp.signal() }
        switch reaction {
        case .none: break
        case .run(let activity):
            self.run(activity)
            return true
        case .limitWait(let begunCount): self.limitWait(begunCount)
        }
        return false
    }

    // MARK: Threads

    private func run(_ activity: Activity) {
        let hasStarted = startThread(name: "workers") {
            let status = ThreadStatus.current
            self.state.withLock { _ in activity.status = status }
            withSignalStack {
                while let job = self.nextJob(activity) {
                    attributingCrashes(to: job.worker?.log.manifold ?? "") {
                        switch job.work {
                        case .call(let body): body()
                        case .part(let part):
                            part.runSynchronously(
                                on: job.probe?.asUnownedTaskExecutor() ?? job.worker?.asUnownedTaskExecutor()
                                    ?? self.asUnownedTaskExecutor()
                            )
                        }
                    }
                }
            }
        }
        if hasStarted { return }
        // The system cannot create another thread now. Try again later if jobs still wait then.
        let begunCount = self.state.withLock { state -> Int? in
            state.threads.removeAll { $0 === activity }
            defer { state.isWaitLimited = true }
            return state.isWaitLimited ? nil : state.begunCount
        }
        if let begunCount { self.limitWait(begunCount) }
    }

    /// Waits for the next job of a thread. Returns nil if the thread is no longer needed.
    private func nextJob(_ activity: Activity) -> Job? {
        while true {
            var previous: WorkerHandle?
            var (mustCountSeconds, mustWake) = (false, false)
            let (job, isNeeded) = self.state.withLock { state -> (Job?, Bool) in
                previous = activity.worker.take()
                if !activity.isProbing, let next = previous?.share.jobs.end() { state.jobs.append(next) }
                defer { mustWake = state.mustWake() }
                if let job = state.jobs.popFirst() {
                    activity.worker = job.worker
                    activity.isProbing = job.probe != nil
                    activity.begunAt = state.seconds
                    state.begunCount &+= 1
                    activity.jobNumber = state.begunCount
                    mustCountSeconds = !state.isCountingSeconds
                    state.isCountingSeconds = true
                    return (job, true)
                }
                // Do not let the last idle thread exit, even if there are more threads than cores. The other threads
                // may be blocked, and each new job would then have to wait until `addThreadIfBlocked` adds a thread.
                let isNeeded =
                    state.threads.count <= coreCount || state.sleepingCount == 0
                    || state.seconds < state.keepsThreadsUntil
                if isNeeded { state.sleepingCount += 1 } else { state.threads.removeAll { $0 === activity } }
                return (nil, isNeeded)
            }
            // Keep the previous job's worker alive until here, so that it is not destroyed while the lock is held.
            withExtendedLifetime(previous) {}
            if mustCountSeconds { self.countSecond() }
            if mustWake { self.wakeUp.signal() }
            if job != nil || !isNeeded { return job }
            self.wakeUp.wait()
            self.state.withLock { $0.isWaking = false }
        }
    }

    private func limitWait(_ begunCount: Int) {
        _ = EngineThread.shared.call(after: Self.longestWait) { self.addThreadIfBlocked(begunCount) }
    }

    /// Adds a thread if jobs are waiting and the existing threads seem stuck. That is the case if a thread is blocked,
    /// or if no job has begun since `State.begunCount` was `previousCount`.
    private func addThreadIfBlocked(_ previousCount: Int) {
        let latest = self.state.withLock {
            $0.jobs.isEmpty || $0.sleepingCount > 0 || $0.threads.count >= Self.limitWithProgress
                ? [] : Self.latest($0.threads)
        }
        let hasIdleCore = !latest.allSatisfy(\.isComputing)
        let (added, begunCount) = self.state.withLock { state -> (Activity?, Int?) in
            state.isWaitLimited = !state.jobs.isEmpty
            guard state.isWaitLimited else { return (nil, nil) }
            let isBlocked = (hasIdleCore || state.begunCount == previousCount) && state.threads.count < Self.limit
            if hasIdleCore { state.keepsThreadsUntil = state.seconds + 2 }
            return (isBlocked ? state.addThread() : nil, state.begunCount)
        }
        if let added { self.run(added) }
        if let begunCount { self.limitWait(begunCount) }
    }

    // MARK: Warnings

    private func countSecond() {
        _ = EngineThread.shared.call(after: .seconds(1)) { self.warnAboutLongJobs() }
    }

    private func warnAboutLongJobs() {
        let (workers, mustContinue) = self.state.withLock { state -> ([WorkerHandle], Bool) in
            state.seconds += 1
            state.isCountingSeconds = state.sleepingCount < state.threads.count
            let begunAt = state.seconds - Self.warningAfterSeconds
            return (state.threads.filter { $0.begunAt == begunAt }.compactMap(\.worker), state.isCountingSeconds)
        }
        for worker in workers { worker.reportBlockedThread() }
        if mustContinue { self.countSecond() }
    }
}
