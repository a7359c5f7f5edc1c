// libraft assumes that its input is valid. These checks reject invalid input before libraft receives it.

/// Terms and indexes must be below this limit, so that adding to them cannot overflow. Real terms and indexes never
/// reach it.
private let largestNumber: UInt64 = 1 << 62

extension RaftCore {
    /// Rejects messages that violate the protocol.
    func check(_ message: Message, from sender: ServerID) throws(RaftCoreError) {
        func bad(_ what: String) -> RaftCoreError { .badMessage(what, from: sender) }
        func check(index: LogIndex, term: Term, before bound: Term) throws(RaftCoreError) {
            guard index < largestNumber, (index == 0) == (term == 0), term < bound else {
                throw bad("index \(index) with term \(term)")
            }
        }
        func checkLeader(_ term: Term) throws(RaftCoreError) {
            guard self.role != .leader || term != self.term else {
                throw bad("a leader's message in term \(term), in which this controller is the leader")
            }
        }

        // Accept senders outside the configuration, because this controller may not have received the entry that adds
        // them.
        guard sender != self.server.id, sender.rawValue != 0 else { throw bad("a message, but it is not a peer") }
        guard message.term > 0, message.term < largestNumber else { throw bad("the term \(message.term)") }
        switch message {
        case .requestVote(let message):
            guard message.candidate == sender else { throw bad("a request to vote for \(message.candidate)") }
            guard message.version >= 2 else { throw bad("a vote request of version \(message.version)") }
            try check(index: message.lastIndex, term: message.lastTerm, before: message.term)
        case .requestVoteResult(let message):
            guard message.version >= 2 else { throw bad("a vote of version \(message.version)") }
            // This server requests votes for its own term, and pre-votes for the next term. So a vote for a later term
            // is invalid.
            guard !message.voteGranted || message.term <= self.term + (message.preVote ? 1 : 0) else {
                throw bad("a vote for term \(message.term) without a request")
            }
        case .appendEntries(let message):
            try checkLeader(message.term)
            try check(index: message.previousIndex, term: message.previousTerm, before: message.term + 1)
            guard message.count == message.entries.count, message.count <= UInt32.max else {
                throw bad("\(message.entries.count) entries instead of \(message.count)")
            }
            guard message.leaderCommit < largestNumber else { throw bad("the commit index \(message.leaderCommit)") }
            try self.checkEntries(of: message, bad)
        case .appendEntriesResult(let message):
            guard message.rejectedIndex < largestNumber, message.lastIndex < largestNumber else {
                throw bad("a reply with index \(max(message.rejectedIndex, message.lastIndex))")
            }
        case .installSnapshot(let message):
            try checkLeader(message.term)
            let snapshot = message.snapshot
            guard snapshot.index > 0 else { throw bad("an empty snapshot") }
            try check(index: snapshot.index, term: snapshot.term, before: message.term + 1)
            guard (1...snapshot.index).contains(snapshot.configurationIndex),
                self.isPlausible(snapshot.configuration, at: snapshot.configurationIndex)
            else { throw bad("a snapshot of a cluster with other voters") }
        case .timeoutNow(let message):
            try check(index: message.lastIndex, term: message.lastTerm, before: message.term + 1)
        case .control: throw bad("a message that is not for libraft")
        }
    }

    private func checkEntries(of message: AppendEntries, _ bad: (String) -> RaftCoreError) throws(RaftCoreError) {
        var newest = max(1, message.previousTerm)
        for (offset, entry) in message.entries.enumerated() {
            let index = message.previousIndex + 1 + LogIndex(offset)
            guard entry.term >= newest, entry.term <= message.term else {
                throw bad("entry \(index) of term \(entry.term) after term \(newest), in term \(message.term)")
            }
            newest = entry.term
            guard entry.kind == .configuration || index == 1 else { continue }
            guard let configuration = entry.configuration, self.isPlausible(configuration, at: index) else {
                throw bad("an unsuitable configuration as entry \(index)")
            }
        }
    }

    /// Whether this cluster's log could contain `configuration` at `index`. The initial configuration, at index 1, must
    /// have the `lastID` 0 and must match the one that this controller has stored. Every later configuration must have
    /// a `lastID` above 0.
    private func isPlausible(_ configuration: ClusterConfiguration, at index: LogIndex) -> Bool {
        guard (try? configuration.validate()) != nil, (configuration.lastID == 0) == (index == 1) else { return false }
        return index > 1 || self.configurations.items.allSatisfy { $0.index != 1 || $0.configuration == configuration }
    }
}

extension DurableState {
    /// Checks the state that was loaded from the disk, and returns its configurations.
    func checkedConfigurations(for server: ServerID) throws(RaftCoreError) -> ConfigurationHistory {
        func bad(_ reason: String) -> RaftCoreError {
            RaftCoreError(.badStart, reason, remedy: damagedControllerRemedy)
        }
        let state = self.withoutObsoleteLog
        guard state.term < largestNumber, state.term > 0 || state == .empty else {
            throw bad("the stored term is \(state.term)")
        }
        guard state.firstIndex > 0, state.firstIndex < largestNumber else {
            throw bad("the stored log begins at index \(state.firstIndex)")
        }
        if let snapshot = state.snapshot {
            try state.check(snapshot, bad)
        } else {
            guard state.firstIndex == 1 else {
                throw bad("the log store contains neither a snapshot nor entry 1")
            }
        }
        var newest: Term = 1
        for (offset, entry) in state.entries.enumerated() {
            let index = state.firstIndex + LogIndex(offset)
            guard entry.term >= newest, entry.term <= state.term else {
                throw bad(
                    "entry \(index) has term \(entry.term) after term \(newest), and the stored term is \(state.term)"
                )
            }
            newest = entry.term
            guard entry.kind == .configuration || index == 1 else { continue }
            guard let configuration = entry.configuration, (configuration.lastID == 0) == (index == 1) else {
                throw bad("entry \(index) is not a valid configuration")
            }
        }
        var history = ConfigurationHistory(state.snapshot ?? .empty)
        let first = (state.snapshot?.index ?? 0) + 1
        history.append(state.entries.dropFirst(Int(first - state.firstIndex)), at: first)
        let configuration = history.newest.configuration
        // A new controller may not have received the entry that adds it, so it can be missing from the configuration.
        // Accept that only if its id is larger than the ids of all listed members.
        guard configuration[server] != nil || configuration.servers.allSatisfy({ $0.id < server }) else {
            throw RaftCoreError(
                .badStart,
                "controller \(server) is not one of the voters \(configuration.servers.map(\.id))",
                remedy: "start it with the id with which it was bootstrapped"
            )
        }
        return history
    }

    private func check(_ snapshot: Snapshot, _ bad: (String) -> RaftCoreError) throws(RaftCoreError) {
        guard snapshot.index > 0, snapshot.index < largestNumber, (1...self.term).contains(snapshot.term),
            (1...snapshot.index).contains(snapshot.configurationIndex)
        else { throw bad("the stored snapshot has index \(snapshot.index) and term \(snapshot.term)") }
        guard self.firstIndex <= snapshot.index + 1 else {
            throw bad("entries \(snapshot.index + 1) to \(self.firstIndex - 1) are missing after the snapshot")
        }
        do { try snapshot.configuration.validate() } catch {
            throw bad("the stored configuration cannot be used: \(error)")
        }
        if self.firstIndex == 1, snapshot.configurationIndex == 1,
            self.entries.first?.configuration != snapshot.configuration
        {
            throw bad("the snapshot and entry 1 have different voters")
        }
        guard self.firstIndex <= snapshot.index else { return }
        let term = self.entries[Int(snapshot.index - self.firstIndex)].term
        guard term == snapshot.term else {
            throw bad("entry \(snapshot.index) has term \(term), but the snapshot has \(snapshot.term)")
        }
    }
}
