package import HoldfastWire

/// What a controller knows about its cluster when it meets a controller of another one; see `Succession`.
package struct Standing: Sendable, Hashable, Codable {
    package enum Grants: String, Sendable, Codable, CaseIterable {
        /// The cluster grants leases, or will do so when its wait has passed.
        case open
        /// The cluster was restored, has never been opened, and has met no open one.
        case awaitingOpening
        /// The cluster is closed because of a meeting, or the controller has had no leader since its start.
        case nothing
    }

    package enum Effect: Sendable {
        case unaffected
        /// The cluster grants nothing until `holdfast cluster open`, which first asks the other cluster.
        case closes
        /// The controller exits, and never starts again.
        case shutsDown
    }

    /// Is larger in the cluster that was founded later.
    package var cursorBase: UInt64
    /// The controllers of the cluster, beginning with this one.
    package var members: [MemberAddress]
    package var grants: Grants = .open
    /// Whether the cluster has had a leader throughout the last minute, apart from elections.
    package var isServing: Bool = false
    package var hasHolders: Bool = false
    package var lastToken: UInt64 = 0
    /// False while the cluster has the formats of release 1.0.0-rc.3.
    package var canClose: Bool = false
    /// The peer addresses of the controllers that have answered this cluster's `open --force`.
    package var forced: [String] = []

    package init(cursorBase: UInt64, members: [MemberAddress]) {
        (self.cursorBase, self.members) = (cursorBase, members)
    }

    /// Returns what a meeting with `other` does to this controller. If both clusters are open, exactly one is affected.
    package func effect(of other: Standing) -> Effect {
        guard other.grants == .open, other.cursorBase != self.cursorBase else { return .unaffected }
        let isOlder: Bool = self.cursorBase < other.cursorBase
        let (older, newer): (Standing, Standing) = isOlder ? (self, other) : (other, self)
        // A successor that cannot close has no other way to prevent a second holder.
        let olderShutsDown: Bool = !older.isServing || newer.overrides(older) || !newer.canClose
        if isOlder, olderShutsDown { return .shutsDown }
        switch self.grants {
        case .nothing: return .unaffected
        case .awaitingOpening: return self.canClose ? .closes : .unaffected
        case .open:
            // A newer cluster that has just started, or that nobody uses, is probably left over from a drill.
            let olderCloses: Bool = newer.isServing && newer.hasHolders && older.canClose && !older.overrides(newer)
            return isOlder == (olderShutsDown || olderCloses) ? .closes : .unaffected
        }
    }

    private func overrides(_ other: Standing) -> Bool {
        other.members.first.map { self.forced.contains($0.peerAddress ?? $0.address) } ?? false
    }
}
