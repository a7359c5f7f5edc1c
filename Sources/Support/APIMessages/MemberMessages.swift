extension API {
    package static let addMember = APIMethod<NewMember, AddedMember>("Members", "Add")
    package static let removeMember = APIMethod<MemberRemoval, NoFields>("Members", "Remove")
    package static let transferLeadership = APIMethod<LeadershipTransfer, NoFields>("Members", "Transfer")
    package static let join = APIMethod<NoFields, MemberFiles>("Join", "Join")
}

package struct NewMember: Codable, Sendable, Hashable {
    package var address: String
    /// If true, the leader only checks the address.
    package var check: Bool?
    /// A controller that is about to be removed, so that the check ignores its address.
    package var id: UInt64?

    package init(address: String, check: Bool? = nil, id: UInt64? = nil) {
        self.address = address
        self.check = check
        self.id = id
    }
}

/// The id of a new controller, and the account with which its host joins. Empty after a check.
package struct AddedMember: Codable, Sendable, Hashable {
    package var id: UInt64?
    package var account: String?
    package var token: String?

    package init(id: UInt64? = nil, account: String? = nil, token: String? = nil) {
        self.id = id
        self.account = account
        self.token = token
    }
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

package struct MemberFiles: Codable, Sendable, Hashable {
    package var id: UInt64
    /// The contents of the new controller's files, by their paths in its directory.
    package var files: [String: String]

    package init(id: UInt64, files: [String: String]) {
        self.id = id
        self.files = files
    }
}
