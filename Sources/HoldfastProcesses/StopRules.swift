package import Glibc
import HoldfastCProcess
package import HoldfastExternalPrograms
package import HoldfastUtilities

/// Decides which processes of a program get which signal, and when. The guards of workers and of `lease run` both use
/// it.
///
/// This type has no side effects. `docs/agents/programs.md` lists the rules.
package struct StopRules {
    package struct Options: BitwiseCopyable, Sendable {
        package let signal: Int32
        let signalTo: SignalScope
        /// The time from the stop signal until SIGKILL. Nil means no limit.
        let timeLimit: Duration?
        /// Whether background jobs may continue after the program's first process has exited by itself.
        let waitsForJobs: Bool

        package init(signal: Int32, signalTo: SignalScope, timeLimit: Duration?, waitsForJobs: Bool) {
            self.signal = signal
            self.signalTo = signalTo
            self.timeLimit = timeLimit
            self.waitsForJobs = waitsForJobs
        }
    }

    package enum Event: BitwiseCopyable, Sendable {
        case stop
        /// The program has received a signal that it may survive, such as SIGINT. If its first process ends, the others
        /// must stop.
        case interrupted
        case firstEnded(Termination)
        case deadlines(ProgramDeadlines)
        /// The program has asked for this much time with `EXTEND_TIMEOUT_USEC`.
        case extend(Duration)
        /// Kill the program now, because the supervisor has ended or does not wait any longer.
        case kill
    }

    /// Why the processes of a program are killed.
    package enum KillCause: BitwiseCopyable, Sendable {
        case stopTime, deadline, request
    }

    /// Why the processes of a program were killed, and whether the stop signal had reached them.
    package struct Kill: Equatable, Sendable {
        let cause: KillCause
        /// The name of a process that still ran, preferably of one that had not got the stop signal.
        var process: String?
        /// Whether the guard had sent the stop signal to `process`.
        var hadSignal = false

        package static let onRequest = Kill(cause: .request)
    }

    /// A process that still runs this long after SIGKILL cannot be killed, for example because it waits for a disk.
    static let survivalTime = Duration.seconds(2)
    /// A search for shells ends after this many processes, so that it does not delay the stop of a large program.
    static let longestSearch = 64
    /// After the program's first process has ended, its other processes, such as `tee`, get this much time to end
    /// before they receive the stop signal.
    private static let signalDelay = Duration.milliseconds(100)
    /// If a program's first process ends by itself, its other processes are killed after this time. This does not apply
    /// if `Options.waitsForJobs` is true.
    private static let killDelay = Duration.seconds(2)
    /// The program may itself run the command `lease run`, which has its own guard process. After that command was
    /// killed, its guard may keep running for this long to revoke its leases.
    private static let revokeTime = Duration.seconds(1)

    let options: Options
    private let firstProcess: pid_t
    private(set) var deadlines: ProgramDeadlines?
    private var isInterrupted = false
    private var firstEndedAt: Uptime?
    private var signalledAt: Uptime?
    private var stopTimeEnd: Uptime?
    private var extendedUntil = Uptime.zero
    private var killingSince: Uptime?
    private var targets: SignalTargets
    /// The processes that were already orphans when the stop began.
    private var earlierOrphans: Set<pid_t> = []
    /// The processes that the latest search for targets has found.
    private var found: [Descendant] = []
    private var previouslyFound: [Descendant] = []
    private(set) var kill: Kill?
    /// The name of a process that was still running shortly after the first one had ended without a stop request.
    private(set) var leftBehind: String?
    private var hasEndedByItself = false
    package private(set) var isStopping = false
    /// Whether a deadline for stopping the program, which comes from its lease, has passed while the program was
    /// running.
    package private(set) var isLate = false

    package init(_ options: Options, firstProcess: pid_t, deadlines: ProgramDeadlines?) {
        self.options = options
        self.firstProcess = firstProcess
        self.deadlines = deadlines
        self.targets = SignalTargets(signal: options.signal)
    }

    package mutating func handle(_ event: Event, now: Uptime) {
        switch event {
        case .stop: self.beginStop(within: self.options.timeLimit, now: now)
        case .interrupted: self.isInterrupted = true
        case .firstEnded(let termination):
            self.firstEndedAt = now
            self.hasEndedByItself = !self.isStopping
            if case .signalled = termination { self.isInterrupted = true }
            if !self.options.waitsForJobs { self.beginStop(within: Self.killDelay, now: now) }
        case .deadlines(let new):
            // Once the deadline for stopping has passed, accept new deadlines only if they bring SIGKILL forward. A
            // program that ignores the stop signal must still end.
            if !self.isLate || new.kill < self.deadlines?.kill ?? .zero { self.deadlines = new }
        case .extend(let time): if self.isStopping { self.extendedUntil = max(self.extendedUntil, now + time) }
        case .kill: self.beginKill(.request, now: now)
        }
        if self.isInterrupted, self.firstEndedAt != nil { self.beginStop(within: self.options.timeLimit, now: now) }
        // Without a limit, such a stop would never end, because nothing asks the remaining processes to stop.
        if self.isStopping, self.firstEndedAt != nil, self.options.signalTo == .first, self.stopTimeEnd == nil {
            self.stopTimeEnd = now + ServiceOptions.defaultStopTimeout
        }
    }

    /// Applies the deadlines and time limits that have passed. Call this after each event, and when `pause(now:)` has
    /// passed.
    package mutating func advance(to now: Uptime) {
        if let deadlines = self.deadlines, now >= deadlines.stop {
            self.isLate = true
            self.handle(.stop, now: now)
        }
        if let time = self.killTime, now >= time {
            self.beginKill(time == self.deadlines?.kill ? .deadline : .stopTime, now: now)
        }
    }

    /// Whether all processes must be killed now, except those for which `spares` returns true.
    package var isKilling: Bool { self.killingSince != nil }

    /// Whether the processes have had enough time to end after SIGKILL.
    func isKillOverdue(now: Uptime) -> Bool { self.killingSince.map { now >= $0 + Self.survivalTime } ?? false }

    /// Whether `process` must not be killed yet, because it is the guard of a `lease run` that the program has started.
    /// Such a guard needs time to revoke its leases.
    package func spares(_ process: Descendant, now: Uptime) -> Bool {
        let hasTime = self.deadlines == nil && now < (self.killingSince ?? now) + Self.revokeTime
        return process.isGuard || hasTime && process.name == ProcessTree.leaseGuard
    }

    /// Returns the stop signals that are due, each with its target. `processes` must begin with the direct children.
    /// This method reads only as many of its elements as necessary.
    package mutating func stopSignals(for processes: some Sequence<Descendant>, now: Uptime) -> [(
        process: pid_t, signal: Int32
    )] {
        guard self.isStopping else { return [] }
        let isForAll = self.signalledAt == nil && self.options.signalTo == .all
        if let end = self.firstEndedAt, now < end + Self.signalDelay, !isForAll { return [] }
        // Before a lease's deadline, search only if that can find a target. The scheduler would charge the time of each
        // search to the guard, which would then kill a busy program later.
        if self.isLate, self.signalledAt != nil, self.firstEndedAt == nil, !self.targets.needsSearches,
            processes.prefix(while: \.isChild).map(\.id) == self.found.filter(\.isChild).map(\.id)
        {
            return []
        }
        let found = isForAll ? Array(processes) : Self.nearest(processes)
        // This process has adopted the orphans as direct children. Processes whose parent still runs get no signal,
        // because a server usually stops its own child processes in a certain order.
        let children = found.filter(\.isChild).map(\.id)
        self.previouslyFound = exchange(&self.found, with: found)
        self.noteLeftovers(in: found)
        let due: [pid_t]
        if isForAll {
            due = self.targets.begin(with: found.map(\.id), in: Self.nearest(found), now: now)
        } else if self.signalledAt == nil, self.firstEndedAt == nil {
            self.earlierOrphans = Set(children)
            due = self.targets.begin(
                with: [self.firstProcess],
                in: self.options.signalTo == .first ? [] : found,
                now: now
            )
        } else if self.options.signalTo == .first {
            due = []
        } else {
            let orphans = children.filter { self.firstEndedAt != nil || !self.earlierOrphans.contains($0) }
            due = self.targets.next(adding: orphans, jobsFrom: self.endOfWaitForJobs, in: found, now: now)
        }
        self.signalledAt = self.signalledAt ?? now
        // Also send SIGCONT, because a suspended process would not handle the stop signal.
        return due.flatMap { [($0, self.options.signal), ($0, SIGCONT)] }
    }

    /// Call this after `stopSignals`. A search ends early at `killTime`, so the report of the kill then uses the
    /// previous search.
    package mutating func searchEnded(at now: Uptime) {
        if let time = self.killTime, now >= time, !self.previouslyFound.isEmpty { self.found = self.previouslyFound }
    }

    /// When the background jobs of a shell with a trap get the signal: after half of the time that the stop may take.
    private var endOfWaitForJobs: Uptime {
        guard let start = self.signalledAt else { return .zero }
        let end = self.stopTimeEnd ?? start + ServiceOptions.defaultStopTimeout
        return start + (min(end, self.deadlines?.kill ?? end) - start) / 2
    }

    /// Returns all direct children, followed by further descendants until the list has `longestSearch` processes.
    static func nearest(_ processes: some Sequence<Descendant>) -> [Descendant] {
        processes.enumerated().prefix { $1.isChild || $0 < Self.longestSearch }.map(\.element)
    }

    private mutating func noteLeftovers(in processes: [Descendant]) {
        guard self.hasEndedByItself, self.leftBehind == nil else { return }
        self.leftBehind = processes.first { !$0.isZombie && !$0.readsPipe }?.name
    }

    /// Returns the time until the next signal can become due, if no event happens. Nil means no limit.
    package func pause(now: Uptime) -> Duration? {
        // No event announces new processes or orphans, so the caller has to keep looking for them.
        if self.isKillOverdue(now: now) { return .milliseconds(500) }
        if let since = self.killingSince { return min(now - since, .milliseconds(50)) }
        var nextSearch: Uptime?
        if self.isStopping, self.firstEndedAt != nil {
            nextSearch = now + .milliseconds(50)
        } else if let start = self.signalledAt {
            nextSearch = now + min(max((now - start) / 4, .milliseconds(10)), .milliseconds(500))
        }
        let times: [Uptime?] = [nextSearch, self.killTime, self.isLate ? nil : self.deadlines?.stop]
        return times.compactMap(\.self).min().map { max($0 - now, .zero) }
    }

    /// When the processes must be killed, unless an event changes this. Nil if there is no such time.
    var killTime: Uptime? {
        let times: [Uptime?] = [self.deadlines?.kill, self.stopTimeEnd.map { max($0, self.extendedUntil) }]
        return times.compactMap(\.self).min()
    }

    private mutating func beginKill(_ cause: KillCause, now: Uptime) {
        guard !self.isKilling else { return }
        // Shells and readers of pipes only wait for other processes, so name them only if no other process runs.
        let running = self.found.filter { !$0.isZombie }
        let servers = running.filter { $0.shell == nil && !$0.readsPipe }
        let signalled = self.targets.signalled
        let process = servers.first { !signalled.contains($0.id) } ?? servers.first ?? running.first
        self.killingSince = now
        self.kill = Kill(
            cause: cause,
            process: process?.name,
            hadSignal: process.map { signalled.contains($0.id) } ?? false
        )
    }

    private mutating func beginStop(within limit: Duration?, now: Uptime) {
        if !exchange(&self.isStopping, with: true) { self.stopTimeEnd = limit.map { now + $0 } }
    }
}

/// Which processes of a program get its stop signal. These are the values of the key `signal-to`.
package enum SignalScope: String, BitwiseCopyable, CaseIterable, Sendable {
    /// The first process, the commands of shells without a trap, and orphans.
    case server
    case first
    case all
}

/// Returns the name of a signal, such as `SIGTERM`.
package func signalName(of number: Int32) -> String {
    holdfast_signal_name(number).map { "SIG\(String(cString: $0))" } ?? "signal \(number)"
}

/// Returns the number of a signal such as `SIGWINCH`, `WINCH` or `SIGRTMIN+3`, or nil if there is no such signal. Also
/// returns nil for SIGSTOP, because it cannot end a program.
package func signalNumber(named name: String) -> Int32? {
    let name = name.trimmingPrefix("SIG")
    guard name == "RTMIN" || name.hasPrefix("RTMIN+") else {
        return (1..<32).first { $0 != SIGSTOP && holdfast_signal_name($0).map { String(cString: $0) } == String(name) }
    }
    let number = holdfast_realtime_signal(name == "RTMIN" ? 0 : Int32(name.dropFirst("RTMIN+".count)) ?? -1)
    return number > 0 ? number : nil
}
