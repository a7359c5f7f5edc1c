// How a leader makes sure that it still leads, so that a read is linearizable without a log entry.
//
// The leader asks its peers after the read has arrived. If a majority of the voters then knows of no later term, no
// other leader can have committed an entry before the read. So the leader's state contains every completed change.

/// The checks that a leader has begun in its current term.
struct LeaderChecks {
    /// The tags of the unfinished checks, in ascending order.
    var pending: [UInt64] = []
    /// The latest tag that each peer has confirmed. It also confirms all earlier checks.
    var confirmed: [ServerID: UInt64] = [:]
}

extension Node {
    mutating func checkLeadership(tag: UInt64) {
        guard self.status.isServing else {
            return self.actions.append(.proposalFailed(tag: tag, .notLeader(self.core.leader)))
        }
        self.leaderChecks.pending.append(tag)
        self.finishLeaderChecks()
        self.sendLeaderCheck()
    }

    /// Sends the latest unfinished check to the voters that have not confirmed it.
    mutating func sendLeaderCheck() {
        guard let tag: UInt64 = self.leaderChecks.pending.last else { return }
        for voter in self.configuration.voters where !self.hasConfirmed(voter.id, tag) {
            self.actions.append(.send(.control(.init(.leaderCheck, term: self.core.term, tag: tag)), to: voter.id))
        }
    }

    mutating func received(_ message: ControlMessage, from peer: ServerID) {
        switch message.kind {
        case .leaderCheck where message.term >= self.core.term:
            let answer: ControlMessage = .init(.leaderConfirmation, term: message.term, tag: message.tag)
            self.actions.append(.send(.control(answer), to: peer))
        case .leaderConfirmation where message.term == self.leadership?.term:
            self.leaderChecks.confirmed[peer] = max(self.leaderChecks.confirmed[peer] ?? 0, message.tag)
            self.finishLeaderChecks()
        case .entryRequest: self.actions.append(.entryRequested)
        default: break
        }
    }

    private func hasConfirmed(_ voter: ServerID, _ tag: UInt64) -> Bool {
        voter == self.server.id || self.leaderChecks.confirmed[voter] ?? 0 >= tag
    }

    private mutating func finishLeaderChecks() {
        let voters: [Server] = self.configuration.voters
        while let tag: UInt64 = self.leaderChecks.pending.first,
            voters.count(where: { self.hasConfirmed($0.id, tag) }) > voters.count / 2
        {
            self.leaderChecks.pending.removeFirst()
            self.actions.append(.leadershipConfirmed(tag: tag, index: self.appliedIndex))
        }
    }
}
