import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

extension Facade {
    /// `Admin` version 3, with which clients log in. `APISession` handles log-ins itself until one has succeeded. The
    /// method below is called only after that, and always returns an error.
    static let admin = Facade(
        name: "Admin",
        version: 3,
        audience: .everyone,
        methods: ["Login": .immediate { _ throws(RPCFailure) in throw .alreadyLoggedIn }]
    )
}

/// The log-in request. It is the only request that is accepted from a client that has not logged in.
struct Login: Sendable {
    /// The name that the client logs in with, such as `user-alice`. `nil` if the client has sent only a bearer token,
    /// so that the server must look up the account.
    private(set) var tag: String?
    let token: String
    /// Whether results should omit the fields that only repeat the request.
    private(set) var wantsBriefResults = false
    /// The version of Juju's client. Clients for Juju 2.9 send none.
    private var clientVersion: String?

    static func isMeant(by request: RPCRequest) -> Bool {
        request.facade == "Admin" && request.version == 3 && request.method == "Login"
    }

    /// Reads the parameters of a log-in. Unknown fields are ignored, because Juju's clients send more fields than are
    /// used here.
    init(_ parameters: JSONValue) throws(RPCFailure) {
        let fields = try Fields(parameters, knowing: nil)
        self.tag = try fields.text("auth-tag", bytes: 0...1_024) ?? ""
        self.token = try fields.text("credentials", bytes: 0...1_024) ?? ""
        self.clientVersion = try fields.text("client-version", bytes: 0...64)
        self.wantsBriefResults = try fields.flag("brief-results") ?? false
    }

    /// Reads the value of an HTTP header `Authorization` with the scheme `Basic` or `Bearer`. The prefix `user-` of a
    /// name is optional.
    init?(authorization: String) {
        let words = authorization.split(separator: " ")
        if words.count == 2, words[0].lowercased() == "bearer" {
            self.token = String(words[1])
            return
        }
        guard words.count == 2, words[0].lowercased() == "basic", let data = Data(base64Encoded: String(words[1]))
        else { return nil }
        let parts = String(decoding: data, as: UTF8.self).split(separator: ":", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { return nil }
        self.tag = EntityTag(parts[0])?.description ?? "user-\(parts[0])"
        self.token = parts[1]
    }

    /// The version of Juju that the server claims to have. Juju's clients accept only servers of their own major
    /// version.
    private var jujuVersion: String { self.clientVersion?.hasPrefix("3.") == true ? "3.6.0" : "2.9.61" }

    /// The response to a log-in, with the fields that Juju's clients expect.
    func welcome(
        _ client: APIClient,
        route: APIRoute,
        services: APIServices,
        registry: FacadeRegistry
    ) -> JSONObject {
        let (identity, caller) = (services.identity, client.tag)
        var answer = JSONObject()
        if let time = services.globalTime { answer["global-time-ms"] = .int(Int64(clamping: time.milliseconds)) }
        answer["servers"] = .array(identity.controllers.map { .array([Self.address(of: $0)]) })
        if let id = identity.members.current.lastID { answer["last-id"] = .int(Int64(clamping: id)) }
        if case .model = route { answer["model-tag"] = .string("model-\(client.models.defaultUUID)") }
        answer["controller-tag"] = .string("controller-\(identity.clusterID)")
        if !caller.isAgent {
            answer["user-info"] = [
                "display-name": .string(caller.name), "identity": .string(caller.description),
                "controller-access": client.role == .admin ? "superuser" : "login",
                "model-access": client.role == .user ? "write" : "admin",
            ]
        }
        let facades = registry.list.filter { $0.admits(client) }
        answer["facades"] = .array(
            facades.compactMap { facade in
                let versions = facades.filter { $0.name == facade.name }.map(\.version)
                guard facade.version == versions.first else { return nil }
                return ["name": .string(facade.name), "versions": .array(versions.map { .int(Int64($0)) })]
            }
        )
        answer["server-version"] = .string(self.jujuVersion)
        answer["holdfast-version"] = .string(services.version)
        answer["role"] = .string(client.role.rawValue)
        answer[PrivateInstance.loginKey] = true
        return answer
    }

    private static func address(of controller: ClusterController) -> JSONValue {
        let address = try? HostAndPort(controller.address)
        let host = address?.host ?? controller.address
        return [
            "value": .string(host), "type": .string(Self.kind(of: host)), "scope": "local-cloud",
            "port": .int(Int64(address?.port ?? 0)),
        ]
    }

    /// Juju's name for the type of an address.
    private static func kind(of host: String) -> String {
        if host.contains(":") { return "ipv6" }
        let parts = host.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy({ UInt8($0) != nil }) ? "ipv4" : "hostname"
    }
}
