// How a node becomes and stops being the leader.

struct LeadershipTransfer {
    /// How long the leader waits after a failed transfer of leadership before it starts another one. The leader rejects
    /// proposals during each transfer, so clients need this pause to extend their leases. The pause applies both to
    /// transfers that an operator requests and to those that a stalled disk causes.
    static let pause: Milliseconds = 3_000

    /// The peer that must become the next leader. If nil, the node chooses a peer that has the whole log.
    var target: ServerID?
    /// The transfer fails if it is not complete at this time.
    var deadline: Milliseconds
    /// Whether `RaftCore` has started the transfer. Before that, the node waits until a peer has the whole log.
    var isRunning = false
}

/// Why a leader does not begin a transfer that an operator has requested.
package enum TransferRefusal: Sendable {
    /// This node is the only voter.
    case onlyVoter
    /// The target is this node, or is not a member.
    case unknownTarget
    /// The target is a new controller that is not a voter yet.
    case standby
    /// The leader has no recent message from the target, or from any follower if the request names no target.
    case unreachable
    /// Another transfer is running, or has just failed.
    case tooSoon
}

extension Node {
    package var isTransferringLeadership: Bool { self.leadershipTransfer != nil || self.core.transferee != nil }

    /// Updates `leadership` if this node has become the leader or has lost its leadership. After a loss, it reports the
    /// outcome of all pending proposals as unknown.
    ///
    /// The node can have lost its leadership and won a later election since the last call. So this method also compares
    /// the terms.
    mutating func updateLeadership(now: Milliseconds) {
        let isLeader = self.core.role == .leader
        if let leadership = self.leadership, !isLeader || leadership.term != self.core.term {
            self.leadership = nil
            self.snapshotTransfers.removeAll()
            self.forgetfulPeers = [:]
            (self.sentIndexes, self.announcedCommits) = ([:], [:])
            self.failProposals()
        }
        if isLeader, self.leadership == nil {
            self.leadership = (self.core.term, self.log.lastIndex)
            self.earliestTransfer = now
            // Record how long the votes took to arrive. The first replies to this new leader will take about as long,
            // so the election time-out must allow for that.
            self.election.voteDuration = now - (self.election.voteSavedAt ?? now)
            // A node that is about to stop can still be elected. It rejects all proposals, so it must not remain the
            // leader.
            if self.isDraining { self.transferLeadership(to: nil, now: now) }
        }
    }

    /// Returns why this leader would refuse the event `transferLeadership`, or nil if it would not. A refused request
    /// does not interrupt proposals, so callers can repeat it as often as they like.
    package func transferRefusal(to target: ServerID?, now: Milliseconds) -> TransferRefusal? {
        guard self.core.role == .leader else { return nil }
        let peers = self.configuration.servers.filter { $0.id != self.server.id && (target == nil || target == $0.id) }
        guard self.configuration.voters.count > 1 else { return .onlyVoter }
        guard !peers.isEmpty else { return .unknownTarget }
        guard peers.contains(where: \.isVoter) else { return .standby }
        guard peers.contains(where: { $0.isVoter && self.isReachable($0.id, now: now) }) else { return .unreachable }
        return now < self.earliestTransfer ? .tooSoon : nil
    }

    /// Handles the event `transferLeadership`.
    mutating func transferRequested(to target: ServerID?, now: Milliseconds) {
        guard self.leadershipTransfer == nil else { return }
        guard self.transferRefusal(to: target, now: now) == nil else {
            return self.actions.append(.transferEnded(false))
        }
        self.transferLeadership(to: target, now: now)
    }

    /// Begins to transfer the leadership to `target`, or to any suitable peer if `target` is nil.
    ///
    /// If this node is not the leader, it reports success, because there is nothing to transfer. If it is the only
    /// voter, it reports a failure. If another transfer is already running, it does nothing.
    mutating func transferLeadership(to target: ServerID?, now: Milliseconds) {
        guard self.core.role == .leader else {
            self.actions.append(.transferEnded(true))
            return
        }
        guard self.configuration.voters.contains(where: { $0.id != self.server.id }) else {
            self.actions.append(.transferEnded(false))
            return
        }
        guard self.leadershipTransfer == nil else { return }
        let timeout = self.options.transferTimeout + self.electionTimeout - self.options.core.electionTimeout
        self.leadershipTransfer = LeadershipTransfer(target: target, deadline: now + timeout)
    }

    /// Continues the current transfer of leadership, if there is one. Starts it in `RaftCore` as soon as a suitable
    /// peer has the whole log. Ends it when this node is no longer the leader, or when the deadline has passed.
    ///
    /// The transfer must not start earlier. `RaftCore` asks the peer only once to start an election, and a peer that
    /// lacks entries does not start one.
    mutating func continueLeadershipTransfer(now: Milliseconds) {
        if self.isTransferringLeadership { self.earliestTransfer = now + LeadershipTransfer.pause }
        guard var transfer = self.leadershipTransfer else { return }
        guard self.core.role == .leader else { return self.endLeadershipTransfer(true) }
        guard now < transfer.deadline else { return self.endLeadershipTransfer(false) }
        // `RaftCore` cancels a transfer that takes longer than an election timeout. Start it again in that case.
        if transfer.isRunning, self.core.transferee == nil { transfer.isRunning = false }
        self.leadershipTransfer = transfer
        guard !transfer.isRunning, let peer = self.successor(transfer.target, now: now) else { return }
        self.leadershipTransfer?.isRunning = true
        self.step(.transfer(to: peer), now: now)
        if !self.isHalted, self.core.role != .leader { self.endLeadershipTransfer(true) }
    }

    private mutating func endLeadershipTransfer(_ succeeded: Bool) {
        self.leadershipTransfer = nil
        self.actions.append(.transferEnded(succeeded))
    }

    /// Returns the peer that should become the next leader, or nil if no peer is suitable.
    ///
    /// A suitable peer has the whole log, and its last message arrived less than one election timeout ago. If `target`
    /// is not nil, only that peer can be chosen. Otherwise this method chooses the suitable peer that has sent a
    /// message most recently.
    private func successor(_ target: ServerID?, now: Milliseconds) -> ServerID? {
        let candidates = self.core.configuration.voters.map(\.id).filter { peer in
            guard peer != self.server.id, target == nil || target == peer else { return false }
            return self.isReachable(peer, now: now) && self.core.matchIndex(of: peer) == self.core.lastIndex
        }
        return candidates.max { self.contacts[$0, default: 0] < self.contacts[$1, default: 0] }
    }
}
