import HoldfastUtilities

/// The id of a controller in its cluster. It is never 0.
///
/// If a controller has lost its disk, it must not continue with the same id. The record of its votes was lost too, so
/// it could vote twice in one term.
package struct ServerID: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var rawValue: UInt64

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }

    package static func < (left: ServerID, right: ServerID) -> Bool { left.rawValue < right.rawValue }
    package var description: String { String(self.rawValue) }
}

/// A Raft term. Each term has at most one leader.
package typealias Term = UInt64
/// A position in the Raft log. The first entry has index 1.
package typealias LogIndex = UInt64
/// A time or duration in milliseconds. Times come from a monotonic clock that also advances while the machine is
/// suspended.
package typealias Milliseconds = UInt64

/// A controller of the cluster.
package struct Server: Hashable, Sendable {
    package var id: ServerID
    /// The address of the controller's API server, as `host:port`. It never changes.
    package var address: String
    /// The address to which other controllers connect, or an empty string if they use `address`. It is also empty until
    /// the cluster first adds or removes a controller, because the initial configuration lacks these addresses; see
    /// `MemberChange.peerAddresses`.
    package var peerAddress: String
    /// Whether the controller counts towards a majority. False while a new controller is still receiving the log.
    package var isVoter: Bool

    package init(id: ServerID, address: String, peerAddress: String = "", isVoter: Bool = true) {
        self.id = id
        self.address = address
        self.peerAddress = peerAddress
        self.isVoter = isVoter
    }
}

/// The controllers of a cluster, in the order in which they were added.
package struct ClusterConfiguration: Hashable, Sendable {
    /// The largest number of servers that the decoder accepts.
    package static let maximumServers = 15
    package static let maximumAddressLength = 255

    package var servers: [Server]

    /// The largest id that the cluster has ever used, or 0 if its members have never changed. Ids are not used again.
    package var lastID: UInt64

    package init(servers: [Server], lastID: UInt64 = 0) {
        self.servers = servers
        self.lastID = lastID
    }

    package var voters: [Server] { self.servers.filter(\.isVoter) }

    package subscript(id: ServerID) -> Server? { self.servers.first { $0.id == id } }

    /// Checks the configuration. There must be at least one voter. Each server must have a valid id and a valid
    /// address, and no two servers can have the same id or the same address.
    package func validate() throws(MessageCodecError) {
        guard !self.voters.isEmpty else { throw .badConfiguration("it has no voters") }
        guard self.lastID == 0 || self.servers.allSatisfy({ $0.id.rawValue <= self.lastID }), self.lastID < 1 << 62
        else { throw .badConfiguration("its last id is not valid") }
        var ids: Set<ServerID> = []
        var addresses: Set<String> = []
        for server in self.servers {
            guard server.id.rawValue != 0 else { throw .badConfiguration("a server has the id 0") }
            guard (1...Self.maximumAddressLength).contains(server.address.utf8.count),
                !server.address.utf8.contains(0)
            else { throw .badConfiguration("the address of server \(server.id) is not valid") }
            guard ids.insert(server.id).inserted, addresses.insert(server.address).inserted else {
                throw .badConfiguration("server \(server.id) has the id or address of another one")
            }
        }
    }
}

// MARK: Encoding

extension ClusterConfiguration {
    /// Encodes the configuration for a log entry. The same servers in the same order always result in the same bytes.
    package func encoded() -> [UInt8] {
        var writer = MessageWriter()
        var configuration = self
        writer.write(byte: FormatVersion.clusterConfiguration)
        configuration.code(with: &writer)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(MessageCodecError) {
        var reader = MessageReader(bytes)
        let version = try reader.byte()
        guard version == FormatVersion.clusterConfiguration else { throw .unknownVersion(version) }
        self.init(servers: [])
        try self.code(with: &reader)
        try reader.finish()
        try self.validate()
    }

    mutating func code<Coder: FieldCoder>(with coder: inout Coder) throws(Coder.Failure) {
        try coder.code(
            &self.servers,
            of: Server(id: ServerID(0), address: ""),
            atMost: Self.maximumServers,
            smallest: 2
        ) { server, coder throws(Coder.Failure) in
            try coder.code(&server.id.rawValue)
            try coder.code(&server.address)
            try coder.code(&server.peerAddress)
            try coder.code(&server.isVoter, "voter")
        }
        try coder.code(&self.lastID)
    }
}
