import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastCWorkerGuard
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities
import Logging

/// The agent's handle for a running program. A separate guard process starts the program, and later ends all its
/// processes. Thread-safe.
final class GuardedProcess: Sendable {
    /// What the guard and the program have reported so far.
    struct State: Sendable {
        var id: pid_t?
        var isReady = false
        /// Whether the first process has sent `STOPPING=1`.
        var hasAnnouncedStop = false
        var status: String?
        var heartbeats = 0
        var watchdogTime: Duration?
        var hasTriggeredWatchdog = false
        /// How often the program has sent `EXTEND_TIMEOUT_USEC`, and the latest end of the times that it has requested.
        var extensions = (count: 0, end: Uptime.zero)
        /// Whether the guard process is stopping the program because its `Permit`, such as a lease, is about to end.
        var isLate = false
        fileprivate var notifySocket: String?
        fileprivate var outcome: ProgramOutcome?

        fileprivate mutating func apply(_ report: GuardReport, now: Uptime) {
            switch report {
            case .started(let id, let socket): (self.id, self.notifySocket) = (id, socket)
            case .late: self.isLate = true
            case .protected, .denied, .survivor: break
            case .ended(let outcome): (self.outcome, self.isLate) = (outcome, outcome.isLate)
            case .notification(let text, let isFromFirst):
                for message in ServiceMessage.parse(text) {
                    switch message {
                    case .ready: self.isReady = true
                    case .stopping: if isFromFirst { self.hasAnnouncedStop = true }
                    case .status(let status): self.status = status.isEmpty ? nil : status
                    case .watchdog: self.heartbeats += 1
                    case .watchdogTime(let time): (self.watchdogTime, self.heartbeats) = (time, self.heartbeats + 1)
                    case .watchdogTrigger: self.hasTriggeredWatchdog = true
                    case .extendTimeout(let time):
                        self.extensions = (self.extensions.count + 1, max(self.extensions.end, now + time))
                    }
                }
            }
        }
    }

    let state: Watched<State>
    let permits: Permits
    private let covered: ExternalWork
    private let executable: String
    private let privilegesOption: String
    private let requests: MessageSocket
    private let log: ProgramLog
    /// Ends when the last process has ended and its output is logged. This task is never cancelled.
    private let supervision: Task<Void, Never>
    /// The task that collects the program's standard output. Its result is nil if the output exceeds the size limit.
    private let capture: Task<[UInt8]?, Never>?

    /// Starts a program, and waits until it runs. With an `outputLimit`, its standard output is stored instead of
    /// logged.
    ///
    /// If the calling task runs under leases (`Permits.current`), the program gets their environment variables, and is
    /// stopped before they end.
    init(
        _ program: Program,
        stopTime: Duration,
        usesNotifications: Bool = false,
        logLevel: Logger.Level = .info,
        outputLimit: Int? = nil
    ) async throws {
        try Task.checkCancellation()
        try program.checkShellLine()
        let permits = Permits.current
        if !permits.all.isEmpty, let problem = ProcessTree.missingCapability {
            throw ProgramError(description: problem)
        }
        let covered = ExternalWork(under: permits)
        var hasGuard = false
        defer { if !hasGuard { covered.ended() } }
        let log = try ProgramLog(
            level: logLevel,
            linesPerSecond: program.logLinesPerSecond,
            isRaw: program.hasRawOutput
        )
        let margin = outputLimit == nil ? log.console?.terminalMargin : nil
        // Turn pagers off, because the pseudo-terminal gets no input with which a user could close them.
        let defaults = margin == nil ? [:] : ["PAGER": "cat", "GIT_PAGER": "cat"]
        let launch = Launch(
            arguments: ([program.executable] + program.arguments).map { Array($0.utf8) },
            environment: defaults.merging(program.environment) { $1 }.merging(permits.environment) { $1 },
            service: program.service(stopTime: stopTime),
            deadlines: permits.deadlines,
            usesNotifications: usesNotifications,
            isolation: .init(
                directory: program.directory,
                user: program.user,
                fileMask: holdfast_initial_umask(),
                fileLimit: holdfast_initial_file_limit()
            )
        )
        let (requests, reports, streams) = try await Self.start(
            launch,
            separatesStreams: outputLimit != nil || log.console?.hasOneDestination == false,
            terminalMargin: margin
        )
        hasGuard = true
        let captured = outputLimit == nil ? nil : streams[.output]
        let logged = streams.filter { captured == nil || $0.key == .errors }
        self.capture = captured.map { reader in
            Task(executorPreference: Engine.threads) { await reader.bytes(upTo: outputLimit ?? 0) }
        }
        let (state, setter) = Watched.make(State())
        self.privilegesOption = program.isFromFile ? "allow-new-privileges" : "allowsNewPrivileges"
        (self.state, self.executable, self.permits, self.requests, self.log) = (
            state, program.name, permits, requests, log
        )
        self.covered = covered
        self.supervision = Task(executorPreference: Engine.threads) { [logger = Logger.current] in
            let survivor = Locked<(report: GuardReport, text: String?)?>(nil)
            // The advice depends on the lease, so this is repeated after each change of a lease.
            @Sendable func reportSurvivor() {
                survivor.withLock { survivor in
                    guard let text = survivor?.report.warning(lease: permits.state), text != survivor?.text else {
                        return
                    }
                    survivor?.text = text
                    logger.error("\(text)")
                    covered.isEnding(survivor: text)
                }
            }
            async let logging: Void = log.write(logged, of: Self.firstProcess(in: state) ?? 0)
            async let _: Void = ProgramDeadlines.follow(permits.forPrograms.map { $0.changes() }) {
                if let deadlines = permits.deadlines { requests.send(GuardRequest.event(.deadlines(deadlines))) }
                reportSurvivor()
            }
            await reports.forEachLine(splittingAt: .max) { line in
                guard let report = GuardReport(line: line) else { return }
                switch report {
                case .late:
                    log.enter(.stopping)
                    covered.isEnding()
                case .protected, .denied: logger.warning("\(report.warning(lease: permits.state) ?? "")")
                case .survivor:
                    survivor.withLock { $0 = (report, nil) }
                    reportSurvivor()
                case .started, .notification, .ended: break
                }
                setter.update { $0.apply(report, now: .sinceBoot()) }
            }
            if state.current.outcome == nil {
                // There is no outcome, so the program's guard process was killed. Normally the guard's parent
                // (`GuardStarter`) then cleans up after the program. Clean up here too, in case that parent was also
                // killed.
                if let id = state.current.id { Glibc.kill(-id, SIGKILL) }
                program.service().floatingAddress?.remove()
                NotifySocket.remove(state.current.notifySocket)
                let outcome = ProgramOutcome.withoutGuard(
                    "the process \(GuardStarter.guardName) of \(program.executable) was killed",
                    deadlines: permits.deadlines,
                    now: .sinceBoot()
                )
                setter.update { ($0.outcome, $0.isLate) = (outcome, $0.isLate || outcome.isLate) }
            }
            covered.ended()
            // Do not wait long for the end of the output, because an unrelated process may have received the pipe and
            // keep it open.
            for stream in streams.values { stream.closeSoon() }
            log.enter(.ended)
            await logging
        }
        guard await Self.firstProcess(in: state) == nil else { return }
        self.kill()
        _ = try await self.status()
    }

    deinit { close(self.requests.descriptor) }

    /// Why the guard process has stopped the program, if the reason is the end of a lease or another `Permit`.
    /// Otherwise nil.
    var lateReason: String? { self.state.current.isLate ? self.permits.endReason : nil }

    var hasEnded: Bool { self.state.current.outcome != nil }

    /// Why the guard has killed processes of the program, if it has.
    var killCause: StopRules.Kill? { self.state.current.outcome?.kill }

    /// Advice for a program that has exited with 0, but has left a process in the background. The text begins with the
    /// word "left", so the caller must put a subject before it.
    var backgroundHint: String? {
        guard let outcome = self.state.current.outcome, outcome.termination == .exited(0) else { return nil }
        return outcome.leftBehind.map {
            "left \($0) in the background, which was then stopped: keep it in the foreground, without '&' and with its daemon mode turned off"
        }
    }

    /// Waits until the program has started, and returns the id of its first process. Returns nil if the program could
    /// not start.
    private static func firstProcess(in state: Watched<State>) async -> pid_t? {
        await state.changes().first { $0.id != nil || $0.outcome != nil }?.id
    }

    /// Starts the guard. Unless `separatesStreams` is true, the program writes its standard output and standard error
    /// to `.output`, which keeps their order.
    private static func start(_ launch: Launch, separatesStreams: Bool, terminalMargin: Int?) async throws -> (
        requests: MessageSocket, reports: LineReader, streams: [StandardStream: LineReader]
    ) {
        var (output, errors): ([Int32], [Int32]) = ([-1, -1], [-1, -1])
        defer { for end in output + errors where end >= 0 { close(end) } }
        let hasTerminal = terminalMargin.map { holdfast_pseudo_terminal(&output, Int32($0)) } == 0
        guard hasTerminal || holdfast_pipe(&output) == 0, !separatesStreams || holdfast_pipe(&errors) == 0 else {
            throw ProgramError("cannot create a pipe", errno)
        }
        guard let (own, other) = socketPair() else { throw ProgramError("cannot create a socket", errno) }
        defer { close(other) }
        do {
            let reports = try await LineReader(copyOf: own)
            var streams = [StandardStream.output: try await LineReader(copyOf: output[0])]
            if separatesStreams { streams[.errors] = try await LineReader(copyOf: errors[0]) }
            try await StarterConnection.start(
                launch,
                socket: other,
                output: output[1],
                errors: (separatesStreams ? errors : output)[1]
            )
            return (MessageSocket(own), reports, streams)
        } catch {
            close(own)
            throw error
        }
    }

    /// Waits until the program's last process has ended, even if the task is cancelled. Returns the exit status of the
    /// program's first process.
    func status() async throws -> Int32 {
        await self.supervision.value
        try Task.checkCancellation()
        let outcome = self.state.current.outcome
        guard let termination = outcome?.termination, outcome?.error == nil else {
            throw ProgramError(description: outcome?.error ?? self.permits.endReason)
        }
        return termination.exitStatus
    }

    /// Waits until the program's standard output ends, and returns it. If the output exceeds the size limit, kills the
    /// program and returns nil.
    func output() async -> [UInt8]? {
        guard let capture = self.capture else { return [] }
        let bytes = await capture.value
        if bytes == nil { self.kill() }
        return bytes
    }

    /// Sends the program's stop signal. Kills all its processes if they still run after the time allowed for stopping.
    func requestStop() {
        self.log.enter(.stopping)
        self.covered.isEnding()
        self.requests.send(GuardRequest.event(.stop))
    }

    /// Sends a signal to the first process. Returns false if the program has ended.
    func send(signal: Int32) -> Bool {
        self.requests.send(GuardRequest.signal(signal))
        return !self.hasEnded
    }

    /// Kills all processes of the program.
    func kill() {
        self.covered.isEnding()
        shutdown(self.requests.descriptor, Int32(SHUT_WR))
    }

    /// What to add to the report of a failure if the program could not gain privileges.
    var adviceOnPrivileges: String? { self.state.current.outcome?.adviceOnPrivileges(option: self.privilegesOption) }

    func error(_ status: Int32) -> ProgramError {
        let signal = (129..<160).contains(status) ? " (\(String(cString: strsignal(status - 128))))" : ""
        let output = self.log.lastLine.map { "; its last output: \(KnownSecrets.hide(in: $0).prefix(300))" } ?? ""
        let advice: String? = status == 0 ? nil : self.adviceOnPrivileges
        return ProgramError(
            status: status,
            description:
                "\(self.executable) exited with status \(status)\(signal)\(self.backgroundHint.map { " and \($0)" } ?? output)"
                + (advice.map { "; \($0)" } ?? ""),
            isEndOfBatch: status == 0 && self.state.current.outcome?.runTime ?? .zero >= .seconds(1)
        )
    }
}
