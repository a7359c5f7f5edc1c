import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging
import NIOCore
import NIOPosix

/// Connects `Node`, which contains the logic of Raft, to the clock, the disk, the other controllers and the clients.
/// Use it only on Raft's event loop.
///
/// It passes events to the node, for example received messages. The node returns actions, for example messages to send,
/// and this type performs them in order.
final class RaftShell {
    /// The maximum number of operations in one log entry, and their maximum total size in bytes.
    struct Limits {
        var operations: Int
        var bytes: Int
    }

    /// The objects and functions that `RaftShell` uses.
    struct Parts {
        var eventLoop: any EventLoop
        var disk: DiskQueue
        /// Sends a message to another controller.
        var send: (Message, ServerID) -> Void
        /// The thread that encodes snapshots. Encoding takes long, so it must block neither the event loop nor the
        /// thread that writes to the disk.
        var snapshots: NIOThreadPool
        var operations: any OperationHub
        var limits: Limits
        /// The global time at which a new cluster begins; see `RaftOptions.firstTime`.
        var firstTime = GlobalTime.zero
        var meter: RaftMeter
        var consumer: any OperationConsumer
        var status: StatusFeed
        var events: EventBroadcaster
        var logger: Logger
        /// Called when the node has stopped because of an error. Only the first call has an effect.
        var halted: (NodeHalt) -> Void
        /// Called with the list of the cluster's members whenever a change of that list has been committed.
        var membersChanged: (ClusterConfiguration) -> Void = { _ in }
        /// Records which log entries each controller has stored, to detect a disk that was replaced by an old copy.
        /// Also contains the last entry that the other controllers expect this controller to have.
        var starts: StartHistory?
        /// Whether messages can be sent to a controller now.
        var isConnected: (ServerID) -> Bool = { _ in true }
        /// The newest formats that another controller can read, or nil if it is not connected.
        var formats: (ServerID) -> FormatSet? = { _ in .newest }
    }

    let parts: Parts
    var node: Node<LeaseMachine>
    var waiters = AppliedWaiters()
    /// The status that other workers receive. `node.status` can be newer. If the term or vote has changed, it is
    /// written to the disk before `visibleStatus` changes.
    var visibleStatus: NodeStatus
    /// The leader that this controller last named in a log message, with its term.
    var loggedLeader: (id: ServerID, term: Term)?
    var proposer: Proposer
    /// Proposes the queued operations at the time that `proposer` allows.
    var proposalTimer: Scheduled<Void>?
    var proposalTime: Uptime = .zero
    /// Completes when the log is closed. `nil` until `close` is called.
    private var closeFuture: EventLoopFuture<Void>?
    var isClosed: Bool { self.closeFuture != nil }
    /// Whether the latest change of `visibleStatus` was sent to other workers.
    var isPublished = false
    /// The last published value of `Node.isCaughtUp`.
    var isCaughtUp = false
    var stability = Stability(previousStart: nil, now: .sinceBoot())
    // The values that were last passed to `RaftMeter`. They are compared with the current values to notice changes.
    var rejectedEvents: UInt64 = 0
    var workaroundCounts = WorkaroundCounts()
    /// The configuration that was last passed to `membersChanged`.
    var members: ClusterConfiguration?
    /// The callers that wait for a change of the members, by tag.
    var memberChanges: [UInt64: (MemberChangeFailure?) -> Void] = [:]
    var lastChangeTag: UInt64 = 0
    /// The health of the node, as last published to other workers.
    var health = NodeHealth.healthy
    var isComputingDigest = false
    var lag = LagReports()

    /// The actions that are not performed yet. While a term and vote are being written to the disk, all later actions
    /// wait here.
    private var actions: CircularBuffer<NodeAction<LeaseMachine.Output>> = []
    /// The outgoing messages with log entries that must wait, for each peer. They wait while earlier entries for the
    /// same peer are being read from the disk, so that the peer receives the entries in order.
    private var waitingForDisk: [ServerID: [Message]] = [:]
    private var isSaving = false
    private var isPerforming = false
    private var timer: (at: Milliseconds, task: Scheduled<Void>)?
    private var handovers: [EventLoopPromise<Void>] = []

    init(node: consuming Node<LeaseMachine>, parts: Parts) {
        self.visibleStatus = node.status
        // Publish an element without events, to tell `events` the index of the last log entry in the loaded snapshot.
        // Streams of lease events begin after this entry, because a snapshot does not contain the events of earlier
        // entries.
        parts.events.publish(
            LeaseEvents(index: node.machine.replica.cursorBase + node.status.appliedIndex, events: [], gap: false)
        )
        self.proposer = Proposer(operationLimit: parts.limits.operations, firstTime: parts.firstTime)
        self.node = node
        self.parts = parts
    }

    var now: Milliseconds { Milliseconds(clamping: Uptime.sinceBoot().wholeMilliseconds) }

    // MARK: Starting and stopping

    func start() {
        self.parts.disk.completed = { [weak self] completion, time in
            self?.parts.meter.written(completion, in: time)
            self?.diskCompleted(completion)
        }
        self.accept(self.node.start(now: self.now))
        self.parts.operations.attach(self.parts.consumer)
    }

    /// Stops proposing operations, and transfers the leadership to another controller. The future completes when the
    /// transfer has succeeded or failed, or immediately if this controller is not the leader.
    func drain() -> EventLoopFuture<Void> {
        // A restart forgets the age of the latest entry.
        self.proposer.needsEntry = true
        self.tickClock()
        self.proposer.isDraining = true
        return self.handOver(.drain)
    }

    /// Passes an event that transfers the leadership to the node. The future completes when the transfer has ended.
    func handOver(_ event: NodeEvent) -> EventLoopFuture<Void> {
        let promise = self.parts.eventLoop.makePromise(of: Void.self)
        self.handovers.append(promise)
        self.handle(event)
        if self.isClosed || self.visibleStatus.role == .unavailable { self.endHandovers() }
        return promise.futureResult
    }

    /// Stops proposing operations, replies to all callers that wait for a log entry, and closes the log. The future
    /// completes when all queued writes have ended and the log is closed. Further calls return the same future.
    func close() -> EventLoopFuture<Void> {
        if let future = self.closeFuture { return future }
        // The log may close immediately, so the rest of this method must not use the disk.
        let future = self.parts.disk.close()
        self.closeFuture = future
        self.timer?.task.cancel()
        self.timer = nil
        self.proposalTimer.take()?.cancel()
        self.parts.operations.detach(self.parts.consumer)
        self.proposer.stop().flush()
        self.waiters.failAll()
        self.failMemberChanges()
        self.endHandovers()
        return future
    }

    // MARK: Events

    /// Passes an event to the node and performs the resulting actions.
    func handle(_ event: NodeEvent) {
        guard !self.isClosed else { return }
        self.accept(self.node.handle(event, now: self.now))
    }

    /// Passes messages from another controller to the node, and performs the resulting actions.
    func received(_ messages: [Message], from peer: ServerID) {
        guard !self.isClosed else { return }
        if let starts = self.parts.starts, self.node.log.lastIndex < starts.requiredIndex {
            return starts.refuse(.outdated, as: self.node.server.id.rawValue)
        }
        self.parts.meter.received(from: peer.rawValue, now: .sinceBoot())
        let now = self.now
        for message in messages {
            let actions = self.node.handle(.received(message, from: peer), now: now) { write, ticket in
                guard self.actions.isEmpty, !self.isSaving else { return false }
                self.parts.disk.write(write, ticket)
                return true
            }
            self.queue(actions)
        }
        self.perform()
    }

    /// Records the last committed entry that each controller has stored. Any event can commit an entry, including the
    /// end of this controller's own write.
    private func recordStoredEntries() {
        guard let starts = self.parts.starts else { return }
        for server in self.node.configuration.servers {
            starts.record(self.node.lastCommitted(storedBy: server.id), acknowledgedBy: server.id.rawValue)
        }
    }

    private func diskCompleted(_ completion: DiskQueue.Completion) {
        switch completion {
        case .saved:
            self.isSaving = false
            self.handle(.voteSaved)
        case .written(let ticket): self.handle(.written(ticket))
        case .loaded(let message, let peer):
            guard !self.isClosed else { return }
            self.parts.send(message, peer)
            guard case .appendEntries = message else { return }
            for next in self.waitingForDisk.removeValue(forKey: peer) ?? [] { self.send(next, to: peer) }
        case .failed(let reason):
            // Remove all queued actions. If the failed write contained the term and vote, the actions were waiting for
            // that write, and must not be performed without it.
            self.isSaving = false
            let halts = self.actions.compactMap { if case .halt(let halt) = $0 { halt } else { nil } }
            self.actions.removeAll()
            self.handle(.writeFailed(reason))
            // Report why the node has stopped. If it had already stopped for another reason, that reason is in a `halt`
            // action that was removed from the queue above. Prefer that reason, because the node reports it only once.
            self.halted(halts.first ?? NodeHalt("Writing the Raft log failed: \(reason)"))
        }
    }

    // MARK: Actions

    private func accept(_ actions: [NodeAction<LeaseMachine.Output>]) {
        self.queue(actions)
        self.perform()
    }

    private func queue(_ actions: [NodeAction<LeaseMachine.Output>]) {
        for action in actions {
            if case .takeSnapshot(let index) = action {
                // Take a snapshot immediately instead of queueing the action. It must copy the state as it is now, and
                // the next event can change the state.
                self.encodeSnapshot(at: index)
            } else {
                self.actions.append(action)
            }
        }
    }

    private func perform() {
        guard !self.isPerforming else { return }
        self.isPerforming = true
        repeat {
            self.recordStoredEntries()
            while !self.isSaving, let action = self.actions.popFirst() { self.perform(action) }
            // Proposing a batch can add new actions, which the next iteration performs.
            self.proposeNextBatch()
        } while !self.isSaving && !self.actions.isEmpty
        if self.isSaving, self.node.health == .diskStalled, self.node.status.role != .leader { self.performReports() }
        self.isPerforming = false
        self.node.releaseMemory()
        self.publishMembers()
        self.updateClock()
        self.publishStatus()
        self.armTimer()
    }

    /// Performs the queued actions that neither write nor send anything, without waiting for the disk. So a leader
    /// whose disk hangs can still report that it has stepped down.
    private func performReports() {
        for action in exchange(&self.actions, with: []) {
            switch action {
            case .saveTermAndVote, .write, .send: self.actions.append(action)
            default: self.perform(action)
            }
        }
    }

    private func perform(_ action: NodeAction<LeaseMachine.Output>) {
        switch action {
        case .saveTermAndVote(let term, let vote):
            self.isSaving = true
            self.parts.disk.save(term, vote)
        case .write(let write, let ticket): self.parts.disk.write(write, ticket)
        case .send(let message, let peer): self.send(message, to: peer)
        case .applied(let index, let tag, let output): self.applied(index, tag, output)
        case .leadershipConfirmed(let tag, let index): self.proposer.confirmed(tag, index: index).flush()
        case .entryRequested:
            self.proposer.needsEntry = true
            self.tickClock()
        case .proposalFailed(let tag, let failure):
            self.proposer.failed(tag, failure, members: self.node.configuration).flush()
        case .changeEnded(let tag, let failure):
            self.publishMembers()
            self.memberChanges.removeValue(forKey: tag)?(failure)
        case .peerLostEntries(let peer):
            self.parts.logger.error(
                "controller \(peer) has lost entries that it had stored, so it may have voted wrongly: check whether its disk was restored",
                metadata: ["event": "controller-lost-entries", "peer": "\(peer)"]
            )
        case .statusChanged(let status): self.statusChanged(status)
        case .restored(let index):
            self.parts.logger.info("installed the leader's snapshot", metadata: ["index": "\(index)"])
            fallthrough
        case .replayed(let index):
            self.proposer.follow(self.node.machine.replica.globalTime, now: .sinceBoot())
            self.parts.events.publish(
                LeaseEvents(index: self.node.machine.replica.cursorBase + index, events: [], gap: true)
            )
            self.waiters.applied(index)
        case .takeSnapshot: break
        case .transferEnded: self.endHandovers()
        case .halt(let halt): self.halted(halt)
        }
    }

    func send(_ message: Message, to peer: ServerID) {
        if case .appendEntries = message {
            // Do not read entries for a peer that cannot receive them. The node sends the entries again with a later
            // heartbeat.
            if message.lacksData, !self.parts.isConnected(peer) { return }
            // If earlier entries for this peer are still being read from the disk, queue this message, because the peer
            // would reject entries that arrive out of order. Drop the message if too many are queued.
            if let count = self.waitingForDisk[peer]?.count {
                if count < 1_024 { self.waitingForDisk[peer]?.append(message) }
                return
            }
            if message.lacksData { self.waitingForDisk[peer] = [] }
        }
        if message.lacksData {
            self.parts.disk.loadData(of: message, for: peer)
        } else {
            self.parts.send(message, peer)
        }
    }

    private func encodeSnapshot(at index: LogIndex) {
        let replica = self.node.machine.replica
        let begun = Uptime.sinceBoot()
        let state = self.node.machine.frozen
        let copied = Uptime.sinceBoot() - begun
        // Measure how long it takes to apply log entries while the snapshot is being encoded. That can be slower than
        // usual, because `state` is a copy-on-write copy: the first change to each part of the live state must copy
        // that part.
        replica.beginMeasuring()
        self.parts.snapshots.runIfActive(eventLoop: self.parts.eventLoop) { state.encodedSnapshot() }
            .assumeIsolated().whenSuccess { data in
                self.parts.meter.snapshotPaused(for: max(copied, replica.endMeasuring()))
                self.parts.meter.tookSnapshot(bytes: data.count, in: .sinceBoot() - begun)
                self.parts.logger.debug(
                    "took a snapshot",
                    metadata: ["index": "\(index)", "bytes": "\(data.count)"]
                )
                let freesMemory = self.node.freesMemory
                self.handle(.snapshotEncoded(index: index, data: data))
                guard freesMemory else { return }
                // Wait two seconds before returning free memory to the kernel. This gives the snapshot time to reach
                // the disk, and writing it uses memory too.
                self.parts.eventLoop.assumeIsolated().scheduleTask(in: .seconds(2)) {
                    if !self.isClosed { self.parts.snapshots.submit { _ in releaseFreeMemory() } }
                }
            }
    }

    private func halted(_ halt: NodeHalt) {
        self.endHandovers()
        self.parts.halted(halt)
    }

    private func endHandovers() {
        let handovers = self.handovers
        self.handovers.removeAll()
        for promise in handovers { promise.succeed() }
    }

    // MARK: Time

    /// Schedules a task that passes the event `timeout` to the node at the node's deadline.
    ///
    /// If the deadline moves to a later time, the task still runs at the earlier time. The node then ignores the event,
    /// and a new task is scheduled.
    private func armTimer() {
        guard !self.isClosed else { return }
        let deadline = self.node.deadline
        if let timer = self.timer {
            if timer.at <= deadline { return }
            timer.task.cancel()
        }
        let now = self.now
        let delay = deadline > now ? min(deadline - now, Self.longestDelay) : Self.shortestDelay
        let task = self.parts.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(Int64(delay))) {
            self.timer = nil
            self.handle(.timeout)
        }
        self.timer = (now + delay, task)
    }

    /// The minimum delay of the timer, in milliseconds. Without it, the event loop would be busy all the time if the
    /// node returned a deadline in the past.
    private static let shortestDelay: Milliseconds = 1
    private static let longestDelay = Milliseconds(Stability.observationInterval.wholeMilliseconds)
}
