import DequeModule
import Glibc
import HoldfastController
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Runs the tasks of API calls, such as lists, on a few threads with a low priority. So these tasks cannot delay
/// operations, Raft or the handling of signals.
///
/// Each account has its own executors. An executor runs one job at a time, so the accounts take turns.
final class ReadExecutor: TaskExecutor {
    /// The thread for short calls. It is separate, so that they never wait for large reads (scans).
    static let shortThreads = NIOThreadPool.started(threads: 1)
    /// The executor for short work that belongs to no account.
    static let short = ReadExecutor(charging: nil, on: shortThreads)
    /// The fixed cost of each large read (scan). It is in bytes, because the account's rate limit measures all work in
    /// bytes.
    static let startBytes = 32 << 10
    /// How many bytes one second of processor time counts as, for the account's rate limit.
    private static let bytesPerSecond = 64_000_000.0
    /// The longest pause between two jobs while the account exceeds its rate limit. The pause must be short, because
    /// even a cancelled call has to run one more job before it can end.
    private static let longestPause = Duration.milliseconds(250)
    private static let scanThreads = NIOThreadPool.started(threads: System.coreCount / 4)

    private let budget: ClientBudget?
    private let threads: NIOThreadPool
    /// The jobs that wait. `nil` while no job is running or about to run.
    private let queue = Locked<Deque<UnownedJob>?>(nil)

    init(charging budget: ClientBudget?, on threads: NIOThreadPool = ReadExecutor.scanThreads) {
        self.budget = budget
        self.threads = threads
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        let isIdle = self.queue.withLock { queue in
            let isIdle = queue == nil
            if isIdle { queue = [] }
            queue?.append(job)
            return isIdle
        }
        if isIdle { self.runNext() }
    }

    /// The processor time that the current thread has used.
    private static var processorSeconds: Double {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }

    private func runNext() {
        let job = self.queue.withLock { queue in
            if queue?.isEmpty == true { queue = nil }
            return queue?.popFirst()
        }
        guard let job else { return }
        self.threads.submit { _ in
            lowerThreadPriority(niceness: 5)
            let start = self.budget == nil ? 0 : Self.processorSeconds
            job.runSynchronously(on: self.asUnownedTaskExecutor())
            let delay = self.budget?.charge(Int((Self.processorSeconds - start) * Self.bytesPerSecond)) ?? .zero
            guard delay > .zero else { return self.runNext() }
            MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: TimeAmount(min(delay, Self.longestPause))) {
                self.runNext()
            }
        }
    }
}

extension NIOThreadPool {
    /// Returns a running pool with at least one thread.
    static func started(threads: Int) -> NIOThreadPool {
        let pool = NIOThreadPool(numberOfThreads: max(threads, 1))
        pool.start()
        return pool
    }
}
