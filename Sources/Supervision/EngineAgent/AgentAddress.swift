import ArgumentParser
import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastAPIMessages
import HoldfastAgentCommands
import HoldfastCommandLineSupport
import HoldfastUtilities

/// The socket that this command uses. It is chosen once, so that all calls reach the same agent.
private let chosenSocket = Locked<(path: String, owner: uid_t?)?>(nil)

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

    /// Locks the agent's control socket, so that no second agent can use it, and returns its path.
    ///
    /// - Parameter selection: the programs that the user wants to run.
    func lock(_ location: StackLocation?, selection: [String]) async throws -> String {
        let (sockets, folder) = (Program.sockets, location?.folder)
        var path = self.socket ?? Program.serviceDirectory("RUNTIME_DIRECTORY").map { "\($0)/engine.socket" }
        let isPrivate = path == nil
        for directory in sockets.directories() where path == nil {
            mkdir(directory, 0o700)
            if AgentSockets.isPrivate(directory) { path = AgentSockets.socket(in: directory, stack: folder) }
        }
        guard let path else {
            throw ConfigurationError("cannot create a private directory in /tmp or /dev/shm: use --socket")
        }
        let start = selection.isEmpty ? "" : "run 'start \(selection.joined(separator: " "))' in that stack, or "
        let remedy = folder == nil ? nil : "\(start)stop that agent first"
        // Prevent a second agent for workers that a systemd service already runs. To do so, try to take the service's
        // lock, which fails while the service holds it. The directory with that lock file exists only while the service
        // runs.
        if self.socket == nil, let other = folder == nil ? sockets.service : await sockets.runningAgent(stack: folder),
            access("\(other).lock", W_OK) == 0
        {
            try await ProcessLock.acquire(
                "\(other).lock",
                for: folder.map { "the stack in \($0)" } ?? other,
                remedy: remedy
            )
        }
        try? FileManager.default.createDirectory(
            at: URL(filePath: path).deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        try await ProcessLock.acquire("\(path).lock", for: path)
        if isPrivate, let location {
            unlink("\(path).file")
            symlink(location.file, "\(path).file")
        }
        return path
    }

    func call(_ method: String, _ parameters: [String: String]) async throws -> (result: [UInt8], address: String?) {
        var socket = self.socket.map { (path: $0, owner: uid_t?.none) } ?? chosenSocket.withLock { $0 }
        if socket == nil {
            socket = try await Self.findAgent()
            chosenSocket.withLock { $0 = socket }
        }
        return (
            try await callEngine(at: socket?.path ?? Program.sockets.service, owner: socket?.owner, method, parameters),
            nil
        )
    }

    /// Returns the socket of the agent that runs the programs declared in the current folder or the nearest folder
    /// above it. If there is no such folder, returns the socket of the systemd service. Prints the choice to standard
    /// error.
    ///
    /// If the socket belongs to the agent of another user, `owner` is the id of that user. The caller must then check
    /// that the agent really runs as this user.
    private static func findAgent() async throws -> (path: String, owner: uid_t?)? {
        let folder = Program.nearestStack
        func announce(_ folder: String?, _ owner: String = "") {
            guard Program.runsStack else { return }
            Terminal.write(
                "\(folder.map { "stack \($0)" } ?? "service \(Program.name)")\(owner)\n",
                toStandardError: true
            )
        }
        if let path = await Program.sockets.runningAgent(stack: folder) {
            announce(folder)
            return (path, nil)
        }
        guard Program.runsStack else { return nil }
        // Choose the folders for which to look for an agent of another user, in case no nearby folder declares
        // programs. On a host with systemd, there are none. The command is then meant for the systemd service, and must
        // not reach another user's agent just because the service is down.
        let withoutFile: [String?] = access("/run/systemd/system", F_OK) == 0 ? [] : Program.enclosingFolders + [nil]
        if let other = await Program.sockets.agentOfOtherUser(stacks: folder.map { [$0] } ?? withoutFile) {
            announce(other.folder, " of user \(other.user)")
            return (other.socket, other.user)
        }
        throw CommandError(
            folder.map {
                "the stack in \($0) is not running for this user: start it there with '\(Program.name)'. If it runs, use the agent's user and its --socket"
            }
                ?? "there is no stack in this folder or above, and the service is not running or needs root: change the folder, or use --socket"
        )
    }
}

/// The options of an agent's command `logs`.
struct LogsOption<Program: Agent>: JournalUnit {
    static var program: String { Program.name }
    static var runsStack: Bool { Program.runsStack }

    @OptionGroup var journal: UnitOption<Program>
    @OptionGroup var address: SocketAddressOption<Program>

    var unit: String? { self.journal.unit }

    func recentLines(_ parameters: [String: String]) async throws -> RecentLines? {
        guard self.unit == nil else { return nil }
        // If the systemd service does not answer, return nil, so that the command reads the journal. The journal keeps
        // the lines of a stopped service.
        let isService = self.address.socket == nil && Program.nearestStack == nil
        if isService, (try? await self.address.call(AgentMethod.health.rawValue, [:])) == nil { return nil }
        var recent = try await JSONDecoder().decode(
            RecentLines.self,
            from: Data(self.address.call(AgentMethod.logs.rawValue, parameters).result)
        )
        // Do not limit the lines to the current unit, because the service may have run in other units before.
        if isService { recent.unit = nil }
        return recent
    }
}

extension Agent {
    /// Returns the directory that systemd has set for this agent in an environment variable, such as
    /// `RUNTIME_DIRECTORY`. Nil if this process has only inherited the variable from another service.
    static func serviceDirectory(_ variable: String) -> String? {
        ProcessInfo.processInfo.environment[variable]?.split(separator: ":").map(String.init).first {
            $0.contains("/\(Self.name)")
        }
    }

    static func isServiceFolder(_ path: String) -> Bool { realPath(of: path) == Self.pluginDirectory.flatMap(realPath) }

    static var sockets: AgentSockets { AgentSockets(program: Self.name) }

    /// The current folder and all its parent folders, nearest first. Empty unless the agent is a `StackAgent`.
    static var enclosingFolders: [String] {
        guard Self.runsStack, let parts = realPath(of: ".")?.split(separator: "/") else { return [] }
        return (0...parts.count).reversed().map { "/" + parts.prefix($0).joined(separator: "/") }
    }

    /// The nearest folder that declares programs, searching upwards from the current folder. Nil if there is none, or
    /// if the systemd service reads its programs from that folder.
    static var nearestStack: String? {
        let folder = Self.enclosingFolders.first {
            (try? PluginDirectory(path: $0).list(suffixes: ProgramFiles.suffixes))?.isEmpty == false
                || Self.sockets.hasStack(in: $0)
        }
        return folder.flatMap { Self.isServiceFolder($0) ? nil : $0 }
    }
}
