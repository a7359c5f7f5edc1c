import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// Passes events to the nodes of the controllers, and carries out the actions that the nodes return. In a real
/// controller, `manifolds/Raft` does this with a real disk and a real clock.
extension Simulation {
    /// Starts a controller with the state that is on its disk.
    func start(_ controller: SimulatedController) throws(Violation) {
        guard !self.isOutdated(controller.disk.durable, of: controller) else {
            throw Violation("\(controller.server.id) would be rejected as an old copy, but has its own disk")
        }
        controller.startCount += 1
        self.chooseRelease(controller)
        self.resetForwarding(controller)
        if self.random.chance(permille: 500) { controller.clock = SimulatedClock(random: &self.random) }
        var options = self.nodeOptions
        options.core.seed = UInt32(truncatingIfNeeded: self.random.next())
        let local = controller.clock.reading(at: self.now)
        let machine = SimulatedLeaseMachine(seed: self.options.seed, sabotage: self.options.sabotage)
        do {
            controller.node = try Node(
                server: controller.server,
                start: controller.disk.durable,
                machine: machine,
                options: options,
                now: local
            )
        } catch {
            throw Violation("\(controller.server.id) does not start: \(error)")
        }
        controller.disk = SimulatedDisk(controller.disk.durable)
        controller.commitIndex = 0
        controller.lastApplied = controller.disk.durable.snapshot?.index ?? 0
        controller.ledTerm = 0
        controller.timer = .max
        guard let actions = controller.node?.start(now: local) else { return }
        try self.perform(actions, controller)
        try self.checkStatus(controller)
    }

    /// Passes an event to a running node and carries out its actions.
    func drive(_ controller: SimulatedController, _ event: NodeEvent) throws(Violation) {
        let local = controller.clock.reading(at: self.now)
        guard let actions = controller.node?.handle(event, now: local) else { return }
        if case .received(_, let peer) = event {
            // Record the last committed entry that the peer has stored. A real controller learns this index from its
            // own node and from the peer's reports, which arrive once a second. The simulator has no such reports, so
            // it reads the peer's node directly, and uses the larger of the two values.
            let reported = self.controllers[Int(peer.rawValue) - 1].node?.lastCommitted(storedBy: peer) ?? 0
            let index = max(reported, controller.node?.lastCommitted(storedBy: peer) ?? 0)
            controller.acknowledged[peer] = max(index, controller.acknowledged[peer] ?? 0)
        }
        try self.perform(actions, controller)
        try self.checkStatus(controller)
        try self.updateClock(controller)
        try self.forward(controller)
    }

    func timer(_ controller: SimulatedController) throws(Violation) {
        guard controller.timer <= self.now else { return }
        controller.timer = .max
        try self.drive(controller, .timeout)
    }

    private func perform(
        _ actions: [NodeAction<SimulatedLeaseMachine.Output>],
        _ controller: SimulatedController
    ) throws(Violation) {
        for action in actions {
            switch action {
            case .saveTermAndVote(let term, let vote):
                guard try self.save(term, vote, controller) else { return }
            case .write(let write, let ticket): try self.write(write, ticket, controller)
            case .send(let message, let peer): try self.send(message, from: controller, to: peer)
            case .applied(let index, let tag, let output): try self.applied(index, tag, output, controller)
            case .leadershipConfirmed(let tag, let index):
                self.report.totals[.readsWithoutEntry] += 1
                controller.proposer.confirmed(tag, index: index).flush()
            case .entryRequested: self.entryRequested(controller)
            case .proposalFailed(let tag, let failure): self.failed(tag, failure, controller)
            case .changeEnded, .peerLostEntries: break
            case .statusChanged(let status): self.statusChanged(status, controller)
            case .restored(let index):
                self.report.totals[.installs] += 1
                fallthrough
            case .replayed(let index):
                controller.lastApplied = index
                self.follow(controller)
            case .takeSnapshot(let index): try self.takeSnapshot(index, controller)
            case .transferEnded(let succeeded):
                if succeeded { self.report.totals[.transfers] += 1 }
                if controller.proposer.isDraining { return try self.crash(controller) }
            case .halt(let reason):
                guard controller.isFailing else { throw Violation("\(controller.server.id) halted: \(reason)") }
                return try self.crash(controller)
            }
        }
    }

    /// Checks the status of a node after each event. Then adds the status to the hash that identifies the simulation
    /// run, and sets the timer of the node.
    private func checkStatus(_ controller: SimulatedController) throws(Violation) {
        guard let status = controller.node?.status else { return }
        let id = controller.server.id
        try self.committed(status.commitIndex, controller)
        if self.options.changesMembers { try self.followMembers(controller) }
        try self.checkFormats(controller)
        if status.role == .leader, controller.ledTerm != status.term {
            controller.ledTerm = status.term
            try self.consensus.leads(
                id,
                term: status.term,
                lastIndex: controller.node?.log.lastIndex ?? 0,
                firstIndex: controller.node?.log.firstIndex ?? 1,
                termAt: { controller.node?.log.term(at: $0) }
            )
        }
        var fingerprint = self.report.fingerprint
        for value in [self.now, id.rawValue, status.term, status.commitIndex, status.appliedIndex] {
            fingerprint = (fingerprint ^ value) &* 0x0000_0100_0000_01b3
        }
        self.report.fingerprint = fingerprint
        let deadline = max(self.now + 1, controller.clock.time(of: controller.node?.deadline ?? .max))
        if deadline < controller.timer {
            controller.timer = deadline
            self.queue.schedule(.timer(controller.index, startCount: controller.startCount), at: deadline)
        }
    }

    /// Checks the entries that a controller has committed since the last call. `index` is its new commit index.
    private func committed(_ index: LogIndex, _ controller: SimulatedController) throws(Violation) {
        guard index != controller.commitIndex, let status = controller.node?.status else { return }
        try self.consensus.commits(
            from: controller.commitIndex,
            to: index,
            in: status.term,
            by: controller.server.id,
            termAt: { controller.node?.log.term(at: $0) }
        )
        controller.commitIndex = index
    }

    private func applied(
        _ index: LogIndex,
        _ tag: UInt64?,
        _ output: SimulatedLeaseMachine.Output,
        _ controller: SimulatedController
    ) throws(Violation) {
        let id = controller.server.id
        guard let entry = controller.node?.log.entry(at: index) else {
            throw Violation("\(id) applied \(index), which is not in its log")
        }
        // Record the new commit index now, because the check on the next line needs it. `checkStatus` also records it,
        // but only after all of the node's actions were carried out.
        if index > controller.commitIndex { try self.committed(index, controller) }
        try self.consensus.applied(index, term: entry.term, by: id)
        if let known = self.outputs[index] {
            guard known.output == output else { throw Violation("\(id) applied \(index) with another outcome") }
            guard controller.lastApplied >= known.previous, controller.lastApplied < index else {
                throw Violation("\(id) applied \(index) after \(controller.lastApplied)")
            }
        } else {
            guard index > self.lastCommand else { throw Violation("\(id) applied \(index), which the others skipped") }
            let batch: LeaseBatch
            do {
                batch = try LeaseBatch(decoding: entry.payload)
            } catch {
                throw Violation("the batch of \(index) cannot be read: \(error)")
            }
            try self.leases.applied(batch, output, now: self.now)
            if controller.node?.status.appliedIndex == index {
                for key in Set(batch.operations.compactMap(\.command.key)) {
                    try self.leases.compare(key, controller.node?.machine.state.lease(key))
                }
                try self.leases.accounts.compare(controller.node?.machine.state.accounts)
                if let invariant = controller.node?.machine.state.violatedInvariant { throw Violation(invariant) }
            }
            self.outputs[index] = (output, self.lastCommand)
            (self.lastCommand, self.oldestEntryRequest) = (index, nil)
        }
        controller.lastApplied = index
        if tag == nil { self.follow(controller) }
        try self.updatePrograms(controller)
        if let tag, let waiting = controller.proposer.applied(tag)?.submissions {
            guard waiting.count(where: { $0.operation != nil }) == output.results.count else {
                throw Violation("\(id) returned entry \(index) for proposal \(tag), which is another one")
            }
            waiting.reply(output.results, index: index)
        }
    }

    private func takeSnapshot(_ index: LogIndex, _ controller: SimulatedController) throws(Violation) {
        guard let status = controller.node?.status, status.appliedIndex == index,
            let data = controller.node?.machine.encodedSnapshot()
        else { throw Violation("a snapshot of \(index) was requested, but the state has another index") }
        self.report.totals[.snapshots] += 1
        try self.consensus.snapshot(data, at: index, by: controller.server.id)
        self.queue.schedule(
            .encoded(controller.index, startCount: controller.startCount, index, data),
            at: self.now + self.random.pick(0...60)
        )
    }
}
