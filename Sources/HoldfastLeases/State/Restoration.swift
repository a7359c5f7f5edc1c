/// What a restored cluster knows about its origin.
///
/// Its backup lacks the latest grants, so the cluster does not know which leases are free. It is *closed*, and grants
/// nothing, until an operator has opened it and the operator's wait has passed.
package struct Restoration: Sendable, Hashable {
    /// A member of a cluster that this one replaces.
    package struct Predecessor: Sendable, Hashable {
        package let address: String
        /// The address to which other controllers connect.
        package let peerAddress: String
        /// Whether the controller has confirmed that it will never run again.
        package fileprivate(set) var hasEnded = false

        package init(address: String, peerAddress: String?) {
            (self.address, self.peerAddress) = (address, peerAddress ?? address)
        }
    }

    package enum Change: Sendable, Hashable {
        /// Lets grants begin after this time. Has no effect once they have begun.
        case open(waitMilliseconds: UInt64)
        case predecessorEnded(peerAddress: String)
    }

    /// For how long after the beginning of grants the old controllers are called, in milliseconds.
    static let callingPeriod: UInt64 = 30 * 86_400_000
    /// The most clusters in `oldClusters`, and the most members of each.
    static let limit = 16

    /// The `cursorBase` and the global time of the backup's state.
    package let sourceCluster: UInt64
    package let sourceTime: GlobalTime
    /// When the backup was made, in seconds since 1970.
    package let sourceDate: UInt64
    /// The members of the backup's cluster, which can be none. If that cluster was restored too, the clusters that it
    /// had not ended yet follow.
    package private(set) var oldClusters: [[Predecessor]]
    /// Nil until an operator opens the cluster.
    package internal(set) var grantsBegin: GlobalTime?

    /// - Parameter backupDate: in microseconds since 1970.
    init(of backup: borrowing LeaseState, backupDate: UInt64, members: [Predecessor]) {
        (self.sourceCluster, self.sourceTime) = (backup.cursorBase, backup.globalTime)
        self.sourceDate = backupDate / 1_000_000
        let older = backup.restoration?.remainingClusters(at: backup.globalTime) { _ in false } ?? []
        self.oldClusters = Array(([Array(members.prefix(Self.limit))] + older).prefix(Self.limit))
    }

    /// Returns the old controllers that could still form a majority of their cluster.
    ///
    /// - Parameter isReused: whether a controller of this cluster is known to run at the address.
    package func predecessorsToEnd(at now: GlobalTime, isReused: (Predecessor) -> Bool) -> Set<Predecessor> {
        Set(self.remainingClusters(at: now, isReused: isReused).joined().filter { !$0.hasEnded && !isReused($0) })
    }

    private func remainingClusters(at now: GlobalTime, isReused: (Predecessor) -> Bool) -> [[Predecessor]] {
        guard self.grantsBegin?.milliseconds(until: now) ?? 0 < Self.callingPeriod else { return [] }
        // Half of the members can be a majority, because one member may not have been a voter yet.
        return self.oldClusters.filter { members in
            !members.isEmpty && 2 * members.count { !$0.hasEnded && !isReused($0) } >= members.count
        }
    }

    fileprivate mutating func recordEnd(at peerAddress: String) {
        for cluster in self.oldClusters.indices {
            for (index, member) in self.oldClusters[cluster].enumerated()
            where member.peerAddress.hasSameBytes(as: peerAddress) {
                self.oldClusters[cluster][index].hasEnded = true
            }
        }
    }
}

/// Why a restored cluster grants nothing.
package enum Closed: Sendable, Hashable, Codable {
    case untilOpened
    case waiting(milliseconds: UInt64)

    /// A text for the users of clients. It contains no time, because clients log each change of it.
    package var reason: String {
        switch self {
        case .untilOpened:
            "the cluster was restored, and grants nothing until an administrator runs 'holdfast cluster open'"
        case .waiting: "the restored cluster waits until its old holders have stopped; 'holdfast status' shows how long"
        }
    }

    /// When a client should try again, in milliseconds.
    package var retryAfter: UInt64 {
        guard case .waiting(let milliseconds) = self else { return 1_000 }
        return min(max(milliseconds, 100), 1_000)
    }
}

extension LeaseState {
    /// Nil if the cluster grants leases.
    package var closed: Closed? {
        guard self.restoration != nil else { return nil }
        guard let begin = self.restoration?.grantsBegin else { return .untilOpened }
        return self.globalTime < begin ? .waiting(milliseconds: self.globalTime.milliseconds(until: begin)) : nil
    }

    /// The outcome is `notHeld` if the change has no effect.
    mutating func changeRestoration(_ change: Restoration.Change) -> StoredOutcome {
        switch change {
        case .open(let wait) where self.closed != nil:
            self.restoration?.grantsBegin = self.globalTime.advanced(byMilliseconds: wait)
        case .predecessorEnded(let address) where self.restoration != nil: self.restoration?.recordEnd(at: address)
        case .open, .predecessorEnded: return StoredOutcome(.notHeld)
        }
        return StoredOutcome(.accountChanged)
    }
}

// MARK: As bytes

extension Restoration {
    func encode(into bytes: inout [UInt8]) {
        for number in [self.sourceCluster, self.sourceTime.milliseconds, self.sourceDate] {
            bytes.append(varint: number)
        }
        bytes.append(flag: self.grantsBegin != nil)
        if let begin = self.grantsBegin { bytes.append(varint: begin.milliseconds) }
        bytes.append(varint: UInt64(self.oldClusters.count))
        for members in self.oldClusters {
            bytes.append(varint: UInt64(members.count))
            for member in members {
                bytes.append(text: member.address)
                bytes.append(text: member.peerAddress)
                bytes.append(flag: member.hasEnded)
            }
        }
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        self.sourceCluster = try reader.varint("source")
        self.sourceTime = GlobalTime(milliseconds: try reader.varint("source"))
        self.sourceDate = try reader.varint("source")
        self.oldClusters = []
        if try reader.flag("opened") { self.grantsBegin = GlobalTime(milliseconds: try reader.varint("opened")) }
        for _ in 0..<(try reader.count("old clusters", each: 1, atMost: Self.limit)) {
            var members: [Predecessor] = []
            for _ in 0..<(try reader.count("predecessors", each: 3, atMost: Self.limit)) {
                var member = try Predecessor(address: reader.text("address"), peerAddress: reader.text("address"))
                member.hasEnded = try reader.flag("ended")
                members.append(member)
            }
            self.oldClusters.append(members)
        }
    }
}
