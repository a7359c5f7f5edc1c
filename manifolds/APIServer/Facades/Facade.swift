import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

/// A group of API methods with a name and a version. As in Juju, clients name the facade, its version and the method in
/// each call.
struct Facade: Sendable {
    /// The logged-in clients that may use a facade.
    enum Audience: Sendable {
        case everyone
        /// Users, who log in with their own account.
        case users
        /// All clients except users: units, applications, machines and controllers.
        case agents
        /// Clients that log in as a controller or as a machine. Juju's controllers log in as machines.
        case controllers
        /// The controllers of this cluster, identified by their certificates.
        case peers

        func admits(_ caller: EntityTag) -> Bool {
            switch self {
            case .everyone: true
            case .users: !caller.isAgent
            case .agents: caller.isAgent
            case .controllers: caller.kind == .machine || caller.kind == .controller
            case .peers: caller.kind == .controller
            }
        }
    }

    /// How a method runs.
    ///
    /// `isWait` is true for methods that wait for an event, for example until a lease is free. When the server stops,
    /// it ends the calls of these methods early, so that clients repeat them on another controller.
    enum Method: Sendable {
        /// The closure must not block its thread, which is usually an event loop. It can reply from any thread. Use
        /// this for frequent calls, because it creates no task.
        case callback(isWait: Bool = false, @Sendable (FacadeCall, RPCReply) throws(RPCFailure) -> Void)
        /// The closure runs in a new task on a `ReadExecutor`. The task is cancelled when the connection closes.
        case task(RPCCallKind = .ordinary, @Sendable (FacadeCall) async throws(RPCFailure) -> RPCResult)

        /// Returns the kind of the call, which determines how the server schedules it. A `Check` of only a few leases
        /// counts as an ordinary call.
        func kind(of request: RPCRequest) -> RPCCallKind {
            switch self {
            case .callback(let isWait, _): isWait ? .wait : .ordinary
            case .task(.scan, _)
            where request.method == "Check" && request.params["leases"]?.array?.count ?? .max <= 16: .ordinary
            case .task(let kind, _): kind
            }
        }

        /// How much a waiting call counts against `APILimits.accountWaits`: one for each lease that it names, or one
        /// for a watch.
        func waitCount(_ parameters: JSONValue) -> Int {
            max((parameters["leases"] ?? parameters["entities"])?.array?.count ?? 1, 1)
        }

        /// A method that returns its answer immediately. It must not block.
        static func immediate(_ answer: @escaping @Sendable (FacadeCall) throws(RPCFailure) -> JSONValue) -> Self {
            .callback { call, reply throws(RPCFailure) in reply.succeed(try answer(call)) }
        }
    }

    let name: String
    let version: Int
    let audience: Audience
    /// The lowest role that may use the facade.
    var role = Role.agent
    let methods: [String: Method]

    func admits(_ client: APIClient) -> Bool {
        self.audience.admits(client.tag) && client.role.includes(self.role)
    }
}

/// The parameters of one call, and information about the client.
struct FacadeCall: Sendable {
    let parameters: JSONValue
    let client: APIClient
    let services: APIServices
    /// This token is cancelled when the connection closes.
    let cancellation: CancellationToken
    /// This token is cancelled when the connection closes or the server stops.
    let waitCancellation: CancellationToken
    let eventLoop: any EventLoop
    /// Call this when the client calls `Pinger.Ping`. The connection of an agent is closed if the agent does not ping
    /// regularly.
    let pinged: @Sendable () -> Void
    /// How long this call has already waited for the local replica to catch up with the leader. `nil` if the call has
    /// not waited, so the replica may be out of date.
    var replicaDelay: Duration?

    /// The UUID of the connection's model.
    var model: String { self.client.models.defaultUUID }
    var caller: EntityTag { self.client.tag }
}

/// All facades of this server. To add one, create a file in this folder and add the facade to this list.
struct FacadeRegistry: Sendable {
    static let all = FacadeRegistry(
        [
            .admin, .pinger, .leadershipService, .leadershipPinning, .singular, .raftLease, .lease, .cluster, .engine,
            .account, .model, .certificates, .members, .backup, .overview, .record,
        ]
            + Facade.jujuModel
    )

    private struct Name: Hashable {
        var facade: String
        var version: Int
    }

    private let facades: [Name: Facade]
    /// The facades in a fixed order, for the response to a log-in.
    let list: [Facade]

    init(_ facades: [Facade]) {
        self.list = facades
        self.facades = Dictionary(
            uniqueKeysWithValues: facades.map { (Name(facade: $0.name, version: $0.version), $0) }
        )
    }

    /// Returns the method that a request calls. Throws if the method does not exist or `client` may not use it.
    func method(_ request: RPCRequest, for client: APIClient) throws(RPCFailure) -> Facade.Method {
        guard let facade = self.facades[Name(facade: request.facade, version: request.version)],
            let method = facade.methods[request.method]
        else {
            throw .notImplemented(facade: request.facade, version: request.version, method: request.method)
        }
        if facade.audience == .users, client.tag.isAgent {
            throw .permissionDenied("agents can use only Juju's facades: use an account with the role user")
        }
        guard facade.audience.admits(client.tag) else { throw .permissionDenied }
        guard facade.admits(client) else { throw .permissionDenied("this requires the role \(facade.role.rawValue)") }
        return method
    }
}
