import ArgumentParser
import DependencyEngine
package import Glibc
package import HoldfastCommandLine
import HoldfastUtilities
package import HoldfastWire
import NIOCore

/// The socket that this command uses. It is chosen once, so that all calls reach the same agent.
private let chosenSocket = Locked<(path: String, owner: uid_t?)?>(nil)

/// The options with which a command finds the control socket of an agent on this host.
package protocol AgentAddress: EngineAddress {
    /// The value of `--socket`.
    var socket: String? { get }
    /// Whether a command without `--socket` is meant for the systemd service.
    static var defaultsToService: Bool { get }

    /// Returns the socket for a command without `--socket`.
    ///
    /// If the socket belongs to the agent of another user, `owner` is the id of that user. The caller must then check
    /// that the agent really runs as this user.
    static func findAgent() async throws -> (path: String, owner: uid_t?)
}

extension AgentAddress {
    package static var waitsForOutcomes: Bool { true }
    package static var sockets: AgentSockets { AgentSockets(program: Unit.program) }

    package func call(_ method: String, _ parameters: JSONValue) async throws -> (
        result: JSONValue, address: String?
    ) {
        let known = self.socket.map { (path: $0, owner: uid_t?.none) } ?? chosenSocket.withLock { $0 }
        let socket = if let known { known } else { try await Self.findAgent() }
        chosenSocket.withLock { $0 = socket }
        // If the service is silent, `logs` reads the journal instead, so it need not wait long.
        let limit: TimeAmount =
            method == AgentMethod.logs.rawValue && self.isService ? .seconds(10) : longestAgentSilence
        return (
            try await callEngine(at: socket.path, owner: socket.owner, longestSilence: limit, method, parameters), nil
        )
    }

    /// Whether this command is meant for the systemd service.
    fileprivate var isService: Bool { self.socket == nil && Self.defaultsToService }

    /// Calls `lock` at the start of an agent. The agent continues without a control socket if the default socket cannot
    /// be created, for example in a read-only container. If the user has named a socket, the error is thrown.
    package func lockIfPossible(_ lock: () async throws -> String) async throws {
        do { _ = try await lock() } catch is ConfigurationError where self.socket == nil {}
    }
}

/// Determines the socket of an `Agent`, for the agent itself and for its commands.
struct SocketAddressOption<Program: Agent>: AgentAddress {
    typealias Unit = UnitOption<Program>

    @Option(
        help: ArgumentHelp(
            "The control socket. (default: that of the service, or one in a private directory)",
            valueName: "path"
        )
    )
    var socket: String?

    static var defaultsToService: Bool { true }

    static func findAgent() -> (path: String, owner: uid_t?) {
        (Self.sockets.runningAgent() ?? Self.sockets.service, nil)
    }

    /// Locks the agent's control socket, so that no second agent can use it, and returns its path.
    func lock(remedy: String? = nil) async throws -> String {
        let (path, service) = (try Self.sockets.choosePath(self.socket), Self.sockets.service)
        if self.socket == nil { try await AgentSockets.refuseSecondAgent(at: service, for: service, remedy: remedy) }
        try await AgentSockets.lock(path, remedy: remedy)
        return path
    }
}

/// The options of an agent's command `logs`.
package struct LogsOption<Address: AgentAddress>: JournalUnit {
    package static var program: String { Address.Unit.program }
    package static var noun: String { Address.Unit.noun }
    package static var listCommand: String { Address.Unit.listCommand }
    package static var eventNames: [String: String] { Address.Unit.eventNames }

    @OptionGroup var journal: Address.Unit
    @OptionGroup var address: Address

    package init() {}

    package var unit: String? { self.journal.unit }

    package func defaultUnit() async -> String? { await self.journal.defaultUnit() }

    package func recentLines(_ parameters: JSONValue) async throws -> RecentLines? {
        guard self.unit == nil else { return nil }
        // If the systemd service does not answer, return nil, so that the command reads the journal. The journal keeps
        // the lines of a stopped service.
        let isService: Bool = self.address.isService
        var recent: RecentLines
        do { recent = try await self.address.response(to: .logs, parameters).decoded() } catch {
            if (error as? CommandError)?.isUnknownName == true { throw error }
            let hasUnit = self.address.socket == nil ? await self.defaultUnit() != nil : false
            if isService || hasUnit { return nil }
            throw error
        }
        // Do not limit the lines to the current unit, because the service may have run in other units before.
        if isService { recent.unit = nil }
        return recent
    }
}
