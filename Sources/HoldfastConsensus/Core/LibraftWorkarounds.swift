/// Workarounds for bugs in libraft, the C library that implements Raft.
///
/// Real controllers use all of them. Tests and the program `simulate` can switch off some of them, to show which faults
/// they prevent.
package struct LibraftWorkarounds: OptionSet, Hashable, Sendable {
    package let rawValue: UInt16

    package init(rawValue: UInt16) { self.rawValue = rawValue }

    /// Prevents the commit index from decreasing.
    ///
    /// libraft never sets the commit index beyond the last entry of the leader's message. In a delayed message, this
    /// entry can be older than the last committed one. libraft could then lower the commit index.
    package static let commitClamp = LibraftWorkarounds(rawValue: 1 << 0)
    /// Ignores a follower's rejection of entries that the follower has acknowledged in the meantime.
    ///
    /// The network can deliver a rejection after a newer acknowledgement. libraft can then send entries again that the
    /// follower has already acknowledged. Other parts of libraft assume that this never happens.
    package static let staleReject = LibraftWorkarounds(rawValue: 1 << 1)
    /// Removes entries from a leader's message if this controller's snapshot already contains them. This is safe,
    /// because the entries are committed, so the leader cannot have different ones.
    ///
    /// libraft compares the message with its own log. If this log no longer contains the entries, libraft would reject
    /// the message, and also each repetition of it. If the message begins with entry 1, libraft would even append the
    /// old entries to the end of the log.
    package static let compactedPrefix = LibraftWorkarounds(rawValue: 1 << 2)
    /// Sets `lastIndex` to 0 in the reply to a leader of an older term, so that the reply acknowledges no entries.
    ///
    /// libraft does not initialize this field, so it contains an arbitrary number. Before the reply arrives, the old
    /// leader can become the leader again, in this controller's term. It can then treat this number as an
    /// acknowledgement, and commit entries that this controller has not stored.
    package static let staleTermReply = LibraftWorkarounds(rawValue: 1 << 3)
    /// Ignores replies to vote requests, unless this controller is a candidate.
    ///
    /// When such a reply arrives, libraft first reads whether this controller is holding a pre-vote. Only candidates
    /// have this field. Followers and leaders store other data in the same memory. So libraft can mistake a late reply
    /// to a pre-vote for a real vote, and adopt the higher term in this reply for no reason.
    package static let lateVotes = LibraftWorkarounds(rawValue: 1 << 4)
    /// When this controller rejects a pre-vote request with an older term, it sends its current term to the candidate.
    ///
    /// libraft would send the term from the request instead. A candidate with an old term would then never learn the
    /// current term, and could not be elected. If that candidate has the longest log, it also refuses to vote for the
    /// other controllers. If they need its vote, the cluster would have no leader.
    package static let preVoteTerm = LibraftWorkarounds(rawValue: 1 << 5)
    /// Makes a leader handle its heartbeat timer at most once per heartbeat interval.
    ///
    /// libraft makes the timer fire whenever any follower needs a heartbeat, so it can fire twice within a moment. Each
    /// time, libraft sends all unacknowledged entries again to the followers that have not replied since the previous
    /// time. Without this limit, followers would often have no time to reply, and the repeated entries would slow down
    /// the replication.
    package static let timerClamp = LibraftWorkarounds(rawValue: 1 << 6)
    /// In a cluster with only one controller, begins a new term at each start of that controller.
    ///
    /// libraft would continue the old term. If a crash had lost the last entries of that term, new entries would get
    /// the same index and term as the lost ones. But in Raft, two different entries must never have the same index and
    /// term.
    package static let soleVoterTerm = LibraftWorkarounds(rawValue: 1 << 7)
    /// Frees the memory of a snapshot that arrives while another one is being installed. libraft usually ignores such a
    /// snapshot, but does not free it.
    package static let doubleInstall = LibraftWorkarounds(rawValue: 1 << 8)

    /// Sends each configuration entry at the beginning of a message.
    ///
    /// If a message contains a configuration, libraft stores it with the index of the message's first new entry. That
    /// index is wrong unless the configuration comes first. If a later leader then replaced the configuration entry,
    /// libraft would keep using the configuration.
    package static let changeFirst = LibraftWorkarounds(rawValue: 1 << 9)
    /// Before a follower appends a configuration, tells libraft that the previous configuration is committed.
    ///
    /// libraft stores only two configurations: the newest one, and the last one that it has seen committed. If a later
    /// leader removes the newest one from the log, libraft returns to the committed one, which could be two changes
    /// old. That is unsafe, because two configurations that are two changes apart can have majorities with no
    /// controller in common.
    package static let settlePrevious = LibraftWorkarounds(rawValue: 1 << 10)
    /// A leader changes the members only after it has committed an entry of its own term.
    ///
    /// Otherwise two leaders could make different changes to the same configuration, with majorities that have no
    /// controller in common. See Ongaro, "bug in single-server membership changes", raft-dev, 2015.
    package static let changeInOwnTerm = LibraftWorkarounds(rawValue: 1 << 11)
    /// Lets a controller vote even if it is not a voter in its own log.
    ///
    /// The other controllers can need this controller's vote before it has received the entry that makes it a voter.
    /// libraft would refuse to vote, and would also never forget the old leader. The cluster would then have no leader.
    package static let standbyVotes = LibraftWorkarounds(rawValue: 1 << 12)

    package static let all = LibraftWorkarounds(rawValue: 1 << 13 - 1)

    /// The names of the workarounds in metrics, in the order of their bits.
    package static let names = [
        "commit_clamp", "stale_reject", "compacted_prefix", "stale_term_reply", "late_votes", "pre_vote_term",
        "timer_clamp", "sole_voter_term", "double_install", "change_first", "settle_previous", "change_in_own_term",
        "standby_votes",
    ]
}

/// How often each workaround in `LibraftWorkarounds` was applied since the `RaftCore` was created.
package struct WorkaroundCounts: Sendable, Hashable {
    private var counts = [UInt64](repeating: 0, count: LibraftWorkarounds.names.count)

    package init() {}

    package subscript(workaround: LibraftWorkarounds) -> UInt64 {
        self.counts[workaround.rawValue.trailingZeroBitCount]
    }

    /// The counts, with the names from `LibraftWorkarounds.names` as keys.
    package var byName: [String: UInt64] {
        Dictionary(uniqueKeysWithValues: zip(LibraftWorkarounds.names, self.counts))
    }

    mutating func count(_ workaround: LibraftWorkarounds) { self.counts[workaround.rawValue.trailingZeroBitCount] += 1 }
}

extension RaftCore {
    func isOn(_ workaround: LibraftWorkarounds) -> Bool { self.options.workarounds.contains(workaround) }

    // MARK: Incoming messages

    /// Whether to ignore a message that libraft would handle wrongly. See `LibraftWorkarounds.lateVotes` and
    /// `LibraftWorkarounds.staleReject`.
    mutating func ignores(_ message: Message, from sender: ServerID) -> Bool {
        switch message {
        case .requestVoteResult where self.isOn(.lateVotes) && self.role != .candidate:
            self.workaroundCounts.count(.lateVotes)
            return true
        case .appendEntriesResult(let result) where self.isOn(.staleReject):
            // Do not ignore a rejection with a newer term, because this controller must adopt that term.
            guard result.term == self.term, result.rejectedIndex > 0, let match = self.matchIndex(of: sender),
                result.rejectedIndex <= match
            else { return false }
            self.workaroundCounts.count(.staleReject)
            return true
        default: return false
        }
    }

    /// If `message` requests a vote and this controller is not a voter, makes libraft treat it as a voter for the
    /// moment. Returns true in that case. The caller must then call `setVoter(false)` after libraft has handled the
    /// message. See `LibraftWorkarounds.standbyVotes`.
    mutating func prepareStandby(for message: Message) -> Bool {
        if case .appendEntries = message, message.term >= self.term { self.tracked.lastLeaderContact = self.now }
        guard case .requestVote = message, self.isOn(.standbyVotes), self.tracked.pendingInstall == nil,
            self.configuration[self.server.id]?.isVoter == false
        else { return false }
        self.workaroundCounts.count(.standbyVotes)
        if self.now >= self.tracked.lastLeaderContact + self.options.electionTimeout { self.handle.forgetLeader() }
        self.handle.setVoter(true)
        return true
    }

    /// Changes a leader's message that libraft would handle wrongly. See `LibraftWorkarounds.compactedPrefix` and
    /// `LibraftWorkarounds.commitClamp`.
    mutating func corrected(_ message: AppendEntries) throws(RaftCoreError) -> AppendEntries {
        var message = message
        let snapshot = self.tracked.snapshotIndex
        if self.isOn(.compactedPrefix), message.term >= self.term, message.previousIndex < snapshot {
            self.workaroundCounts.count(.compactedPrefix)
            let covered = min(message.entries.count, Int(snapshot - message.previousIndex))
            // Check that the leader's message agrees with the last entry in this controller's snapshot. That entry is
            // committed, so a leader that sends a different entry for the same index violates the protocol.
            if message.previousIndex + LogIndex(covered) == snapshot,
                message.entries[covered - 1].term != self.tracked.snapshotTerm
            {
                throw .conflictingHistory("comparing a message with the snapshot")
            }
            message.fill(with: Array(message.entries.dropFirst(covered)))
            message.previousIndex = snapshot
            message.previousTerm = self.tracked.snapshotTerm
        }
        let end = message.previousIndex + LogIndex(message.entries.count)
        if self.isOn(.commitClamp), end < self.commitIndex, message.leaderCommit > self.commitIndex {
            self.workaroundCounts.count(.commitClamp)
            // Remove the commit index from the message. libraft ignores the value 0.
            message.leaderCommit = 0
        }
        return message
    }

    // MARK: Outgoing messages

    /// Corrects wrong terms and indexes in the replies that libraft sends. See `LibraftWorkarounds.staleTermReply` and
    /// `LibraftWorkarounds.preVoteTerm`.
    mutating func correctReplies(_ update: inout RaftCoreUpdate, toOlderTerm isOlder: Bool) {
        for index in update.messages.indices {
            switch update.messages[index].message {
            case .appendEntriesResult(var result) where isOlder && self.isOn(.staleTermReply):
                if result.lastIndex != 0 { self.workaroundCounts.count(.staleTermReply) }
                result.lastIndex = 0
                update.messages[index].message = .appendEntriesResult(result)
            case .requestVoteResult(var result)
            where self.isOn(.preVoteTerm) && result.preVote && !result.voteGranted && result.term < self.term:
                self.workaroundCounts.count(.preVoteTerm)
                result.term = self.term
                update.messages[index].message = .requestVoteResult(result)
            default: break
            }
        }
    }

    // MARK: The timer

    /// The earliest time at which this leader may run its timer again, or 0 if there is no such limit. See
    /// `LibraftWorkarounds.timerClamp`.
    var earliestTimeout: Milliseconds {
        guard self.isOn(.timerClamp), let last = self.tracked.lastLeaderTimeout else { return 0 }
        return last + self.options.heartbeatInterval
    }

    /// Updates `lastLeaderTimeout`, the time at which this leader last handled its heartbeat timer. Call this after
    /// libraft has handled any event.
    ///
    /// - Parameter hasTimedOut: whether that event was a timeout.
    mutating func updateLeaderTimeout(hasTimedOut: Bool) {
        if self.role != .leader {
            self.tracked.lastLeaderTimeout = nil
        } else if hasTimedOut || self.tracked.lastLeaderTimeout == nil {
            self.tracked.lastLeaderTimeout = self.now
        }
    }
}
