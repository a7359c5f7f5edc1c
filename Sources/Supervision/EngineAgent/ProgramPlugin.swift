import DependencyEngine
import EnginePlugins
import FoundationEssentials
import Glibc
import HoldfastCommandLineSupport
import HoldfastJSON
import HoldfastProcesses
import HoldfastUtilities
import Logging
import ProcessWorkers

/// The content of a file `NAME.program.json`, which declares an external program as the worker `NAME`.
struct ProgramPlugin: AgentSettings {
    static let suffix = ".program.json"
    static let largestFile = 32 << 10
    private static let defaultLeaseSeconds = 30

    var command: [String] = []
    var needs: [String] = []
    var after: [String] = []
    var job = false
    var essential = false
    var environment: [String: String] = [:]
    var directory = "."
    var notify = false
    var probe: [String] = []
    @InRange(1...86_400) var probeSeconds = ProbeRules.intervalSeconds
    var readySeconds: Int?
    var watchdogSeconds: Int?
    var stopSignal = "SIGTERM"
    @InRange(1...86_400) var stopSeconds = ProbeRules.stopSeconds
    var signalAll = false
    var user: String?
    @InRange(Program.logRates) var logLinesPerSecond = 100
    var rawOutput = false
    var lease: String?
    var leaseSeconds: Int?

    private enum CodingKeys: String, CodingKey {
        case command, needs, after, job, essential, environment, directory, notify, probe, user, lease
        case probeSeconds = "probe-seconds"
        case readySeconds = "ready-seconds"
        case watchdogSeconds = "watchdog-seconds"
        case stopSignal = "stop-signal"
        case stopSeconds = "stop-seconds"
        case signalAll = "signal-all"
        case logLinesPerSecond = "log-lines-per-second"
        case rawOutput = "raw-output"
        case leaseSeconds = "lease-seconds"
    }

    static func worker(ofFile name: String) -> String? {
        name.hasSuffix(Self.suffix) ? String(name.dropLast(Self.suffix.count)) : nil
    }

    static func hasCommand(_ file: PluginFile) -> Bool {
        (try? JSONValue.parse(file.bytes))?[CodingKeys.command.rawValue] != nil
    }

    /// Whether a file has the key `essential`, even if other keys are invalid.
    static func isEssential(_ file: PluginFile) -> Bool {
        (try? JSONValue.parse(file.bytes))?[CodingKeys.essential.rawValue]?.bool == true
    }

    /// In seconds. By default, a job may take any time.
    private var readyLimit: Int? { self.readySeconds ?? (self.job ? nil : ProbeRules.readySeconds) }

    /// In seconds, or 0 for none. By default, a program that keeps failing its probe gives up its lease.
    private var watchdogLimit: Int {
        self.watchdogSeconds
            ?? (self.lease == nil || self.probe.isEmpty ? 0 : self.probeSeconds * ProbeRules.failureLimit)
    }

    /// A copy without the differences that need no restart.
    var behaviour: Self {
        var copy = self
        copy.essential = false
        copy.readySeconds = self.readyLimit
        copy.watchdogSeconds = self.watchdogLimit
        copy.needs.sort()
        copy.after.sort()
        copy.stopSignal = String(self.stopSignal.trimmingPrefix("SIG"))
        copy.leaseSeconds = self.leaseSeconds ?? Self.defaultLeaseSeconds
        return copy
    }

    /// Reads and checks a file.
    static func read(_ file: PluginFile, in directory: PluginDirectory) throws(ConfigurationError)
        -> Self
    {
        do {
            var plugin = try SettingsDecoder(SettingsSources(file: file.bytes)).decode(Self.self)
            if !plugin.directory.hasPrefix("/") {
                // Keep the links in the path, so that each start follows them.
                plugin.directory = "\(directory.path)/\(plugin.directory)"
            }
            try plugin.checkFiles()
            return plugin
        } catch { throw ConfigurationError("\(file.path): \(error)") }
    }

    /// Checks that the program needs only these workers.
    func checkInputs(among workers: Set<String>) throws {
        for name in self.needs + self.after {
            try Self.require(
                workers.contains(name),
                self.needs.contains(name) ? .needs : .after,
                "contains the unknown worker \(name): use \(workers.sorted().abbreviated(to: 40))"
            )
        }
        try Self.require(
            self.lease == nil || workers.contains(Resource<any ProgramLeases>.programLeases.name),
            .lease,
            "needs a cluster: give the agent a client configuration in /etc/holdfast/client.json or HOLDFAST_CONFIG. An agent of your own also needs Graph.programLeases"
        )
    }

    func validate() throws {
        try Self.require(!self.command.isEmpty, .command, "must be a list with the program and its arguments")
        try Self.require(
            !self.notify || self.probe.isEmpty,
            .probe,
            "cannot be combined with \"notify\": remove one of them"
        )
        try Self.require(
            !self.job || !self.notify && self.probe.isEmpty,
            .job,
            "is ready when it has ended: remove \"notify\" and \"probe\""
        )
        try Self.require(
            !self.after.contains(where: self.needs.contains),
            .after,
            "repeats a worker of \"needs\": name it only once"
        )
        try Self.require(
            !self.environment.keys.contains { $0.isEmpty || $0.contains("=") },
            .environment,
            "must have names that are not empty and contain no \"=\""
        )
        try Self.require(
            signalNumber(named: self.stopSignal) != nil,
            .stopSignal,
            "must be the name of a signal, such as SIGINT or SIGRTMIN+3"
        )
        try Self.require((2...86_400).contains(self.leaseSeconds ?? 2), .leaseSeconds, "must be from 2 to 86400")
        try Self.require((1...86_400).contains(self.readySeconds ?? 1), .readySeconds, "must be from 1 to 86400")
        try Self.require((0...86_400).contains(self.watchdogSeconds ?? 0), .watchdogSeconds, "must be from 0 to 86400")
        guard let lease = self.lease else {
            return try Self.require(self.leaseSeconds == nil, .leaseSeconds, "needs \"lease\": add it")
        }
        try Self.require(
            (1...512).contains(lease.utf8.count) && lease == lease.replacingControlCharacters,
            .lease,
            "must have 1 to 512 bytes and no control characters"
        )
    }

    /// Returns the id of `user`, and checks that the agent can run programs as this user.
    private func userID() throws -> uid_t? {
        guard let name = self.user else { return nil }
        var (user, found, texts) = (passwd(), UnsafeMutablePointer<passwd>?.none, [CChar](repeating: 0, count: 16_384))
        getpwnam_r(name, &user, &texts, texts.count, &found)
        try Self.require(found != nil, .user, "must be the name of an existing user")
        try Self.require(
            [0, user.pw_uid].contains(geteuid()),
            .user,
            "needs an agent that runs as root: remove the key"
        )
        return user.pw_uid
    }

    private func checkFiles() throws {
        let user = try self.userID()
        try self.checkFiles(of: self.command, .command, user: user)
        try self.checkFiles(of: self.probe, .probe, user: user)
    }

    private static func require(_ condition: Bool, _ key: CodingKeys, _ problem: @autoclosure () -> String) throws {
        if !condition { throw ConfigurationError("\"\(key.rawValue)\" \(problem())") }
    }

    /// Checks that the program exists. Other users must not be able to change it, or a script that is its first operand.
    private func checkFiles(of command: [String], _ key: CodingKeys, user: uid_t?) throws {
        guard let name = command.first else { return }
        func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : "\(self.directory)/\(path)" }
        try Self.require(
            access("\(self.directory)/.", X_OK) == 0,
            .directory,
            "must be a directory that the agent can access"
        )
        let executable = possiblePaths(ofProgram: name, searchPath: self.environment["PATH"]).map(absolute).first(
            where: isExecutableFile
        )
        try Self.require(
            executable != nil,
            key,
            "begins with \(name), which is missing or not executable: use a program in PATH, or a path such as ./NAME"
        )
        let script = command.dropFirst().first { !$0.hasPrefix("-") }.map(absolute)
        var directories = [self.directory]
        for case let path? in [executable, script] {
            var status = stat()
            guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { continue }
            directories += [URL(filePath: path), URL(filePath: path).resolvingSymlinksInPath()].map {
                $0.deletingLastPathComponent().path
            }
            if let problem = status.writableByOthers(trusting: user) { throw Self.unsafePath(path, problem, key) }
        }
        for path in directories {
            do { _ = try PluginDirectory(path: path).resolved(trusting: user) } catch {
                guard case .writableByOthers(let parent, let problem) = error else { throw error }
                throw Self.unsafePath(parent, problem, path == self.directory ? .directory : key)
            }
        }
    }

    private static func unsafePath(_ path: String, _ problem: String, _ key: CodingKeys) -> ConfigurationError {
        ConfigurationError(
            "\"\(key.rawValue)\" uses \(path), which \(problem): use a path that only root and the agent's user can change"
        )
    }

    private func program(_ command: [String]) -> Program {
        var program = Program(
            command[0],
            Array(command.dropFirst()),
            environment: self.environment,
            directory: self.directory,
            stopSignal: .init(number: signalNumber(named: self.stopSignal) ?? SIGTERM),
            signalsAll: self.signalAll,
            user: self.user,
            logLinesPerSecond: self.logLinesPerSecond,
            hasRawOutput: self.rawOutput
        )
        // A link may lead to other files than when the plugin was loaded.
        program.checkBeforeStart = { try self.checkFiles() }
        return program
    }

    private var readiness: Readiness {
        let limit = self.readyLimit.map { Duration.seconds($0) }
        if let limit, !self.probe.isEmpty { return .probed(every: .seconds(self.probeSeconds), within: limit) }
        return self.notify || self.job ? .signalled(within: limit) : .started
    }

    func manifold(_ name: String) -> Manifold {
        let watchdog = Duration.seconds(self.watchdogLimit)
        let leases: [Resource<any ProgramLeases>] = self.lease == nil ? [] : [.programLeases]
        let order = NamedInputs(self.after, isAfter: true)
        var manifold = Manifold.process(
            name,
            needs: NamedInputs(self.needs),
            order,
            .all(of: leases),
            Setting(self.behaviour)
        ) { _, _, leases, _ in
            let program = self.program(self.command)
            guard let lease = self.lease else { return program }
            return leases[0].program(
                program,
                holding: lease,
                for: .seconds(self.leaseSeconds ?? Self.defaultLeaseSeconds)
            )
        } ready: { _, _, _, _ in
            try await self.program(self.probe).run(logLevel: .debug, stopTime: .zero)
        }
        .readiness(self.readiness)
        .stopping(graceful: .seconds(self.stopSeconds))
        manifold.form = self.job ? .job : .worker
        manifold.hasProbe = !self.probe.isEmpty
        guard watchdog > .zero else { return manifold }
        return manifold.liveness(
            self.probe.isEmpty
                ? .heartbeat(within: watchdog)
                : .probed(every: watchdog / ProbeRules.failureLimit, failures: ProbeRules.failureLimit)
        )
    }
}
