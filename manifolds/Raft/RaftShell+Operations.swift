import FoundationEssentials
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging
import NIOCore
import NIOPosix
import Synchronization

// Proposes operations as log entries, and returns their outcomes.

extension RaftShell {
    /// The queue of operations (`OperationHub`) calls this when its operations are due sooner than before.
    func operationsAvailable() {
        guard !self.isClosed else { return }
        if let rejection = self.proposer.rejection { self.parts.operations.rejectAll(rejection) }
        self.proposeNextBatch()
    }

    /// Proposes an empty log entry if one is due, so that global time advances.
    func tickClock() {
        guard !self.isClosed, self.proposer.isServing else { return }
        self.reportLag()
        self.proposeNextBatch()
        self.chooseFormats()
        let (due, lag): (GlobalTime, Double) = self.node.machine.replica.read { ($0.nextEntry, $0.secondsOverdue) }
        self.parts.meter.measured(clockLag: lag)
        if let proposal = self.proposer.tick(due: due, now: .sinceBoot(), date: Self.date) { self.propose(proposal) }
    }

    /// Passes the estimate of global time to the replica's readers, and asks the leader for an entry if it is behind.
    func updateClock() {
        let (replica, now): (LeaseReplica, Uptime) = (self.node.machine.replica, .sinceBoot())
        self.proposer.readClock(now: now)
        replica.clock.withLock { $0 = self.proposer.clock }
        let asks: Bool =
            self.node.isCaughtUp && self.proposer.beginEntryRequest(formats: replica.read { $0.formats }, now: now)
        replica.isClockBehind.store(self.proposer.awaitsEntry, ordering: .releasing)
        if asks { self.handle(.requestEntry) }
    }

    /// Proposes the queued operations as one log entry. If `Proposer` does not allow another entry yet, sets a timer to
    /// propose them later.
    func proposeNextBatch() {
        let (queue, limits) = (self.parts.operations, self.parts.limits)
        let queued = queue.count
        guard !self.isClosed, let time = self.proposer.nextProposal(queued: queued, proposeBy: queue.proposeBy) else {
            return
        }
        let now = Uptime.sinceBoot()
        guard time <= now else {
            guard self.proposalTimer == nil || time < self.proposalTime else { return }
            self.proposalTimer?.cancel()
            self.proposalTime = time
            self.proposalTimer = self.parts.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(time - now)) {
                self.proposalTimer = nil
                self.proposeNextBatch()
            }
            return
        }
        self.proposalTimer.take()?.cancel()
        self.chooseFormats()
        let batch = queue.nextBatch(limit: limits.operations, byteLimit: limits.bytes, now: now)
        let replica: LeaseReplica = self.node.machine.replica
        if let proposal = self.proposer.propose(batch, due: replica.read({ $0.nextEntry }), now: now, date: Self.date) {
            self.propose(proposal)
        }
    }

    private func chooseFormats() {
        guard self.proposer.formats < .newest, self.proposer.isServing else { return }
        let (inUse, previous) = (self.node.machine.replica.read { $0.formats }, self.proposer.formats)
        let own = self.node.server.id
        let readable = self.node.configuration.servers.map { $0.id == own ? .newest : self.parts.formats($0.id) }
        self.proposer.chooseFormats(inUse: inUse, readable: readable)
        guard self.proposer.formats > max(inUse, previous) else { return }
        self.parts.logger.notice(
            "all controllers are upgraded, so the cluster switches to the new formats: older releases cannot run in it any more"
        )
    }

    /// The wall clock, in milliseconds since 1970.
    private static var date: UInt64 { UInt64(max(Date().timeIntervalSince1970, 0) * 1_000) }

    private func propose(_ proposal: Proposer.Proposal) {
        let event: NodeEvent = proposal.event
        if case .propose(let entry, _) = event, let batch = proposal.batch {
            self.parts.meter.proposed(operations: batch.operations.count, reads: proposal.reads, bytes: entry.count)
        }
        self.handle(event)
    }

    /// Publishes the events of an applied log entry, and replies to the callers that wait for it.
    ///
    /// - Parameter tag: the tag with which this controller has proposed the entry. `nil` if another controller has
    ///   proposed it, or this one in an earlier term.
    func applied(_ index: LogIndex, _ tag: UInt64?, _ output: LeaseMachine.Output) {
        let now = Uptime.sinceBoot()
        if tag == nil { self.proposer.follow(self.node.machine.replica.globalTime, now: now) }
        if let state = output.stateToCompare { self.computeDigest(of: state, at: index) }
        self.parts.events.publish(
            LeaseEvents(
                index: self.node.machine.replica.cursorBase + index,
                events: output.events,
                revoking: output.revoking,
                gap: false
            )
        )
        self.waiters.applied(index)
        let batch = tag.flatMap { self.proposer.applied($0) }
        self.parts.meter.applied(output, after: batch.map { now - $0.proposedAt })
        batch?.submissions.reply(output.results, index: index)
    }

    /// Computes the digest of `state` on the snapshot thread. Does nothing while an earlier digest is still being
    /// computed.
    private func computeDigest(of state: FrozenState, at index: LogIndex) {
        guard !self.isClosed, !exchange(&self.isComputingDigest, with: true) else { return }
        self.parts.snapshots.runIfActive(eventLoop: self.parts.eventLoop) { state.digest }.assumeIsolated().whenSuccess
        {
            self.isComputingDigest = false
            self.parts.meter.computed(StateDigest(index: index, value: UInt32(truncatingIfNeeded: $0)))
        }
    }

    /// Calls `completion` with true when this controller has applied the log entry at `index`. If the deadline passes
    /// or Raft stops before that, calls it with false.
    func whenApplied(_ index: LogIndex, deadline: Uptime, _ completion: @escaping (Bool) -> Void) {
        guard !self.isClosed else { return completion(false) }
        guard self.node.status.appliedIndex < index else { return completion(true) }
        let delay = TimeAmount(max(deadline - .sinceBoot(), .zero))
        let loop = self.parts.eventLoop.assumeIsolated()
        self.waiters.add(
            index,
            startTimer: { id in loop.scheduleTask(in: delay) { self.waiters.expire(id) } },
            completion
        )
    }

    // MARK: Status

    private func logLeader(_ status: NodeStatus) {
        let logger = self.parts.logger
        logger.debug("\(status.role.rawValue) in term \(status.term)", metadata: ["serving": "\(status.isServing)"])
        let previous = self.loggedLeader
        self.loggedLeader = status.leader.map { ($0, status.term) }
        if let leader = status.leader, leader != previous?.id || status.term != previous?.term {
            logger.notice(
                "controller \(leader)\(leader == status.id ? " (this one)" : "") is the leader of term \(status.term)",
                metadata: ["event": "leader-changed", "leader": "\(leader)", "term": "\(status.term)"]
            )
        } else if status.leader == nil, let previous, !self.proposer.isDraining {
            logger.warning(
                "there is no leader: controller \(previous.id) was the leader of term \(previous.term)",
                metadata: ["event": "leader-lost"]
            )
        }
    }

    func statusChanged(_ status: NodeStatus) {
        self.visibleStatus = status
        self.isPublished = false
        self.logLeader(status)
        if status.role != .leader { self.reportLag() }
        let members = self.node.configuration
        self.parts.meter.leaderChanged(members.leader(status.leader), term: status.term)
        self.proposer.statusChanged(
            status,
            members: members,
            globalTime: self.node.machine.replica.globalTime,
            now: .sinceBoot()
        )
        if let rejection = self.proposer.rejection { self.parts.operations.rejectAll(rejection) }
    }

    /// Sends the current status to other workers if it has changed. Called after every event, but most events, such as
    /// heartbeats, change nothing.
    func publishStatus() {
        if self.node.rejectedEvents != self.rejectedEvents || self.node.workaroundCounts != self.workaroundCounts {
            self.rejectedEvents = self.node.rejectedEvents
            self.workaroundCounts = self.node.workaroundCounts
            self.parts.meter.coreReported(rejectedEvents: self.rejectedEvents, workaroundCounts: self.workaroundCounts)
        }
        if self.node.health != self.health { self.healthChanged() }
        if exchange(&self.isCaughtUp, with: self.node.isCaughtUp) != self.node.isCaughtUp { self.isPublished = false }
        let wasStable = self.stability.isStable
        self.stability.observe(isStalled: self.health == .diskStalled, now: .sinceBoot())
        if self.stability.isStable != wasStable { self.isPublished = false }
        let (commitIndex, appliedIndex) = (self.node.status.commitIndex, self.node.status.appliedIndex)
        guard
            !self.isPublished || commitIndex != self.visibleStatus.commitIndex
                || appliedIndex != self.visibleStatus.appliedIndex
        else { return }
        self.isPublished = true
        self.visibleStatus.commitIndex = commitIndex
        self.visibleStatus.appliedIndex = appliedIndex
        var status = RaftStatus(self.visibleStatus, leader: self.node.configuration.leader(self.visibleStatus.leader))
        if status.role == .follower, self.node.configuration[self.visibleStatus.id]?.isVoter != true {
            status.role = .standby
        }
        (status.health, status.isCaughtUp) = (self.health, self.isCaughtUp)
        status.isStable = self.stability.isStable
        status.standbys = self.node.configuration.servers.filter { !$0.isVoter }.map(\.id.rawValue)
        status.lastMemberID = self.members?.lastID ?? 0
        status.cursorBase = self.node.machine.replica.cursorBase
        status.accountsVersion = self.node.machine.replica.accountsVersion.load(ordering: .acquiring)
        self.parts.status.publish(status)
    }

    private func healthChanged() {
        let previous = exchange(&self.health, with: self.node.health)
        self.isPublished = false
        if self.health == .diskSlow, previous == .healthy {
            self.parts.logger.warning("writes to the disk are slow", metadata: ["event": "disk-slow"])
        }
    }
}

extension RaftStatus {
    init(_ status: NodeStatus, leader: Leader?) {
        let role: RaftRole =
            switch status.role {
            case .unavailable: .unknown
            case .follower: .follower
            case .candidate: .candidate
            case .leader: .leader
            }
        self.init(
            id: status.id.rawValue,
            role: role,
            term: status.term,
            commitIndex: status.commitIndex,
            appliedIndex: status.appliedIndex,
            leader: leader,
            isServing: status.isServing
        )
    }
}
