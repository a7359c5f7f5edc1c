import HoldfastConsensus

/// What a cluster knows about its origin, and about other clusters that may grant the same leases.
///
/// A backup lacks the latest grants, so a restored cluster does not know which leases are free. It is *closed*, and
/// grants nothing, until an operator has opened it and the operator's wait has passed. Any cluster can also close
/// because it has met another one with the same first model.
package struct Restoration: Sendable, Hashable {
    /// A member of a cluster that this one replaces, or has met.
    package struct Predecessor: Sendable, Hashable {
        package let address: String
        /// The address to which other controllers connect.
        package let peerAddress: String
        /// Whether the controller has confirmed that it will never run again, or that its cluster has closed.
        package fileprivate(set) var hasEnded = false

        /// A firewall may open only one of them to another cluster.
        package var addresses: Set<String> { [self.address, self.peerAddress] }

        package init(address: String, peerAddress: String?) {
            (self.address, self.peerAddress) = (address, peerAddress ?? address)
        }
    }

    package enum Change: Sendable, Hashable {
        /// Lets grants begin after this time. Has no effect once they have begun.
        ///
        /// `forced` has the peer addresses of the controllers that this cluster may override while they serve.
        case open(waitMilliseconds: UInt64, forced: [String] = [])
        /// Closes the cluster, because it has met the one with these members and this latest fencing token.
        case close(rival: [Predecessor], lastToken: UInt64 = 0)
        case predecessorEnded(peerAddress: String)
    }

    /// For how long after the beginning of grants the old controllers are called, in milliseconds.
    static let callingPeriod: UInt64 = 30 * 86_400_000
    /// The most clusters in `oldClusters`, and the most members of each.
    package static let limit = 16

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
    /// The address of a controller of the cluster because of which this one is closed.
    fileprivate var rival: String?
    /// The peer addresses of the controllers that have answered `open --force`, and have not ended yet.
    package fileprivate(set) var forced: [String] = []
    /// The restored leases have the tokens above the lower bound. Tokens up to it come from an earlier cluster.
    var restoredTokens: ClosedRange<UInt64> = 0...0

    /// For a cluster that was never restored, and so is its own source.
    fileprivate init(unrestored state: borrowing LeaseState) {
        (self.sourceCluster, self.sourceTime, self.sourceDate) = (state.cursorBase, state.globalTime, 0)
        self.oldClusters = []
    }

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

    /// Returns the old clusters whose addresses are still called.
    package func calledClusters(at now: GlobalTime) -> [[Predecessor]] {
        self.grantsBegin?.milliseconds(until: now) ?? 0 < Self.callingPeriod ? self.oldClusters : []
    }

    private func remainingClusters(at now: GlobalTime, isReused: (Predecessor) -> Bool) -> [[Predecessor]] {
        // Half of the members can be a majority, because one member may not have been a voter yet.
        self.calledClusters(at: now).filter { members in
            !members.isEmpty && 2 * members.count { !$0.hasEnded && !isReused($0) } >= members.count
        }
    }

    fileprivate mutating func close(rival members: [Predecessor]) {
        (self.grantsBegin, self.rival, self.forced) = (nil, members.first?.address, [])
        guard !self.oldClusters.contains(where: { members.allSatisfy($0.contains) }) else { return }
        self.oldClusters = self.oldClusters.prefix(Self.limit - 1) + [members]
    }

    fileprivate mutating func open(at time: GlobalTime, forced: [String]) {
        (self.grantsBegin, self.rival) = (time, nil)
        self.forced = Array((forced + self.forced.filter { !forced.contains($0) }).prefix(Self.limit))
    }

    fileprivate mutating func recordEnd(at peerAddress: String) {
        self.forced.removeAll { $0.hasSameBytes(as: peerAddress) }
        for cluster in self.oldClusters.indices {
            for (index, member) in self.oldClusters[cluster].enumerated()
            where member.peerAddress.hasSameBytes(as: peerAddress) {
                self.oldClusters[cluster][index].hasEnded = true
            }
        }
    }
}

/// Why a cluster grants nothing.
package enum Closed: Sendable, Hashable, Codable {
    case untilOpened
    /// The cluster has met another one, which has a controller at this address. It must be opened too.
    case byRival(address: String)
    case waiting(milliseconds: UInt64)

    /// A text for the users of clients. It contains no time, because clients log each change of it.
    package var reason: String {
        switch self {
        case .untilOpened:
            "the cluster was restored, and grants nothing until an administrator runs 'holdfast cluster open'"
        case .byRival(let address):
            "the cluster grants nothing, because the one at \(address) grants the same leases; see 'holdfast status'"
        case .waiting: "the cluster waits until its old holders have stopped; 'holdfast status' shows how long"
        }
    }

    package var needsOpening: Bool { if case .waiting = self { false } else { true } }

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
        guard let begin = self.restoration?.grantsBegin else {
            return self.restoration?.rival.map(Closed.byRival) ?? .untilOpened
        }
        return self.globalTime < begin ? .waiting(milliseconds: self.remaining(begin.milliseconds)) : nil
    }

    /// Whether the cluster's formats have `Restoration.Change.close`, and forced openings.
    package var canClose: Bool { self.formats.logEntry >= 11 }

    /// Whether a lease is held that this cluster has granted itself. This reads all leases.
    package var hasHolders: Bool {
        var newest: UInt64 = 0
        self.table.leases.forEach { _, lease in newest = max(newest, lease.token) }
        return newest > self.restoration?.restoredTokens.upperBound ?? 0
    }

    /// The outcome is `notHeld` if the change has no effect.
    mutating func changeRestoration(_ change: Restoration.Change) -> StoredOutcome {
        switch change {
        case .open(let wait, let forced) where self.closed != nil:
            self.restoration?.open(at: self.globalTime.advanced(byMilliseconds: wait), forced: forced)
        case .close(let rival, let token):
            self.raiseTokens(aboveRival: token)
            if self.restoration == nil { self.restoration = Restoration(unrestored: self) }
            self.restoration?.close(rival: rival)
            // A candidate would get the next lease that ends.
            self.table.candidates = CandidateTable()
        case .predecessorEnded(let address) where self.restoration != nil: self.restoration?.recordEnd(at: address)
        case .open, .predecessorEnded: return StoredOutcome(.notHeld)
        }
        return StoredOutcome(.accountChanged)
    }
}

// MARK: As bytes

extension Restoration {
    func encode(into bytes: inout [UInt8], snapshot version: UInt8) {
        for number in [self.sourceCluster, self.sourceTime.milliseconds, self.sourceDate] {
            bytes.append(varint: number)
        }
        bytes.append(flag: self.grantsBegin != nil)
        if let begin = self.grantsBegin { bytes.append(varint: begin.milliseconds) }
        bytes.append(varint: UInt64(self.oldClusters.count))
        for members in self.oldClusters { bytes.append(members) }
        guard version >= 10 else { return }
        bytes.append(optionalText: self.rival)
        bytes.append(addresses: self.forced)
        bytes.append(varint: self.restoredTokens.upperBound)
        bytes.append(varint: self.restoredTokens.lowerBound)
    }

    init(from reader: inout ByteReader, snapshot version: UInt8) throws(LeaseCodecError) {
        self.sourceCluster = try reader.varint("source")
        self.sourceTime = GlobalTime(milliseconds: try reader.varint("source"))
        self.sourceDate = try reader.varint("source")
        self.oldClusters = []
        if try reader.flag("opened") { self.grantsBegin = GlobalTime(milliseconds: try reader.varint("opened")) }
        for _ in 0..<(try reader.count("old clusters", each: 1, atMost: Self.limit)) {
            self.oldClusters.append(try reader.predecessors())
        }
        guard version >= 10 else { return }
        self.rival = try reader.optionalText("rival")
        self.forced = try reader.addresses()
        let last: UInt64 = try reader.varint("restored tokens")
        self.restoredTokens = try reader.varint("restored tokens", atMost: last)...last
    }
}

extension [UInt8] {
    mutating func append(_ members: [Restoration.Predecessor]) {
        self.append(varint: UInt64(members.count))
        for member in members {
            self.append(text: member.address)
            self.append(text: member.peerAddress)
            self.append(flag: member.hasEnded)
        }
    }

    mutating func append(addresses: [String]) {
        self.append(varint: UInt64(addresses.count))
        for address in addresses { self.append(text: address) }
    }
}

extension ByteReader {
    mutating func predecessors() throws(LeaseCodecError) -> [Restoration.Predecessor] {
        var members: [Restoration.Predecessor] = []
        for _ in 0..<(try self.count("predecessors", each: 3, atMost: Restoration.limit)) {
            var member = try Restoration.Predecessor(address: self.text("address"), peerAddress: self.text("address"))
            member.hasEnded = try self.flag("ended")
            members.append(member)
        }
        return members
    }

    mutating func addresses() throws(LeaseCodecError) -> [String] {
        var addresses: [String] = []
        for _ in 0..<(try self.count("addresses", each: 1, atMost: Restoration.limit)) {
            addresses.append(try self.text("address"))
        }
        return addresses
    }
}
