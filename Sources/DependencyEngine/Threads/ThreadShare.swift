import DequeModule

/// Limits how many jobs of one worker use `WorkerThreads` at the same time. A job is a part of a task that runs without
/// a pause. This is a value without side effects.
///
/// The limit begins at the number of cores, because more threads would only make each computing job slower. The limit
/// grows while jobs block. Each worker has its own limit, so the requests of a busy server do not delay other workers.
struct ThreadShare<Job> {
    /// The number of calls of `adjust` without any job ending, after which the worker may use one more thread even
    /// though its jobs are computing and not blocked. Without this, endless computations would keep the worker's other
    /// tasks from ever running.
    static var patience: Int { 100 }

    private let cores: Int
    private var limit: Int
    /// The number of jobs that run, or wait for a thread.
    private(set) var admittedCount = 0
    private var backlog = Deque<Job>()
    private var checksWithoutEnd = 0

    init(cores: Int) {
        self.cores = cores
        self.limit = cores
    }

    var hasBacklog: Bool { !self.backlog.isEmpty }

    /// Returns the job if it may run now. Otherwise, a later call of `end` or `adjust` returns it.
    mutating func admit(_ job: Job) -> Job? {
        guard self.admittedCount < self.limit else {
            self.backlog.append(job)
            return nil
        }
        self.admittedCount += 1
        return job
    }

    /// Records the end of a job, and returns the waiting job that may run next.
    mutating func end() -> Job? {
        self.admittedCount -= 1
        self.checksWithoutEnd = 0
        if self.admittedCount == 0 { self.limit = self.cores }
        return self.next()
    }

    /// Raises the limit on concurrent jobs if the running jobs seem blocked, and lowers it if they compute. Returns a
    /// waiting job if it may now run. Call this regularly while jobs wait.
    ///
    /// - Parameter isComputing: whether the worker's latest jobs use all cores.
    mutating func adjust(isComputing: Bool) -> Job? {
        self.checksWithoutEnd += 1
        // If the jobs seem blocked but some of them still end, raise the limit to at most 16 jobs per core. Such jobs
        // may only be waiting for the same lock, and more threads would not help them.
        let hasShortCalls = !isComputing && self.limit < 16 * self.cores
        if hasShortCalls || self.checksWithoutEnd > (isComputing ? Self.patience : 1) {
            self.limit = self.admittedCount + 1
            self.checksWithoutEnd = 1
        } else if isComputing, self.checksWithoutEnd == 1 {
            self.limit = max(self.limit - 1, self.cores)
        }
        return self.next()
    }

    private mutating func next() -> Job? {
        guard self.admittedCount < self.limit, let job = self.backlog.popFirst() else { return nil }
        self.admittedCount += 1
        return job
    }
}
