import FoundationEssentials
import HoldfastUtilities

/// A controller of the cluster.
package struct ClusterController: Sendable, Hashable, Codable {
    package var id: UInt64
    /// The address of the controller's API server, as `host:port`.
    package var address: String
    /// The address to which the other controllers connect. If it is `nil`, they use `address`.
    package var peerAddress: String?

    package init(id: UInt64, address: String, peerAddress: String? = nil) {
        self.id = id
        self.address = address
        self.peerAddress = peerAddress
    }

    /// Parses `addresses`, which is `HOST:PORT`, optionally followed by a comma and the address to which other
    /// controllers connect. The second address defaults to the same host with the port `PORT + 100`.
    package init(id: UInt64, addresses: Substring) {
        let parts = addresses.split(separator: ",", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        let usual = (try? HostAndPort(parts[0])).map { HostAndPort(host: $0.host, port: $0.port + 100).description }
        self.init(id: id, address: parts[0], peerAddress: parts.dropFirst().first ?? usual)
    }

    /// The contents of a new `holdfastd.json` for this controller.
    package func configuration(faultInjection: Bool = false) throws -> String {
        struct Settings: Encodable {
            let dataDirectory = "data"
            let listen: String
            let peerListen: String?
            let faultInjection: Bool?

            enum CodingKeys: String, CodingKey {
                case dataDirectory = "data-directory"
                case listen
                case peerListen = "peer-listen"
                case faultInjection = "fault-injection"
            }
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let settings = Settings(
            listen: self.address,
            peerListen: self.peerAddress,
            faultInjection: faultInjection ? true : nil
        )
        return String(decoding: try encoder.encode(settings), as: UTF8.self) + "\n"
    }

    private enum CodingKeys: String, CodingKey {
        case id, address
        case peerAddress = "peer-address"
    }
}

/// An administrator's account in `cluster.json`. The cluster stores only a hash of its token.
package struct Account: Sendable, Hashable, Codable {
    /// The name of the account, for example `user-admin`.
    package var name: String
    /// The SHA-256 hash of the token, in lower-case hexadecimal digits.
    package var tokenHash: String

    package init(name: String, tokenHash: String) {
        self.name = name
        self.tokenHash = tokenHash
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case tokenHash = "token-sha256"
    }

    var isValid: Bool { self.name.contains("-") && self.tokenHash.wholeMatch(of: /[0-9a-f]{64}/) != nil }

    /// Returns a new login token with 256 random bits.
    package static func randomToken() -> String { Hexadecimal.random(byteCount: 32) }

    /// Returns the SHA-256 hash of a token. A fast hash is sufficient, because tokens are random and cannot be guessed.
    package static func hash(of token: String) -> String { Hexadecimal.text(sha256(token)) }
}

/// The controllers and accounts of a cluster. Each controller has a copy in the file `cluster.json`.
package struct ClusterDescription: Sendable, Hashable, Codable {
    /// The format version of the whole data directory that this release writes.
    package static let currentVersion = 2

    package var version: Int
    package var clusterID: String
    /// The id of the controller that has this copy of the description.
    package var controllerID: UInt64
    /// The UUID of the cluster's first model. `holdfastd bootstrap` chooses it.
    package var model: String
    package var controllers: [ClusterController]
    package var accounts: [Account]
    /// The largest controller id that the cluster has ever assigned. `nil` if its members have never changed.
    package var lastID: UInt64?

    package init(
        clusterID: String,
        controllerID: UInt64,
        model: String,
        controllers: [ClusterController],
        accounts: [Account]
    ) {
        self.version = Self.currentVersion
        self.clusterID = clusterID
        self.controllerID = controllerID
        self.model = model
        self.controllers = controllers
        self.accounts = accounts
    }

    private enum CodingKeys: String, CodingKey {
        case version, model, controllers, accounts
        case clusterID = "cluster-id"
        case controllerID = "controller-id"
        case lastID = "last-id"
    }

    /// The contents of `cluster.json`.
    package func text() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self) + "\n"
    }

    /// Checks a list of controllers, whose ids begin with 1.
    ///
    /// - Parameter isNew: whether these controllers are creating a new cluster. Only an existing cluster can have an
    ///   even number of controllers.
    package static func validate(_ controllers: [ClusterController], isNew: Bool = true) throws(IdentityError) {
        var cluster = Self(clusterID: "", controllerID: 1, model: "", controllers: controllers, accounts: [])
        cluster.lastID = isNew ? nil : UInt64(controllers.count)
        try cluster.validate()
    }

    /// Checks the description. For example, a new cluster must have one, three or five controllers with different ids
    /// and addresses.
    package func validate() throws(IdentityError) {
        guard self.lastID != nil || [1, 3, 5].contains(self.controllers.count) else {
            throw IdentityError(
                .invalidCluster,
                "a cluster must have one, three or five controllers, not \(self.controllers.count)"
            )
        }
        guard Set(self.controllers.map(\.id)).count == self.controllers.count,
            !self.controllers.contains(where: { $0.id == 0 })
        else {
            throw IdentityError(.invalidCluster, "controller ids must be different and greater than 0")
        }
        let addresses = self.controllers.map(\.address) + self.controllers.compactMap(\.peerAddress)
        guard Set(addresses).count == addresses.count else {
            throw IdentityError(
                .invalidCluster,
                "controllers must have different addresses, including their peer addresses"
            )
        }
        for address in addresses {
            let port: Int
            do { port = try HostAndPort(address).port } catch { throw IdentityError(.malformed, "\(error)") }
            guard port > 0 else {
                throw IdentityError(
                    .invalidCluster,
                    "\(address) has port 0: specify the port for peers and clients"
                )
            }
        }
        for account in self.accounts where !account.isValid {
            throw IdentityError(
                .malformed,
                "the account \(account.name) in cluster.json needs a name such as user-rescue, and a hash of 64 hexadecimal digits"
            )
        }
        guard self.controllers.contains(where: { $0.id == self.controllerID }) else {
            throw IdentityError(.invalidCluster, "controller \(self.controllerID) is not a member of the cluster")
        }
    }
}
