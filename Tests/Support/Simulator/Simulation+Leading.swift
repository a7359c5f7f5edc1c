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
            max(self.uptime + ($0 - self.reading(controller)), controller.operations.proposeBy)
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
        try self.propose(
            controller.proposer.propose(
                batch,
                due: self.nextEntry(controller),
                now: self.reading(controller),
                date: self.now
            ),
            controller
        )
    }

    func tick(_ controller: SimulatedController) throws(Violation) {
        guard controller.proposer.isServing, controller.nextTick <= self.now, self.now < self.quietAt else { return }
        try self.checkLag(controller)
        try self.proposeTick(controller)
        self.scheduleTick(controller)
    }

    func entryRequested(_ controller: SimulatedController) {
        self.report.totals[.entryRequests] += 1
        if self.oldestEntryRequest == nil, controller === self.leader { self.oldestEntryRequest = self.now }
        if self.options.sabotage != .ignoreEntryRequests { controller.proposer.needsEntry = true }
    }

    private func nextEntry(_ controller: SimulatedController) -> GlobalTime {
        let sleeps = self.options.sabotage == .sleepThroughExpiries
        return (sleeps ? nil : controller.node?.machine.state.nextEntry) ?? .distantFuture
    }

    private func proposeTick(_ controller: SimulatedController) throws(Violation) {
        try self.proposeQueued(controller)
        self.chooseFormats(controller)
        guard let state = controller.node?.machine.state else { return }
        let due = self.nextEntry(controller)
        let proposal = controller.proposer.tick(due: due, now: self.reading(controller), date: self.now)
        if proposal == nil, state.globalTime.milliseconds(until: self.currentTime(controller)) > 2_000 {
            self.report.totals[.silentTicks] += 1
        }
        try self.propose(proposal, controller)
    }

    /// Sets the controller's estimate of global time after a snapshot, or an entry of another leader.
    func follow(_ controller: SimulatedController) {
        let time = self.options.sabotage == .keepLaterTime ? self.currentTime(controller) : nil
        controller.proposer.follow(
            time ?? controller.node?.machine.state.globalTime ?? .zero,
            now: self.reading(controller)
        )
    }

    func updateClock(_ controller: SimulatedController) throws(Violation) {
        let now = self.reading(controller)
        controller.proposer.readClock(now: now)
        guard controller.node?.isCaughtUp == true, let formats = controller.node?.machine.state.formats,
            controller.proposer.beginEntryRequest(formats: formats, now: now)
        else { return }
        try self.drive(controller, .requestEntry)
    }

    func currentTime(_ controller: SimulatedController) -> GlobalTime {
        let estimate = controller.proposer.clock.time(at: self.reading(controller))
        return max(controller.node?.machine.state.globalTime ?? .zero, estimate)
    }

    /// The controller's lease state, as its readers see it.
    func replica(of controller: SimulatedController) -> LeaseState? {
        var state = controller.node?.machine.state
        state?.estimatedTime = self.currentTime(controller)
        return state
    }

    /// Throws if a lease, an old account token or the wait of a closed cluster has outlasted its time, or if a follower
    /// would set global time far back if it became the leader.
    ///
    /// The leader looks for a reason to propose an entry in each `tickInterval`, unless it still waits for the result
    /// of an earlier entry. So some lag is allowed: twice `tickInterval`, plus half a second, plus the time to commit
    /// the maximum number of pending entries. The check is skipped during and just after a transfer of the leadership.
    private func checkLag(_ controller: SimulatedController) throws(Violation) {
        // Skip the check until some time after the faults have ended, and after the last failed proposal. A leadership
        // transfer that began while the disks were slow has a long timeout, and can block proposals well after the
        // faults have ended.
        guard self.now > max(self.healAt + 6_000, controller.lastFailedProposal + 2 * self.tickInterval),
            !controller.proposer.isDraining, let state = controller.node?.machine.state, self.leader === controller
        else { return }
        let time = self.currentTime(controller)
        var ends = state.allLeases.filter { !$1.isPinned && $1.sessionVersion == 0 }.map(\.1.end)
        ends += state.accounts.oldTokens.values.map { GlobalTime(milliseconds: $0.end + 1_000) }
        if state.closed != nil { ends.append(self.leases.grantsBegin) }
        let lag = ends.min()?.milliseconds(until: time) ?? 0
        // If Raft sends only a few entries at a time, the leader needs additional round trips to commit all pending
        // entries.
        let commits = 10 + Pipeline.mostEntries / self.nodeOptions.core.inFlightEntries
        let slowCommits = UInt64(commits) * self.options.slowness.commitTime
        guard lag <= 2 * self.tickInterval + 500 + slowCommits else {
            throw Violation("the lease clock lags by \(lag) ms")
        }
        if let requested = self.oldestEntryRequest, self.now - requested > 2 * self.tickInterval + 500 + slowCommits {
            throw Violation("the clock of a follower lags, because its request for an entry was ignored")
        }
        // A follower cannot know that an entry has been under way for seconds.
        for follower in self.controllers
        where follower.node?.isCaughtUp == true && self.members[follower.server.id] != nil {
            let lag = self.currentTime(follower).milliseconds(until: time)
            guard lag <= 6_500 + slowCommits else { throw Violation("the clock of a follower lags by \(lag) ms") }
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

    /// Returns the current time of the controller's own clock. It estimates global time from it.
    private func reading(_ controller: SimulatedController) -> Duration {
        let milliseconds = controller.clock.reading(at: self.now) + controller.clockJumps
        return .milliseconds(self.options.sabotage == .hastyClock ? milliseconds + milliseconds / 5 : milliseconds)
    }
}
