// The rules that decide when a node starts an election. They affect only how soon a cluster has a leader. Raft's safety
// does not depend on them.

/// Measures the time from appending an entry until this node sees that it is committed. On leaders and followers alike,
/// that is about one network round trip plus the time that a majority needs to write the entry to disk.
struct CommitLatency {
    private var pending: (index: LogIndex, since: Milliseconds)?
    private var samples: [Milliseconds] = []

    /// The shortest of the last three commit latencies, so that one slow commit has no effect.
    var usual: Milliseconds { self.samples.count < 3 ? 0 : self.samples.min() ?? 0 }

    /// The longest recent commit latency, including that of an entry which is not committed yet.
    func longest(now: Milliseconds) -> Milliseconds {
        max(self.samples.max() ?? 0, self.pending.map { now - $0.since } ?? 0)
    }

    /// Updates the measurement. Call this after each event. Returns true if the entry that was being timed has now been
    /// committed.
    mutating func update(lastIndex: LogIndex, commitIndex: LogIndex, hasLeader: Bool, now: Milliseconds) -> Bool {
        if !hasLeader || lastIndex < self.pending?.index ?? 0 { self.pending = nil }
        defer { if hasLeader, self.pending == nil, lastIndex > commitIndex { self.pending = (lastIndex, now) } }
        guard let pending = self.pending, commitIndex >= pending.index else { return false }
        self.samples = self.samples.suffix(2) + [now - pending.since]
        self.pending = nil
        return true
    }
}

struct ElectionState {
    /// The longest value to which a node raises its election time-out when commits are slow or elections fail. The
    /// actual wait before an election is one to two times the time-out.
    static let longestTimeout: Milliseconds = 4_000

    var latency = CommitLatency()
    /// The last term in which this node saw an entry being committed. The node counts each term between that term and
    /// the current one as a failed election.
    var workingTerm: Term
    /// The node starts no election before this time; see `NodeOptions.pauseAfterRestart`.
    var earliest: Milliseconds
    /// When each unfinished write of the term and vote began.
    var unsavedVotes: [Milliseconds] = []
    /// When the latest write of the term and vote ended.
    var voteSavedAt: Milliseconds?
    /// How long the latest write of the term and vote to the disk took. The election time-out grows with this value.
    /// When this node wins an election, the value is replaced by the time that the node waited for votes after that
    /// write. The value is reset to zero after a commit.
    var voteDuration: Milliseconds = 0
    /// The schedule for holding pre-votes without waiting for the election time-out. It is set when the leader's
    /// process appears to have ended. `next` is the time of the next pre-vote, and `end` is the time at which these
    /// early attempts stop.
    var early: (next: Milliseconds, end: Milliseconds)?
    /// Whether the leader has requested the current election, to transfer its leadership. The other nodes may then vote
    /// although they still have a leader.
    var isRequested = false
    /// Whether this node has given up its current pre-vote in favour of another candidate.
    var hasWithdrawn = false
}

extension Node {
    /// The configured election time-out, or a longer one while commits are slow or after failed elections.
    package var electionTimeout: Milliseconds {
        let (configured, state) = (self.options.core.electionTimeout, self.election)
        // Double the time-out for each failed election. Count the failed elections as the terms that have passed since
        // the last commit. This count is valid only with pre-votes: without them, a disconnected node raises its term
        // at every time-out, even if no election has failed.
        let terms = self.options.core.preVote ? self.core.term - state.workingTerm : 0
        let doubled = configured << (min(max(terms, 1), 10) - 1)
        let needed = max(doubled, 3 * state.latency.usual, 2 * state.voteDuration)
        return max(configured, min(needed, ElectionState.longestTimeout))
    }

    /// Updates the measurements and the time-out. Call this after each event.
    mutating func adaptElections(now: Milliseconds) {
        let hasLeader = self.status.leader != nil
        if self.election.latency.update(
            lastIndex: self.core.lastIndex,
            commitIndex: self.core.commitIndex,
            hasLeader: hasLeader,
            now: now
        ) {
            (self.election.workingTerm, self.election.voteDuration) = (self.core.term, 0)
        }
        if hasLeader || !self.election.unsavedVotes.isEmpty { self.election.early = nil }
        if self.core.role != .candidate { (self.election.isRequested, self.election.hasWithdrawn) = (false, false) }
        // During a pre-vote, use the configured time-out, even if `electionTimeout` is currently longer. Repeating a
        // pre-vote early does no harm, because late replies still count. But keep the longer time-out if the leader has
        // requested this pre-vote to transfer its leadership.
        let isRepeatable = self.core.handle.isInPreVote && !self.election.isRequested
        self.core.handle.setElectionTimeout(isRepeatable ? self.options.core.electionTimeout : self.electionTimeout)
    }

    mutating func runTimer(now: Milliseconds) {
        if let early = self.election.early, now >= early.next {
            self.election.early = now < early.end ? (now + self.electionTimeout / 4, early.end) : nil
            self.core.handle.expireElectionTimer()
        }
        guard now >= self.core.deadline else { return }
        let isPaused = now < self.election.earliest && self.configuration.voters.count > 1
        guard self.core.role == .leader || self.election.unsavedVotes.isEmpty && !isPaused else {
            return self.core.handle.delayElectionTimer(by: self.options.core.heartbeatInterval, now: now)
        }
        if self.options.core.preVote { self.core.handle.returnToPreVote() }
        (self.election.isRequested, self.election.hasWithdrawn) = (false, false)
        self.step(.timeout, now: now)
    }

    /// Handles the end of a write of the term and vote to the disk. Delays the election timer by the duration of that
    /// write, because the node's messages had to wait for the write and are sent only now.
    mutating func voteSaved(now: Milliseconds) {
        guard !self.election.unsavedVotes.isEmpty else { return }
        self.election.voteSavedAt = now
        self.election.voteDuration = now - self.election.unsavedVotes.removeFirst()
        if self.core.role != .leader { self.core.handle.delayElectionTimer(by: self.election.voteDuration, now: now) }
    }

    /// Handles the end of a peer's process. If that peer was the leader, this node forgets the leader and schedules
    /// pre-votes without waiting for the election time-out. Followers with lower ids start earlier, so that they do not
    /// all compete at once.
    mutating func peerStopped(_ peer: ServerID, now: Milliseconds) {
        guard self.options.core.preVote, self.core.role == .follower, self.core.leader == peer else { return }
        self.core.handle.forgetLeader()
        let own = self.server.id.rawValue
        let position = self.configuration.voters.count { $0.id != peer && $0.id.rawValue <= own }
        self.election.early = (now + self.electionTimeout / 16 * Milliseconds(position), now + self.electionTimeout)
    }

    /// Intercepts messages that affect a pre-vote. Returns true if the caller must not pass the message to libraft.
    mutating func handleElectionMessage(_ message: Message, from peer: ServerID, now: Milliseconds) -> Bool {
        switch message {
        case .timeoutNow(let request) where self.options.core.preVote:
            // The leader asks this node to take over the leadership. Do not pass the request to libraft, which would
            // raise the term at once. Start an ordinary election with a pre-vote instead. Otherwise a node that has
            // just been disconnected would raise its term, and would force the leader to step down when it reconnects.
            guard self.core.role == .follower, self.core.leader == peer, request.term == self.core.term,
                request.lastIndex == self.core.lastIndex
            else { return true }
            self.election.isRequested = true
            self.core.handle.expireElectionTimer()
            self.step(.timeout, now: now)
            return true
        // Ignore the leader's heartbeats during a pre-vote that the leader has requested, because they would end the
        // pre-vote. Accept new entries, which show that the leader has cancelled the transfer.
        case .appendEntries(let append):
            return self.election.isRequested && append.term == self.core.term && self.core.handle.isInPreVote
                && append.previousIndex + LogIndex(append.count) <= self.core.lastIndex
        case .requestVoteResult(let result): return result.preVote && result.voteGranted && self.election.hasWithdrawn
        default: return false
        }
    }

    mutating func send(_ request: RequestVote, to peer: ServerID) {
        var request = request
        if self.election.isRequested { request.disruptLeader = true }
        self.actions.append(.send(.requestVote(request), to: peer))
    }

    /// Sends the reply to a vote request. If this node grants a pre-vote to a peer with a smaller id, it gives up its
    /// own pre-vote, so that the two candidates do not split the votes.
    mutating func send(_ result: RequestVoteResult, to peer: ServerID) {
        if result.preVote, result.voteGranted, peer.rawValue < self.server.id.rawValue, !self.election.isRequested {
            self.election.hasWithdrawn = true
        }
        self.actions.append(.send(.requestVoteResult(result), to: peer))
    }
}
