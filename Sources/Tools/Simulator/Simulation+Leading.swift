import Consensus
import LeaseQueue
import Leases
import Utilities

/// The work of a leader: it queues the operations of clients and proposes them.
extension Simulation {
    func statusChanged(_ status: NodeStatus, _ controller: SimulatedController) {
        if status.isServing {
            // Global time stops while there is no leader. So the new leader continues from the global time of its lease
            // state.
            guard let state = controller.node?.machine.state else { return }
            controller.leaseClock = ClockBase(globalTime: state.globalTime, now: self.reading(controller))
            self.scheduleTick(controller)
        } else {
            controller.leaseClock = nil
        }
        if status.role != .leader { controller.operations.removeAll().reply(.rejected(Rejection(.notLeader))) }
    }

    func failed(_ tag: UInt64, _ failure: ProposalFailure, _ controller: SimulatedController) {
        let outcome: OperationOutcome =
            switch failure {
            case .unknown where self.options.sabotage != .hurriedNever: .unknown(Rejection(.tryAgain))
            case .notLeader, .draining: .rejected(Rejection(.notLeader))
            case .unknown, .overloaded, .tooLarge: .rejected(Rejection(.overloaded))
            }
        if controller.node?.isTransferringLeadership == true { controller.lastFailedProposal = self.now }
        controller.inFlight.remove(tag)?.submissions.reply(outcome)
    }

    /// When the leader may propose its queued operations. Nil if there are none, or if it must wait for an entry in flight.
    func nextProposal(_ controller: SimulatedController) -> Uptime? {
        guard !controller.operations.isEmpty, controller.leaseClock != nil else { return nil }
        return controller.inFlight.nextProposal(queued: controller.operations.count, limit: self.batchLimit)
    }

    func proposeQueued(_ controller: SimulatedController) throws(Violation) {
        guard let time = self.nextProposal(controller), time <= self.uptime else { return }
        let batch = controller.operations.takeBatch(limit: self.batchLimit, byteLimit: self.byteLimit, now: self.uptime)
        if !controller.inFlight.isEmpty { self.report.totals[.pipelinedEntries] += 1 }
        if !batch.submissions.isEmpty { try self.propose(batch, controller) }
    }

    /// Proposes an empty entry, so that global time advances and leases expire. This is not necessary while another
    /// entry waits for its result.
    func tick(_ controller: SimulatedController) throws(Violation) {
        guard controller.leaseClock != nil, controller.nextTick <= self.now, self.now < self.quietAt else { return }
        try self.checkLag(controller)
        if controller.inFlight.isEmpty { try self.propose(SubmissionBatch(), controller) }
        self.scheduleTick(controller)
    }

    /// Throws if global time is too far behind the leader's clock.
    ///
    /// Global time advances only with log entries. The leader proposes an entry in each `tickInterval`, unless it still
    /// waits for the result of another one. This method allows two intervals, half a second, and the time for a full
    /// pipeline. It makes an exception only during and just after a transfer of the leadership.
    private func checkLag(_ controller: SimulatedController) throws(Violation) {
        // A transfer that has begun with slow disks has a long time limit, which can end well after the faults.
        guard self.now > max(self.healAt + 6_000, controller.lastFailedProposal + 2 * self.tickInterval),
            let clock = controller.leaseClock,
            let state = controller.node?.machine.state, self.leader === controller
        else { return }
        let lag = state.globalTime.milliseconds(until: clock.globalTime(at: self.reading(controller)))
        // If Raft sends only a few entries at a time, a full pipeline takes additional commits.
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

    private func propose(
        _ waiting: SubmissionBatch,
        _ controller: SimulatedController
    ) throws(Violation) {
        guard let clock = controller.leaseClock else { return }
        let batch = LeaseBatch(
            clock: self.options.sabotage == .laggingClock && self.now > self.healAt
                ? (controller.node?.machine.state.globalTime ?? .zero).advanced(byMilliseconds: 1)
                : clock.globalTime(at: self.reading(controller)),
            durationPercent: max(self.faults.durationPercent, waiting.durationPercent),
            operations: waiting.operations
        )
        controller.nextTag += 1
        controller.inFlight.add(waiting.submissions, tag: controller.nextTag, now: self.uptime)
        if self.options.sabotage == .failingProposals, self.now > self.healAt {
            return self.failed(controller.nextTag, .draining, controller)
        }
        try self.drive(controller, .propose(batch.encoded(), tag: controller.nextTag))
    }

    /// Returns the current time of the controller's own clock. A leader computes global time from it.
    private func reading(_ controller: SimulatedController) -> Duration {
        let milliseconds = controller.clock.reading(at: self.now)
        return .milliseconds(self.options.sabotage == .hastyClock ? milliseconds + milliseconds / 5 : milliseconds)
    }
}
