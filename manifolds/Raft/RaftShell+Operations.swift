import Consensus
import FoundationEssentials
import HoldfastResources
import LeaseQueue
import Leases
import Logging
import NIOCore
import NIOPosix
import Synchronization
import Utilities

// Proposes operations as log entries, and returns their outcomes.

extension RaftShell {
    /// The operation hub calls this when its queue is no longer empty. If this controller is the leader, proposes the
    /// queued operations. If another controller is the leader, rejects them. If there is no leader, they stay in the
    /// queue.
    func operationsAvailable() {
        guard !self.isClosed else { return }
        if let leader = self.otherLeader {
            self.parts.operations.rejectAll(Rejection(.notLeader, leader: leader))
        } else {
            self.proposeNextBatch()
        }
    }

    /// Proposes a log entry so that the global time advances. The entry is empty if no operations are queued.
    ///
    /// Does nothing if this controller is not the leader. Proposes no empty entry while another one is in flight,
    /// because that entry advances the global time too.
    func tickClock() {
        self.reportLag()
        self.proposeNextBatch()
        if self.mayPropose, self.inFlight.isEmpty { self.propose(SubmissionBatch()) }
    }

    /// Proposes the queued operations as one log entry, if this controller is the leader and `Pipeline` allows it.
    func proposeNextBatch() {
        let queued = self.parts.operations.count
        guard self.mayPropose, queued > 0,
            let time = self.inFlight.nextProposal(queued: queued, limit: self.parts.limits.operations)
        else { return }
        let now = Uptime.sinceBoot()
        guard time <= now else {
            guard self.proposalTimer == nil else { return }
            self.proposalTimer = self.parts.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(time - now)) {
                self.proposalTimer = nil
                self.proposeNextBatch()
            }
            return
        }
        self.proposalTimer.take()?.cancel()
        let batch = self.parts.operations.nextBatch(
            limit: self.parts.limits.operations,
            byteLimit: self.parts.limits.bytes,
            now: now
        )
        if !batch.submissions.isEmpty { self.propose(batch) }
    }

    private var mayPropose: Bool {
        !self.isClosed && !self.isDraining && self.visibleStatus.isServing
    }

    private func propose(_ batch: SubmissionBatch) {
        let now = Uptime.sinceBoot()
        guard let clock = self.clock.globalTime(at: now) else {
            return batch.submissions.reply(.rejected(Rejection(.tryAgain)))
        }
        let operations = batch.operations
        let entry = LeaseBatch(
            clock: clock,
            date: UInt64(max(Date().timeIntervalSince1970, 0) * 1_000),
            durationPercent: batch.durationPercent,
            operations: operations
        ).encoded()
        self.parts.meter.proposed(
            operations: operations.count,
            reads: batch.submissions.count - operations.count,
            bytes: entry.count
        )
        self.lastTag += 1
        self.inFlight.add(batch.submissions, tag: self.lastTag, now: now)
        self.handle(.propose(entry, tag: self.lastTag))
    }

    /// Publishes the events of an applied log entry, and replies to the callers that wait for it.
    ///
    /// - Parameter tag: the tag with which this controller has proposed the entry. `nil` if another controller has
    ///   proposed it, or this one in an earlier term.
    func applied(_ index: LogIndex, _ tag: UInt64?, _ output: LeaseMachine.Output) {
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
        let now = Uptime.sinceBoot()
        let batch = tag.flatMap { self.inFlight.remove($0) }
        self.parts.meter.applied(output, after: batch.map { now - $0.proposedAt }, now: now)
        batch?.submissions.reply(output.results, index: index)
    }

    /// Computes the digest of `state` on the snapshot thread. Does nothing while an earlier digest is still being computed.
    private func computeDigest(of state: FrozenState, at index: LogIndex) {
        guard !self.isClosed, !exchange(&self.isComputingDigest, with: true) else { return }
        self.parts.snapshots.runIfActive(eventLoop: self.parts.eventLoop) { state.digest }.assumeIsolated().whenSuccess
        {
            self.isComputingDigest = false
            self.parts.meter.computed(StateDigest(index: index, value: UInt32(truncatingIfNeeded: $0)))
        }
    }

    /// Replies to the callers of a batch that could not be proposed, or whose outcome is unknown.
    func failed(_ tag: UInt64, _ failure: ProposalFailure) {
        let outcome: OperationOutcome =
            switch failure {
            case .notLeader(let leader): .rejected(Rejection(.notLeader, leader: leader.flatMap { self.leader($0) }))
            case .overloaded, .tooLarge: .rejected(Rejection(.overloaded))
            case .draining: .rejected(Rejection(.stopping))
            case .unknown: .unknown(Rejection(.tryAgain))
            }
        self.inFlight.remove(tag)?.submissions.reply(outcome)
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
        } else if status.leader == nil, let previous, !self.isDraining {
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
        self.parts.meter.leaderChanged(status.leader.flatMap { self.leader($0) }, term: status.term)
        if status.isServing {
            let globalTime = self.node.machine.replica.globalTime
            self.clock.start(term: status.term, globalTime: globalTime, now: .sinceBoot())
        } else {
            self.clock.stop()
        }
        self.parts.meter.clockChanged(self.clock.base)
        if let leader = self.otherLeader {
            self.parts.operations.rejectAll(Rejection(.notLeader, leader: leader))
        }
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
        var status = RaftStatus(self.visibleStatus, leader: self.visibleStatus.leader.flatMap { self.leader($0) })
        if status.role == .follower, self.node.configuration[self.visibleStatus.id]?.isVoter != true {
            status.role = .standby
        }
        (status.health, status.isCaughtUp) = (self.health, self.isCaughtUp)
        status.isStable = self.stability.isStable
        status.standbys = self.node.configuration.servers.filter { !$0.isVoter }.map(\.id.rawValue)
        status.cursorBase = self.node.machine.replica.cursorBase
        status.accountsVersion = self.node.machine.replica.accountsVersion.load(ordering: .acquiring)
        self.parts.status.publish(status)
    }

    private func healthChanged() {
        let previous = exchange(&self.health, with: self.node.health)
        self.isPublished = false
        if !self.health.canServe, let problem = self.health.problem {
            self.parts.logger.warning(
                "this controller cannot serve clients: \(problem)",
                metadata: ["event": "cannot-serve"]
            )
        } else if !previous.canServe {
            self.parts.logger.notice("this controller serves clients again", metadata: ["event": "serving-again"])
        }
        if self.health == .diskSlow, previous == .healthy {
            self.parts.logger.warning("writes to the disk are slow", metadata: ["event": "disk-slow"])
        }
    }

    private var otherLeader: Leader? {
        guard let leader = self.visibleStatus.leader, leader != self.visibleStatus.id else { return nil }
        return self.leader(leader)
    }

    private func leader(_ id: ServerID) -> Leader? {
        self.node.configuration[id].map { Leader(id: $0.id.rawValue, address: $0.address) }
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
