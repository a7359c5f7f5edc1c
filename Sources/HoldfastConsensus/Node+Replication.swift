// How a node replicates and applies entries.

extension Node {
    // MARK: Events

    mutating func received(_ message: Message, from peer: ServerID, now: Milliseconds) {
        let applied = self.appliedConfiguration
        let isRemoved = peer.rawValue <= applied.lastID && applied[peer] == nil
        guard peer != self.server.id, !isRemoved, !self.ignoresMessages else { return }
        self.contacts[peer] = now
        // A peer sends a message only if it has finished its own pause, or answers one that has.
        self.election.earliest = 0
        guard !self.handleElectionMessage(message, from: peer, now: now) else { return }
        let server = Server(id: peer, address: "")
        switch message {
        case .appendEntriesResult(let result):
            if result.rejectedIndex == 0 {
                self.snapshotTransfers.acknowledged(by: peer, upTo: result.lastIndex)
            } else {
                self.sentIndexes[peer] = nil
            }
            self.checkForLostEntries(result, from: peer, now: now)
        case .appendEntries(let append):
            if self.healthState.missing == nil { self.healthState.missing = (append.leaderCommit, now) }
            if let heartbeat = self.heartbeatThatSettlesChange(before: append) {
                self.step(.receive(.appendEntries(heartbeat), from: server), now: now)
            }
        case .control(let control): return self.received(control, from: peer)
        default: break
        }
        self.step(.receive(message, from: server), now: now)
    }

    /// Transfers the leadership if a peer has lost entries that it had acknowledged, because only a new leader sends
    /// them again. The entries count as lost once the peer has rejected them for five election time-outs. A single
    /// rejection proves nothing, because it can be a delayed message.
    private mutating func checkForLostEntries(_ result: AppendEntriesResult, from peer: ServerID, now: Milliseconds) {
        guard result.term == self.core.term, result.rejectedIndex > 0, result.lastIndex < self.matchIndex(of: peer) ?? 0
        else {
            if !self.forgetfulPeers.isEmpty { self.forgetfulPeers[peer] = nil }
            return
        }
        let since = self.forgetfulPeers[peer] ?? now
        self.forgetfulPeers[peer] = since
        guard now >= since + 5 * self.options.core.electionTimeout else { return }
        self.forgetfulPeers[peer] = nil
        self.actions.append(.peerLostEntries(peer))
        self.transferLeadership(to: nil, now: now)
    }

    mutating func written(_ ticket: WriteTicket, now: Milliseconds) {
        for report in self.writes.remove(upTo: ticket) {
            switch report {
            case .entries(let index):
                if index > self.core.persistedIndex { self.step(.persistedEntries(index), now: now) }
            case .snapshot(let index): self.installed(index, now: now)
            }
        }
    }

    private mutating func installed(_ index: LogIndex, now: Milliseconds) {
        guard let (snapshot, state) = self.installing, snapshot.index == index else { return }
        self.machine.restore(state)
        self.installing = nil
        self.bytesSinceSnapshot = 0
        self.sizeInSnapshot = self.machine.size
        self.appliedIndex = index
        self.actions.append(.restored(index))
        self.step(.persistedSnapshot(index), now: now)
        self.applyCommitted(now: now)
    }

    mutating func propose(_ payload: [UInt8], tag: UInt64, now: Milliseconds) {
        if let rejection = self.rejection(of: payload) {
            self.actions.append(.proposalFailed(tag: tag, rejection))
            return
        }
        do {
            // The term of this entry is not used, because `RaftCore` sets the term again.
            let entry = Entry(term: self.core.term, kind: .command, payload: payload)
            let update = try self.core.step(.submit([entry]), now: now)
            self.proposals.append((self.core.lastIndex, tag))
            self.carryOut(update, now: now)
        } catch {
            self.actions.append(.proposalFailed(tag: tag, error.isFatal ? .unknown : .notLeader(self.core.leader)))
            if error.isFatal { self.halt("The consensus core failed: \(error)") }
        }
    }

    private func rejection(of payload: [UInt8]) -> ProposalFailure? {
        guard self.core.role == .leader else { return .notLeader(self.core.leader) }
        guard !self.isDraining, self.leadershipTransfer == nil else { return .draining }
        guard payload.count <= self.options.maximumProposalBytes else { return .tooLarge }
        // Also count entries that are committed, but not on this leader's own disk yet. The other controllers can
        // commit entries even if the leader's disk does not respond. Without this limit, more and more writes would
        // then wait for that disk.
        let unfinished = self.log.lastIndex - min(self.core.commitIndex, self.core.persistedIndex)
        return unfinished < LogIndex(self.options.maximumUncommittedEntries) ? nil : .overloaded
    }

    // MARK: Updates of RaftCore

    /// Passes an event to `RaftCore` and carries out the update that it returns.
    mutating func step(_ event: RaftCoreEvent, now: Milliseconds) {
        guard !self.isHalted else { return }
        do {
            let update = try self.core.step(event, now: now)
            self.carryOut(update, now: now)
        } catch {
            self.rejected(error)
        }
    }

    /// Counts an event that `RaftCore` has rejected. Halts the node if the error is fatal.
    mutating func rejected(_ error: RaftCoreError) {
        self.rejectedEvents += 1
        if error.isFatal { self.halt("The consensus core failed: \(error)") }
    }

    /// Carries out an update of `RaftCore`, in the order in which `RaftCoreUpdate` lists its fields.
    mutating func carryOut(_ update: RaftCoreUpdate, now: Milliseconds) {
        if let saved = update.termAndVote {
            self.election.unsavedVotes.append(now)
            self.actions.append(.saveTermAndVote(saved.term, saved.votedFor))
        }
        if let new = update.entries { self.append(new, now: now) }
        if let snapshot = update.installSnapshot {
            guard let state = self.restored(from: snapshot) else { return }
            self.encoding = nil
            self.installing = (snapshot, state)
            self.log.install(snapshot)
            self.actions.append(.write(.install(snapshot), self.writes.install(snapshot.index, now: now)))
        }
        for outgoing in update.messages { self.send(outgoing.message, to: outgoing.to, now: now) }
        self.updateLeadership(now: now)
        // If a follower has received new entries, return without applying the committed ones. `Node.handle` applies
        // them later, after it has started to write the new entries. So the disk write runs while the entries are being
        // applied.
        if update.entries != nil, self.core.role == .follower { return }
        if update.commitIndex != nil { self.applyCommitted(now: now) }
    }

    /// Decodes a snapshot that the leader has sent, before it is written to the disk. If the snapshot cannot be
    /// decoded, the node halts, and its log stays as it is.
    private mutating func restored(from snapshot: Snapshot) -> Machine.Restored? {
        do {
            return try self.machine.restored(from: snapshot.data)
        } catch {
            self.halt(
                "The leader's snapshot at \(snapshot.index) cannot be read and was not installed: \(error)",
                isRetryable: !(error is UnknownFormat)
            )
            return nil
        }
    }

    private mutating func append(_ new: RaftCoreUpdate.NewEntries, now: Milliseconds) {
        guard new.at > self.appliedIndex else {
            self.halt(
                "The leader's log contradicts entry \(new.at), but entries up to \(self.appliedIndex) are applied here"
            )
            return
        }
        guard new.at >= self.log.firstIndex, new.at <= self.log.lastIndex + 1 else {
            self.halt("The consensus core returned entries at \(new.at) for a log that ends at \(self.log.lastIndex)")
            return
        }
        self.log.append(at: new.at, new.entries)
        let ticket = self.writes.append(at: new.at, last: self.log.lastIndex, now: now)
        self.actions.append(.write(.append(at: new.at, entries: new.entries), ticket))
    }

    /// Applies the entries that are committed but not applied yet, in order. Some of them may not be on this node's own
    /// disk yet, because an entry is committed when a majority of the controllers has stored it.
    mutating func applyCommitted(now: Milliseconds) {
        guard self.installing == nil else { return }
        let commit = self.core.commitIndex
        while self.appliedIndex < commit, !self.isHalted {
            let index = self.appliedIndex + 1
            guard let entry = self.log.entry(at: index) else {
                self.halt("Entry \(index) is committed, but the log begins at \(self.log.firstIndex)")
                return
            }
            switch entry.kind {
            case .command where entry.payload.count < self.log.size(at: index):
                self.replay(index, term: entry.term)
                if self.isHalted { return }
            case .command:
                let isProposed = self.proposals.first?.index == index
                do {
                    let output = try self.machine.apply(entry.payload, needsResults: isProposed)
                    let tag = isProposed ? self.proposals.removeFirst().tag : nil
                    self.actions.append(.applied(index: index, tag: tag, output))
                    if isProposed, self.machine.isAwaited(output, isLatest: self.proposals.isEmpty) {
                        self.announcementTime = now
                    }
                } catch {
                    self.halt("Entry \(index) cannot be read: \(error)", isRetryable: false)
                    return
                }
            case .barrier: break
            case .configuration:
                do { _ = try self.core.step(.configurationCommitted(index), now: now) } catch { self.rejected(error) }
                if let change = self.pendingChange, change.index == index {
                    self.pendingChange = nil
                    self.actions.append(.changeEnded(tag: change.tag, nil))
                }
            }
            self.appliedIndex = index
            self.bytesSinceSnapshot += self.log.size(at: index)
            self.period.bytes += entry.payload.count
        }
        self.announceCommit(now: now)
    }

    /// Reads a command from the disk and applies it. This is needed for commands whose payloads were not loaded into
    /// memory when the node started.
    private mutating func replay(_ index: LogIndex, term: Term) {
        do {
            guard let entry = try self.readEntry(index), entry.term == term else {
                return self.halt("Entry \(index) is not stored")
            }
            _ = try self.machine.apply(entry.payload, needsResults: false)
        } catch { return self.halt("Entry \(index) cannot be read: \(error)", isRetryable: !(error is UnknownFormat)) }
        if case .replayed = self.actions.last { self.actions.removeLast() }
        self.actions.append(.replayed(index))
    }

    // MARK: Announcing commits

    // libraft reports a commit to the followers only with the next entry or heartbeat. In a quiet cluster, the
    // followers' clients would receive each change up to a heartbeat interval late. So the leader sends an extra
    // message, called an announcement.

    /// Schedules a message that reports the commit index in 1 ms, if a peer has not been sent that index yet. In a busy
    /// cluster, the message with the next entry reports the index earlier, so the extra message is not sent.
    mutating func scheduleAnnouncement(now: Milliseconds) {
        let (commit, announced) = (self.core.commitIndex, self.announcedCommits)
        let isNeeded = self.sentIndexes.contains { min(commit, $1) > announced[$0] ?? 0 }
        self.announcementTime = isNeeded ? self.announcementTime ?? now + 1 : nil
    }

    /// Reports the commit index with an `AppendEntries` that has no entries. The message goes to each peer that has
    /// been sent an entry, but has not been told yet that this entry is committed.
    mutating func announceCommit(now: Milliseconds) {
        guard !self.isHalted, now >= self.announcementTime ?? .max else { return }
        let commit = self.core.commitIndex
        for (peer, sent) in self.sentIndexes.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            let index = min(commit, sent)
            let announced = self.announcedCommits.updateValue(index, forKey: peer) ?? 0
            guard announced < index, self.configuration[peer] != nil,
                let term = self.log.term(at: sent)
            else { continue }
            self.send(
                AppendEntries(term: self.core.term, previousIndex: sent, previousTerm: term, leaderCommit: index),
                to: peer
            )
        }
    }

    // MARK: Sending

    /// Sends a message that `RaftCore` has created. `RaftCore` has no entries and no snapshot data, so the node adds
    /// them from its memory. The code that owns the node reads any missing data from the disk; see `Message.lacksData`.
    private mutating func send(_ message: Message, to peer: ServerID, now: Milliseconds) {
        switch message {
        case .appendEntries(let append) where append.previousIndex == 0 && self.log.firstIndex > 1:
            // libraft tries to send entry 1 even if a snapshot at index 1 has replaced that entry. Send the snapshot
            // instead.
            var snapshot = Snapshot.empty
            snapshot.index = 1
            self.send(InstallSnapshot(term: append.term, snapshot: snapshot), to: peer, now: now)
        case .appendEntries(var append) where self.snapshotTransfers.isRunning(to: peer, now: now):
            // This peer is still receiving a snapshot, and rejects all entries until it has it. So send the message
            // without its entries. Repeating them with each heartbeat would delay the transfer of the snapshot.
            append.fill(with: [])
            self.send(append, to: peer)
        case .appendEntries(let append): self.send(append, to: peer)
        case .installSnapshot(let install): self.send(install, to: peer, now: now)
        case .requestVote(let request): self.send(request, to: peer)
        case .requestVoteResult(let result): self.send(result, to: peer)
        case .appendEntriesResult, .timeoutNow, .control: self.actions.append(.send(message, to: peer))
        }
    }

    /// `RaftCore` sets only the position and the number of the entries. This method reads the entries from the log and
    /// sends them, in several messages if they do not fit into one.
    ///
    /// libraft repeats unacknowledged entries with each heartbeat. This method leaves out the entries that it has sent
    /// before. If they were lost, the peer rejects the message, and the next message contains them again.
    private mutating func send(_ append: AppendEntries, to peer: ServerID) {
        var message = append
        let last = append.previousIndex + LogIndex(append.count)
        let sent = min(self.sentIndexes[peer] ?? 0, last)
        if sent > append.previousIndex, let term = self.log.term(at: sent) {
            (message.previousIndex, message.previousTerm) = (sent, term)
        }
        var remaining = Int(last - message.previousIndex)
        if remaining > 0 { self.sentIndexes[peer] = last }
        self.announcedCommits[peer] = min(append.leaderCommit, last)
        repeat {
            var entries: [Entry] = []
            var bytes = 0
            while entries.count < min(remaining, self.options.maximumMessageEntries) {
                let index = message.previousIndex + 1 + LogIndex(entries.count)
                guard let entry = self.log.entry(at: index) else {
                    self.halt("The consensus core asked for entry \(index), which is not in the log")
                    return
                }
                bytes += self.log.size(at: index)
                if bytes > self.options.maximumMessageBytes, !entries.isEmpty { break }
                if entry.kind == .configuration, !entries.isEmpty, self.core.isOn(.changeFirst) {
                    self.core.workaroundCounts.count(.changeFirst)
                    break
                }
                entries.append(entry)
            }
            message.fill(with: entries)
            self.actions.append(.send(.appendEntries(message), to: peer))
            remaining -= entries.count
            message.previousIndex += LogIndex(entries.count)
            message.previousTerm = entries.last?.term ?? message.previousTerm
        } while remaining > 0
    }
}
