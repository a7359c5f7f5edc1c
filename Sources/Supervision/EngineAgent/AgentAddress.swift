import ArgumentParser
import DependencyEngine
import EnginePlugins
import FoundationEssentials
import Glibc
import HoldfastAPIMessages
import HoldfastAgentCommands
import HoldfastCommandLineSupport
import HoldfastUtilities

/// The socket that this command uses. It is chosen once, so that all calls reach the same agent.
private let chosenSocket = Locked<String?>(nil)

/// Determines the socket of an agent, for the agent itself and for its commands.
struct SocketAddressOption<Program: Agent>: EngineAddress {
    typealias Unit = UnitOption<Program>

    @Option(
        help: ArgumentHelp(
            "The control socket. (default: that of the \(Program.runsStack ? "nearest stack, or else of the service" : "service, or one in a private directory"))",
            valueName: "path"
        )
    )
    var socket: String?

    static var waitsForOutcomes: Bool { true }

    private static var serviceSocket: String { "/run/\(Program.name)/engine.socket" }
    private static var userDirectory: String {
        ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"] ?? "/run/user/\(geteuid())"
    }

    /// The possible directories of the agents that this user runs outside a service, best first.
    /// A job of cron has no `XDG_RUNTIME_DIR`, and a read-only container can often write only to /dev/shm.
    private static var privateDirectories: [String] {
        [Self.userDirectory, "/tmp", "/dev/shm"].map { "\($0)/\(Program.name)-\(geteuid())" }
    }

    /// The socket in such a directory. Nil unless the directory exists, and no other user can access it.
    private static func privateSocket(in directory: String, stack folder: String?) -> String? {
        var status = stat()
        guard lstat(directory, &status) == 0, status.st_uid == geteuid(), status.st_mode & 0o077 == 0 else {
            return nil
        }
        // The path of a socket can have only about 100 bytes.
        let name = folder.map { String(PluginFile.checksum(of: Array($0.utf8)), radix: 36) } ?? "engine"
        return "\(directory)/\(name).socket"
    }

    private static func privateSockets(stack folder: String?) -> [String] {
        Self.privateDirectories.compactMap { Self.privateSocket(in: $0, stack: folder) }
    }

    /// Whether this user runs a stack in this folder, or has run one from a file with any name that still exists.
    fileprivate static func hasStack(in folder: String) -> Bool {
        Self.privateSockets(stack: folder).contains { access($0, F_OK) == 0 || access("\($0).file", F_OK) == 0 }
    }

    /// Reserves the socket for this process, and returns its path.
    func lock(stack folder: String?, file: String?) async throws -> String {
        var path = self.socket ?? Program.serviceDirectory("RUNTIME_DIRECTORY").map { "\($0)/engine.socket" }
        for directory in Self.privateDirectories where path == nil {
            mkdir(directory, 0o700)
            path = Self.privateSocket(in: directory, stack: folder)
            if let path, let folder, let file {
                unlink("\(path).file")
                symlink("\(folder)/\(file)", "\(path).file")
            }
        }
        guard let path else {
            throw ConfigurationError("cannot create a private directory in /tmp or /dev/shm: use --socket")
        }
        // Do not run next to a service with the same workers by mistake. Its directory exists only while it runs.
        if self.socket == nil, let other = folder == nil ? Self.serviceSocket : await Self.runningSocket(stack: folder),
            access("\(other).lock", W_OK) == 0
        {
            try await ProcessLock.acquire("\(other).lock", for: folder ?? other)
        }
        try? FileManager.default.createDirectory(
            at: URL(filePath: path).deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        try await ProcessLock.acquire("\(path).lock", for: path)
        return path
    }

    /// Finds the agent that runs the stack in this folder, which can also be a service. Without a folder, finds the service.
    private static func runningSocket(stack folder: String?) async -> String? {
        let own = Self.privateSockets(stack: folder)
        let services = [Self.serviceSocket, "\(Self.userDirectory)/\(Program.name)/engine.socket"]
        for path in services + own where access(path, W_OK) == 0 {
            guard folder != nil, !own.contains(path) else { return path }
            let plugins = try? await JSONDecoder().decode(
                PluginReport.self,
                from: Data(callEngine(at: path, EngineMethod.plugins.rawValue, [:]))
            )
            if plugins?.directory.flatMap(realPath) == folder { return path }
        }
        return nil
    }

    func call(_ method: String, _ parameters: [String: String]) async throws -> (result: [UInt8], address: String?) {
        if let path = self.socket ?? chosenSocket.withLock({ $0 }) {
            return (try await callEngine(at: path, method, parameters), nil)
        }
        let folder = Program.nearestStack
        let path = await Self.runningSocket(stack: folder)
        if Program.runsStack {
            guard path != nil else {
                throw CommandError(
                    folder.map {
                        "the stack in \($0) is not running for this user: start it there with '\(Program.name)'. If it runs, use the agent's user and its --socket"
                    }
                        ?? "there is no stack in this folder or above, and the service is not running or needs root: change the folder, or use --socket"
                )
            }
            Terminal.write("\(folder.map { "stack \($0)" } ?? "service \(Program.name)")\n", toStandardError: true)
        }
        chosenSocket.withLock { $0 = path }
        return (try await callEngine(at: path ?? Self.serviceSocket, method, parameters), nil)
    }
}

/// The options of an agent's command `logs`.
struct LogsOption<Program: Agent>: JournalUnit {
    static var program: String { Program.name }

    @OptionGroup var journal: UnitOption<Program>
    @OptionGroup var address: SocketAddressOption<Program>

    var unit: String? { self.journal.unit }

    func recentLines(_ parameters: [String: String]) async throws -> RecentLines? {
        guard self.unit == nil else { return nil }
        // The journal has the lines of a service even while that does not run.
        let isService = self.address.socket == nil && Program.nearestStack == nil
        if isService, (try? await self.address.call(AgentMethod.health.rawValue, [:])) == nil { return nil }
        let recent = try await JSONDecoder().decode(
            RecentLines.self,
            from: Data(self.address.call(AgentMethod.logs.rawValue, parameters).result)
        )
        return isService && recent.lines == nil ? nil : recent
    }
}

extension Agent {
    /// A directory that systemd names in an environment variable. Nil if this process has inherited the variable from another service.
    static func serviceDirectory(_ variable: String) -> String? {
        ProcessInfo.processInfo.environment[variable]?.split(separator: ":").map(String.init).first {
            $0.contains("/\(Self.name)")
        }
    }

    static func isServiceFolder(_ path: String) -> Bool { realPath(of: path) == Self.pluginDirectory.flatMap(realPath) }

    /// The current folder or the nearest one above it that declares programs. Nil if there is none, or if it is that of the service.
    static var nearestStack: String? {
        guard Self.runsStack, let parts = realPath(of: ".")?.split(separator: "/") else { return nil }
        let folder = (0...parts.count).reversed().lazy.map { "/" + parts.prefix($0).joined(separator: "/") }.first {
            (try? PluginDirectory(path: $0).list(suffixes: ProgramFiles.suffixes))?.isEmpty == false
                || SocketAddressOption<Self>.hasStack(in: $0)
        }
        return folder.flatMap { Self.isServiceFolder($0) ? nil : $0 }
    }
}
