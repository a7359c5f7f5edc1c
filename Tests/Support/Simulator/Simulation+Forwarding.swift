import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// Carries an operation from the controller that a client uses to the leader's queue, and carries the outcome back. A
/// real controller does this in three workers (the lease manager, the lease transport and the operation hub), which use
/// the same types as this simulation.
extension Simulation {
    var uptime: Uptime { .milliseconds(self.now) }

    func resetForwarding(_ controller: SimulatedController) {
        controller.outbox = Outbox(limits: self.outboxLimits, seed: self.random.next())
        controller.requests = PendingRequests(firstID: self.random.next())
        controller.operations = OperationQueue(limits: self.limits)
        controller.proposer = Proposer(operationLimit: self.batchLimit, firstTime: .startOfTests)
        controller.missingOutcomes = [:]
        (controller.deliveries, controller.nextDeadline) = (Locked([]), .max)
    }

    /// Handles a request as the API server does. If the operation's deadline (`notAfter`) seems too far in the future,
    /// the controller first catches up with the leader through a linearizable read, and then checks again.
    func request(_ controller: SimulatedController, _ sent: SimulatedController.ClientOperation) throws(Violation) {
        let needsRead = self.seemsInvalid(sent.operation, to: controller)
        if needsRead {
            self.report.totals[.requestsToOutdatedControllers] += 1
            guard self.options.sabotage != .trustReplica else {
                throw Violation("\(controller.server.id) has refused a valid time limit")
            }
        }
        // Spread the ordinary simulated clients over the accounts 1 to 3. All `SimulatedProgram`s share account 4.
        let account = AccountID(sent.client < self.clients.count ? sent.client % 3 + 1 : 4)
        let timeout = Duration.milliseconds(self.random.pick(50...1_500) + 4 * self.slowness.commitTime)
        let call = LeaseCall(
            operations: needsRead ? [] : [sent.operation],
            account: account,
            caller: UInt64(sent.client),
            timeout: timeout
        ) {
            [deliveries = controller.deliveries] _, outcomes in
            deliveries.withLock { $0.append(needsRead ? .afterRead(sent, outcomes[0]) : .toClient(sent, outcomes[0])) }
        }
        try self.add(call, to: controller)
    }

    /// Whether the controller's state is so outdated that the operation's deadline (`notAfter`) seems too far in the
    /// future. The simulated clients always choose valid deadlines.
    private func seemsInvalid(_ operation: LeaseOperation, to controller: SimulatedController) -> Bool {
        controller.isUp && operation.notAfter > self.currentTime(controller).horizon
    }

    private func continueAfterRead(
        _ sent: SimulatedController.ClientOperation,
        _ outcome: OperationOutcome,
        _ controller: SimulatedController
    ) throws(Violation) {
        guard case .applied(_, let index) = outcome, controller.node?.status.appliedIndex ?? 0 >= index else {
            return self.answer(sent, .rejected(Rejection(.tryAgain)), controller)
        }
        guard !self.seemsInvalid(sent.operation, to: controller) else {
            throw Violation("\(controller.server.id) has refused a valid time limit")
        }
        self.queue.schedule(.request(controller.index, sent), at: self.now)
    }

    /// Sends a linearizable read to a random controller, and schedules the next one.
    func sendRead() {
        guard self.now < self.quietAt - 2_000 else { return }
        self.queue.schedule(.read(self.randomMember()), at: self.now)
        self.queue.schedule(.sendRead, at: self.now + self.random.pick(10...300))
    }

    func read(at controller: SimulatedController) throws(Violation) {
        let (deliveries, committed) = (controller.deliveries, self.consensus.commitIndex)
        let call = LeaseCall(operations: [], timeout: .seconds(1)) { _, outcomes in
            deliveries.withLock { $0.append(.toReader(committed: committed, outcomes[0])) }
        }
        try self.add(call, to: controller)
    }

    /// Throws if a read may miss a change that was complete when the read began.
    private func checkRead(upTo index: LogIndex, committed: LogIndex) throws(Violation) {
        self.report.totals[.reads] += 1
        guard let missed = stride(from: committed, to: index, by: -1).first(where: { self.outputs[$0] != nil }) else {
            return
        }
        throw Violation("a stale read has seen the entries up to \(index), but not the committed entry \(missed)")
    }

    /// Simulates one of two accounts that try to overload the cluster, by sending a burst of claims or extensions. The
    /// results are ignored.
    func flood() throws(Violation) {
        guard self.now < self.quietAt - 2_000 else { return }
        guard self.now >= self.silentUntil else { return self.queue.schedule(.flood, at: self.silentUntil) }
        let (number, isClaim) = (self.random.below(2), self.random.chance(permille: 500))
        let operations = (0..<24).map { index in
            let key = LeaseKey(namespace: "lease", model: "simulated", name: "flood-\(number)-\(index % 3)")
            return LeaseOperation(
                id: OperationID(high: .max - self.now, low: UInt64(index)),
                notAfter: .zero,
                command: isClaim
                    ? .claim(key, holder: "flood", milliseconds: 2_000)
                    : .extend(key, holder: "flood", milliseconds: 2_000)
            )
        }
        let call = LeaseCall(operations: operations, account: AccountID(5 + number), timeout: .seconds(1)) { _, _ in }
        try self.add(call, to: self.controllers[self.randomMember()])
        self.queue.schedule(.flood, at: self.now + self.random.choose([5, 50, 2_000]))
    }

    private func add(_ call: LeaseCall, to controller: SimulatedController) throws(Violation) {
        guard let index = controller.node?.status.appliedIndex, let isCaughtUp = controller.node?.isCaughtUp,
            let assessed = self.replica(of: controller).map({
                AssessedCall(call, by: $0, appliedIndex: index, isCaughtUp: isCaughtUp)
            })
        else { return }
        controller.outbox.add(assessed, now: self.uptime)
        try self.forward(controller)
        if controller.outbox.route != nil, controller.outbox.waitingCount(.extend) > 0 {
            self.report.totals[.delayedRenewals] += 1
        }
        guard controller.outbox.isConsistent else {
            throw Violation("the outbox of \(controller.server.id) has wrong counts")
        }
    }

    func receive(_ request: LeaseRequest, from follower: Int, at controller: SimulatedController) throws(Violation) {
        guard let role = controller.node?.status.role else { return }
        guard !request.items.isEmpty else {
            guard controller.missingOutcomes[request.id] == nil else { return }
            return self.respond(LeaseResponse(id: request.id, outcomes: []), from: controller, to: follower)
        }
        controller.missingOutcomes[request.id] = request.items.count
        let receiver = ReplyReceiver { [deliveries = controller.deliveries] outcomes in
            deliveries.withLock { $0.append(.toFollower(follower, LeaseResponse(id: request.id, outcomes: outcomes))) }
        }
        let submissions =
            self.replica(of: controller).map {
                request.submissions(replyingTo: receiver, state: $0, now: self.uptime)
            } ?? []
        if role == .leader {
            controller.operations.submit(submissions, now: self.uptime)
        } else {
            submissions.reply(.rejected(Rejection(.notLeader)))
        }
        try self.forward(controller)
    }

    func receive(_ response: LeaseResponse, from leader: Int, at controller: SimulatedController) throws(Violation) {
        controller.requests.receive(response, from: self.controllers[leader].server.id.rawValue, now: self.uptime)
        try self.forward(controller)
    }

    func deadline(_ controller: SimulatedController) throws(Violation) {
        guard controller.nextDeadline <= self.now else { return }
        controller.nextDeadline = .max
        controller.operations.rejectExpired(now: self.uptime)
        for (question, leader) in controller.requests.check(now: self.uptime) {
            self.send(question, from: controller, to: leader)
        }
        try self.forward(controller)
    }

    /// Passes on all operations and outcomes that are due, and sets the timer for the next ones.
    func forward(_ controller: SimulatedController) throws(Violation) {
        self.sendOutbox(controller)
        try self.proposeQueued(controller)
        guard controller.isUp else { return }
        while try self.deliver(controller) {}

        let question = controller.requests.hasRequestsInFlight ? self.uptime + PendingRequests.checkInterval : nil
        for case let deadline? in [
            controller.outbox.deadline, controller.operations.nextExpiry, self.nextProposal(controller), question,
        ] {
            let time = max(UInt64(clamping: deadline.wholeMilliseconds), self.now + 1)
            guard time < controller.nextDeadline else { continue }
            controller.nextDeadline = time
            self.queue.schedule(.deadline(controller.index, startCount: controller.startCount), at: time)
        }
    }

    private func sendOutbox(_ controller: SimulatedController) {
        guard let status = controller.node?.status else { return }
        let leader = status.leader.flatMap { $0 == status.id ? nil : Leader(id: $0.rawValue, address: "") }
        controller.outbox.setRoute(status.isServing ? .here : leader.map(Route.to))
        guard let deadline = controller.outbox.deadline, deadline <= self.uptime else { return }

        let receiver = ReplyReceiver { [deliveries = controller.deliveries] outcomes in
            deliveries.withLock { $0.append(.toOutbox(outcomes)) }
        }
        let before = controller.outbox.counts
        var submissions = controller.outbox.takeSubmissions(
            replyingTo: receiver,
            globalTime: self.currentTime(controller),
            now: self.uptime
        )
        self.report.totals[.rejectedByOutbox] += Int(controller.outbox.counts.rejectedLocally - before.rejectedLocally)
        self.report.totals[.retries] += Int(controller.outbox.counts.retries - before.retries)
        guard let leader else {
            controller.node?.machine.state.updateSizes(in: &submissions)
            return controller.operations.submit(submissions, now: self.uptime)
        }
        guard controller.requests.submit(submissions, to: leader, now: self.uptime) else { return }
        for request in controller.requests.nextRequests(now: self.uptime).requests {
            self.send(request, from: controller, to: leader.id)
        }
    }

    /// Moves each outcome one step towards its client. Returns false if there was none.
    private func deliver(_ controller: SimulatedController) throws(Violation) -> Bool {
        controller.operations.takeReplies().flush()
        controller.requests.takeReplies().flush()
        for (call, outcomes) in controller.outbox.takeFinished(now: self.uptime) {
            call.completion(call.operations, outcomes)
        }
        let deliveries = controller.deliveries.withLock { exchange(&$0, with: []) }
        for delivery in deliveries {
            switch delivery {
            case .toOutbox(let outcomes):
                for case .rejected(let rejection) in outcomes.map(\.outcome) where rejection.reason == .overloaded {
                    self.report.totals[.rejectedByQueue] += 1
                }
                controller.outbox.receive(outcomes, now: self.uptime)
            case .toFollower(let follower, let response):
                let missing = (controller.missingOutcomes[response.id] ?? 0) - response.outcomes.count
                controller.missingOutcomes[response.id] = missing > 0 ? missing : nil
                self.respond(response, from: controller, to: follower)
            case .toClient(let sent, let outcome): self.answer(sent, outcome, controller)
            case .toReader(let committed, let outcome):
                if case .applied(_, let index) = outcome { try self.checkRead(upTo: index, committed: committed) }
            case .afterRead(let sent, let outcome): try self.continueAfterRead(sent, outcome, controller)
            }
        }
        return !deliveries.isEmpty
    }

    private func answer(
        _ sent: SimulatedController.ClientOperation,
        _ outcome: OperationOutcome,
        _ controller: SimulatedController
    ) {
        guard !self.random.chance(permille: self.faults.loss / 2) else { return }
        let now = self.currentTime(controller)
        let sharedRenewal = sent.operation.sharedRenewal(after: outcome, now: now)
        let outcome: Reply.Outcome =
            switch outcome {
            case .applied(let result?, _): .applied(result)
            case .rejected: .never
            case .applied, .unknown: .unknown
            }
        let reply = Reply(outcome: outcome, globalTime: now, sharedRenewal: sharedRenewal)
        self.queue.schedule(.reply(sent.client, sent.operation.id, reply), at: self.arrival())
    }

    // MARK: Messages between controllers

    private func send(_ request: LeaseRequest, from controller: SimulatedController, to leader: UInt64) {
        self.transmit(
            .leaseRequest(request, from: controller.index, to: Int(leader) - 1),
            from: controller,
            to: Int(leader) - 1
        )
    }

    private func respond(_ response: LeaseResponse, from controller: SimulatedController, to follower: Int) {
        self.transmit(.leaseResponse(response, from: controller.index, to: follower), from: controller, to: follower)
    }

    private func transmit(_ message: Event, from controller: SimulatedController, to peer: Int) {
        guard !self.faults.blocked[controller.index][peer], !self.random.chance(permille: self.faults.loss / 2) else {
            return
        }
        self.queue.schedule(message, at: self.arrival() + self.slowness.link)
    }
}
