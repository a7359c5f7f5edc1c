internal import HoldfastCRaft

// This file passes the events in `RaftCoreEvent` to libraft, except for messages. It also converts libraft's updates to
// `RaftCoreUpdate`.

extension RaftCore {
    /// Passes the state from the disk to libraft. Call this method once.
    mutating func start(from durable: DurableState) throws(RaftCoreError) -> RaftCoreUpdate {
        let durable = durable.withoutObsoleteLog
        var term = durable.term
        var vote = durable.votedFor
        if self.isOn(.soleVoterTerm), self.configuration.voters.map(\.id) == [self.server.id] {
            term += 1
            vote = self.server.id
            self.workaroundCounts.count(.soleVoterTerm)
        }
        self.tracked.persisted = durable.lastIndex
        self.tracked.snapshotIndex = durable.snapshot?.index ?? 0
        self.tracked.snapshotTerm = durable.snapshot?.term ?? 0

        var event = raft_event()
        event.type = RAFT_START
        event.start.term = term
        event.start.voted_for = vote?.rawValue ?? 0
        event.start.start_index = durable.firstIndex
        // If `run` fails, libraft may have freed the memory of `batch`, so do not free it again. If it succeeds, this
        // method must free that memory.
        var batch: EntryArray?
        if !durable.entries.isEmpty {
            let made = try EntryArray(durable.entries)
            event.start.entries = made.first
            event.start.n_entries = UInt32(durable.entries.count)
            batch = made
        }
        var update = raft_update()
        let result: Int32
        if let snapshot = durable.snapshot {
            var metadata = try SnapshotMetadata(snapshot).makeCoreMetadata()
            result = withUnsafeMutablePointer(to: &metadata) { pointer in
                event.start.metadata = pointer
                return self.run(&event, &update)
            }
        } else {
            result = self.run(&event, &update)
        }
        try self.check(result, doing: "starting")
        batch?.freeArray()
        batch?.freeBytes()
        var collected = self.collect(update)
        if term != durable.term || vote != durable.votedFor {
            collected.termAndVote = RaftCoreUpdate.TermAndVote(term: self.term, votedFor: self.votedFor)
        }
        self.updateLeaderTimeout(hasTimedOut: false)
        return collected
    }

    mutating func timeout() throws(RaftCoreError) -> RaftCoreUpdate {
        var event = raft_event()
        event.type = RAFT_TIMEOUT
        return try self.run(&event, doing: "running the timer")
    }

    mutating func submit(_ entries: [Entry]) throws(RaftCoreError) -> RaftCoreUpdate {
        guard !entries.isEmpty, entries.count <= UInt32.max else { throw .badEvent("no entries were submitted") }
        // A configuration must be submitted alone. If libraft rejected it, the entries before it would stay in the log,
        // although the call has failed.
        guard entries.count == 1 || entries.allSatisfy({ $0.kind != .configuration }) else {
            throw .badEvent("a configuration was submitted together with other entries")
        }
        let term = self.term
        let stamped = entries.map { Entry(term: term, kind: $0.kind, payload: $0.payload) }
        let batch = try EntryArray(stamped)
        defer { batch.freeArray() }
        var event = raft_event()
        event.type = RAFT_SUBMIT
        event.submit.entries = batch.first
        event.submit.n = UInt32(entries.count)
        var update = raft_update()
        let result = self.run(&event, &update)
        if result != 0 { batch.freeBytes() }
        try self.check(result, doing: "submitting entries")
        return self.collect(update, given: batch)
    }

    mutating func persistedEntries(_ index: LogIndex) throws(RaftCoreError) -> RaftCoreUpdate {
        func reject(_ reason: String) -> RaftCoreError {
            .badEvent("entries up to \(index) were reported as durable \(reason)")
        }
        guard index > self.tracked.persisted, index <= self.lastIndex else {
            throw reject("after entry \(self.tracked.persisted), in a log that ends at \(self.lastIndex)")
        }
        guard self.tracked.pendingInstall == nil else { throw reject("while a snapshot was being installed") }
        // Reject this event on a candidate. libraft assumes that a candidate has no unfinished writes, and would return
        // a fatal error.
        guard self.role != .candidate else { throw reject("by a candidate") }
        var event = raft_event()
        event.type = RAFT_PERSISTED_ENTRIES
        event.persisted_entries.index = index
        self.tracked.persisted = index
        return try self.run(&event, doing: "reporting durable entries")
    }

    mutating func persistedSnapshot(_ index: LogIndex) throws(RaftCoreError) -> RaftCoreUpdate {
        guard let pending = self.tracked.pendingInstall, pending.index == index else {
            throw .badEvent("a snapshot at \(index) was reported as durable, but it is not being installed")
        }
        var event = raft_event()
        event.type = RAFT_PERSISTED_SNAPSHOT
        event.persisted_snapshot.metadata = try pending.makeCoreMetadata()
        event.persisted_snapshot.last = true
        self.tracked.pendingInstall = nil
        self.tracked.persisted = index
        return try self.run(&event, doing: "reporting a durable snapshot")
    }

    mutating func snapshotTaken(
        _ metadata: SnapshotMetadata,
        _ trailing: Int
    ) throws(RaftCoreError) -> RaftCoreUpdate {
        func reject(_ reason: String) -> RaftCoreError {
            .badEvent("a snapshot was taken at \(metadata.index), but \(reason)")
        }
        guard metadata.index >= 2, metadata.index > self.tracked.snapshotIndex else {
            throw reject("there already is one at \(self.tracked.snapshotIndex)")
        }
        guard metadata.index <= self.tracked.persisted, metadata.index <= self.commitIndex else {
            throw reject("only \(self.tracked.persisted) is durable and \(self.commitIndex) is committed")
        }
        guard self.tracked.pendingInstall == nil else { throw reject("another one is being installed") }
        guard metadata.configuration == self.configurations.item(at: metadata.index).configuration, metadata.term > 0,
            metadata.term <= self.term
        else {
            throw reject("its configuration or term is wrong")
        }
        var event = raft_event()
        event.type = RAFT_SNAPSHOT
        event.snapshot.metadata = try metadata.makeCoreMetadata()
        event.snapshot.trailing = UInt32(clamping: max(0, min(trailing, self.options.snapshotTrailing)))
        let update = try self.run(&event, doing: "reporting a snapshot")
        self.tracked.snapshotIndex = metadata.index
        self.tracked.snapshotTerm = metadata.term
        return update
    }

    mutating func configurationCommitted(_ index: LogIndex) throws(RaftCoreError) -> RaftCoreUpdate {
        var event = raft_event()
        event.type = RAFT_CONFIGURATION
        event.configuration.index = index
        event.configuration.conf = try self.configurations.item(at: index).configuration.makeCoreConfiguration()
        return try self.run(&event, doing: "reporting a committed configuration")
    }

    mutating func transfer(to server: ServerID?) throws(RaftCoreError) -> RaftCoreUpdate {
        if let server, server == self.server.id || self.configuration[server]?.isVoter != true {
            throw RaftCoreError(
                .noSuchServer,
                "leadership cannot be transferred to \(server)",
                remedy: "name another voter of this cluster"
            )
        }
        var event = raft_event()
        event.type = RAFT_TRANSFER
        event.transfer.server_id = server?.rawValue ?? 0
        return try self.run(&event, doing: "transferring leadership")
    }

    // MARK: Steps of libraft

    private mutating func run(
        _ event: inout raft_event,
        doing activity: String
    ) throws(RaftCoreError) -> RaftCoreUpdate {
        var update = raft_update()
        try self.check(self.run(&event, &update), doing: activity)
        return self.collect(update)
    }

    /// Passes an event to libraft. The result is 0 if this has succeeded. Otherwise, do not read `update`.
    func run(_ event: inout raft_event, _ update: inout raft_update) -> Int32 {
        event.time = self.now
        return raft_step(self.handle.core, &event, &update)
    }

    func check(_ result: Int32, doing activity: String) throws(RaftCoreError) {
        guard result == 0 else {
            throw RaftCoreError(coreResult: result, detail: self.handle.errorMessage, doing: activity)
        }
    }

    /// The bits of `raft_update.flags` that `collect` needs. The library defines them as macros that Swift cannot
    /// import.
    private enum Flag {
        static let termOrVote: UInt32 = 1 << 0 | 1 << 1
        static let entries: UInt32 = 1 << 2
        static let snapshot: UInt32 = 1 << 3
        static let messages: UInt32 = 1 << 4
        static let state: UInt32 = 1 << 5
        static let commitIndex: UInt32 = 1 << 6
    }

    /// Converts an update of libraft. Frees the payloads of its entries and the memory of its snapshot, but not the
    /// array `given`, which the caller must free.
    ///
    /// - Parameters:
    ///   - given: the entries that were passed to libraft together with the event. If libraft returns some of them in
    ///     the update, it returns a pointer into this array.
    ///   - snapshot: the snapshot that was passed to libraft together with the event.
    mutating func collect(
        _ update: raft_update,
        given: EntryArray? = nil,
        snapshot: Snapshot? = nil
    ) -> RaftCoreUpdate {
        var result = RaftCoreUpdate()
        if update.flags & Flag.termOrVote != 0 {
            result.termAndVote = RaftCoreUpdate.TermAndVote(term: self.term, votedFor: self.votedFor)
        }
        if update.flags & Flag.entries != 0 { result.entries = self.collectEntries(update, given: given) }
        if update.flags & Flag.snapshot != 0 {
            result.installSnapshot = snapshot
            self.collectSnapshot(update, given: snapshot)
        }
        if update.flags & Flag.messages != 0 {
            result.messages = UnsafeBufferPointer(start: update.messages.batch, count: Int(update.messages.n))
                .compactMap { RaftCoreUpdate.Outgoing($0) }
        }
        result.roleChanged = update.flags & Flag.state != 0
        if update.flags & Flag.commitIndex != 0 { result.commitIndex = self.collectCommitIndex() }
        return result
    }

    private mutating func collectEntries(
        _ update: raft_update,
        given: EntryArray?
    ) -> RaftCoreUpdate.NewEntries? {
        guard let batch = update.entries.batch, update.entries.n > 0 else { return nil }
        let count = Int(update.entries.n)
        self.tracked.persisted = min(self.tracked.persisted, update.entries.index - 1)
        // All entries share one block of memory for their payloads. Free this block here, once. Do not free the array
        // of the entries, because it belongs to the caller or to libraft.
        defer { raft_free(batch[0].batch) }
        let entries =
            given?.slice(from: batch, count: count)
            // If the entries are not from `given`, libraft has created them. It only creates barriers, which are empty
            // entries that a new leader appends.
            ?? (0..<count).map { Entry(term: batch[$0].term, kind: .barrier, payload: []) }
        self.configurations.append(entries, at: update.entries.index)
        return RaftCoreUpdate.NewEntries(at: update.entries.index, entries: entries)
    }

    private mutating func collectSnapshot(_ update: raft_update, given: Snapshot?) {
        var metadata = update.snapshot.metadata
        raft_configuration_close(&metadata.configuration)
        raft_free(update.snapshot.chunk.base)
        guard let snapshot = given else { return }
        self.configurations = ConfigurationHistory(snapshot)
        self.tracked.pendingInstall = SnapshotMetadata(snapshot)
        self.tracked.snapshotIndex = snapshot.index
        self.tracked.snapshotTerm = snapshot.term
        self.tracked.persisted = 0
    }

    /// Returns the new commit index, or nil if it has not increased. Also returns nil while a snapshot is being
    /// installed, because no entries can be applied during that time.
    private mutating func collectCommitIndex() -> LogIndex? {
        let index = self.handle.commitIndex
        guard self.isOn(.commitClamp) else { return index }
        guard self.tracked.pendingInstall == nil, index > self.tracked.reportedCommit else { return nil }
        self.tracked.reportedCommit = index
        return index
    }
}
