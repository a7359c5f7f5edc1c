import Glibc
import HoldfastCProcess
import HoldfastExternalPrograms
import HoldfastUtilities

/// The main logic of a guard, which is the helper process that runs one program. Starts the program, carries out the
/// `StopRules`, and reports to the supervisor (an agent or `lease run`).
///
/// The guard must block all signals. This type never waits for the supervisor while the program runs.
package struct GuardedProgram {
    /// The longest single wait in `poll` while the program has a deadline. `poll` does not count the time while the
    /// machine is suspended, so a longer wait could miss the deadline.
    private static let longestPause = Duration.milliseconds(500)

    private let firstProcess: pid_t
    package private(set) var outcome = ProgramOutcome()
    package private(set) var rules: StopRules
    private var supervisor: MessageSocket
    private let startTime = Uptime.sinceBoot()
    private var hasSupervisor = true
    private let notifications: NotifySocket?
    private let childEvents = holdfast_child_events()
    /// The program's processes, as found by periodic searches. Nil if the program has no deadlines. The guard then
    /// searches only when it must send signals.
    private var known: KnownProcesses?
    /// Nil if the program has no deadlines.
    private var order: KillOrder?
    private var address: AddressKeeper?
    /// Nil unless this guard has forbidden new privileges.
    private var denied: DeniedPrivileges?
    private var hasKilledKnown = false
    private var hasReportedProtected = false
    /// Whether a process of the program has survived SIGKILL.
    package private(set) var hasSurvivor = false
    /// The process group in which the guard has started. In a terminal, `lease run` and its command share this group.
    private let supervisorGroup = getpgrp()
    /// All processes of the program, if the latest call of `next` has completed a periodic search.
    package private(set) var searchResult: [Descendant]?

    /// Runs a program until its last process has ended, and reports the outcome. This is the loop of every guard.
    ///
    /// - Parameter afterEvent: called after each event, and at least twice a second if the program has deadlines.
    package static func run(
        _ launch: Launch,
        supervisor: inout MessageSocket,
        afterEvent: (inout GuardedProgram) -> Void = { _ in }
    ) {
        holdfast_adopt_orphans()
        guard var program = GuardedProgram(launch, supervisor: supervisor) else { return }
        // The loop can raise the guard's priority.
        let niceness = getpriority(numericCast(PRIO_PROCESS.rawValue), 0)
        defer { setpriority(numericCast(PRIO_PROCESS.rawValue), 0, niceness) }
        while let requests = program.next() {
            for request in requests { program.perform(request) }
            afterEvent(&program)
        }
        supervisor = program.supervisor
    }

    /// Starts the program. If that fails, or its deadline has already passed, reports the outcome and returns nil.
    private init?(_ launch: Launch, supervisor: MessageSocket) {
        let notifications = launch.usesNotifications ? NotifySocket() : nil
        var outcome = ProgramOutcome()
        var first: pid_t?
        let isRestricted: Bool = launch.mustRestrictPrivileges
        if let deadlines = launch.deadlines, .sinceBoot() >= deadlines.stop {
            outcome.isLate = true
        } else if launch.usesNotifications, notifications == nil {
            outcome.error = "cannot create the socket for sd_notify: make /tmp writable, or set TMPDIR"
        } else {
            do {
                if let address = launch.address {
                    self.address = try AddressKeeper(address, until: launch.deadlines?.kill ?? .zero)
                }
                if let deadlines = launch.deadlines { self.order = try KillOrder(deadline: deadlines.kill) }
                first = try launch.start(notifySocket: notifications?.path, under: self.order)
            } catch {
                self.order.take()?.withdraw()
                outcome.error = "\(error)"
                launch.address?.remove()
            }
        }
        guard let first else {
            NotifySocket.remove(notifications?.path)
            supervisor.send(GuardReport.ended(outcome))
            return nil
        }
        (self.firstProcess, self.supervisor, self.notifications) = (first, supervisor, notifications)
        self.rules = StopRules(launch.stopping, firstProcess: first, deadlines: launch.deadlines)
        (self.outcome.isRestricted, self.denied) = (isRestricted, isRestricted ? DeniedPrivileges() : nil)
        self.known = launch.deadlines == nil ? nil : KnownProcesses()
        supervisor.send(GuardReport.started(first, notifySocket: notifications?.path))
    }

    private mutating func perform(_ request: GuardRequest) {
        switch request {
        case .end: break
        case .event(let event): self.handle(event)
        case .signal(let number):
            guard self.outcome.termination == nil else { return }
            let processes = StopRules.nearest(self.processes)
            for process in SignalTargets.programs(behind: self.firstProcess, for: number, in: processes) {
                self.send(number, to: process)
            }
        case .received(let number, let isForGroup):
            let isStop = number == SIGTERM || number == self.rules.options.signal && !isForGroup
            // The program's first process may already have exited with 0 while its background jobs still run. If this
            // signal interrupts those jobs, report the signal as the outcome. The status 0 would suggest that the whole
            // command has succeeded.
            if isStop || number == SIGINT, self.outcome.termination == .exited(0) {
                self.outcome.termination = .signalled(number)
            }
            if isStop { self.handle(.stop) } else { self.pass(number, isForGroup: isForGroup) }
        }
    }

    /// Forwards a signal that the command `lease run` has received. The signal goes to the processes that would have
    /// received it if the user had started the program directly.
    private mutating func pass(_ number: Int32, isForGroup: Bool) {
        let isInterrupt = [SIGINT, SIGQUIT, SIGABRT].contains(number)
        let isForAll = isInterrupt && (isForGroup || self.rules.options.signalTo == .all)
        let hasFirstEnded = self.outcome.termination != nil
        let processes = Array(self.processes.prefix { isForAll || $0.isChild })
        for process in processes where !(isForGroup && process.group == self.supervisorGroup) {
            if isForAll || (hasFirstEnded ? process.isChild : process.id == self.firstProcess) {
                self.send(number, to: process.id)
            }
        }
        // Record the interrupt, so that the script's background jobs are stopped if the interrupt ends the script. They
        // would keep running otherwise, because they ignore SIGINT and the shell does not end them.
        if isInterrupt { self.handle(.interrupted) }
    }

    /// Stops the program, and reports this as a failure. Does nothing if it is already stopping.
    package mutating func fail(_ problem: String) {
        guard !self.rules.isStopping else { return }
        self.outcome.error = problem
        self.handle(.stop)
    }

    package mutating func handle(_ event: StopRules.Event) {
        self.rules.handle(event, now: .sinceBoot())
        if let deadline = self.rules.deadlines?.kill { self.order?.move(to: deadline) }
    }

    /// A new search for the program's processes. The search ends early at the time when the processes must be killed.
    private var processes: ProcessTree {
        ProcessTree(until: self.rules.isKilling ? nil : self.rules.killTime, inspectsShells: true)
    }

    /// Sends the signals that are due, and then waits for an event. Returns the supervisor's new requests.
    ///
    /// When the last process has ended, reports the outcome and returns nil.
    private mutating func next() -> [GuardRequest]? {
        self.searchResult = nil
        guard self.reap() else {
            self.order.take()?.withdraw()
            self.address?.remove()
            // Forward the program's last sd_notify(3) messages, because they can explain a failure.
            for _ in 0..<16 where self.canReport { self.forwardNotification() }
            NotifySocket.remove(self.notifications?.path)
            (self.outcome.kill, self.outcome.leftBehind) = (self.rules.kill, self.rules.leftBehind)
            self.supervisor.send(GuardReport.ended(self.outcome))
            return nil
        }
        // Read the supervisor's requests before checking the deadlines. A request may postpone a deadline that has
        // passed while the guard was busy.
        if self.hasSupervisor, self.supervisor.hasMessage || self.isSupervisor(readyFor: POLLIN) {
            return self.receive()
        }
        if let problem = self.address?.problem { self.fail(problem) }
        self.sendSignals()
        if let deadline = self.rules.deadlines?.kill { self.address?.keep(until: deadline) }
        if self.rules.isLate, !exchange(&self.outcome.isLate, with: true) {
            if self.canReport { self.supervisor.send(GuardReport.late) }
            // Search for the program's processes again now, so that the newest ones are known when they must be killed.
            self.known?.requestSearch()
        }
        let isSearching = self.known.map { $0.nextSearch <= .sinceBoot() } ?? false
        if isSearching { self.searchResult = self.known?.continueSearch() }
        if let processes = self.searchResult {
            self.cover(processes)
            self.reportProtected(in: processes)
            for process in self.denied?.overdue(among: processes, now: .sinceBoot()) ?? [] {
                kill(process.id, SIGKILL)
                if self.canReport { self.supervisor.send(GuardReport.denied(process: process.description)) }
            }
        }

        // If the supervisor is not reading the guard's reports, leave the program's sd_notify(3) messages unread,
        // because forwarding them would block.
        let canReport = self.canReport
        var events = [
            pollfd(fd: self.childEvents, events: Int16(POLLIN), revents: 0),
            pollfd(fd: canReport ? self.notifications?.descriptor ?? -1 : -1, events: Int16(POLLIN), revents: 0),
            pollfd(
                fd: self.hasSupervisor ? self.supervisor.descriptor : -1,
                events: Int16(canReport ? POLLIN : POLLIN | POLLOUT),
                revents: 0
            ),
        ]
        let untilSearch = self.known.map { max($0.nextSearch - .sinceBoot(), .zero) }
        let pause: Duration? = [untilSearch, self.rules.pause(now: .sinceBoot())].compactMap(\.self).min()
        poll(&events, 3, isSearching ? 0 : pause.map { Int32(min($0, Self.longestPause).wholeMilliseconds + 1) } ?? -1)
        if events[0].revents != 0 { _ = readBytes(from: self.childEvents) }
        if events[1].revents != 0 { self.forwardNotification() }
        return []
    }

    private mutating func receive() -> [GuardRequest] {
        if let requests = self.supervisor.receive(GuardRequest.self) { return requests }
        self.hasSupervisor = false
        self.handle(.kill)
        return []
    }

    private mutating func sendSignals() {
        self.rules.advance(to: .sinceBoot())
        if self.rules.isLate, !self.outcome.isLate {
            // Ask for the highest priority, so that a busy program cannot delay its own kill. Without the capability
            // `CAP_SYS_NICE`, this usually fails.
            setpriority(numericCast(PRIO_PROCESS.rawValue), 0, -20)
        }
        guard self.rules.isKilling else {
            for (process, signal) in self.rules.stopSignals(for: self.processes, now: .sinceBoot()) {
                self.send(signal, to: process)
            }
            self.rules.searchEnded(at: .sinceBoot())
            return
        }
        self.address?.beginRemoval()
        // First kill the processes that earlier searches have found, and only then search for others. A search is slow
        // while the program's processes compete with this guard process for the processor.
        var killedGroups: Set<pid_t> = []
        if !exchange(&self.hasKilledKnown, with: true) {
            if self.outcome.termination == nil { self.killWithGroup(self.firstProcess, &killedGroups) }
            if let known = self.known { self.killAll(known.existing, &killedGroups) }
            // The guard must stay for the remaining processes, and to keep the lease if one of them survives.
            self.order?.stopTimer()
            // Request another search soon. It finds the program's processes that run as other users, which this guard
            // process cannot kill.
            self.known?.requestSearch()
        }
        self.killAll(ProcessTree(), &killedGroups)
        self.reportSurvivor()
    }

    /// Extends the kernel's order to the groups of these processes. Leaves out the guards of nested runs, which must
    /// revoke their leases.
    private mutating func cover(_ processes: [Descendant]) {
        let groups = processes.filter { $0.name != ProcessTree.leaseGuard }.compactMap(\.group).filter(self.mayKill)
        let hasFirstEnded = self.outcome.termination != nil
        // The group of the first process has its own trigger. After that process has ended, its id can be reused.
        let others = groups.filter { hasFirstEnded || $0 != self.firstProcess }
        self.order?.cover(Set(others))
    }

    /// Whether a process group of the program may be killed as a whole, because the supervisor does not belong to it.
    private func mayKill(group: pid_t) -> Bool {
        // For `killpg`, 0 means the caller's group, and 1 means all processes.
        group > 1 && group != self.supervisorGroup
    }

    /// Sends a signal, and tells the supervisor if that is not permitted.
    private mutating func send(_ signal: Int32, to process: pid_t) {
        if kill(process, signal) < 0, errno == EPERM { self.reportProtected(in: self.processes) }
    }

    private mutating func reportProtected(in processes: some Sequence<Descendant>) {
        guard !self.hasReportedProtected, let process = processes.first(where: \.isProtected), self.canReport else {
            return
        }
        self.hasReportedProtected = true
        self.supervisor.send(GuardReport.protected(process: process.description))
    }

    /// Tells the supervisor if SIGKILL has had no effect, whether it was refused or the process cannot react to it.
    private mutating func reportSurvivor() {
        guard !self.hasSurvivor, self.rules.isKillOverdue(now: .sinceBoot()), self.canReport else { return }
        guard let process = ProcessTree.survivor() else { return }
        self.hasSurvivor = true
        self.supervisor.send(GuardReport.survivor(process: process))
    }

    private func killAll(_ processes: some Sequence<Descendant>, _ killedGroups: inout Set<pid_t>) {
        for process in processes {
            if self.rules.spares(process, now: .sinceBoot()) {
                kill(process.id, SIGCONT)
            } else {
                self.killWithGroup(process.id, &killedGroups)
            }
        }
    }

    /// Kills a process. Also kills its process group, unless the supervisor belongs to that group.
    private func killWithGroup(_ process: pid_t, _ killedGroups: inout Set<pid_t>) {
        let group = getpgid(process)
        if self.mayKill(group: group), killedGroups.insert(group).inserted { killpg(group, SIGKILL) }
        kill(process, SIGKILL)
    }

    /// Reaps the children that have ended. Returns whether any are left.
    private mutating func reap() -> Bool {
        let (hasChildren, termination) = ProcessTree.reap(watching: self.firstProcess)
        if let termination, self.outcome.termination == nil {
            self.outcome.termination = termination
            self.outcome.runTime = .sinceBoot() - self.startTime
            self.handle(.firstEnded(termination))
            self.known?.requestSearch()
        }
        return hasChildren
    }

    /// Whether a report can be sent without blocking.
    private var canReport: Bool { self.isSupervisor(readyFor: POLLOUT) }

    /// Whether the socket to the supervisor is ready for this event of `poll`, or is closed.
    private func isSupervisor(readyFor event: Int32) -> Bool {
        var request = pollfd(fd: self.supervisor.descriptor, events: Int16(event), revents: 0)
        return poll(&request, 1, 0) > 0
    }

    private mutating func forwardNotification() {
        let firstProcess = self.outcome.termination == nil ? self.firstProcess : nil
        guard let (text, isFromFirst) = self.notifications?.receive(firstProcess: firstProcess, others: self.processes)
        else { return }
        for case .extendTimeout(let time) in ServiceMessage.parse(text) { self.handle(.extend(time)) }
        self.supervisor.send(GuardReport.notification(text, isFromFirst: isFromFirst))
    }
}
