import Glibc
import HoldfastCProcess
import HoldfastUtilities

/// The processes of a program that its guard process has found in the latest search of `/proc`. With this list, the
/// guard can kill them at a deadline without searching first.
///
/// Searching at the deadline could be too slow. A search takes time in proportion to the number of processes, and the
/// guard competes with these processes for the processor.
struct KnownProcesses {
    /// The pause after a search is at least the processor time of that search, multiplied by this factor.
    private static let pauseFactor = 300
    /// The guard handles its events at least this often during a search.
    private static let longestStep = Duration.milliseconds(2)

    /// Each known process with a pidfd_open(2) descriptor. Unlike a process id, the descriptor never refers to another
    /// process after the original one has ended.
    private var processes: [pid_t: (process: Descendant, descriptor: Int32)] = [:]
    private var search: (tree: ProcessTree, found: [Descendant], processorTime: Duration)?
    private var nextTree: ProcessTree = .init()
    /// The pauses between searches. They begin short and then grow, because most programs start their processes early.
    private var pauses = ExponentialBackoff(first: .milliseconds(20), longest: .milliseconds(500))
    /// When the caller should call `continueSearch`.
    private(set) var nextSearch = Uptime.sinceBoot() + .milliseconds(10)
    private var isSearchRequested = false

    /// Raises this process's limit of open files. Call this only after starting the program, which must not inherit the
    /// higher limit.
    init() {
        var files = rlimit()
        getrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
        files.rlim_cur = files.rlim_max
        setrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
    }

    /// Makes the next search begin without a pause. If a search is in progress, the next one begins right after it.
    mutating func requestSearch() {
        self.isSearchRequested = true
        self.nextSearch = .zero
    }

    /// Continues the search for a short time. Returns all processes if the search is now complete, and nil otherwise.
    mutating func continueSearch() -> [Descendant]? {
        if self.search == nil { self.isSearchRequested = false }
        var search = self.search.take() ?? (self.nextTree, [], .zero)
        let (start, end) = (Self.processorTime, Uptime.sinceBoot() + Self.longestStep)
        steps: while true {
            switch search.tree.step() {
            case .found(let process):
                search.found.append(process)
                self.remember(process)
            case .working: break
            case .ended: break steps
            }
            guard .sinceBoot() >= end else { continue }
            search.processorTime += Self.processorTime - start
            self.search = search
            return nil
        }
        self.nextTree = search.tree.repeated()
        let found = Set(search.found.map(\.id))
        for (id, known) in self.processes where !found.contains(id) && !Self.exists(known.descriptor) {
            close(known.descriptor)
            self.processes[id] = nil
        }
        let cost = search.processorTime + Self.processorTime - start
        if !self.isSearchRequested {
            self.nextSearch = .sinceBoot() + max(self.pauses.next(random: 1), cost * Self.pauseFactor)
        }
        return search.found
    }

    /// The known processes that still exist. Each one is checked just before it is returned.
    var existing: some Sequence<Descendant> {
        self.processes.values.lazy.filter { Self.exists($0.descriptor) }.map(\.process)
    }

    private mutating func remember(_ process: Descendant) {
        if let known = self.processes.removeValue(forKey: process.id) {
            if Self.exists(known.descriptor) { return self.processes[process.id] = (process, known.descriptor) }
            close(known.descriptor)
        }
        // Keep descriptors for processes only up to half of the limit of open files, because searches need descriptors
        // too. A process that is not remembered here is still killed, either with its process group or when a search
        // finds it.
        guard self.processes.count < sysconf(Int32(_SC_OPEN_MAX)) / 2 else { return }
        let descriptor = holdfast_open_process(process.id)
        if descriptor >= 0 { self.processes[process.id] = (process, descriptor) }
    }

    private static func exists(_ descriptor: Int32) -> Bool { holdfast_process_exists(descriptor) }

    private static var processorTime: Duration {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }
}
