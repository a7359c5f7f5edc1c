import DependencyEngine
import Glibc
package import HoldfastProcesses
import HoldfastUtilities
public import Logging

/// An external program with its arguments and environment. The total size of the arguments and the environment is
/// limited to about 128 KiB.
public struct Program: Sendable {
    /// A signal that asks a program to stop.
    public struct Signal: Hashable, Sendable {
        /// SIGTERM.
        public static let terminate = Signal(number: SIGTERM)
        /// SIGINT, which PostgreSQL needs for a fast shutdown.
        public static let interrupt = Signal(number: SIGINT)
        /// SIGQUIT, which nginx needs for a graceful shutdown.
        public static let quit = Signal(number: SIGQUIT)
        /// SIGHUP.
        public static let hangUp = Signal(number: SIGHUP)
        /// SIGUSR1, which HAProxy needs for a graceful shutdown.
        public static let user1 = Signal(number: SIGUSR1)

        let number: Int32

        /// Creates any other signal from its constant in `Glibc`, such as `SIGWINCH` for Apache.
        public init(number: Int32) { self.number = number }
    }

    /// Which processes of a program get its stop signal.
    public struct SignalTarget: Hashable, Sendable {
        /// The first process, the commands of a shell without a trap, and each process whose parent has ended.
        public static let server = SignalTarget(scope: .server)
        /// Only the first process, as with systemd's `KillMode=mixed`.
        public static let first = SignalTarget(scope: .first)
        /// All processes at once, as with systemd's `KillMode=control-group`.
        public static let all = SignalTarget(scope: .all)

        let scope: SignalScope

        package init(scope: SignalScope) { self.scope = scope }
    }

    package static let logRates = 1...10_000

    /// A path, or a name that is looked up in `PATH`.
    public var executable: String
    /// The arguments, which no shell interprets.
    public var arguments: [String]
    /// The environment variables that the program gets in addition to those of the agent.
    public var environment: [String: String]
    /// The working directory. If it is nil, the program uses the agent's working directory.
    public var directory: String?
    /// The signal that asks the program to stop.
    public var stopSignal: Signal
    /// Which processes of the program get the stop signal.
    public var signalTo: SignalTarget
    /// The name or number of the user as which the program runs, with all groups of this user. The agent must run as
    /// root for this.
    public var user: String?
    /// Whether the program may gain privileges, as `sudo` and `sendmail` do, while a lease covers it. An agent
    /// without the capability `CAP_KILL` forbids that by default, because it could not kill a process of another user.
    public var allowsNewPrivileges = false
    /// The maximum average number of output lines that are logged per second, from 1 to 10,000. A burst may have 50
    /// times as many lines. Nil means 2,000 for the journal and other log handlers, but 100 in a unit of
    /// `systemctl --user`, and no limit if the agent logs to its standard streams.
    public var logLinesPerSecond: Int?
    /// Whether an agent without a journal writes the program's lines unchanged, for example because they are JSON.
    public var hasRawOutput: Bool
    /// An IP address that is added to this host's network device while the program runs. The program must hold a lease
    /// of at least 10 s, and the agent must run as root.
    public var floatingAddress: (address: String, device: String)?
    /// The command line, if the program was created with `init(shell:)`.
    private(set) var shellLine: String?
    /// The program that the shell line runs, if it is known.
    private var executableInLine: String?
    /// Whether messages name the keys of a program file, instead of the properties of this type.
    package var isFromFile = false
    /// Called with the exit status if the program ends by itself. If it is set, such an exit is not a failure, and this
    /// function must shut the engine down.
    package var onExit: (@Sendable (Int32) throws -> Void)?
    /// Returns the further variables that a start would get now. A host competes for a lease only while this succeeds.
    package var readEnvironment: (@Sendable () throws -> [String: String])?
    /// Called just before a worker starts the process, after its lease was granted. Returns the further variables.
    package var prepareStart: (@Sendable () async throws -> [String: String])?
    /// Waits for the program's `Permit`, such as a lease, and returns it. Nil if the program needs none.
    package var acquirePermit: (@Sendable (PermitRequest) async throws -> any ProgramPermit)?
    /// If set, the program's worker runs it only when this job is due or requested.
    package var scheduledJob: ScheduledJob?
    /// How long one run of a scheduled job may take.
    package var runTimeLimit: Duration?
    /// Returns the name of a program that must become ready before a scheduled job can begin a run.
    package var missingInput: (@Sendable () async -> String?)?

    /// Describes a program without starting it.
    public init(
        _ executable: String,
        _ arguments: [String] = [],
        environment: [String: String] = [:],
        directory: String? = nil,
        stopSignal: Signal = .terminate,
        signalTo: SignalTarget = .server,
        user: String? = nil,
        logLinesPerSecond: Int? = nil,
        hasRawOutput: Bool = false
    ) {
        self.executable = executable
        self.arguments = arguments
        self.environment = environment
        self.directory = directory
        self.stopSignal = stopSignal
        self.signalTo = signalTo
        self.user = user
        self.hasRawOutput = hasRawOutput
        self.logLinesPerSecond = logLinesPerSecond
    }

    /// Describes a line for `/bin/sh`. If the line is one simple command, that program replaces the shell.
    public init(shell line: String) {
        let command = SimpleCommand(line)
        self.init("/bin/sh", ["-c", command?.lineWithExec ?? line])
        (self.shellLine, self.executableInLine) = (line, command?.executable)
    }

    func service(stopTime: Duration? = nil) -> ServiceOptions {
        var service = ServiceOptions(
            stopSignal: self.stopSignal.number,
            signalTo: self.signalTo.scope,
            stopTimeout: stopTime,
            address: self.floatingAddress?.address,
            device: self.floatingAddress?.device
        )
        service.allowsNewPrivileges = self.allowsNewPrivileges
        return service
    }

    /// The name that messages use for the program.
    var name: String { self.shellLine == nil ? self.executable : self.executableInLine ?? "the command" }

    /// Says why the program was killed, and how to avoid that.
    func explain(_ kill: StopRules.Kill) -> String {
        let properties = [
            "stop-timeout": "the time in stopping(graceful:)", "stop-signal": "stopSignal", "signal-to": "signalTo",
        ]
        return "it " + self.service().explain(kill) { self.isFromFile ? $0 : properties[$0] ?? $0 }
    }

    /// Throws if the program could not run on this host. This is checked before the program claims its lease, because a
    /// host that cannot run the program must not take the lease from another host.
    func checkBeforeClaim() throws {
        if let (option, text) = self.service().problem() { throw ProgramError(description: "the \(option) \(text)") }
        guard self.acquirePermit != nil else {
            if self.floatingAddress != nil {
                throw ProgramError(description: "a floating address needs a lease: add holding(_:)")
            }
            return
        }
        if let problem = self.hostProblem { throw ProgramError(description: problem) }
    }

    /// Why this host could not run the program now.
    var hostProblem: String? {
        do {
            return try self.service().hostProblem ?? self.adding(self.readEnvironment?()).missingFile
        } catch { return error.readableText }
    }

    /// Returns a copy with these variables, unless it already sets them.
    func adding(_ variables: [String: String]?) -> Program {
        var program: Program = self
        program.environment.merge(variables ?? [:]) { own, _ in own }
        return program
    }

    /// Describes the directory or the executable if it cannot be used now.
    package var missingFile: String? {
        if let directory = self.directory, access("\(directory)/.", X_OK) != 0 {
            return "cannot use the directory \(directory)"
        }
        guard let (executable, paths) = self.executablePaths else { return nil }
        if paths.contains(where: isExecutableFile) { return interpreterProblem(ofProgram: executable, at: paths) }
        let remedy =
            executable.contains("/")
            ? "check the path and the permissions" : "use a program in PATH, or a path such as ./NAME"
        return "\(executable) is missing or not executable: \(remedy)"
    }

    /// Throws if the program of a shell line or its interpreter does not exist. Without this check, the shell would
    /// start, and the manifold would be ready for a moment.
    func checkShellLine() throws {
        guard self.executableInLine != nil, let (executable, paths) = self.executablePaths else { return }
        let isMissing = paths.allSatisfy { access($0, F_OK) != 0 && errno == ENOENT }
        if let problem = isMissing ? self.missingFile : interpreterProblem(ofProgram: executable, at: paths) {
            throw ProgramError(description: problem)
        }
    }

    /// The name of the executable, and the paths at which to look for it. Nil if the shell would search its own default
    /// directories.
    private var executablePaths: (executable: String, paths: [String])? {
        let hasSearchPath = self.environment["PATH"] != nil || getenv("PATH") != nil
        if self.executableInLine?.contains("/") == false, !hasSearchPath { return nil }
        let executable = self.executableInLine ?? self.executable
        let paths = possiblePaths(ofProgram: executable, searchPath: self.environment["PATH"])
        return (executable, paths.map { $0.hasPrefix("/") ? $0 : "\(self.directory ?? ".")/\($0)" })
    }

    /// Runs the program until it ends, for example in a `Manifold.job` or a probe, and logs its output with
    /// `Logger.current`.
    ///
    /// If the task is cancelled, this method sends the stop signal, and kills all processes after `stopTime`. If the
    /// calling worker runs under a lease, the program gets the fencing token, and is stopped before the lease expires.
    ///
    /// - Throws: `ProgramError` unless the exit status is 0, or `CancellationError` if the task is cancelled.
    public func run(logLevel: Logger.Level = .info, stopTime: Duration = .seconds(3)) async throws {
        _ = try await self.run(logLevel: logLevel, stopTime: stopTime, outputLimit: nil)
    }

    /// Runs the program until it ends, and returns its standard output as UTF-8 text. Logs only its standard error.
    ///
    /// - Throws: `ProgramError` if the output has more than `outputLimit` bytes. The program is killed then. The other
    ///   errors are those of `run(logLevel:stopTime:)`.
    public func run(outputLimit: Int, logLevel: Logger.Level = .info, stopTime: Duration = .seconds(3)) async throws
        -> String
    {
        String(
            decoding: try await self.run(logLevel: logLevel, stopTime: stopTime, outputLimit: outputLimit),
            as: UTF8.self
        )
    }

    private func run(logLevel: Logger.Level, stopTime: Duration, outputLimit: Int?) async throws -> [UInt8] {
        try self.checkBeforeClaim()
        func run(own permit: (any ProgramPermit)?) async throws -> [UInt8] {
            let process = try await GuardedProcess(
                self,
                stopTime: stopTime,
                logLevel: logLevel,
                outputLimit: outputLimit
            )
            return try await self.output(of: process, own: permit)
        }
        guard let acquire = self.acquirePermit else { return try await run(own: nil) }
        let permit = try await acquire(
            PermitRequest(timeToFail: stopTime, hostProblem: { self.hostProblem }) {
                [logger = Logger.current] what, _ in
                logger.info("waiting for \(what)")
            }
        )
        let coverage = Coverage(permit)
        let result: Result<[UInt8], any Error>
        do {
            result = .success(
                try await Permits.$current.withValue(.current.adding(own: coverage)) { try await run(own: permit) }
            )
        } catch { result = .failure(error) }
        // Record a failure for the lease only if the error has an exit status. An error without a status is not
        // counted, because the program may just have been stopped when its lease was ending.
        let hasFailed = if case .failure(let error as ProgramError) = result { error.status != nil } else { false }
        await coverage.end(hasFailed: hasFailed)
        return try result.get()
    }

    private func output(of process: GuardedProcess, own permit: (any ProgramPermit)?) async throws -> [UInt8] {
        async let _: Void = {
            if (try? await permit?.untilRequested()) != nil { process.requestStop() }
        }()
        let (output, status) = try await withTaskCancellationHandler {
            (await process.output(), try await process.status())
        } onCancel: {
            process.requestStop()
        }
        if let reason = process.lateReason ?? (permit?.isEnding == true ? permit?.endReason : nil) {
            throw ProgramError(description: "\(self.executable) was stopped, because \(reason)")
        }
        guard let output else {
            throw ProgramError(description: "\(self.executable) wrote too much output: raise outputLimit")
        }
        if status != 0 { throw process.error(status) }
        return output
    }
}

/// An external program could not be started, or has ended unexpectedly or unsuccessfully.
public struct ProgramError: Error, Hashable, CustomStringConvertible {
    /// The exit status, or 128 plus the signal that ended the program. Nil if it is not known.
    public var status: Int32?
    /// What happened, with the program's last line of output.
    public var description: String
    package var isEndOfBatch = false
}

extension ProgramError: ExitError {
    /// Whether this exit is harmless while the engine shuts down. Some platforms send SIGTERM to all processes at once,
    /// so a program can end before the engine asks it to.
    package var isNormalInShutdown: Bool { self.status == 0 || self.status == 128 + SIGTERM }

    init(_ problem: String, _ code: Int32) { self.init(description: "\(problem): \(String(cString: strerror(code)))") }
}
