import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastWire

/// Selects the controller to which a command for its worker engine is sent.
struct ControllerAddress: EngineAddress {
    typealias Unit = ControllerUnit

    @Option(help: "The id, address or host name of a controller. (default: the leader)")
    var controller: String?

    @Option(help: "The path of a controller's engine.socket, which works even without the API server.")
    var socket: String?

    func validate() throws {
        guard self.controller == nil || self.socket == nil else {
            throw ValidationError("use --controller or --socket, not both")
        }
    }

    func call(_ method: String, _ params: JSONValue) async throws -> (result: JSONValue, address: String?) {
        if let socket = self.socket { return (try await callEngine(at: socket, method, params), socket) }
        return try await withClient { client in
            let connection = try await self.connect(client)
            let response = try await connection.call(
                facade: "Engine",
                version: 1,
                method: method,
                params: params
            )
            return (response, connection.address)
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

    private static let folder = "/var/lib/holdfast"

    /// The part of `cluster.json` that names a controller.
    private struct Identity: Decodable {
        let id: UInt64
        let controllers: [MemberAddress]

        enum CodingKeys: String, CodingKey {
            case id = "controller-id"
            case controllers
        }
    }

    @Option(
        help: ArgumentHelp(
            "Show only the controller with this id, address or host name. (default: all on this host)",
            discussion: "Users who cannot read /var/lib/holdfast must use the NAME of its unit holdfastd@NAME."
        )
    )
    var controller: String?

    var unit: String? { self.controller.map { "holdfastd@\(Self.instances(named: $0).first ?? $0).service" } }

    func validate() throws {
        guard let name = self.controller, Self.instances(named: name).count > 1 else { return }
        throw ValidationError("several controllers on this host have the name \(name): use an id or an address")
    }

    /// Returns the folders of the controllers with this name. Reads local files, because the cluster may be down.
    private static func instances(named name: String) -> [String] {
        ((try? FileManager.default.contentsOfDirectory(atPath: Self.folder)) ?? []).filter { instance in
            let file = URL(filePath: "\(Self.folder)/\(instance)/data/identity/cluster.json")
            guard let own = try? JSONDecoder().decode(Identity.self, from: Data(contentsOf: file)) else { return false }
            return own.controllers.contains { $0.id == own.id && $0.hasName(name) }
        }
    }
}
