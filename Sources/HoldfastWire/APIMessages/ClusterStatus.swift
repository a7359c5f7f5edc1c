extension API {
    package static let status = APIMethod<NoFields, ClusterStatus>("Cluster", "Status")
}

/// The members of a cluster, and the state of the controller that answers.
package struct ClusterStatus: Codable, Sendable, Hashable {
    package var id: UInt64
    package var address: String
    package var clusterID: String
    package var version: String
    /// The controller's role in Raft, such as `leader`, or `unknown` while its Raft worker is not running.
    package var role: String
    package var term: UInt64
    package var commitIndex: UInt64
    package var appliedIndex: UInt64
    package var leader: MemberAddress?
    package var problem: String?
    /// Whether the controller can grant claims; see `ControllerHealth`.
    package var canServe: Bool
    /// Whether the controller has caught up with the leader's log, and its workers are running.
    package var isCaughtUp: Bool
    /// False for some time after the controller has crashed or stalled.
    package var isStable: Bool
    package var controllers: [MemberAddress]
    /// The ids of the controllers that are members of the cluster but do not vote in Raft.
    package var standbys: [UInt64]?
    /// The largest controller id that the cluster has ever used. Nil if no controller was ever added or removed.
    package var lastID: UInt64?
    package var links: [LinkStatus]?
    /// The latest report that this controller has received from each member.
    package var reports: [MemberReport]?
    /// The current problems of the whole cluster, limited to those that the caller's account may see.
    package var alarms: [AlarmSummary]?
    /// Why a restored cluster grants nothing yet, with the next command.
    package var closed: String?

    package init(
        id: UInt64,
        address: String,
        clusterID: String,
        version: String,
        role: String,
        term: UInt64,
        commitIndex: UInt64,
        appliedIndex: UInt64,
        leader: MemberAddress? = nil,
        problem: String? = nil,
        canServe: Bool,
        isCaughtUp: Bool,
        isStable: Bool,
        controllers: [MemberAddress],
        standbys: [UInt64]? = nil,
        lastID: UInt64? = nil,
        links: [LinkStatus]? = nil,
        reports: [MemberReport]? = nil,
        alarms: [AlarmSummary]? = nil,
        closed: String? = nil
    ) {
        self.id = id
        self.address = address
        self.clusterID = clusterID
        self.version = version
        self.role = role
        self.term = term
        self.commitIndex = commitIndex
        self.appliedIndex = appliedIndex
        self.leader = leader
        self.problem = problem
        self.canServe = canServe
        self.isCaughtUp = isCaughtUp
        self.isStable = isStable
        self.controllers = controllers
        self.standbys = standbys
        self.lastID = lastID
        self.links = links
        self.reports = reports
        self.alarms = alarms
        self.closed = closed
    }

    private enum CodingKeys: String, CodingKey {
        case id, address, version, role, term, leader, problem, controllers, standbys, links, reports, alarms, closed
        case canServe = "can-serve"
        case clusterID = "cluster-id"
        case commitIndex = "commit-index"
        case appliedIndex = "applied-index"
        case isCaughtUp = "caught-up"
        case isStable = "stable"
        case lastID = "last-id"
    }
}

/// A problem that an operator should solve, as the dashboard shows it.
package struct AlarmSummary: Codable, Sendable, Hashable {
    /// The name under which docs/cluster/monitoring.md explains this kind of problem.
    package var alert: String
    package var critical: Bool
    package var controller: UInt64?
    package var text: String
    /// The error message behind the alarm. It is sent only to accounts that may operate the cluster.
    package var detail: String?
    package var remedy: String

    package init(alert: String, critical: Bool, controller: UInt64?, text: String, detail: String?, remedy: String) {
        self.alert = alert
        self.critical = critical
        self.controller = controller
        self.text = text
        self.detail = detail
        self.remedy = remedy
    }
}

package struct MemberAddress: Codable, Sendable, Hashable {
    package var id: UInt64
    package var address: String
    package var peerAddress: String?

    package init(id: UInt64, address: String, peerAddress: String? = nil) {
        self.id = id
        self.address = address
        self.peerAddress = peerAddress
    }

    private enum CodingKeys: String, CodingKey {
        case id, address
        case peerAddress = "peer-address"
    }
}

/// The state of the connection to another controller.
package struct LinkStatus: Codable, Sendable, Hashable {
    package var id: UInt64
    /// The other controller's address for this connection, as `host:port`.
    package var address: String
    package var connected: Bool

    package init(id: UInt64, address: String, connected: Bool) {
        self.id = id
        self.address = address
        self.connected = connected
    }
}

/// The status of one member of the cluster, as last reported to the controller that answers. The fields mean the same
/// as in `ClusterStatus`.
package struct MemberReport: Codable, Sendable, Hashable {
    package var id: UInt64
    package var address: String
    package var reachable: Bool
    package var role: String?
    package var term: UInt64?
    package var version: String?
    package var problem: String?
    package var isCaughtUp: Bool?
    package var isStable: Bool?
    package var links: [LinkStatus]?

    package init(
        id: UInt64,
        address: String,
        reachable: Bool,
        role: String? = nil,
        term: UInt64? = nil,
        version: String? = nil,
        problem: String? = nil,
        isCaughtUp: Bool? = nil,
        isStable: Bool? = nil,
        links: [LinkStatus]? = nil
    ) {
        self.id = id
        self.address = address
        self.reachable = reachable
        self.role = role
        self.term = term
        self.version = version
        self.problem = problem
        self.isCaughtUp = isCaughtUp
        self.isStable = isStable
        self.links = links
    }

    private enum CodingKeys: String, CodingKey {
        case id, address, reachable, role, term, version, problem, links
        case isCaughtUp = "caught-up"
        case isStable = "stable"
    }

    /// Writes unknown values as `null`, so that every report has all keys.
    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(self.id, forKey: .id)
        try fields.encode(self.address, forKey: .address)
        try fields.encode(self.reachable, forKey: .reachable)
        try fields.encode(self.role, forKey: .role)
        try fields.encode(self.term, forKey: .term)
        try fields.encode(self.version, forKey: .version)
        try fields.encode(self.problem, forKey: .problem)
        try fields.encode(self.isCaughtUp, forKey: .isCaughtUp)
        try fields.encode(self.isStable, forKey: .isStable)
        try fields.encode(self.links, forKey: .links)
    }
}
