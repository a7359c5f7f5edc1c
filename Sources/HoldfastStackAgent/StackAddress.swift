import ArgumentParser
import EngineAgent
import Glibc
import HoldfastCommandLine
import HoldfastSystemd
import HoldfastUtilities

/// The option that selects the lines of a stack in the journal.
struct StackUnit: JournalUnit {
    static let program = HoldfastAgent.name
    static let noun = "program"
    static let listCommand = "status"
    /// The metadata with the stack's folder, which each event has in the journal.
    static let folderKey = "stack"
    static let eventNames = [
        "backing-off": "retrying", "bounced": "restarted", "parked": "stays-stopped", "resumed": "start-requested",
        "installed": "added", "uninstalled": "removed", "worker-changed": "program-changed", "engine": "stack",
    ]

    @Option(help: "Show only this unit, such as \(HoldfastAgent.name).service.")
    var unit: String?

    /// Returns the unit that has last run the stack of the current folder. It is found even while it is down.
    func defaultUnit() async -> String? {
        guard let folder = StackAddress.nearestStack else { return nil }
        let entry = try? await JournalQuery(matching: [[Self.folderKey.uppercased(): folder]]).last(1).first
        return entry.flatMap { $0["_SYSTEMD_USER_UNIT"] ?? $0["_SYSTEMD_UNIT"] }
    }
}

/// Determines the socket of a stack, for the agent itself and for its commands.
struct StackAddress: AgentAddress {
    typealias Unit = StackUnit

    @Option(
        help: ArgumentHelp(
            "The control socket. (default: that of the nearest stack, or else of the service)",
            valueName: "path"
        )
    )
    var socket: String?

    static var defaultsToService: Bool { Self.nearestStack == nil }

    /// Locks the agent's control socket, so that no second agent can use it, and returns its path.
    ///
    /// - Parameter remedy: what the error advises if an agent already runs.
    func lock(_ location: StackLocation?, remedy: String? = nil) async throws -> String {
        let path = try Self.sockets.choosePath(
            self.socket,
            name: AgentSockets.name(ofStack: location?.folder)
        )
        if self.socket == nil { try await Self.refuseSecondAgent(in: location?.folder, remedy: remedy) }
        try await AgentSockets.lock(path, remedy: remedy)
        if self.socket == nil, let location {
            unlink("\(path).file")
            symlink(location.file, "\(path).file")
        }
        return path
    }

    private static func refuseSecondAgent(in folder: String?, remedy: String?) async throws {
        guard let folder else {
            return try await AgentSockets.refuseSecondAgent(
                at: Self.sockets.service,
                for: Self.sockets.service,
                remedy: remedy
            )
        }
        guard let other = Self.sockets.runningAgent(stack: folder) else { return }
        try await AgentSockets.refuseSecondAgent(
            at: other,
            for: "the stack in \(folder)",
            remedy: remedy ?? "stop that agent first"
        )
    }

    /// Returns the socket of the agent that runs the programs declared in the current folder or the nearest folder
    /// above it. If there is no such folder, returns the socket of the systemd service. Prints the choice to standard
    /// error.
    static func findAgent() throws -> (path: String, owner: uid_t?) {
        let folder = Self.nearestStack
        func announce(_ folder: String?, _ owner: String = "") {
            Terminal.write(
                "\(folder.map { "stack \($0)" } ?? "service \(HoldfastAgent.name)")\(owner)\n".escapedForTerminal,
                toStandardError: true
            )
        }
        if let path = Self.sockets.runningAgent(stack: folder) {
            announce(folder)
            return (path, nil)
        }
        // Choose the folders for which to look for an agent of another user, in case no nearby folder declares
        // programs. On a host with systemd, there are none. The command is then meant for the systemd service, and must
        // not reach another user's agent just because the service is down.
        let withoutFile: [String?] = access("/run/systemd/system", F_OK) == 0 ? [] : Self.enclosingFolders + [nil]
        if let other = Self.sockets.agentOfOtherUser(stacks: folder.map { [$0] } ?? withoutFile) {
            announce(other.folder, " of user \(other.user)")
            return (other.socket, other.user)
        }
        throw CommandError(
            folder.map {
                "the stack in \($0) is not running for this user: start its unit, or run '\(HoldfastAgent.name)' there. If it runs, use the agent's user and its --socket"
            }
                ?? "there is no stack in this directory or above, and the service is not running or needs root: change the directory, or use --socket"
        )
    }

    /// The current folder and all its parent folders, nearest first.
    static var enclosingFolders: [String] {
        guard let parts = realPath(of: ".")?.split(separator: "/") else { return [] }
        return (0...parts.count).reversed().map { "/" + parts.prefix($0).joined(separator: "/") }
    }

    /// The nearest folder that declares programs, searching upwards from the current folder. Nil if there is none, or
    /// if the systemd service reads its programs from that folder.
    static var nearestStack: String? {
        let folder = Self.enclosingFolders.first {
            (try? PluginDirectory(path: $0).list(suffixes: [ProgramFiles.stackName]))?.isEmpty == false
                || !StackOptions.stackNames(in: $0).isEmpty || Self.sockets.hasStack(in: $0)
        }
        return folder.flatMap { StackOptions.isServiceFolder($0) ? nil : $0 }
    }
}
