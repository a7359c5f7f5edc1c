import Glibc
import HoldfastUtilities

/// Finds the processes that get a program's stop signal, by the three rules in `docs/agents/programs.md`.
///
/// Launchers need these rules because they do not pass a signal on reliably. For example, npm 10.8.2 signals only its
/// shell, and dash postpones SIGINT until its command has ended.
///
/// This type has no side effects. In each list of processes, parents must come before their children.
struct SignalTargets {
    /// How long a process that reads a pipe may continue after the other processes have ended.
    private static let drainTime = Duration.seconds(1)

    let signal: Int32
    /// The processes that have got the signal, or will get it soon.
    private var chosen: Set<pid_t> = []
    private(set) var signalled: Set<pid_t> = []
    /// The shells whose child processes get the signal directly, because the shell would not forward it.
    private var passedShells: Set<pid_t> = []
    /// The shells that may have a trap. Commands that they start after the stop has begun get no signal, because these
    /// may be the trap's own clean-up.
    private var shellsWithTraps: Set<pid_t> = []
    /// The background jobs of shells with a trap, which has probably forwarded the signal to them.
    private var trappedJobs: Set<pid_t> = []
    /// The commands that may be background jobs of a shell that may have a trap. If they are not, their shell waits
    /// for them, and they never become orphans.
    private var possibleJobs: Set<pid_t> = []
    private var consumersSparedUntil = Uptime.zero
    /// Whether a later search can find further targets, even if there is no new orphan.
    private(set) var needsSearches = false

    init(signal: Int32) { self.signal = signal }

    /// Returns the programs that the process `first` runs if it is a shell. Otherwise returns `first` itself.
    static func programs(behind first: pid_t, for signal: Int32, in processes: [Descendant]) -> [pid_t] {
        var targets = SignalTargets(signal: signal)
        let programs = Set(targets.next(adding: [first], in: processes, now: .zero)).subtracting(targets.passedShells)
        return programs.isEmpty ? [first] : programs.sorted()
    }

    /// Returns the processes that get the signal at the beginning of a stop. The result includes all of `roots`.
    mutating func begin(with roots: [pid_t], in processes: [Descendant], now: Uptime) -> [pid_t] {
        self.chosen.formUnion(roots)
        self.signalled.formUnion(roots)
        return roots + self.next(adding: [], in: processes, now: now)
    }

    /// Returns the additional processes that get the signal now, after a new search. No program is returned twice.
    ///
    /// - Parameter jobsFrom: the time until which a process is left out if a trap has probably sent it the signal.
    mutating func next(adding orphans: [pid_t], jobsFrom: Uptime = .zero, in processes: [Descendant], now: Uptime)
        -> [pid_t]
    {
        self.chosen.formUnion(orphans.filter { now >= jobsFrom || !self.trappedJobs.contains($0) })
        if now >= jobsFrom { self.chosen.formUnion(self.possibleJobs) }
        for process in processes {
            guard let shell = process.shell else {
                // If this process was a shell in an earlier search, it has survived the signal and replaced itself with
                // another program. That program needs the signal again.
                if !process.isZombie, self.passedShells.remove(process.id) != nil { self.signalled.remove(process.id) }
                continue
            }
            let children = processes.filter { $0.parent == process.id }
            if shell.handles(self.signal) || shell.handles(SIGTERM) {
                // Only a shell with an `EXIT` trap ends before its command in the foreground does.
                let jobs = children.filter { !shell.hasExitTrap || $0.isBackgroundJob || $0.hasOwnNullInput }
                self.trappedJobs.formUnion(jobs.map(\.id))
            }
            if self.chosen.contains(process.id) { self.passOver(process.id, shell, to: children) }
        }
        return self.dueProcesses(in: processes, now: now)
    }

    /// Chooses the children of a shell to get the signal. Does nothing if the shell's script has a trap that can
    /// forward the signal.
    private mutating func passOver(_ id: pid_t, _ shell: Shell, to children: [Descendant]) {
        guard !self.shellsWithTraps.contains(id) else { return }
        // Remember the shell if its script may have a trap. Check SIGTERM as well as the stop signal, because bash
        // catches SIGTERM if the script has an `EXIT` trap.
        if shell.catches(self.signal) || shell.catches(SIGTERM) { self.shellsWithTraps.insert(id) }
        guard !shell.handles(self.signal) else { return }
        self.passedShells.insert(id)
        // Leave out the background jobs if the shell catches the signal. Such a shell either runs its trap, or ends. If
        // it ends, its jobs become orphans, and get the signal later.
        for child in children {
            if !shell.catches(self.signal) || !child.isBackgroundJob && !child.mayBeBackgroundJob {
                self.chosen.insert(child.id)
            } else if child.mayBeBackgroundJob {
                self.possibleJobs.insert(child.id)
            }
        }
    }

    /// Returns the chosen processes that get the signal now. Processes that read a pipe get it later: in
    /// `server | tee log`, `tee` must outlive the server, which would otherwise die from SIGPIPE.
    private mutating func dueProcesses(in processes: [Descendant], now: Uptime) -> [pid_t] {
        let running = processes.filter {
            !$0.isZombie && (self.chosen.contains($0.id) || self.trappedJobs.contains($0.id))
        }
        if running.contains(where: { !$0.readsPipe && !self.passedShells.contains($0.id) }) {
            self.consumersSparedUntil = now + Self.drainTime
        }
        let waiting = running.filter { self.chosen.contains($0.id) && !self.signalled.contains($0.id) }
        let due = waiting.filter { !$0.readsPipe || now >= self.consumersSparedUntil }.map(\.id)
        self.signalled.formUnion(due)
        self.needsSearches =
            due.count < waiting.count
            || running.contains { self.passedShells.contains($0.id) || $0.isChild && self.trappedJobs.contains($0.id) }
        return due
    }
}
