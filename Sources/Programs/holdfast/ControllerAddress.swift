import ArgumentParser
import HoldfastAgentCommands
import HoldfastClient
import HoldfastCommandLineSupport
import HoldfastJSON

/// Selects the controller whose engine executes a command.
struct ControllerAddress: EngineAddress {
    typealias Unit = ControllerUnit

    @Option(help: "The id or the address of a controller. (default: the leader)")
    var controller: String?

    @Option(help: "The path of a controller's engine.socket, which works even without the API server.")
    var socket: String?

    func validate() throws {
        guard self.controller == nil || self.socket == nil else {
            throw ValidationError("use --controller or --socket, not both")
        }
    }

    func call(_ method: String, _ params: [String: String]) async throws -> (result: [UInt8], address: String?) {
        if let socket = self.socket { return (try await callEngine(at: socket, method, params), socket) }
        return try await withClient { client in
            let connection = try await self.connect(client)
            let response = try await connection.call(
                facade: "Engine",
                version: 1,
                method: method,
                params: JSONValue(params)
            )
            return (response.serialized, connection.address)
        }
    }

    private func connect(_ client: LeaseClient) async throws -> ControllerConnection {
        if let controller = self.controller { return try await client.controller(controller) }
        do { return try await client.leader() } catch let error as LeaseClientError where error.code == .unreachable {
            throw CommandError("\(error.message): use --controller or --socket to choose a controller")
        }
    }
}

struct ControllerUnit: JournalUnit {
    static let program = "holdfastd"

    @Option(help: "Show only the controller with this id. (default: all on this host)")
    var controller: UInt64?

    var unit: String? { self.controller.map { "holdfastd@\($0).service" } }
}
