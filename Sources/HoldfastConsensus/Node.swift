internal import DequeModule

/// The Raft node of one controller. It does no I/O: it receives events and returns the actions that they require.
///
/// A node consists of the Raft algorithm (`RaftCore`), a copy of the log, and the replicated state machine. The code
/// that owns the node is called its driver. It passes the events and carries out the actions. In a controller, the
/// driver is the Raft worker. In a simulation, it is the simulator.
///
/// Call `start` once and then `handle` for each event, and carry out the returned actions in order. This type is not
/// thread-safe.
package struct Node<Machine: ReplicatedStateMachine>: ~Copyable {
    package typealias Action = NodeAction<Machine.Output>

    package let server: Server
    package let options: NodeOptions
    /// The replicated state machine. It has applied all entries up to `status.appliedIndex`.
    package internal(set) var machine: Machine
    package internal(set) var log: NodeLog
    /// The number of events that `RaftCore` has rejected, not counting proposals. For example, it rejects invalid
    /// messages from peers.
    package internal(set) var rejectedEvents: UInt64 = 0
    package internal(set) var health = NodeHealth.healthy

    /// Reads an entry from the disk. The node's owner must set this if the log was loaded without the payloads of its
    /// oldest commands; see `DurableState.releasedSizes`. The node reads each of these commands when it applies it. For
    /// such commands, it returns the action `replayed` instead of their outputs.
    package var readEntry: @Sendable (LogIndex) throws -> Entry? = { _ in nil }

    var healthState = HealthState()
    var core: RaftCore
    var election: ElectionState
    var writes = PendingWrites()
    /// The commands that this node has added to the log as the leader, but has not applied yet. `index` is the position
    /// of the command in the log, and `tag` is the tag of the event `propose`. The elements are ordered by index.
    var proposals: Deque<(index: LogIndex, tag: UInt64)> = []
    var leaderChecks: LeaderChecks = .init()
    var snapshotTransfers = SnapshotTransfers()
    /// The last entry that this leader has sent to each peer since that peer's last rejection.
    var sentIndexes: [ServerID: LogIndex] = [:]
    /// For each peer, the highest commit index that this leader has reported to it in a message.
    var announcedCommits: [ServerID: LogIndex] = [:]
    /// When this leader must send its commit index to its peers, unless a message with a new entry reports the index
    /// earlier.
    var announcementTime: Milliseconds?
    var leadershipTransfer: LeadershipTransfer?
    /// The end of the pause after a failed transfer; see `LeadershipTransfer.pause`.
    var earliestTransfer: Milliseconds = 0
    /// The time at which the last message from each peer arrived.
    var contacts: [ServerID: Milliseconds] = [:]
    var isDraining = false
    var isHalted = false
    var appliedIndex: LogIndex
    /// The change of the members that this leader has appended but not applied yet.
    var pendingChange: (index: LogIndex, tag: UInt64)?
    /// The peers that seem to have lost entries, because they reject entries that they acknowledged earlier. The value
    /// is the time of the first such rejection.
    var forgetfulPeers: [ServerID: Milliseconds] = [:]
    /// A snapshot from the leader that is being written to the disk, and the state that was decoded from it. Nil if
    /// there is none. During the write, the node applies no entries.
    var installing: (snapshot: Snapshot, state: Machine.Restored)?
    /// The snapshot that the node's owner is encoding, because the node has returned the action `takeSnapshot`. Nil if
    /// there is none.
    var encoding: SnapshotMetadata?
    /// The total size of the payloads that the node has applied since its last snapshot, in bytes.
    var bytesSinceSnapshot = 0
    var hasTakenSnapshot = false
    /// The value of `machine.size` when the last snapshot was taken or restored.
    var sizeInSnapshot: Int
    /// The current measuring period, which lasts `NodeOptions.quietPeriod`: when it ends, and how many payload bytes
    /// the node has applied in it. The node uses this to detect that the cluster is nearly idle.
    var period: (end: Milliseconds, bytes: Int)
    /// Whether the node takes its next snapshot early to free memory, because the cluster was nearly idle; see
    /// `NodeOptions.quietPeriod`.
    package internal(set) var freesMemory = false
    /// The term in which this node is the leader, and the last index of its log when it was elected. Nil if this node
    /// is not the leader.
    var leadership: (term: Term, electedAt: LogIndex)?
    /// The last status that the node has reported with `statusChanged`.
    var reported: NodeStatus
    /// The actions for the event that is being handled.
    var actions: [Action] = []
    /// True if the log on the disk ended before the index of the snapshot. The snapshot then contains the effect of all
    /// entries in that log, so `start` removes the log from the disk.
    let dropsObsoleteLog: Bool

    /// Creates a node from the state that was loaded from the disk. Pass an empty state machine. If there is a
    /// snapshot, this initializer restores the machine's state from it.
    package init(
        server: Server,
        start: DurableState,
        machine: Machine,
        options: NodeOptions,
        now: Milliseconds
    ) throws(NodeError) {
        let core: RaftCore
        do {
            core = try RaftCore(server: server, start: start, options: options.core, now: now)
        } catch {
            throw NodeError(error.code == .badStart ? .corruptLog : .coreRefused, "\(error.message); \(error.remedy)")
        }
        let state = start.withoutObsoleteLog
        var machine = machine
        if let snapshot = state.snapshot {
            do {
                machine.restore(try machine.restored(from: snapshot.data))
            } catch {
                throw NodeError(
                    .corruptSnapshot,
                    "the snapshot at \(snapshot.index) cannot be read (\(error)); \(damagedControllerRemedy)"
                )
            }
        }
        self.server = server
        self.options = options
        self.machine = machine
        self.sizeInSnapshot = machine.size
        self.period = (now + options.quietPeriod, 0)
        // A new cluster begins in term 1.
        self.election = ElectionState(
            workingTerm: state.term,
            earliest: state.term > 1 ? now + options.pauseAfterRestart : 0
        )
        self.log = NodeLog(state)
        self.appliedIndex = state.snapshot?.index ?? 0
        self.dropsObsoleteLog = state.firstIndex != start.firstIndex
        self.reported = NodeStatus(
            id: server.id,
            role: .unavailable,
            term: 0,
            leader: nil,
            commitIndex: 0,
            appliedIndex: 0,
            isServing: false
        )
        self.core = core
    }

    /// Starts the node and returns its first actions. Call this once, before `handle`.
    package mutating func start(now: Milliseconds) -> [Action] {
        if self.dropsObsoleteLog, let snapshot = self.log.snapshot {
            self.actions.append(.write(.install(snapshot), self.writes.addUnreported(now: now)))
        }
        self.carryOut(self.core.startUpdate, now: now)
        self.applyCommitted(now: now)
        return self.finish(now: now)
    }

    /// Handles one event and returns the actions that the caller must carry out. `now` must not be earlier than in the
    /// previous call.
    ///
    /// - Parameter beginWrite: lets the caller start writing received entries to the disk while the node applies
    ///   earlier entries. Return true if you have started the write. The node then leaves that `write` out of the
    ///   returned actions.
    package mutating func handle(
        _ event: NodeEvent,
        now: Milliseconds,
        beginWrite: (LogWrite, WriteTicket) -> Bool = { _, _ in false }
    ) -> [Action] {
        guard !self.isHalted else { return [] }
        switch event {
        case .timeout:
            self.runTimer(now: now)
            self.announceCommit(now: now)
            self.sendLeaderCheck()
        case .voteSaved: self.voteSaved(now: now)
        case .peerStopped(let peer): self.peerStopped(peer, now: now)
        case .received(let message, let from):
            self.received(message, from: from, now: now)
            if case .write(let write, let ticket) = self.actions.first, beginWrite(write, ticket) {
                self.actions.removeFirst()
            }
            self.applyCommitted(now: now)
        case .written(let ticket): self.written(ticket, now: now)
        case .writeFailed(let reason): self.halt("Writing the Raft log failed: \(reason)")
        case .propose(let payload, let tag): self.propose(payload, tag: tag, now: now)
        case .checkLeadership(let tag): self.checkLeadership(tag: tag)
        case .requestEntry:
            guard let leader: ServerID = self.core.leader else { break }
            self.actions.append(.send(.control(.init(.entryRequest, term: self.core.term)), to: leader))
        case .changeMembers(let change, let tag): self.changeMembers(change, tag: tag, now: now)
        case .transferLeadership(let target): self.transferRequested(to: target, now: now)
        case .drain:
            self.isDraining = true
            self.transferLeadership(to: nil, now: now)
        case .snapshotEncoded(let index, let data): self.snapshotEncoded(index, data, now: now)
        case .snapshotTransferEnded(let peer, let delivered):
            let expiry = delivered ? now + self.options.snapshotAnswerTimeout : nil
            self.snapshotTransfers.ended(to: peer, answerBy: expiry)
        }
        return self.finish(now: now)
    }

    package var status: NodeStatus {
        NodeStatus(
            id: self.server.id,
            role: self.isHalted ? .unavailable : self.core.role,
            term: self.core.term,
            leader: self.core.role == .leader ? self.server.id : self.core.leader,
            commitIndex: self.core.commitIndex,
            appliedIndex: self.appliedIndex,
            isServing: !self.isHalted && self.hasEnoughVoters
                && self.leadership.map { self.appliedIndex >= $0.electedAt } ?? false
        )
    }

    /// The time at which the node's owner must pass the event `timeout` to `handle`. It can change with every event.
    package var deadline: Milliseconds {
        if self.isHalted { return .max }
        return min(
            self.leadershipTransfer?.deadline ?? .max,
            self.election.early?.next ?? .max,
            self.announcementTime ?? .max,
            self.core.deadline
        )
    }

    package var workaroundCounts: WorkaroundCounts { self.core.workaroundCounts }

    /// The newest configuration in the log, even if it is not committed.
    package var configuration: ClusterConfiguration { self.core.configuration }

    /// The configuration after the last applied entry.
    package var appliedConfiguration: ClusterConfiguration {
        self.core.configurations.item(at: self.appliedIndex).configuration
    }

    /// The index of the last entry that a peer has acknowledged. Nil if this node is not the leader, or if there is no
    /// such peer.
    package func matchIndex(of peer: ServerID) -> LogIndex? {
        self.core.role == .leader ? self.core.matchIndex(of: peer) : nil
    }

    /// The index of the last committed entry that the controller `id` is known to have on its disk. Raft never removes
    /// committed entries. So if that controller's log later ends before this index, its disk was replaced by an older
    /// copy.
    package func lastCommitted(storedBy id: ServerID) -> LogIndex {
        min(id == self.server.id ? self.core.persistedIndex : self.matchIndex(of: id) ?? 0, self.core.commitIndex)
    }
}

extension Node {
    /// Stops the node after an error, because its state in memory may be wrong. If `isRetryable` is true, the node's
    /// owner can create a new node from the contents of the disk. Otherwise an operator must solve the problem first.
    mutating func halt(_ reason: String, isRetryable: Bool = true) {
        guard !self.isHalted else { return }
        self.isHalted = true
        self.failProposals()
        self.leadership = nil
        self.actions.append(.halt(NodeHalt(reason, isRetryable: isRetryable)))
    }

    /// Reports the outcome of all pending proposals as unknown, and ends the checks of the leadership.
    mutating func failProposals() {
        for proposal in self.proposals { self.actions.append(.proposalFailed(tag: proposal.tag, .unknown)) }
        self.proposals.removeAll()
        for tag in exchange(&self.leaderChecks, with: LeaderChecks()).pending {
            self.actions.append(.proposalFailed(tag: tag, .notLeader(nil)))
        }
        if let change = self.pendingChange.take() { self.actions.append(.changeEnded(tag: change.tag, .unknown)) }
    }

    /// Completes the handling of an event. Continues a transfer of leadership, requests a snapshot if one is due, and
    /// reports a changed status. Then returns all actions for this event.
    private mutating func finish(now: Milliseconds) -> [Action] {
        if !self.isHalted {
            self.adaptElections(now: now)
            self.checkHealth(now: now)
            self.continueLeadershipTransfer(now: now)
            self.promoteStandby(now: now)
            self.requestSnapshot(now: now)
            self.scheduleAnnouncement(now: now)
        }
        let status = self.status
        if status.differs(from: self.reported) {
            self.reported = status
            self.actions.append(.statusChanged(status))
        }
        defer { self.actions = [] }
        return self.actions
    }
}
