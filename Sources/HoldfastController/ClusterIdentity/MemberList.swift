import HoldfastUtilities

/// The controllers of a cluster, as one controller has last recorded them. The list can be out of date.
package struct Members: Sendable, Hashable {
    package var controllers: [ClusterController]
    /// The largest id that a controller of this cluster has ever had. `nil` if the members have never changed.
    package var lastID: UInt64?

    package init(controllers: [ClusterController], lastID: UInt64?) {
        self.controllers = controllers
        self.lastID = lastID
    }

    private var lastKnownID: UInt64 { self.lastID ?? self.controllers.map(\.id).max() ?? 0 }

    /// Whether a controller is certainly not a member. Returns false for an id that is larger than all known ids,
    /// because that controller may have been added recently.
    package func excludes(_ id: UInt64) -> Bool { id <= self.lastKnownID && !self.controllers.contains { $0.id == id } }

    /// Replaces the members with those in a committed entry of the Raft log.
    ///
    /// After a restart, a controller applies old entries again. Merging an old entry never adds a removed controller
    /// again, and never removes a controller that was added later.
    package mutating func merge(_ committed: Members) {
        guard let lastID = committed.lastID, lastID >= self.lastKnownID else { return }
        self = Members(controllers: committed.controllers.filter { !self.excludes($0.id) }, lastID: lastID)
    }
}

/// The current members, which the Raft worker updates. Thread-safe.
package final class MemberList: Sendable {
    private let members: Locked<Members>
    private let files: IdentityFiles?

    init(_ cluster: ClusterDescription, files: IdentityFiles?) {
        self.members = Locked(Members(controllers: cluster.controllers, lastID: cluster.lastID))
        self.files = files
    }

    package var current: Members { self.members.withLock { $0 } }

    /// Calls `Members.merge`, and returns whether the members have changed.
    package func merge(_ committed: Members) -> Bool {
        self.members.withLock { members in
            let old = members
            members.merge(committed)
            return members != old
        }
    }

    /// Writes the current members to `cluster.json`. Blocks the calling thread.
    package func save() throws {
        guard let files = self.files else { return }
        // Read the file again, because an operator may have added an account.
        var cluster = try files.readDescription()
        let members = self.current
        guard members.controllers.contains(where: { $0.id == cluster.controllerID }) else { return }
        (cluster.controllers, cluster.lastID) = (members.controllers, members.lastID)
        try cluster.validate()
        try writePrivate(cluster.text(), to: files.description)
    }
}
