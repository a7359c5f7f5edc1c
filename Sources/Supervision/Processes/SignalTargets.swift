import Glibc
import HoldfastUtilities

/// Finds the processes that need a program's stop signal, because a shell does not pass signals on to its commands.
///
/// This type has no side effects. In each list of processes, parents must come before their children.
struct SignalTargets {
    /// How long a process that reads a pipe may continue after the other processes have ended.
    private static let drainTime = Duration.seconds(1)

    let signal: Int32
    /// The processes that have got the signal, or will get it soon.
    private var chosen: Set<pid_t> = []
    private var signalled: Set<pid_t> = []
    /// The shells whose child processes get the signal directly, because the shell would not forward it.
    private var passedShells: Set<pid_t> = []
    /// The shells that may have a trap. Commands that they start after the stop has begun get no signal, because these
    /// may be the trap's own clean-up.
    private var shellsWithTraps: Set<pid_t> = []
    /// The shells that were started by another process of the program, as found by the latest search. A launcher such
    /// as `npm run` forwards the stop signal only to its shell. These shells are watched, so that their commands can
    /// get the signal once the shell has received it.
    private var watchedShells: [pid_t: (shell: Shell, children: Set<pid_t>)] = [:]
    private var consumersSparedUntil = Uptime.zero
    private var hasSparedConsumer = false
    private var hasPassedShell = false

    init(signal: Int32) { self.signal = signal }

    /// Whether a later search can find further targets.
    var needsSearches: Bool { self.hasSparedConsumer || self.hasPassedShell || !self.watchedShells.isEmpty }

    /// Returns the programs that the process `first` runs if it is a shell. Otherwise returns `first` itself.
    static func programs(behind first: pid_t, for signal: Int32, in processes: [Descendant]) -> [pid_t] {
        var targets = SignalTargets(signal: signal)
        let programs = Set(targets.next(adding: [first], in: processes, now: .zero)).subtracting(targets.passedShells)
        return programs.isEmpty ? [first] : programs.sorted()
    }

    /// Returns the processes that get the signal at the beginning of a stop. The result includes all of `roots`.
    mutating func begin(with roots: [pid_t], in processes: [Descendant], now: Uptime) -> [pid_t] {
        for process in processes {
            guard let shell = process.shell, shell.swallows(self.signal) else { continue }
            self.watchedShells[process.id] = (shell, Self.children(of: process.id, in: processes))
        }
        self.chosen.formUnion(roots)
        self.signalled.formUnion(roots)
        return roots + self.next(adding: [], in: processes, now: now)
    }

    /// Returns the additional processes that get the signal now, after a new search. No program is returned twice.
    mutating func next(adding orphans: [pid_t], in processes: [Descendant], now: Uptime) -> [pid_t] {
        self.chosen.formUnion(orphans)
        var stillWatched: [pid_t: (shell: Shell, children: Set<pid_t>)] = [:]
        for process in processes {
            guard let shell = process.shell else {
                // If this process was a shell in an earlier search, it has survived the signal and replaced itself with
                // another program. That program needs the signal again.
                if !process.isZombie, self.passedShells.remove(process.id) != nil { self.signalled.remove(process.id) }
                continue
            }
            let earlier = self.watchedShells[process.id]
            let children = Self.children(of: process.id, in: processes)
            if let earlier, earlier.children == children, shell.hasReceived(self.signal, since: earlier.shell) {
                self.signalled.insert(process.id)
                self.chosen.insert(process.id)
            } else if earlier != nil, shell.ignores(self.signal), self.isOnlyChildOfLauncher(process, in: processes) {
                // Assume that the shell's parent, a launcher such as `npm run`, has forwarded the signal to this shell.
                // `/proc` cannot confirm that, because the shell ignores the signal.
                self.chosen.insert(process.id)
            }
            if self.chosen.contains(process.id) {
                self.passOver(process, in: processes)
            } else if earlier != nil {
                stillWatched[process.id] = (shell, children)
            }
        }
        self.watchedShells = stillWatched
        self.hasPassedShell = processes.contains { self.passedShells.contains($0.id) }
        return self.dueProcesses(in: processes, now: now)
    }

    /// Chooses the children of a shell to get the signal. Does nothing if the shell's script has a trap that can
    /// forward the signal.
    private mutating func passOver(_ process: Descendant, in processes: [Descendant]) {
        guard let shell = process.shell, !self.shellsWithTraps.contains(process.id) else { return }
        // Remember the shell if its script may have a trap. Check SIGTERM as well as the stop signal, because bash
        // catches SIGTERM if the script has an `EXIT` trap.
        if shell.catches(self.signal) || shell.catches(SIGTERM) { self.shellsWithTraps.insert(process.id) }
        guard !shell.handles(self.signal) else { return }
        self.passedShells.insert(process.id)
        // Choose the shell's children, but leave out its background jobs if the shell catches the signal. Such a shell
        // either runs its trap, or ends. If it ends, its jobs become orphans, and get the signal later.
        for child in processes where child.parent == process.id {
            if !(child.isBackgroundJob && shell.catches(self.signal)) { self.chosen.insert(child.id) }
        }
    }

    /// Returns the chosen processes that get the signal now. Processes that read a pipe get it later: in
    /// `server | tee log`, `tee` must outlive the server, which would otherwise die from SIGPIPE.
    private mutating func dueProcesses(in processes: [Descendant], now: Uptime) -> [pid_t] {
        let running = processes.filter { self.chosen.contains($0.id) && !$0.isZombie }
        if running.contains(where: { !$0.readsPipe && !self.passedShells.contains($0.id) }) {
            self.consumersSparedUntil = now + Self.drainTime
        }
        let waiting = running.filter { !self.signalled.contains($0.id) }
        let due = waiting.filter { !$0.readsPipe || now >= self.consumersSparedUntil }.map(\.id)
        self.hasSparedConsumer = due.count < waiting.count
        self.signalled.formUnion(due)
        return due
    }

    private func isOnlyChildOfLauncher(_ process: Descendant, in processes: [Descendant]) -> Bool {
        guard let parent = processes.first(where: { $0.id == process.parent }), parent.shell == nil else {
            return false
        }
        return self.chosen.contains(parent.id) && Self.children(of: parent.id, in: processes) == [process.id]
    }

    private static func children(of parent: pid_t, in processes: [Descendant]) -> Set<pid_t> {
        Set(processes.filter { $0.parent == parent }.map(\.id))
    }
}
