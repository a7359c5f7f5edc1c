import DequeModule
import HoldfastLoadReport
import NIOCore

/// Runs the contenders of one event loop. It executes the steps that each `Contender` returns, and passes the results
/// back to the contender.
final class ContenderWorkload: Workload {
    private struct Slot {
        var contender: Contender
        var activity = Activity.none
        /// Identifies the contender's latest timer. When an earlier timer is due, it is ignored.
        var timer: UInt32 = 0
        /// When the current step should have started. Latency is measured from this time, so it includes the delay of a
        /// late timer.
        var due: Instant?
        /// When the current operation times out.
        var deadline = Instant(nanoseconds: 0)
        /// When the contender got its lease. Set only if `lines` is not `nil`.
        var heldSince: Instant?
    }

    /// What a contender is waiting for.
    private enum Activity: Equatable {
        /// The contender has not started yet, or it has finished.
        case none
        case sleeping
        /// The contender has its own connection, which is being opened for the first time. The first claim is due when
        /// the connection is open, so that the TLS handshake is not measured.
        case connecting
        /// The contender wants to send an operation, but its connection is not open or has too many unanswered calls.
        case blocked(LoadOperation)
        case calling(LoadOperation, id: UInt32)
    }

    /// The maximum number of waits (calls that last until a lease is free) on one connection. Waits whose answers are
    /// ignored do not count.
    ///
    /// This is half of `PendingCalls.limit`, because there can be as many ignored waits in addition. With `--storm`,
    /// all contenders claim, and then wait again while their previous waits are still unanswered and ignored.
    static let waitsPerConnection = PendingCalls.limit / 2

    /// The loop and this workload retain each other until `LoadLoop.stop()` releases the workload.
    private let loop: LoadLoop
    private let plan: Contender.Plan
    private let contendersPerLease: Int
    private let steps: LeaseSteps
    private let lines: LineWriter?
    /// The number of leases for this event loop. The leases of the run are distributed evenly among the event loops.
    private let leases: Int
    private let hasOwnConnections: Bool
    private var slots: [Slot] = []
    private(set) var statistics: Statistics
    /// The number of contenders that have not finished.
    private var active: Int
    private var isEnding = false
    /// The contenders whose operations the next bulk call will contain. Each connection and kind of operation has its
    /// own bulk call.
    private var bulks: [BulkKey: [Int32]] = [:]
    /// For each connection, the contenders that cannot send their operation yet. If the operation of a contender times
    /// out, the contender stays in the list until it is the first one.
    private var blocked: [Deque<Int32>]

    private struct BulkKey: Hashable {
        var connection: Int32
        var operation: LoadOperation
    }

    init(loop: LoadLoop, plan: Contender.Plan, contendersPerLease: Int, steps: LeaseSteps) {
        self.loop = loop
        self.plan = plan
        self.contendersPerLease = contendersPerLease
        self.steps = steps
        self.lines = loop.options.makeLineWriter(claimTime: plan.claimTime, renewTime: plan.renewTime)
        self.leases = loop.options.leaseCount(ofLoop: loop.number)
        self.hasOwnConnections = loop.options.sharing == .perContender
        self.statistics = Statistics(startingAt: .now)
        self.active = self.leases * contendersPerLease
        self.blocked = loop.connections.map { _ in [] }
    }

    var isDone: Bool { self.active == 0 }

    // MARK: Names and connections

    /// Returns the number of a contender's lease. Leases of different event loops have different numbers. `index` is
    /// the position of the contender in `slots`.
    private func lease(_ index: Int32) -> Int {
        Int(index) / self.contendersPerLease * self.loop.options.threads + self.loop.number
    }

    private func contender(_ index: Int32) -> Int { Int(index) % self.contendersPerLease }

    private func connection(_ index: Int32) -> LoadConnection {
        if self.hasOwnConnections { return self.loop.connections[Int(index)] }
        // All operations of a bulk call must use the same connection. So divide the leases into groups of `bulk`
        // leases. In each group, the first contenders of all leases share a connection, and so do the second ones, and
        // so on.
        let group = Int(index) / self.contendersPerLease / self.loop.options.bulk
        return self.loop.connections[(group + self.contender(index)) % self.loop.connections.count]
    }

    /// Whether to open the connection before the run starts. This is false for a contender's own connection if the
    /// contender begins in a later step (see `LeaseSteps`).
    func needsFromStart(_ connection: LoadConnection) -> Bool {
        !self.hasOwnConnections || self.steps.delay(ofLease: self.lease(connection.index)) == .zero
    }

    // MARK: The run

    func start(at start: Instant, now: Instant) {
        self.statistics = Statistics(startingAt: start)
        self.slots.reserveCapacity(self.active)
        for index in 0..<Int32(self.active) {
            let begin = start + self.startDelay(of: index)
            self.slots.append(Slot(contender: Contender(plan: self.plan, start: begin, seed: self.loop.random.next())))
            self.handle(index, .begin, now: now)
        }
        self.loop.flush(now)
    }

    /// Returns the time from the start of the run until a contender begins.
    ///
    /// All contenders of a lease begin at the same time, so that they compete for it. Different leases begin one after
    /// another during the ramp-up, so that the extensions are distributed evenly. With `--bulk`, a group of leases
    /// begins at the same time, so that their operations can be sent in one call. With `--steps`, some leases begin
    /// only in a later step.
    private func startDelay(of index: Int32) -> TimeAmount {
        let bulk = self.loop.options.bulk
        let firstLease = Int(index) / self.contendersPerLease / bulk * bulk
        let share = Double(firstLease) / Double(max(self.leases, 1))
        return self.steps.delay(ofLease: self.lease(index)) + self.loop.options.rampUp * share
    }

    func claimAll(now: Instant) {
        for index in self.slots.indices {
            guard case .calling(.wait, let id) = self.slots[index].activity else { continue }
            let connection = self.connection(Int32(index))
            // Skip this contender if its connection has too many unanswered calls, because the controller might not
            // read the claim.
            guard !connection.calls.isFull else { continue }
            self.loop.ignoreAnswer(to: id, on: connection)
            self.handle(Int32(index), .waited(isFree: true), now: now)
        }
        self.loop.flush(now)
    }

    func end(now: Instant) {
        self.isEnding = true
        for index in self.slots.indices where !self.slots[index].contender.mustContinue {
            switch self.slots[index].activity {
            case .calling(.wait, let id): self.loop.ignoreAnswer(to: id, on: self.connection(Int32(index)))
            // Wait for the answer to a claim that was already sent.
            case .calling, .none: continue
            case .sleeping, .connecting, .blocked: break
            }
            self.handle(Int32(index), .end, now: now)
        }
        self.loop.flush(now)
    }

    // MARK: One contender

    /// Passes an input to a contender, counts the events that it returns, and starts its next step. After the end of
    /// the run, the contender receives the input `end` instead of starting a step, unless `mustContinue` is true.
    private func handle(_ index: Int32, _ input: Contender.Input, now: Instant) {
        var next: Contender.Input? = input
        while let input = next {
            if input != .wokeUp { self.slots[Int(index)].due = nil }
            let output = self.slots[Int(index)].contender.handle(input, now: now)
            for event in output.events { self.count(event, index, now) }
            next = self.begin(output.step, index, now)
        }
    }

    private func count(_ event: Contender.Event, _ index: Int32, _ now: Instant) {
        switch event {
        case .granted: self.loop.counts[.claim].totals.granted += 1
        case .extended: self.loop.counts[.extend].totals.granted += 1
        case .denied, .failed, .retried, .extendFailed, .lost, .released: break
        }
        self.statistics.record(event, lease: self.lease(index), contender: self.contender(index), now: now)
    }

    /// Starts a step. Returns `.end` if the run has ended and the contender should stop instead.
    private func begin(_ step: Contender.Step, _ index: Int32, _ now: Instant) -> Contender.Input? {
        if step == .finished {
            self.slots[Int(index)].activity = .none
            self.active -= 1
            return nil
        }
        if self.isEnding, !self.slots[Int(index)].contender.mustContinue { return .end }
        switch step {
        case .sleep(let until):
            self.slots[Int(index)].due = until
            self.slots[Int(index)].activity = .sleeping
            self.setTimer(index, until)
        case .call(let operation, let timeout):
            if operation != .wait { self.loop.counts[operation].totals.offered += 1 }
            self.slots[Int(index)].due = min(self.slots[Int(index)].due ?? now, now)
            self.slots[Int(index)].deadline = now + timeout
            self.call(operation, index, now)
        case .finished: break
        }
        return nil
    }

    private func setTimer(_ index: Int32, _ due: Instant) {
        self.slots[Int(index)].timer &+= 1
        self.loop.schedule(.workload, index, generation: self.slots[Int(index)].timer, at: due)
    }

    func timerFired(_ index: Int32, generation: UInt32, now: Instant) {
        guard self.slots[Int(index)].timer == generation else { return }
        switch self.slots[Int(index)].activity {
        case .sleeping:
            let connection = self.connection(index)
            if self.hasOwnConnections, !connection.hasBeenOpen {
                connection.connect(now: now)
                self.slots[Int(index)].activity = .connecting
                self.slots[Int(index)].due = nil
            } else {
                self.handle(index, .wokeUp, now: now)
            }
        case .blocked: self.handle(index, .failed(reason: CallFailure.connectionLost.reason), now: now)
        case .none, .connecting, .calling: break
        }
    }

    // MARK: Calls

    /// Sends an operation, alone or in a bulk call. If the connection cannot be used now, the operation is sent later.
    /// It fails if that is not possible before its deadline. Waits are an exception: they can be sent at any time.
    private func call(_ operation: LoadOperation, _ index: Int32, _ now: Instant) {
        let connection = self.connection(index)
        guard self.canSend(operation, on: connection) else {
            self.slots[Int(index)].activity = .blocked(operation)
            if operation == .wait {
                self.blocked[Int(connection.index)].append(index)
            } else {
                // Insert the operation before all waits. Otherwise they would be sent first when the connection opens,
                // and delay the operation.
                self.blocked[Int(connection.index)].prepend(index)
                self.setTimer(index, self.slots[Int(index)].deadline)
            }
            return
        }
        // If the operation was blocked before, its timer is still set. Make sure that this timer is ignored.
        self.slots[Int(index)].timer &+= 1
        self.slots[Int(index)].activity = .calling(operation, id: 0)
        guard self.loop.options.bulk > 1, operation != .wait else {
            return self.send(operation, [index], on: connection, now)
        }
        let key = BulkKey(connection: connection.index, operation: operation)
        self.bulks[key, default: []].append(index)
        if self.bulks[key]?.count == self.loop.options.bulk { self.sendBulk(key, now) }
    }

    private func canSend(_ operation: LoadOperation, on connection: LoadConnection) -> Bool {
        guard connection.isOpen else { return false }
        guard operation == .wait else { return true }
        return connection.calls.waits < Self.waitsPerConnection && !connection.calls.isFull
    }

    private func sendBulk(_ key: BulkKey, _ now: Instant) {
        guard let owners = self.bulks.removeValue(forKey: key) else { return }
        self.send(key.operation, owners, on: self.loop.connections[Int(key.connection)], now)
    }

    /// Sends all remaining bulk calls, even if they have fewer operations than `--bulk` allows.
    func turnEnds(now: Instant) { while let key = self.bulks.keys.first { self.sendBulk(key, now) } }

    private func send(_ operation: LoadOperation, _ owners: [Int32], on connection: LoadConnection, _ now: Instant) {
        let call = Call(
            operation: operation,
            owner: owners[0],
            owners: owners.count > 1 ? owners : [],
            due: owners.lazy.compactMap { self.slots[Int($0)].due }.min() ?? now,
            sent: now,
            deadline: owners.lazy.map { self.slots[Int($0)].deadline }.min() ?? now
        )
        let id = self.loop.send(call, .init(duration: self.plan.claimTime), on: connection) { owner in
            LeaseRequestWriter.Item(lease: self.lease(owner), contender: self.contender(owner))
        }
        guard let id else { return self.failed(call, .connectionLost, now: now) }
        if operation == .wait { self.slots[Int(owners[0])].activity = .calling(.wait, id: id) }
    }

    func connectionOpened(_ connection: LoadConnection, now: Instant) {
        if self.hasOwnConnections, self.slots.indices.contains(Int(connection.index)),
            self.slots[Int(connection.index)].activity == .connecting
        {
            self.handle(connection.index, .wokeUp, now: now)
        }
        self.callEnded(on: connection, now: now)
    }

    func callEnded(on connection: LoadConnection, now: Instant) {
        while let index = self.blocked[Int(connection.index)].first {
            if case .blocked(let operation) = self.slots[Int(index)].activity {
                guard self.canSend(operation, on: connection) else { return }
                self.blocked[Int(connection.index)].removeFirst()
                self.call(operation, index, now)
            } else {
                self.blocked[Int(connection.index)].removeFirst()
            }
        }
    }

    // MARK: Answers

    func received(_ answers: [Answer], for call: Call, now: Instant) {
        for (position, answer) in answers.enumerated() {
            let index = call.owner(position)
            guard call.operation != .wait else {
                self.waited(answer, index, now)
                continue
            }
            if call.operation == .revoke, answer.outcome == .applied {
                self.loop.counts[call.operation].totals.granted += 1
            }
            if self.lines != nil { self.writeLine(answer, for: call, index, now) }
            self.handle(index, .answered(answer, sent: call.sent), now: now)
        }
    }

    private func waited(_ answer: Answer, _ index: Int32, _ now: Instant) {
        if answer.outcome == .free { self.loop.counts[.wait].totals.granted += 1 }
        if answer.outcome == .error {
            self.handle(index, .failed(reason: answer.reasonText), now: now)
        } else {
            self.handle(index, .waited(isFree: answer.outcome == .free), now: now)
        }
    }

    func failed(_ call: Call, _ failure: CallFailure, now: Instant) {
        for position in 0..<call.count {
            self.handle(call.owner(position), .failed(reason: failure.reason), now: now)
        }
    }

    private func writeLine(_ answer: Answer, for call: Call, _ index: Int32, _ now: Instant) {
        let heldTime = now - (self.slots[Int(index)].heldSince ?? now)
        let event: LineWriter.Event
        switch (call.operation, answer.outcome) {
        case (.claim, .applied):
            self.slots[Int(index)].heldSince = now
            event = .claimed
        case (.claim, .held): event = .denied
        case (.extend, .applied): event = .extended(held: heldTime)
        case (.extend, .held): event = .lost(held: heldTime)
        default: return
        }
        let lease = "\(self.loop.options.prefix)-\(self.lease(index))"
        let unit = "\(lease)/\(self.contender(index))"
        self.lines?.write(event, lease: lease, unit: unit, took: now - call.sent, at: now)
    }
}
