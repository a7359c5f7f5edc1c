import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// Connects a controller's `Proposer` to its queue, its clock and its node, as `RaftShell` does in a real controller.
extension Simulation {
    func statusChanged(_ status: NodeStatus, _ controller: SimulatedController) {
        guard let members = controller.node?.configuration, let globalTime = controller.node?.machine.state.globalTime
        else { return }
        controller.proposer.statusChanged(
            status,
            members: members,
            globalTime: globalTime,
            now: self.reading(controller)
        )
        if status.isServing { self.scheduleTick(controller) }
    }

    func failed(_ tag: UInt64, _ failure: ProposalFailure, _ controller: SimulatedController) {
        guard let members = controller.node?.configuration else { return }
        if controller.node?.isTransferringLeadership == true { controller.lastFailedProposal = self.now }
        let reported = failure == .unknown && self.options.sabotage == .hurriedNever ? .overloaded : failure
        controller.proposer.failed(tag, reported, members: members).flush()
    }

    /// The virtual time at which the leader may propose its queued operations; see `Proposer.nextProposal`.
    func nextProposal(_ controller: SimulatedController) -> Uptime? {
        controller.proposer.nextProposal(queued: controller.operations.count).map {
            self.uptime + ($0 - self.reading(controller))
        }
    }

    func proposeQueued(_ controller: SimulatedController) throws(Violation) {
        if let rejection = controller.proposer.rejection {
            controller.operations.removeAll().reply(.rejected(rejection))
        }
        guard let time = self.nextProposal(controller), time <= self.uptime else { return }
        self.chooseFormats(controller)
        let batch = controller.operations.takeBatch(limit: self.batchLimit, byteLimit: self.byteLimit, now: self.uptime)
        if !controller.proposer.isIdle { self.report.totals[.pipelinedEntries] += 1 }
        try self.propose(controller.proposer.propose(batch, now: self.reading(controller), date: self.now), controller)
    }

    func tick(_ controller: SimulatedController) throws(Violation) {
        guard controller.proposer.clock != nil, controller.nextTick <= self.now, self.now < self.quietAt else { return }
        try self.checkLag(controller)
        try self.proposeQueued(controller)
        self.chooseFormats(controller)
        try self.propose(controller.proposer.tick(now: self.reading(controller), date: self.now), controller)
        self.scheduleTick(controller)
    }

    /// Throws if global time is too far behind the leader's clock.
    ///
    /// Global time advances only with log entries. The leader proposes an entry in each `tickInterval`, unless it still
    /// waits for the result of an earlier entry. So some lag is allowed: twice `tickInterval`, plus half a second, plus
    /// the time to commit the maximum number of pending entries. The check is skipped during and just after a transfer
    /// of the leadership.
    private func checkLag(_ controller: SimulatedController) throws(Violation) {
        // Skip the check until some time after the faults have ended, and after the last failed proposal. A leadership
        // transfer that began while the disks were slow has a long timeout, and can block proposals well after the
        // faults have ended.
        guard self.now > max(self.healAt + 6_000, controller.lastFailedProposal + 2 * self.tickInterval),
            let clock = controller.proposer.clock, !controller.proposer.isDraining,
            let state = controller.node?.machine.state, self.leader === controller
        else { return }
        let lag = state.globalTime.milliseconds(until: clock.globalTime(at: self.reading(controller)))
        // If Raft sends only a few entries at a time, the leader needs additional round trips to commit all pending
        // entries.
        let commits = 10 + Pipeline.mostEntries / self.nodeOptions.core.inFlightEntries
        let slowCommits = UInt64(commits) * self.options.slowness.commitTime
        guard lag <= 2 * self.tickInterval + 500 + slowCommits else {
            throw Violation("the lease clock lags by \(lag) ms")
        }
    }

    private func scheduleTick(_ controller: SimulatedController) {
        controller.nextTick = self.now + self.tickInterval
        self.queue.schedule(.tick(controller.index, startCount: controller.startCount), at: controller.nextTick)
    }

    private func propose(_ proposal: Proposer.Proposal?, _ controller: SimulatedController) throws(Violation) {
        guard var proposal else { return }
        let percent = max(proposal.batch?.durationPercent ?? 100, self.faults.durationPercent)
        proposal.batch?.durationPercent = percent
        switch self.options.sabotage {
        case .failingProposals where self.now > self.healAt: return self.failed(proposal.tag, .draining, controller)
        case .laggingClock where self.now > self.healAt:
            proposal.batch?.clock = (controller.node?.machine.state.globalTime ?? .zero).advanced(byMilliseconds: 1)
        case .omitLeaderChecks where proposal.batch == nil:
            return controller.proposer.confirmed(proposal.tag, index: controller.lastApplied).flush()
        default: break
        }
        try self.drive(controller, proposal.event)
    }

    /// Returns the current time of the controller's own clock. A leader computes global time from it.
    private func reading(_ controller: SimulatedController) -> Duration {
        let milliseconds = controller.clock.reading(at: self.now) + controller.clockJumps
        return .milliseconds(self.options.sabotage == .hastyClock ? milliseconds + milliseconds / 5 : milliseconds)
    }
}
