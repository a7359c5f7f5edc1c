import ArgumentParser
import Dispatch
import Glibc
import HoldfastCProcess
import HoldfastClient
import HoldfastCommandLineSupport
import HoldfastProcesses
import HoldfastSystemd
import HoldfastUtilities

struct LeaseRun: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Run a command while holding a lease.",
        usage: "holdfast lease run <name> ... [<options>] -- <command> ...",
        discussion: """
            Waits for the lease, and runs the command with HOLDFAST_TOKEN and HOLDFAST_LEASE in its environment. The lease is \
            extended until the last process of the command has ended, including background jobs and daemons. If it is revoked \
            or cannot be extended, the command gets the stop signal, and all its processes are killed before another holder can get \
            the lease. They also end if holdfast is killed.

            Exit status: that of the command, 128 + the signal that ended it, 75 if the lease was lost, 69 if the probe failed, 3 if another holder \
            still has the lease after --timeout or with --no-wait, 1 if the cluster is not available then, 4 if the \
            account has reached its quota. The command can \
            return the same numbers. Use --status-file to tell them apart.
            """
    )

    /// The maximum number of names.
    private static let mostLeases = 64

    /// The names of the leases, followed by the command. They share one array, because debug builds of ArgumentParser reject a command with two arrays of arguments.
    @Argument(help: ArgumentHelp("The leases. The command runs while all of them are held.", valueName: "name"))
    var namesAndCommand: [String]

    @OptionGroup var scope: ScopeOptions
    @OptionGroup var claim: ClaimOptions
    @OptionGroup var holding: DurationOption

    @Option(
        help: "The longest time to wait for the lease, for example 10m. (default: no limit)",
        transform: DurationArgument.parse
    )
    var timeout: DurationArgument?

    @Flag(help: "Do not wait if another holder has the lease, but exit with status 3.")
    var noWait = false

    @Flag(name: .shortAndLong, help: "Print nothing while waiting, or if another holder has the lease.")
    var quiet = false

    @Option(help: "How many runs may hold the lease at the same time, from 1 to 64. Use the same number for all runs.")
    var slots = 1

    @Option(help: "The priority while waiting, from 0 to 100. The highest one gets the lease first.")
    var priority = 0

    @Flag(help: "Ask a holder with a lower priority to give up the lease. Requires a --priority of at least 1.")
    var handOver = false

    @Option(
        help:
            "The time between the stop signal and the end of a lease that cannot be extended, from 200ms to a quarter of --for. (default: a tenth, at most 5s)",
        transform: DurationArgument.parse
    )
    var grace: DurationArgument?

    @Option(help: ArgumentHelp("The signal that asks the command to stop, for example SIGINT.", valueName: "signal"))
    var stopSignal = "SIGTERM"

    @Flag(help: "Send the stop signal to all processes of the command at once, and not only to the first one.")
    var signalAll = false

    @Option(
        help:
            "The longest time from the stop signal until SIGKILL, for example 1m. (default: 10s with --probe or --address, otherwise as long as the lease is held)",
        transform: DurationArgument.parse
    )
    var stopTimeout: DurationArgument?

    @Option(
        help:
            "The time in which the command must pass --probe (default: 30s), or else send READY=1 in a unit with Type=notify.",
        transform: DurationArgument.parse
    )
    var startTimeout: DurationArgument?

    @Option(
        help: ArgumentHelp(
            "A shell command that succeeds while the command works. After three failures in a row, the command is stopped and the lease passes on.",
            valueName: "command"
        )
    )
    var probe: String?

    @Option(
        help: "The interval and the time limit of --probe, at least 500ms. (default: 2s)",
        transform: DurationArgument.parse
    )
    var probeInterval: DurationArgument?

    @Option(
        help: "Keep this IP address on --device while the command runs. Requires root, and a lease of at least 10s."
    )
    var address: String?

    @Option(help: "The network device for --address, such as eth0.")
    var device: String?

    @Option(help: ArgumentHelp("Write what became of the lease to this file, as JSON.", valueName: "file"))
    var statusFile: String?

    @OptionGroup(visibility: .private) var output: OutputOptions

    /// The arguments after `--`, with their original bytes.
    private var command: [[UInt8]] {
        CommandLine.arguments.indices.drop { CommandLine.arguments[$0] != "--" }.dropFirst().compactMap { index in
            CommandLine.unsafeArgv[index].map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }

    private var names: [String] { self.namesAndCommand.dropLast(self.command.count) }

    private var commandProbe: CommandProbe? {
        self.probe.map {
            CommandProbe(
                script: $0,
                interval: self.service.probeInterval,
                startTime: self.service.startTimeout ?? .zero
            )
        }
    }

    /// The longest time for which a command can keep the lease if it never becomes healthy.
    private var timeToFail: Duration {
        let probing = self.probe == nil ? .zero : self.service.probeInterval * ProbeRules.failureLimit
        return (self.service.startTimeout ?? .zero) + probing + (self.service.stopTimeout ?? .zero)
    }

    private var terms: ServiceLease {
        ServiceLease(
            duration: self.holding.duration.duration,
            holder: self.claim.holder,
            priority: self.priority,
            requestsHandover: self.handOver,
            slots: self.slots,
            grace: self.grace?.duration
        )
    }

    private var service: ServiceOptions {
        var service = ServiceOptions(
            stopSignal: signalNumber(named: self.stopSignal),
            signalsAll: self.signalAll,
            stopTimeout: self.stopTimeout?.duration ?? (self.isService ? ServiceOptions.defaultStopTimeout : nil),
            address: self.address,
            device: self.device,
            lease: self.terms
        )
        service.startTimeout = self.startTimeout?.duration ?? self.probe.map { _ in ServiceOptions.defaultStartTimeout }
        if let interval = self.probeInterval { service.probeInterval = interval.duration }
        return service
    }

    /// Returns the option for a key of `ServiceOptions`.
    private static func option(for key: String) -> String { key == "lease-duration" ? "--for" : "--\(key)" }

    private var stopSignalNumber: Int32 { signalNumber(named: self.stopSignal) ?? SIGTERM }

    /// Whether the command has a probe or an address. Such a command is a service, which should never end by itself.
    private var isService: Bool { self.probe != nil || self.address != nil }

    func validate() throws {
        func require(_ condition: Bool, _ message: String) throws { if !condition { throw ValidationError(message) } }
        try require(!self.command.isEmpty, "add a command after --")
        if let name = String(decoding: self.command[0], as: UTF8.self).split(separator: "/").last,
            let problem = RemovedNames.problem(with: name)
        {
            throw ValidationError(problem)
        }
        try require((1...Self.mostLeases).contains(self.names.count), "name 1 to \(Self.mostLeases) leases")
        try require(Set(self.names).count == self.names.count, "name each lease only once")
        try require(self.slots == 1 || self.names.count == 1, "--slots works only with one name")
        if let (option, text) = self.service.problem(spell: Self.option) {
            throw ValidationError("\(Self.option(for: option)) \(text)")
        }
        try require(
            self.startTimeout == nil || self.probe != nil || UnitReporter(startTime: nil) != nil,
            "--start-timeout works only with --probe, or in the main process of a unit with Type=notify"
        )
        try require(self.probe?.allSatisfy(\.isWhitespace) != true, "--probe needs a command")
        try require(self.probeInterval == nil || self.probe != nil, "--probe-interval requires --probe")
        try require(!self.noWait || self.timeout == nil, "use either --no-wait or --timeout")
        try require(
            !self.handOver || !self.noWait,
            "--hand-over does not work with --no-wait"
        )
    }

    /// Determines what a signal does.
    private enum Stage {
        /// The run waits for a claim or a revoke. A signal ends the run.
        case waiting
        case interrupted(by: Int32)
        /// Signals are passed to the command. `isStopping` is true if one of them has asked the run to end.
        case running(isStopping: Bool)
    }

    func execute() async throws -> Int32 {
        try RunStatus(state: .waiting, reason: "the cluster has not answered yet").write(to: self.statusFile)
        let termination = await self.outcome()
        Notices.flush()
        // End this process with the signal that has ended the command. Otherwise, a shell would continue its loop after Ctrl-C, and systemd would not report a clean stop.
        if case .signalled(let number) = termination, [SIGINT, SIGTERM, SIGHUP].contains(number) {
            // Process 1 cannot end by its own signal, and systemd would count the status 143 as a failure.
            if getpid() == 1, UnitReporter.isMainProcess == true { return ExitStatus.success }
            signal(number, SIG_DFL)
            // Signal this thread. Another thread could handle the signal too late, after the process has begun to exit.
            var none = sigset_t()
            sigemptyset(&none)
            pthread_sigmask(SIG_SETMASK, &none, nil)
            raise(number)
        }
        return termination.exitStatus
    }

    /// Writes the status file, and prints the reason if there is one.
    private func report(_ status: RunStatus) {
        if let reason = status.reason, !(self.quiet && status.state == .busy) { Notices.print(reason) }
        do { try status.write(to: self.statusFile) } catch { Notices.print("\(error)") }
    }

    /// Why this host could not run the command now, and the exit status for that problem. A host with a problem must not take the lease from another host.
    private var hostProblem: (reason: String, status: Int32)? {
        if let name = String(validating: self.command[0], as: UTF8.self),
            case let paths = possiblePaths(ofProgram: name),
            !paths.contains(where: isExecutableFile)
        {
            // Use the same exit statuses as a shell.
            return paths.contains { access($0, F_OK) == 0 }
                ? ("cannot execute \(name): check its permissions", 126) : ("command not found: \(name)", 127)
        }
        return self.service.floatingAddress?.problem.map { ($0, ExitStatus.failure) }
    }

    /// Claims the leases and runs the command. Returns how this process must end.
    private func outcome() async -> Termination {
        if let (reason, status) = self.hostProblem {
            self.report(RunStatus(state: .failed, reason: reason))
            return .exited(status)
        }
        let stage = Locked(Stage.waiting)
        do {
            let commandGuard = try GuardConnection()
            let signals = try self.signals()
            let unit = UnitReporter(startTime: self.startTimeout?.duration, isProbed: self.probe != nil)
            Task { try? await unit?.run() }
            let run = Task { try await withClient { try await self.run($0, commandGuard, unit, stage) } }
            Task {
                for await (number, isForGroup) in signals {
                    let current = stage.withLock { stage in
                        let endsWait = self.endsWait(number, isForGroup: isForGroup)
                        if case .running(let isStopping) = stage {
                            commandGuard.send(.received(number, isForGroup: isForGroup))
                            stage = .running(isStopping: isStopping || endsWait && number != SIGHUP)
                        }
                        if case .waiting = stage, endsWait { stage = .interrupted(by: number) }
                        return stage
                    }
                    if case .interrupted = current { run.cancel() }
                    // A standby has nothing to reload, but a unit with `Type=notify-reload` waits for an answer.
                    if case .waiting = current { await ServiceNotifier().reloading {} }
                }
            }
            let result = await run.result
            await commandGuard.end()
            let termination = try result.get()
            if case .interrupted(let number) = stage.withLock({ $0 }) { return .signalled(number) }
            return termination
        } catch {
            if case .interrupted(let number) = stage.withLock({ $0 }) {
                self.report(RunStatus(state: .interrupted))
                return .signalled(number)
            }
            let status = ExitStatus.after(error)
            self.report(RunStatus(state: status == ExitStatus.held ? .busy : .failed, reason: "\(error)"))
            return .exited(status)
        }
    }

    /// Whether a signal ends a run whose command has not started.
    private func endsWait(_ number: Int32, isForGroup: Bool) -> Bool {
        if [SIGINT, SIGQUIT, SIGTERM, SIGABRT].contains(number) || number == self.stopSignalNumber && !isForGroup {
            return true
        }
        // In a unit, SIGHUP asks for a reload.
        return number == SIGHUP && UnitReporter.isMainProcess != true
    }

    /// Handles the signals that are meant for the command, and returns them. See `GuardRequest.received`.
    private func signals() throws -> AsyncStream<(number: Int32, isForGroup: Bool)> {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw CommandError("cannot create a pipe", errno: errno) }
        signal(SIGPIPE, SIG_IGN)
        var numbers = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGABRT]
        // Also handle the command's stop signal, unless that signal has its own meaning for this process.
        if ![SIGCHLD, SIGCONT, SIGTSTP, SIGTTIN, SIGTTOU, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP].contains(
            self.stopSignalNumber
        ) {
            numbers.append(self.stopSignalNumber)
        }
        for number in numbers { holdfast_report_signal(number, ends[1]) }
        return AsyncStream { [ends] signals in
            DispatchQueue(label: "signals").async {
                while let bytes = readBytes(from: ends[0]) {
                    for byte in bytes.map(Int32.init) {
                        let number = byte & ~HOLDFAST_FROM_KERNEL
                        // When a terminal is closed, the kernel sends SIGHUP only to the leader of the session.
                        let isForLeader = number == SIGHUP && getsid(0) == getpid()
                        signals.yield((number, byte != number && !isForLeader))
                    }
                }
            }
        }
    }

    // MARK: Holding the leases

    /// Claims the leases, and runs the command while they are held. Throws an error only if the command was not started.
    private func run(
        _ client: LeaseClient,
        _ commandGuard: GuardConnection,
        _ unit: UnitReporter?,
        _ stage: Locked<Stage>
    ) async throws -> Termination {
        let contender = Contender(self.terms, value: self.claim.value)
        let deadline = self.noWait ? .now : self.timeout.map { ContinuousClock.now + $0.duration }
        let claims = RunClaims(
            client: client,
            contender: contender,
            deadline: deadline,
            isQuiet: self.quiet,
            unit: unit,
            hostProblem: { self.hostProblem?.reason },
            statusFile: self.statusFile
        )
        let leases = try self.names.flatMap { try self.scope.lease($0).slots(self.slots) }
        let record = try await claims.failureRecord(of: leases[0])
        let held = try await claims.hold(leases, areSlots: self.slots > 1, after: record?.penalty)
        let slot = 1 + (leases.firstIndex(of: held[0].lease) ?? 0)
        var status = RunStatus(state: .held, leases: held.map { RunStatus.Grant($0, slot: slot) })
        self.report(status)

        let job = CommandGuard.Job(
            launch: .init(
                arguments: self.command,
                environment: Self.environment(held, slot: slot),
                service: self.service,
                deadlines: Self.deadlines(of: held),
                usesNotifications: unit != nil,
                isolation: nil
            ),
            leases: status.leases,
            duration: contender.duration,
            statusFile: self.statusFile
        )
        let terminal = TerminalState()
        let hasStarted = stage.withLock { stage in
            guard case .waiting = stage else { return false }
            stage = .running(isStopping: false)
            commandGuard.start(job)
            return true
        }
        guard hasStarted else {
            await held.release()
            throw CancellationError()
        }
        record?.serviceStarted(timeToFail: self.timeToFail)
        let warning = Task { [status] in try await self.reportSurvivors(of: held, status) }
        let probing = Task {
            try await self.stopIfUnhealthy(Self.environment(held, slot: slot), commandGuard, unit, stage)
        }
        let outcome = await Self.sendDeadlines(of: held, to: commandGuard, unit)
        if outcome == nil { self.service.floatingAddress?.remove() }
        probing.cancel()
        let lastStage = stage.withLock { exchange(&$0, with: .waiting) }
        warning.cancel()
        _ = await warning.result

        (status.state, status.commandStatus) = (.released, outcome?.termination?.exitStatus)
        var termination = outcome?.termination ?? .exited(ExitStatus.failure)
        let kill = outcome?.killCause.map { "the command \(self.service.explain($0, spell: Self.option))" }
        if outcome?.isLate == true {
            let lost = held.min { $0.commandDeadlines.stop < $1.commandDeadlines.stop } ?? held[0]
            (status.state, termination) = (.lost, .exited(ExitStatus.lost))
            status.reason = "\(lost.lossDescription); \(kill ?? "the command has ended")"
        } else if let problem = try? await probing.value {
            (status.state, termination) = (.unhealthy, .exited(ExitStatus.unhealthy))
            status.reason = "the command was stopped, because \(problem)"
        } else if outcome?.termination == nil || outcome?.error != nil {
            (status.state, termination) = (.failed, .exited(ExitStatus.failure))
            status.reason = outcome?.error ?? "the process \(CommandGuard.name) was killed; the command was ended"
        }
        if status.state != .lost, let kill { status.reason = (status.reason.map { "\($0); " } ?? "") + kill }
        terminal?.restore(includingModes: status.state != .released)
        self.report(status)
        if status.state == .lost, case .running(isStopping: false) = lastStage {
            await held.releaseAfterLoss(within: contender.longestRelease)
        } else {
            await held.release()
        }
        await record?.serviceEnded(hasFailed: self.hasFailed(status, lastStage))
        return termination
    }

    /// Whether the command has ended because of a problem on this host. A requested stop and a lost lease do not count.
    private func hasFailed(_ status: RunStatus, _ lastStage: Stage) -> Bool {
        guard status.state == .released else { return status.state != .lost }
        // systemd's watchdog stops a hung service with SIGABRT.
        if case .running(isStopping: true) = lastStage { return status.commandStatus == 128 + SIGABRT }
        return status.commandStatus != 0 || self.isService
    }

    /// Stops the command if it fails its probe, and returns the reason. Returns nil without a probe, or if the user has stopped it first.
    private func stopIfUnhealthy(
        _ environment: [String: String],
        _ commandGuard: GuardConnection,
        _ unit: UnitReporter?,
        _ stage: Locked<Stage>
    ) async throws -> String? {
        guard var probe = self.commandProbe else { return nil }
        probe.environment = environment
        let problem = try await probe.watch { unit?.probeSucceeded() }
        defer { commandGuard.send(.received(SIGTERM, isForGroup: false)) }
        guard case .running(isStopping: false) = stage.withLock({ $0 }) else { return nil }
        Notices.print("stopping the command because of its probe")
        unit?.handle(.late)
        return problem
    }

    /// Warns if the command still runs a second after the loss of a lease, because a process cannot be killed.
    private func reportSurvivors(of held: [HeldLease], _ status: RunStatus) async throws {
        var lost: HeldLease?
        while lost?.isSafe != false {
            lost = held.first { !$0.isSafe }
            try await Task.sleep(for: .seconds(1), clock: .continuous)
        }
        let reason = "the lease \(lost?.lease ?? "") was lost, but a process of the command is still running"
        self.report(RunStatus(state: .lost, leases: status.leases, reason: reason))
    }

    /// Sends new deadlines after each change of a lease, until the command has ended. Returns its outcome.
    private static func sendDeadlines(of held: [HeldLease], to commandGuard: GuardConnection, _ unit: UnitReporter?)
        async -> ProgramOutcome?
    {
        await withDiscardingTaskGroup { group in
            group.addTask {
                await ProgramDeadlines.follow(held.map { $0.changes() }) {
                    if let deadlines = Self.deadlines(of: held) { commandGuard.send(.event(.deadlines(deadlines))) }
                }
            }
            for lease in held { group.addTask { await Self.reportRequest(for: lease) } }
            defer { group.cancelAll() }
            return await commandGuard.outcome { unit?.handle($0) }
        }
    }

    /// Waits until an operator or another candidate requests the lease, and tells the user.
    private static func reportRequest(for lease: HeldLease) async {
        for await _ in lease.changes() where lease.isRevoked {
            let remaining = seconds(lease.safeUntil.timeLeft)
            return Notices.print(
                "the lease \(lease.lease) ends: \(lease.expiryReason); the command has at most \(remaining) to stop"
            )
        }
    }

    private static func deadlines(of held: [HeldLease]) -> ProgramDeadlines? {
        ProgramDeadlines(earliestOf: held.map(\.commandDeadlines))
    }

    private static func environment(_ held: [HeldLease], slot: Int) -> [String: String] {
        let tokens = held.map { "\($0.token)" }.joined(separator: " ")
        var environment = held[0].programEnvironment
        environment["HOLDFAST_TOKENS"] = tokens
        environment["HOLDFAST_SLOT"] = "\(slot)"
        environment[outerTokensVariable] =
            getenv(outerTokensVariable).map { "\(String(cString: $0)) \(tokens)" } ?? tokens
        return environment
    }
}

extension HeldLease {
    fileprivate var commandDeadlines: ProgramDeadlines { self.programDeadlines(stopsOnRequest: true) }
}

/// The state of the terminal before the command started. A killed editor or shell cannot restore this state itself.
private struct TerminalState {
    private var modes = termios()

    /// Returns nil unless standard output is a terminal, and this process is in its foreground.
    init?() {
        guard tcgetpgrp(STDOUT_FILENO) == getpgrp(), tcgetattr(STDOUT_FILENO, &self.modes) == 0 else { return nil }
    }

    /// Moves this process back to the foreground of the terminal. Does nothing if another running job is in the foreground.
    func restore(includingModes: Bool) {
        let foreground = tcgetpgrp(STDOUT_FILENO)
        guard foreground == getpgrp() || foreground > 0 && kill(-foreground, 0) < 0 && errno == ESRCH else { return }
        signal(SIGTTOU, SIG_IGN)
        tcsetpgrp(STDOUT_FILENO, getpgrp())
        if includingModes { tcsetattr(STDOUT_FILENO, TCSANOW, [self.modes]) }
    }
}
