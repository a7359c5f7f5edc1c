extension API {
    package static let allowMember = APIMethod<RemovedAddress, RemovedAddress>("Members", "Allow")
    package static let removeMember = APIMethod<MemberRemoval, NoFields>("Members", "Remove")
    package static let transferLeadership = APIMethod<LeadershipTransfer, NoFields>("Members", "Transfer")
}

/// The address of a controller that an administrator has removed.
package struct RemovedAddress: Codable, Sendable, Hashable {
    package var address: String
    /// In a response, whether the call has changed anything.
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
    /// The next leader. If nil, the current one chooses it.
    package var id: UInt64?

    package init(id: UInt64? = nil) {
        self.id = id
    }
}
