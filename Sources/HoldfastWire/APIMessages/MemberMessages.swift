extension API {
    package static let allowMember = APIMethod<RemovedAddress, RemovedAddress>("Members", "Allow")
    package static let removeMember = APIMethod<MemberRemoval, NoFields>("Members", "Remove")
    package static let transferLeadership = APIMethod<LeadershipTransfer, NoFields>("Members", "Transfer")
    package static let openCluster = APIMethod<Opening, OpenedCluster>("Members", "Open")
}

/// The address of a controller that an administrator has removed.
package struct RemovedAddress: Codable, Sendable, Hashable {
    package var address: String
    /// Whether the call changed the cluster's list of removed addresses. Set only in responses.
    package var changed: Bool?

    package init(address: String) { self.address = address }
}

package struct MemberRemoval: Codable, Sendable, Hashable {
    package var id: UInt64
    package var force: Bool?

    package init(id: UInt64, force: Bool? = nil) {
        self.id = id
        self.force = force
    }
}

package struct LeadershipTransfer: Codable, Sendable, Hashable {
    /// The id of the controller that should become the leader. If nil, the current leader chooses its successor.
    package var id: UInt64?

    package init(id: UInt64? = nil) {
        self.id = id
    }
}

/// The order to open a restored cluster.
package struct Opening: Codable, Sendable, Hashable {
    /// How long the cluster waits before it grants leases.
    package var waitMilliseconds: UInt64
    /// Whether to open it although old controllers are silent or unknown.
    package var confirmed: Bool?
    /// Whether to open it although old controllers are serving. This includes `confirmed`.
    package var force: Bool?

    package init(waitMilliseconds: UInt64, confirmed: Bool, force: Bool) {
        (self.waitMilliseconds, self.confirmed, self.force) = (waitMilliseconds, confirmed, force)
    }

    private enum CodingKeys: String, CodingKey {
        case confirmed, force
        case waitMilliseconds = "wait-ms"
    }
}

package struct OpenedCluster: Codable, Sendable, Hashable {
    /// False if the cluster was already granting leases.
    package var changed: Bool
    package var waitMilliseconds: UInt64
    /// The addresses of the old controllers that the cluster ends.
    package var predecessors: [String]

    package init(changed: Bool, waitMilliseconds: UInt64 = 0, predecessors: [String] = []) {
        (self.changed, self.waitMilliseconds, self.predecessors) = (changed, waitMilliseconds, predecessors)
    }

    private enum CodingKeys: String, CodingKey {
        case changed, predecessors
        case waitMilliseconds = "wait-ms"
    }
}
