// How a node takes snapshots of its state and sends them to peers.

extension Node {
    /// Adds `takeSnapshot` to `actions` if a snapshot is due and no other one is being taken or installed.
    ///
    /// After a snapshot, `RaftCore` removes old entries from the log. It must not remove entries that are still being
    /// written. So the node first waits until all applied entries are on its own disk. It also waits until entry 2 is
    /// applied, because libraft cannot handle a snapshot at index 1.
    mutating func requestSnapshot(now: Milliseconds) {
        if now >= self.period.end {
            self.freesMemory = self.period.bytes < self.options.snapshotBytes / 256 && self.snapshotWouldFreeMemory
            self.period = (now + self.options.quietPeriod, 0)
        }
        guard self.encoding == nil, self.installing == nil, self.appliedIndex >= 2 else { return }
        let last = self.log.snapshot?.index ?? 0
        guard self.appliedIndex > last, self.freesMemory || self.isSnapshotDue(since: last),
            self.appliedIndex <= self.core.persistedIndex, !self.core.isInstallingSnapshot,
            let term = self.log.term(at: self.appliedIndex)
        else { return }
        let members = self.core.configurations.item(at: self.appliedIndex)
        self.encoding = SnapshotMetadata(
            index: self.appliedIndex,
            term: term,
            configuration: members.configuration,
            configurationIndex: members.index
        )
        self.bytesSinceSnapshot = 0
        self.sizeInSnapshot = self.machine.size
        self.hasTakenSnapshot = true
        self.actions.append(.takeSnapshot(self.appliedIndex))
    }

    /// Whether a new snapshot would free much memory. This is true if the log is much larger than the state, or if the
    /// state has shrunk to less than half its size at the last snapshot.
    private var snapshotWouldFreeMemory: Bool {
        let (size, smallest) = (self.log.snapshotBytes, self.options.snapshotBytes / 12)
        return self.log.storedBytes > max(size, smallest)
            || size > smallest && self.machine.size < self.sizeInSnapshot / 2
    }

    /// Whether the node has applied enough entries since the last snapshot, whose index is `last`.
    ///
    /// After a large snapshot, the node must apply more entries before it takes the next one. Otherwise a large state
    /// would be written again after a few small entries.
    private func isSnapshotDue(since last: LogIndex) -> Bool {
        let size = self.log.snapshotBytes
        let delay = self.hasTakenSnapshot ? 0 : self.options.snapshotDelayPercent
        func delayed(_ threshold: Int) -> Int { threshold + threshold / 100 * delay }
        if self.bytesSinceSnapshot >= delayed(max(self.options.snapshotBytes, size)) { return true }
        let entries = Int(clamping: self.appliedIndex - last)
        // An entry needs about 64 bytes in addition to its payload.
        return entries >= delayed(self.options.snapshotThreshold) && self.bytesSinceSnapshot + 64 * entries >= size / 4
    }

    /// Stores the encoded snapshot of this node's state, and removes old entries from the log.
    mutating func snapshotEncoded(_ index: LogIndex, _ data: [UInt8], now: Milliseconds) {
        guard let metadata = self.encoding, metadata.index == index else { return }
        self.encoding = nil
        defer { self.freesMemory = false }
        do {
            let trailing = self.trailingEntries(before: index)
            let update = try self.core.step(.snapshotTaken(metadata, trailing: trailing), now: now)
            let snapshot = Snapshot(
                index: metadata.index,
                term: metadata.term,
                configuration: metadata.configuration,
                configurationIndex: metadata.configurationIndex,
                data: data
            )
            // Keep the same entries as `RaftCore`, because it can ask the node to send any of them to a peer.
            let first = max(self.log.firstIndex, index - LogIndex(trailing) + 1)
            self.log.compact(snapshot, keepingFrom: first)
            self.actions.append(.write(.compact(snapshot, keepingFrom: first), self.writes.addUnreported(now: now)))
            self.carryOut(update, now: now)
        } catch {
            // If `RaftCore` has rejected the snapshot, nothing has changed. The node will request a newer snapshot
            // later.
            self.rejected(error)
        }
    }

    /// Returns how many entries stay in the log although they are part of the snapshot at `index`.
    /// `RaftCoreOptions.snapshotTrailing` limits their number, and `NodeOptions.trailingBytes` limits their total size.
    private func trailingEntries(before index: LogIndex) -> Int {
        var count = 0
        var bytes = 0
        let limit =
            self.freesMemory
            ? min(self.options.snapshotBytes / 48, self.options.trailingBytes) : self.options.trailingBytes
        while count < self.options.core.snapshotTrailing, LogIndex(count) < index,
            index - LogIndex(count) >= self.log.firstIndex
        {
            bytes += self.log.size(at: index - LogIndex(count))
            if bytes > limit { break }
            count += 1
        }
        return count
    }

    /// Frees the data of the snapshot and the payloads of old applied commands, which only peers that are far behind
    /// need. Payloads of up to a quarter of `NodeOptions.trailingBytes` stay in memory.
    ///
    /// Afterwards, the node can return messages whose `lacksData` is true. Before sending such a message, the caller
    /// must wait for all earlier writes, and then read the missing data from the log store.
    package mutating func releaseMemory() {
        self.log.releaseMemory(upTo: self.appliedIndex, keeping: self.options.trailingBytes / 4)
    }

    mutating func send(_ install: InstallSnapshot, to peer: ServerID, now: Milliseconds) {
        guard let snapshot = self.log.snapshot, snapshot.index == install.snapshot.index else {
            self.halt("The consensus core asked for the snapshot at \(install.snapshot.index), which is not stored")
            return
        }
        guard self.snapshotTransfers.begin(to: peer, index: snapshot.index, now: now) else { return }
        var install = install
        install.snapshot = snapshot
        self.actions.append(.send(.installSnapshot(install), to: peer))
    }
}

/// The snapshots that this node is sending to peers. Each peer receives at most one snapshot at a time. A transfer has
/// no time limit, because on a slow link, a retry would only compete with the transfer that is still running.
///
/// A peer rejects heartbeats until it has received the whole snapshot. After each rejection, `RaftCore` asks this node
/// to send the snapshot again. The node ignores these repeated requests.
struct SnapshotTransfers {
    /// For each peer, the index of the snapshot that it is receiving. If the peer has not acknowledged the snapshot at
    /// the time `expiry`, the node can send the snapshot again. `expiry` is `.max` until the last byte has been sent.
    private var transfers: [ServerID: (index: LogIndex, expiry: Milliseconds)] = [:]

    /// Whether a peer is receiving or installing a snapshot.
    func isRunning(to peer: ServerID, now: Milliseconds) -> Bool { now < self.transfers[peer]?.expiry ?? 0 }

    /// Records that the node begins to send a snapshot. Returns false if the node must not send it, because another
    /// transfer to this peer is running.
    mutating func begin(to peer: ServerID, index: LogIndex, now: Milliseconds) -> Bool {
        guard !self.isRunning(to: peer, now: now) else { return false }
        self.transfers[peer] = (index, .max)
        return true
    }

    mutating func acknowledged(by peer: ServerID, upTo index: LogIndex) {
        if let running = self.transfers[peer], index >= running.index { self.transfers[peer] = nil }
    }

    /// Records that the node's owner has stopped sending a snapshot. If `expiry` is nil, the snapshot was not sent
    /// completely, and the node can send it again immediately. Otherwise the node waits for the peer's acknowledgement
    /// until `expiry`.
    mutating func ended(to peer: ServerID, answerBy expiry: Milliseconds?) {
        if let expiry { self.transfers[peer]?.expiry = expiry } else { self.transfers[peer] = nil }
    }

    mutating func removeAll() { self.transfers.removeAll() }
}

extension Message {
    /// Whether the message needs a snapshot or commands that are only on the disk; see `Node.releaseMemory`.
    package var lacksData: Bool {
        switch self {
        case .installSnapshot(let install): install.snapshot.data.isEmpty
        case .appendEntries(let append): append.entries.contains { $0.kind == .command && $0.payload.isEmpty }
        case .requestVote, .requestVoteResult, .appendEntriesResult, .timeoutNow, .control: false
        }
    }
}
