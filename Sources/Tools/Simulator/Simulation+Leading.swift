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
        guard status.role != .leader else { return }
        self.answerDropped(controller, alsoQueued: true)
    }

    func failed(_ tag: UInt64, _ failure: ProposalFailure, _ controller: SimulatedController) {
        for waiting in controller.inFlight.removeValue(forKey: tag) ?? [] {
            switch failure {
            case .unknown:
                let isSabotaged = self.options.sabotage == .hurriedNever
                self.answer(waiting, isSabotaged ? .never(nil) : .unknown, controller)
            case .notLeader(let leader): self.answer(waiting, .never(leader), controller)
            case .overloaded, .tooLarge, .draining: self.answer(waiting, .never(nil), controller)
            }
        }
    }

    func request(_ controller: SimulatedController, _ waiting: SimulatedController.ClientOperation) throws(Violation) {
        guard let status = controller.node?.status else { return }
        if status.role != .leader, let leader = status.leader, waiting.hops < 2 {
            // Forward the operation to the leader, which replies to the client.
            var waiting = waiting
            waiting.hops += 1
            guard !self.random.chance(permille: self.faults.loss / 2) else { return }
            self.queue.schedule(.request(Int(leader.rawValue) - 1, waiting), at: self.arrival())
            return
        }
        guard status.role == .leader else { return self.answer(waiting, .never(status.leader), controller) }
        let deadline = self.now + self.random.pick(50...1_500)
        let operation = QueuedOperation(
            waiting.operation,
            leaseExpiry: self.leaseExpiry(waiting.operation, controller),
            deadline: .milliseconds(deadline)
        )
        do {
            try controller.operations.enqueue(waiting, operation, now: .milliseconds(self.now))
            self.queue.schedule(.deadline(controller.index, startCount: controller.startCount), at: deadline)
        } catch {
            self.reject(waiting, controller)
        }
        try self.proposeQueued(controller)
    }

    /// If the operation extends a held lease, returns the time at which the leader expects the lease to expire.
    /// Otherwise returns nil.
    private func leaseExpiry(_ operation: LeaseOperation, _ controller: SimulatedController) -> Duration? {
        guard case .extend(let key, _, _) = operation.command, let lease = controller.node?.machine.state.lease(key)
        else { return nil }
        return .milliseconds(self.now + lease.remainingMilliseconds)
    }

    /// Rejects the queued operations whose deadline has passed.
    func deadline(_ controller: SimulatedController) {
        controller.operations.rejectExpired(now: .milliseconds(self.now))
        self.answerDropped(controller)
    }

    private func reject(_ waiting: SimulatedController.ClientOperation, _ controller: SimulatedController) {
        self.report.totals[.rejectedByQueue] += 1
        self.answer(waiting, .never(controller.node?.status.leader), controller)
    }

    /// Replies to the operations that the queue has rejected. If `alsoQueued` is true, this first removes all other
    /// operations from the queue and rejects them too.
    private func answerDropped(_ controller: SimulatedController, alsoQueued: Bool = false) {
        let queued = alsoQueued ? controller.operations.removeAll() : []
        for waiting in controller.operations.takeRejected().map(\.payload) + queued { self.reject(waiting, controller) }
    }

    /// Proposes queued operations as one log entry, if this controller is the leader and does not wait for the results
    /// of too many earlier entries. Also replies to the operations that the queue has rejected.
    func proposeQueued(_ controller: SimulatedController) throws(Violation) {
        self.answerDropped(controller)
        guard !controller.operations.isEmpty, controller.leaseClock != nil,
            controller.inFlight.count < self.maximumInFlightEntries
        else { return }
        var batch: [SimulatedController.ClientOperation] = []
        controller.operations.nextBatch(limit: 16, byteLimit: self.byteLimit, now: .milliseconds(self.now)) {
            newest,
            merged in
            var waiting = newest
            waiting.operation = waiting.operation.merged(with: merged.lazy.map(\.operation))
            waiting.covered = merged.map { ($0.client, $0.operation.id) }
            batch.append(waiting)
        }
        self.answerDropped(controller)
        if !batch.isEmpty { try self.propose(batch, controller) }
    }

    /// Proposes an empty entry, so that global time advances and leases expire. This is not necessary while another
    /// entry waits for its result.
    func tick(_ controller: SimulatedController) throws(Violation) {
        guard controller.leaseClock != nil, controller.nextTick <= self.now, self.now < self.quietAt else { return }
        try self.checkLag(controller)
        if controller.inFlight.isEmpty { try self.propose([], controller) }
        self.scheduleTick(controller)
    }

    /// Throws if global time is too far behind the leader's clock.
    ///
    /// Global time advances only with log entries. The leader proposes an entry in each `tickInterval`, unless it still
    /// waits for the result of another one. This method allows a delay of two intervals and half a second, which is
    /// more than the cluster needs without faults.
    private func checkLag(_ controller: SimulatedController) throws(Violation) {
        guard self.now > self.healAt + 6_000, let clock = controller.leaseClock,
            let state = controller.node?.machine.state, self.leader === controller
        else { return }
        let lag = state.globalTime.milliseconds(until: clock.globalTime(at: self.reading(controller)))
        let commitTime = self.options.slowness.write + 2 * self.options.slowness.link
        let slowCommits = 2 * UInt64(self.maximumInFlightEntries + 1) * commitTime
        guard lag <= 2 * self.tickInterval + 500 + slowCommits else {
            throw Violation("the lease clock lags by \(lag) ms")
        }
    }

    private func scheduleTick(_ controller: SimulatedController) {
        controller.nextTick = self.now + self.tickInterval
        self.queue.schedule(.tick(controller.index, startCount: controller.startCount), at: controller.nextTick)
    }

    private func propose(
        _ waiting: [SimulatedController.ClientOperation],
        _ controller: SimulatedController
    ) throws(Violation) {
        guard let clock = controller.leaseClock else { return }
        let batch = LeaseBatch(
            clock: self.options.sabotage == .laggingClock && self.now > self.healAt
                ? (controller.node?.machine.state.globalTime ?? .zero).advanced(byMilliseconds: 1)
                : clock.globalTime(at: self.reading(controller)),
            durationPercent: max(self.faults.durationPercent, controller.operations.durationPercent),
            operations: waiting.map(\.operation)
        )
        controller.nextTag += 1
        controller.inFlight[controller.nextTag] = waiting
        try self.drive(controller, .propose(batch.encoded(), tag: controller.nextTag))
    }

    /// Returns the current time of the controller's own clock. A leader computes global time from it.
    private func reading(_ controller: SimulatedController) -> Duration {
        let milliseconds = controller.clock.reading(at: self.now)
        return .milliseconds(self.options.sabotage == .hastyClock ? milliseconds + milliseconds / 5 : milliseconds)
    }

    func answer(
        _ waiting: SimulatedController.ClientOperation,
        _ outcome: Reply.Outcome,
        _ controller: SimulatedController
    ) {
        guard !self.random.chance(permille: self.faults.loss / 2) else { return }
        let reply = Reply(outcome: outcome, globalTime: controller.node?.machine.state.globalTime ?? .zero)
        self.queue.schedule(.reply(waiting.client, waiting.operation.id, reply), at: self.arrival())
        for (client, id) in waiting.covered { self.queue.schedule(.reply(client, id, reply), at: self.arrival()) }
    }
}
