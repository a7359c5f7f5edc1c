import DependencyEngine
import EnginePlugins
import FoundationEssentials
import Glibc
import JSON
import Logging
import ProcessWorkers
import Utilities

/// The content of a file `NAME.program.json`, which declares an external program as the worker `NAME`.
struct ProgramPlugin: AgentSettings {
    static let suffix = ".program.json"
    static let largestFile = 32 << 10

    var command: [String] = []
    var needs: [String] = []
    var environment: [String: String] = [:]
    var directory = "."
    var notify = false
    var probe: [String] = []
    var probeSeconds = 2
    var readySeconds = 30
    var watchdogSeconds = 0
    var stopSignal = "SIGTERM"
    var stopSeconds = 10

    private enum CodingKeys: String, CodingKey {
        case command, needs, environment, directory, notify, probe
        case probeSeconds = "probe-seconds"
        case readySeconds = "ready-seconds"
        case watchdogSeconds = "watchdog-seconds"
        case stopSignal = "stop-signal"
        case stopSeconds = "stop-seconds"
    }

    static func worker(ofFile name: String) -> String? {
        name.hasSuffix(Self.suffix) ? String(name.dropLast(Self.suffix.count)) : nil
    }

    /// Reads and checks a file. `workers` are the names that it may need.
    static func manifold(_ file: PluginFile, in directory: PluginDirectory, workers: [String])
        throws(ConfigurationError) -> Manifold
    {
        do {
            var plugin = try Self(JSONValue.parse(file.bytes))
            if !plugin.directory.hasPrefix("/") {
                plugin.directory = URL(filePath: "\(directory.path)/\(plugin.directory)").standardizedFileURL.path
            }
            for name in plugin.needs {
                try Self.require(
                    workers.contains(name),
                    .needs,
                    "contains the unknown worker \(name): use \(workers.sorted().abbreviated(to: 40))"
                )
            }
            try plugin.checkFiles(of: plugin.command, .command)
            try plugin.checkFiles(of: plugin.probe, .probe)
            return plugin.manifold(Self.worker(ofFile: file.name) ?? file.name).origin(file.name).quarantinable()
        } catch { throw ConfigurationError("\(file.path): \(error)") }
    }

    func validate() throws {
        try Self.require(!self.command.isEmpty, .command, "must be a list with the program and its arguments")
        try Self.require(
            !self.notify || self.probe.isEmpty,
            .probe,
            "cannot be combined with \"notify\": remove one of them"
        )
        try Self.require(
            !self.environment.keys.contains { $0.isEmpty || $0.contains("=") },
            .environment,
            "must have names that are not empty and contain no \"=\""
        )
        try Self.require((1...86_400).contains(self.readySeconds), .readySeconds, "must be from 1 to 86400")
        try Self.require((0...86_400).contains(self.watchdogSeconds), .watchdogSeconds, "must be from 0 to 86400")
        try Self.require((1...86_400).contains(self.stopSeconds), .stopSeconds, "must be from 1 to 86400")
        try Self.require((1...86_400).contains(self.probeSeconds), .probeSeconds, "must be from 1 to 86400")
        let signals = Program.StopSignal.allCases.map(\.rawValue)
        try Self.require(
            signals.contains(self.stopSignal),
            .stopSignal,
            "must be one of \(signals.joined(separator: ", "))"
        )
    }

    private static func require(_ condition: Bool, _ key: CodingKeys, _ problem: @autoclosure () -> String) throws {
        if !condition { throw ConfigurationError("\"\(key.rawValue)\" \(problem())") }
    }

    /// Checks that the program exists. Other users must not be able to change it, or a script that is its first operand.
    private func checkFiles(of command: [String], _ key: CodingKeys) throws {
        guard let name = command.first else { return }
        func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : "\(self.directory)/\(path)" }
        try Self.require(
            access("\(self.directory)/.", X_OK) == 0,
            .directory,
            "must be a directory that the agent can access"
        )
        let searchPath = self.environment["PATH"] ?? ProcessInfo.processInfo.environment["PATH"] ?? "/bin:/usr/bin"
        let candidates = name.contains("/") ? [name] : searchPath.split(separator: ":").map { "\($0)/\(name)" }
        let executable = candidates.map(absolute).first { access($0, X_OK) == 0 }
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
            if let problem = status.writableByOthers { throw Self.unsafePath(path, problem, key) }
        }
        for path in directories {
            do { _ = try PluginDirectory(path: path).resolved() } catch {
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
        Program(
            command[0],
            Array(command.dropFirst()),
            environment: self.environment,
            directory: self.directory,
            stopSignal: .init(rawValue: self.stopSignal) ?? .terminate
        )
    }

    private func manifold(_ name: String) -> Manifold {
        let (ready, watchdog) = (Duration.seconds(self.readySeconds), Duration.seconds(self.watchdogSeconds))
        let manifold = Manifold.process(name, needs: NamedInputs(self.needs)) { _ in
            self.program(self.command)
        } ready: { _ in
            try await self.program(self.probe).run(logLevel: .debug, stopTime: .zero)
        }
        .readiness(
            self.notify
                ? .signalled(within: ready)
                : self.probe.isEmpty ? .started : .probed(every: .seconds(self.probeSeconds), within: ready)
        )
        .stopping(graceful: .seconds(self.stopSeconds))
        guard watchdog > .zero else { return manifold }
        return manifold.liveness(
            self.probe.isEmpty ? .heartbeat(within: watchdog) : .probed(every: watchdog / 3, failures: 3)
        )
    }
}
