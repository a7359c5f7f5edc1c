extension API {
    package static let allowMember = APIMethod<RemovedAddress, RemovedAddress>("Members", "Allow")
    package static let removeMember = APIMethod<MemberRemoval, NoFields>("Members", "Remove")
    package static let transferLeadership = APIMethod<LeadershipTransfer, NoFields>("Members", "Transfer")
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
