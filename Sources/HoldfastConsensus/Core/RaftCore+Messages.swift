internal import HoldfastCRaft

// This file passes messages from peers to libraft, and converts messages from and to the structures of libraft. The
// conversion must include every field. For example, without the field `version`, the reply to a pre-vote would count as
// a vote.

extension RaftCore {
    mutating func receive(_ message: Message, from sender: ServerID) throws(RaftCoreError) -> RaftCoreUpdate {
        try self.check(message, from: sender)
        if self.ignores(message, from: sender) { return RaftCoreUpdate() }
        let isOlder = message.term < self.term
        let isTemporaryVoter = self.prepareStandby(for: message)
        defer { if isTemporaryVoter { self.handle.setVoter(false) } }
        var update: RaftCoreUpdate
        switch message {
        case .appendEntries(let append): update = try self.append(try self.corrected(append), from: sender)
        case .installSnapshot(let install): update = try self.install(install, from: sender)
        case .requestVote, .requestVoteResult, .appendEntriesResult, .timeoutNow, .control:
            var incoming = self.incoming(message, from: sender)
            var step = raft_update()
            try self.check(self.run(&incoming, &step), doing: "handling a message")
            update = self.collect(step)
        }
        self.correctReplies(&update, toOlderTerm: isOlder)
        return update
    }

    private mutating func append(
        _ message: AppendEntries,
        from sender: ServerID
    ) throws(RaftCoreError) -> RaftCoreUpdate {
        var incoming = self.incoming(.appendEntries(message), from: sender)
        var batch: EntryArray?
        if !message.entries.isEmpty {
            // libraft frees the payloads of the entries, unless it returns the entries in its update. In that case,
            // `collect` frees them.
            let made = try EntryArray(message.entries)
            incoming.append_entries.entries = made.first
            incoming.append_entries.n_entries = UInt32(message.entries.count)
            batch = made
        }
        defer { batch?.freeArray() }
        var step = raft_update()
        try self.check(self.run(&incoming, &step), doing: "receiving entries from controller \(sender)")
        return self.collect(step, given: batch)
    }

    private mutating func install(
        _ message: InstallSnapshot,
        from sender: ServerID
    ) throws(RaftCoreError) -> RaftCoreUpdate {
        let activity = "receiving a snapshot from controller \(sender)"
        // Find out whether libraft will leak the memory that is allocated below. While it installs another snapshot,
        // libraft ignores this message. It frees the memory of an ignored message only if the message has an older
        // term. See `LibraftWorkarounds.doubleInstall`.
        let isLeaked = self.tracked.pendingInstall != nil && message.term >= self.term
        let committed = self.commitIndex
        // libraft never reads the data of a snapshot, so pass a single byte instead.
        guard let data = raft_malloc(1) else { throw .outOfMemory(doing: activity) }
        var configuration = try message.snapshot.configuration.makeCoreConfiguration()
        var incoming = self.incoming(.installSnapshot(message), from: sender)
        incoming.install_snapshot.conf = configuration
        incoming.install_snapshot.data.base = data
        incoming.install_snapshot.data.len = 1
        var step = raft_update()
        try self.check(self.run(&incoming, &step), doing: activity)
        if isLeaked, self.isOn(.doubleInstall) {
            self.workaroundCounts.count(.doubleInstall)
            raft_free(data)
            raft_configuration_close(&configuration)
        }
        let update = self.collect(step, snapshot: message.snapshot)
        if let snapshot = update.installSnapshot, snapshot.index <= committed { throw .conflictingHistory(activity) }
        return update
    }

    private func run(_ message: inout raft_message, _ update: inout raft_update) -> Int32 {
        withUnsafeMutablePointer(to: &message) { pointer in
            var event = raft_event()
            event.type = RAFT_RECEIVE
            event.receive.message = pointer
            return self.run(&event, &update)
        }
    }

    /// Converts a message for libraft, but without the entries of an `appendEntries`, and without the data and the
    /// configuration of an `installSnapshot`. The caller must add them.
    private func incoming(_ message: Message, from sender: ServerID) -> raft_message {
        var incoming = raft_message()
        incoming.server_id = sender.rawValue
        incoming.server_address = UnsafePointer(self.handle.senderAddress)
        switch message {
        case .requestVote(let message):
            incoming.type = RAFT_REQUEST_VOTE
            incoming.request_vote.version = message.version
            incoming.request_vote.term = message.term
            incoming.request_vote.candidate_id = message.candidate.rawValue
            incoming.request_vote.last_log_index = message.lastIndex
            incoming.request_vote.last_log_term = message.lastTerm
            incoming.request_vote.disrupt_leader = message.disruptLeader
            incoming.request_vote.pre_vote = message.preVote
        case .requestVoteResult(let message):
            incoming.type = RAFT_REQUEST_VOTE_RESULT
            incoming.request_vote_result.version = message.version
            incoming.request_vote_result.term = message.term
            incoming.request_vote_result.vote_granted = message.voteGranted
            incoming.request_vote_result.pre_vote = message.preVote
            incoming.request_vote_result.features = message.features
            incoming.request_vote_result.capacity = message.capacity
        case .appendEntries(let message):
            incoming.type = RAFT_APPEND_ENTRIES
            incoming.append_entries.version = message.version
            incoming.append_entries.term = message.term
            incoming.append_entries.prev_log_index = message.previousIndex
            incoming.append_entries.prev_log_term = message.previousTerm
            incoming.append_entries.leader_commit = message.leaderCommit
        case .appendEntriesResult(let message):
            incoming.type = RAFT_APPEND_ENTRIES_RESULT
            incoming.append_entries_result.version = message.version
            incoming.append_entries_result.term = message.term
            incoming.append_entries_result.rejected = message.rejectedIndex
            incoming.append_entries_result.last_log_index = message.lastIndex
            incoming.append_entries_result.features = message.features
            incoming.append_entries_result.capacity = message.capacity
        case .installSnapshot(let message):
            incoming.type = RAFT_INSTALL_SNAPSHOT
            incoming.install_snapshot.version = message.version
            incoming.install_snapshot.term = message.term
            incoming.install_snapshot.last_index = message.snapshot.index
            incoming.install_snapshot.last_term = message.snapshot.term
            incoming.install_snapshot.conf_index = message.snapshot.configurationIndex
        case .timeoutNow(let message):
            incoming.type = RAFT_TIMEOUT_NOW
            incoming.timeout_now.version = message.version
            incoming.timeout_now.term = message.term
            incoming.timeout_now.last_log_index = message.lastIndex
            incoming.timeout_now.last_log_term = message.lastTerm
        case .control: preconditionFailure("`check` rejects control messages")
        }
        return incoming
    }
}

extension RaftCoreUpdate.Outgoing {
    /// Converts a message of libraft. Returns nil if its kind is unknown, or if it has no receiver.
    ///
    /// This reads the id of the receiver, but not its address. The address in the message can point to memory that has
    /// already been freed.
    init?(_ outgoing: raft_message) {
        // Drop messages without a receiver, which have the id 0. libraft creates such a message when a follower
        // acknowledges a finished write after `CoreHandle.forgetLeader` has cleared its leader.
        guard outgoing.server_id != 0 else { return nil }
        self.to = ServerID(outgoing.server_id)
        switch outgoing.type {
        case RAFT_REQUEST_VOTE:
            let message = outgoing.request_vote
            self.message = .requestVote(
                RequestVote(
                    version: message.version,
                    term: message.term,
                    candidate: ServerID(message.candidate_id),
                    lastIndex: message.last_log_index,
                    lastTerm: message.last_log_term,
                    disruptLeader: message.disrupt_leader,
                    preVote: message.pre_vote
                )
            )
        case RAFT_REQUEST_VOTE_RESULT:
            let message = outgoing.request_vote_result
            self.message = .requestVoteResult(
                RequestVoteResult(
                    version: message.version,
                    term: message.term,
                    voteGranted: message.vote_granted,
                    preVote: message.pre_vote,
                    features: message.features,
                    capacity: message.capacity
                )
            )
        case RAFT_APPEND_ENTRIES:
            let message = outgoing.append_entries
            self.message = .appendEntries(
                AppendEntries(
                    version: message.version,
                    term: message.term,
                    previousIndex: message.prev_log_index,
                    previousTerm: message.prev_log_term,
                    leaderCommit: message.leader_commit,
                    count: Int(message.n_entries)
                )
            )
        case RAFT_APPEND_ENTRIES_RESULT:
            let message = outgoing.append_entries_result
            self.message = .appendEntriesResult(
                AppendEntriesResult(
                    version: message.version,
                    term: message.term,
                    rejectedIndex: message.rejected,
                    lastIndex: message.last_log_index,
                    features: message.features,
                    capacity: message.capacity
                )
            )
        case RAFT_INSTALL_SNAPSHOT:
            let message = outgoing.install_snapshot
            // `Node` adds the data and the configuration later, because libraft does not set them.
            var snapshot = Snapshot.empty
            snapshot.index = message.last_index
            snapshot.term = message.last_term
            snapshot.configurationIndex = message.conf_index
            self.message = .installSnapshot(
                InstallSnapshot(version: message.version, term: message.term, snapshot: snapshot)
            )
        case RAFT_TIMEOUT_NOW:
            let message = outgoing.timeout_now
            self.message = .timeoutNow(
                TimeoutNow(
                    version: message.version,
                    term: message.term,
                    lastIndex: message.last_log_index,
                    lastTerm: message.last_log_term
                )
            )
        default: return nil
        }
    }
}
