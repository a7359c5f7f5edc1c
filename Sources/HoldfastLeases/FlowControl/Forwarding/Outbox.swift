import HeapModule
package import HoldfastUtilities

/// Stores the calls of one controller's clients until each operation has an outcome, and decides when operations are
/// sent to the leader.
///
/// This type has no side effects. After each change, the caller completes the calls that `takeFinished` returns. When
/// `deadline` has passed, the caller sends the result of `takeSubmissions`. docs/contributing/architecture.md explains
/// the rules under "Flow control".
///
/// An operation is sent again if its outcome is unknown or the leader has changed. It keeps its id, so the replicas
/// apply it only once. If an earlier attempt may be in the Raft log, a rejection is reported as *unknown*, because that
/// attempt can still be applied (guarantee 3 in docs/leases/guarantees.md).
package struct Outbox: Sendable {
    /// Limits for the operations in the outbox. They apply separately to each priority class (`Assessment.rank`), so
    /// claims never take the space of urgent renewals.
    package struct Limits: Sendable {
        /// The maximum number of operations that were sent to the leader and have no outcome yet. Further operations
        /// wait in the outbox. The default is enough to fill three log entries, so that a backlog also shows in the
        /// leader's queue, where the leader can detect it.
        package var window = 12_288
        /// The range for the maximum number of claims in flight; see `AdaptiveWindow`. This limit applies instead of
        /// `window` to claims and to other operations with the same low priority. The outbox sends only as many claims
        /// as the cluster answers promptly, because an urgent renewal cannot overtake claims that were already sent.
        package var claimWindow = 64...4_096
        /// The maximum memory for the operations that have no outcome yet, in bytes. Accounts share this memory fairly.
        package var bytes = 48 << 20

        package init() {}
    }

    /// Totals for metrics; see `LeaseStatistics`.
    package struct Counts: Sendable {
        package var heldLocally: UInt64 = 0
        package var rejectedLocally: UInt64 = 0
        package var retries: UInt64 = 0
    }

    package static let longestTimeout = Duration.seconds(60)
    /// How long a call waits after its deadline for the outcomes of operations that are in flight.
    package static let grace = Duration.milliseconds(100)
    /// The shortest and the longest time between two searches for calls that are overdue or cancelled.
    private static let checkInterval = Duration.milliseconds(50)...Duration.milliseconds(250)
    static let batchInterval = Duration.milliseconds(100)
    /// The longest time for which the outbox delays a renewal of a lease that has little time left, in order to send it
    /// together with other operations. Other renewals can wait for `batchInterval`. For example, Juju's unit agents
    /// send their renewals when little time is left.
    private static let shortBatchInterval = Duration.milliseconds(20)
    /// If the outbox chooses an operation's time limit (`notAfter`), the limit is this much later than the call's
    /// deadline. So the client can still repeat the operation after a time-out.
    private static let retryWindow = Duration.seconds(5)
    private static let backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
    private static let retryAfterMilliseconds: UInt64 = 500
    /// How long a claim may wait in the outbox because too many claims are in flight (see `claimWindow`). The outbox
    /// rejects the claim after this time plus four round trips to the leader. The extra round trips give `claimWindow`
    /// time to grow.
    private static let longestClaimWait = Duration.milliseconds(500)

    private struct Retry: Comparable {
        var time: Uptime
        var ticket: Ticket

        static func < (a: Self, b: Self) -> Bool { a.time < b.time }
    }

    private let limits: Limits
    private var calls: [Int: OpenCall] = [:]
    private var lastCall = 0
    private var finished: [OpenCall] = []
    // These three arrays have one element for each priority class. The index is the raw value of `Assessment.rank`.
    private var waiting = OperationClass.allCases.map { _ in FairQueue(costPerTurn: 256) }
    private var inFlight = OperationClass.allCases.map { _ in 0 }
    private var memory = OperationClass.allCases.map { _ in AccountUsage() }
    private var retries = Heap<Retry>()
    private var claimWindow: AdaptiveWindow
    /// The times of the leader's first and latest answer to a claim during the current backlog. A backlog exists while
    /// claims wait in the outbox because `claimWindow` is full. Nil without a backlog, and after a change of `route`.
    private var claimBacklog: (firstAnswer: Uptime, lastAnswer: Uptime)?
    private var sequentialCallers = SequentialCallers()
    private var random: SeededGenerator

    /// How operations reach the leader. `nil` while no leader can be reached.
    package private(set) var route: Route?
    private var lastRoute: Route?
    /// The earliest time at which one of the waiting operations must be sent. All others are then sent with it.
    private var sendBy: Uptime?
    private var lastSend = (time: Uptime.zero, lastCall: 0, calls: 0)
    private var lastCheck = Uptime.zero
    private var nextCheck = Uptime.zero
    /// The log index of the latest revoke whose result this controller has returned to a client.
    private var revokeIndex: UInt64 = 0
    private var isClosed = false
    package private(set) var counts = Counts()

    /// - Parameter seed: determines the random part of delays.
    package init(limits: Limits = Limits(), seed: UInt64) {
        self.limits = limits
        self.claimWindow = AdaptiveWindow(limits.claimWindow)
        self.random = SeededGenerator(seed: seed)
    }

    package var callCount: Int { self.calls.count }

    package func waitingCount(_ rank: OperationClass) -> Int { self.waiting[rank.rawValue].count }

    /// When the caller must call `takeSubmissions` next. `nil` while there are no calls.
    package var deadline: Uptime? {
        guard !self.calls.isEmpty else { return nil }
        let next = min(self.nextCheck, self.retries.min?.time ?? self.nextCheck)
        let canSend = self.waiting.indices.contains {
            self.waiting[$0].count > 0 && self.hasWindow($0)
        }
        return canSend && self.route != nil ? min(next, self.sendBy ?? next) : next
    }

    private func hasWindow(_ rank: Int) -> Bool {
        self.inFlight[rank] < (rank == OperationClass.claim.rawValue ? self.claimWindow.limit : self.limits.window)
    }

    /// Removes and returns the calls whose operations all have an outcome.
    package mutating func takeFinished(now: Uptime) -> [(call: LeaseCall, outcomes: [OperationOutcome])] {
        for call in self.finished {
            if let caller = call.batchedCaller { self.sequentialCallers.end(caller, now: now) }
        }
        return exchange(&self.finished, with: []).map { ($0.request, $0.outcomes) }
    }

    // MARK: New calls

    package mutating func add(_ new: AssessedCall, now: Uptime) {
        self.lastCall += 1
        var call = OpenCall(new, number: self.lastCall, now: now)
        // Decide whether this controller may deny claims from its own copy of the lease state. The copy may lag behind
        // the leader, but it must include every revoke whose result this controller has returned. Otherwise a client
        // could see a lease as held after revoking it.
        let trustsReplica = self.route != nil && new.appliedIndex >= self.revokeIndex
        let wasIdle = call.batchedCaller.map { self.sequentialCallers.isIdle($0, now: now) } ?? true
        let isSequential = call.batchedCaller.map { self.sequentialCallers.begin($0, now: now) } ?? false
        for position in call.entries.indices {
            let rank = call.entries[position].rank.rawValue
            let hasSpace = self.memory[rank].hasSpace(for: call.request.account, capacity: self.limits.bytes)
            self.memory[rank].add(call.entries[position].memory, to: call.request.account)
            if self.isClosed {
                self.settle(position, of: &call, .rejected(Rejection(.stopping)))
            } else if trustsReplica, let grant = new.held[position] {
                self.counts.heldLocally += 1
                self.settle(position, of: &call, .applied(.held(by: grant), index: new.appliedIndex))
            } else if hasSpace {
                let sendBy =
                    isSequential
                    ? .zero : self.sendBy(call.entries[position], timeout: call.timeout, callerWasIdle: wasIdle)
                self.enqueue(position, of: &call, sendBy: sendBy)
            } else {
                self.refuse(position, of: &call)
            }
        }
        self.nextCheck = min(self.nextCheck, max(call.deadline, self.lastCheck + Self.checkInterval.lowerBound))
        self.store(call)
    }

    /// Returns the latest time at which to send an operation. Due renewals (see `Assessment`) and the repeated claims
    /// of waiting candidates are delayed, so that several operations share a message and a log entry.
    ///
    /// The delay counts from the previous message, so an idle controller adds no delay. It depends on the operation:
    ///
    /// - Routine operations are sent ten times a second.
    /// - Renewals that the holder has sent late are sent fifty times a second, if the caller has no other recent calls.
    /// - For late renewals of a busy caller, the delay is proportional to the number of calls in the previous message.
    ///   So a client that has fallen behind can catch up.
    private func sendBy(_ entry: OpenCall.Entry, timeout: Duration, callerWasIdle: Bool) -> Uptime {
        let (remaining, isRoutine): (UInt64, Bool)
        switch entry.assessment.urgency {
        case .immediate, .shared: return .zero
        case .late(let milliseconds): (remaining, isRoutine) = (milliseconds, false)
        case .routine(let milliseconds): (remaining, isRoutine) = (milliseconds, true)
        }
        guard self.waitingCount(entry.rank) < 512 else { return .zero }
        // Base the longest delay on the lease's remaining time, or on the call's time-out if that is shorter. Subtract
        // a second from the remaining time first, because this controller's estimate of global time can be behind.
        let longest = min(.milliseconds(Int64(remaining) - 1_000), timeout) / 8
        let whenBusy =
            min(longest, entry.assessment.isSession ? .seconds(1) : Self.batchInterval) * min(self.lastSend.calls, 50)
            / 50
        // Compute the short delay for a caller without other recent calls. Here the remaining time needs no safety
        // margin for a lagging clock. The delay applies only just after another message, and that message's log entry
        // brings this controller's copy of global time up to date.
        let shortest = min(min(.milliseconds(remaining), timeout) / 16, Self.shortBatchInterval)
        return self.lastSend.time
            + max(whenBusy, callerWasIdle ? shortest : .zero, isRoutine ? min(longest, Self.batchInterval) : .zero)
    }

    private mutating func enqueue(_ position: Int, of call: inout OpenCall, sendBy: Uptime = .zero) {
        self.setPhase(.waiting, position, of: &call)
        let entry = call.entries[position]
        // Within each account, send renewals first, ordered by the expiry of their lease. A renewal that the holder has
        // sent early waits in the low-priority queue for claims, but still goes before the claims there.
        let isRenewal = entry.assessment.operationClass == .extend
        let expiry = isRenewal ? (call.added + (entry.leaseLeft ?? .zero)).approximateSeconds : .infinity
        self.waiting[entry.rank.rawValue].insert(
            call.ticket(position).number,
            account: call.request.account,
            order: expiry
        )
        self.sendBy = min(self.sendBy ?? sendBy, sendBy)
    }

    // MARK: Sending

    /// Sets the route to the leader. Operations that were sent to a former leader or wait for a retry are then sent
    /// again.
    package mutating func setRoute(_ route: Route?) {
        guard exchange(&self.route, with: route) != route, let route else { return }
        let isNewLeader = exchange(&self.lastRoute, with: route)?.leads(to: route) != true
        self.retries = []
        self.claimBacklog = nil
        self.changeAllCalls { outbox, call in
            for position in call.entries.indices {
                // After a change of leader, repeat the operations that were sent to another controller, because that
                // controller may have failed. Operations in this controller's own queue need no repetition, because
                // that queue always returns an outcome.
                let isLost = isNewLeader && call.entries[position].phase == .sent(isLocal: false)
                if isLost { call.entries[position].mayBeInLog = true }
                if isLost || call.entries[position].phase == .paused { outbox.enqueue(position, of: &call) }
            }
        }
    }

    /// Ends overdue calls, and returns the submissions that the caller must now send to the leader, as `route`
    /// describes. `receiver` must pass their outcomes to `receive`.
    ///
    /// - Parameter globalTime: this controller's estimate of global time.
    package mutating func takeSubmissions(replyingTo receiver: ReplyReceiver, globalTime: GlobalTime, now: Uptime)
        -> [Submission]
    {
        if now >= self.nextCheck { self.check(now: now) }
        while let retry = self.retries.min, retry.time <= now {
            self.retries.removeMin()
            self.change(retry.ticket, in: .paused) { $0.enqueue(retry.ticket.position, of: &$1) }
        }
        guard self.route != nil, let sendBy = self.sendBy, sendBy <= now else { return [] }

        var submissions: [Submission] = []
        for rank in self.waiting.indices {
            while self.hasWindow(rank), let ticket = self.waiting[rank].popFirst().map(Ticket.init) {
                self.change(ticket, in: .waiting) { outbox, call in
                    guard outbox.beginAttempt(ticket.position, of: &call, now: now) else { return }
                    submissions.append(
                        call.submission(ticket.position, receiver, globalTime: globalTime, margin: Self.retryWindow)
                    )
                }
            }
        }
        self.lastSend = (now, self.lastCall, self.lastCall - self.lastSend.lastCall)
        if self.waiting.allSatisfy({ $0.count == 0 }) { self.sendBy = nil }
        if self.waitingCount(.claim) == 0 { self.claimBacklog = nil }
        return submissions
    }

    /// Marks an operation as sent. Returns false if the operation got its final outcome instead and must not be sent.
    private mutating func beginAttempt(_ position: Int, of call: inout OpenCall, now: Uptime) -> Bool {
        let entry = call.entries[position]
        self.waiting[entry.rank.rawValue].charge(entry.assessment.bytes, to: call.request.account)
        if call.isCancelled || now >= call.deadline {
            self.end(position, of: &call, because: call.isCancelled ? .abandoned : .tryAgain)
        } else {
            if entry.attempts > 0 { self.counts.retries += 1 }
            call.entries[position].attempts += 1
            self.setPhase(.sent(isLocal: self.route == .here), position, of: &call)
            call.entries[position].sent = now
            if entry.rank == .claim {
                self.claimWindow.recordRequest(inFlight: self.inFlight[entry.rank.rawValue], now: now)
            }
        }
        return call.entries[position].isSent
    }

    // MARK: Outcomes

    package mutating func receive(_ outcomes: [IndexedOutcome], now: Uptime) {
        for answer in outcomes {
            let ticket = Ticket(answer.index)
            self.change(ticket) { $0.receive(answer.outcome, ticket, &$1, now: now) }
        }
    }

    private mutating func receive(_ outcome: OperationOutcome, _ ticket: Ticket, _ call: inout OpenCall, now: Uptime) {
        let (position, entry) = (ticket.position, call.entries[ticket.position])
        guard entry.isSent, ticket == call.ticket(position) else {
            // This outcome belongs to an earlier attempt. Use it only if it contains a result, because a result is
            // valid for all attempts.
            if case .applied(let result, _) = outcome, !call.isTooLate(position, result) {
                self.settle(position, of: &call, outcome)
            }
            return
        }
        if entry.rank == .claim { self.adaptClaimWindow(to: outcome, sent: entry.sent, now: now) }
        switch outcome {
        case .applied(let result, _)
        where call.isTooLate(position, result) && !entry.mayBeInLog && !entry.hasClientNotAfter && entry.attempts <= 6:
            // The operation reached the log after the time limit (`notAfter`) that this controller had chosen, because
            // this controller's copy of the cluster clock was far behind. Clear the limit, so that the next attempt
            // gets a later one. This is safe, because none of the previous attempts can be applied.
            call.request.operations[position].notAfter = .zero
            call.outcomes[position] = .rejected(Rejection(.deadlineExceeded))
        case .unknown:
            call.entries[position].mayBeInLog = true
            call.outcomes[position] = outcome
        case .rejected(let rejection) where [.notLeader, .tryAgain, .stopping].contains(rejection.reason):
            call.outcomes[position] = outcome
        case .applied, .rejected: return self.settle(position, of: &call, outcome)
        }
        self.setPhase(.paused, position, of: &call)
        // All operations of a call get the same delay, so that they are sent together again.
        let delay = Self.backoff.delay(afterFailures: entry.attempts, random: Double(call.number % 16) / 15)
        self.retries.insert(Retry(time: now + delay, ticket: ticket))
    }

    private mutating func adaptClaimWindow(to outcome: OperationOutcome, sent: Uptime, now: Uptime) {
        switch outcome {
        case .applied: self.claimWindow.recordResult(sent: sent, now: now)
        case .rejected(let rejection) where rejection.reason == .overloaded: self.claimWindow.recordOverload()
        case .rejected, .unknown: return
        }
        self.claimBacklog = self.waitingCount(.claim) > 0 ? (self.claimBacklog?.firstAnswer ?? now, now) : nil
    }

    private mutating func refuse(_ position: Int, of call: inout OpenCall) {
        self.counts.rejectedLocally += 1
        // Choose a random retry delay, so that clients do not retry together. For a renewal, limit the delay to a
        // quarter of the lease's remaining time, so that the holder can make several attempts.
        let longest = call.entries[position].assessment.remainingMilliseconds.map { max($0 / 4, 50) } ?? .max
        let delay = min(Self.retryAfterMilliseconds + self.random.next() % (Self.retryAfterMilliseconds / 2), longest)
        // If there is no leader, report `tryAgain` instead of `overloaded`, so that the client tries another
        // controller.
        let rejection = self.route == nil ? Rejection(.tryAgain) : Rejection(.overloaded, retryAfterMilliseconds: delay)
        self.settle(position, of: &call, .rejected(rejection))
    }

    /// Sets the final outcome of an operation, unless it has one.
    private mutating func settle(_ position: Int, of call: inout OpenCall, _ outcome: OperationOutcome) {
        let entry = call.entries[position]
        guard entry.phase != .settled else { return }
        self.setPhase(.settled, position, of: &call)
        self.memory[entry.rank.rawValue].add(-entry.memory, to: call.request.account)
        call.openCount -= 1
        call.outcomes[position] = outcome
        if entry.mayBeInLog, case .rejected(let rejection) = outcome { call.outcomes[position] = .unknown(rejection) }
        if case .applied(.some, let index) = outcome, call.operation(position)?.kind == .revoke {
            self.revokeIndex = max(self.revokeIndex, index)
        }
    }

    private mutating func setPhase(_ phase: OpenCall.Phase, _ position: Int, of call: inout OpenCall) {
        let wasSent = call.entries[position].isSent
        call.entries[position].phase = phase
        guard wasSent != call.entries[position].isSent else { return }
        self.inFlight[call.entries[position].rank.rawValue] += wasSent ? -1 : 1
    }

    // MARK: Ending calls

    /// Ends all calls without waiting for their outcomes. If `reason` is `stopping`, calls that are added later are
    /// rejected too.
    package mutating func endAll(because reason: Rejection.Reason) {
        if reason == .stopping { self.isClosed = true }
        self.changeAllCalls { outbox, call in
            for position in call.entries.indices { outbox.end(position, of: &call, because: reason) }
        }
    }

    /// Stops waiting for an operation's outcome, and reports `reason` to the client. The reason `tryAgain` is special:
    /// the client receives the answer to the latest attempt instead. If the operation has spent most of its time-out
    /// waiting behind other claims, `tryAgain` is replaced by `overloaded`.
    private mutating func end(_ position: Int, of call: inout OpenCall, because reason: Rejection.Reason) {
        let entry = call.entries[position]
        if reason == .tryAgain, self.timeBehindClaims(of: entry, since: call.added) * 2 > call.timeout {
            return self.refuse(position, of: &call)
        }
        if entry.isSent { call.entries[position].mayBeInLog = true }
        self.settle(position, of: &call, reason == .tryAgain ? call.outcomes[position] : .rejected(Rejection(reason)))
    }

    private mutating func check(now: Uptime) {
        var next = now + Self.checkInterval.upperBound
        self.changeAllCalls { outbox, call in
            let hasBegun = call.entries.contains { $0.attempts > 0 } && call.entries.allSatisfy { $0.rank == .claim }
            for position in call.entries.indices where call.entries[position].phase != .settled {
                let entry = call.entries[position]
                let deadline = entry.isSent ? call.deadline + Self.grace : call.deadline
                if call.isCancelled || now >= deadline {
                    outbox.end(position, of: &call, because: call.isCancelled ? .abandoned : .tryAgain)
                } else if outbox.hasWaitedTooLong(entry, since: call.added, hasCallBegun: hasBegun) {
                    outbox.refuse(position, of: &call)
                } else {
                    next = min(next, deadline)
                }
            }
        }
        (self.lastCheck, self.nextCheck) = (now, max(next, now + Self.checkInterval.lowerBound))
        self.sequentialCallers.removeIdle(now: now)
    }

    /// Whether an operation in the queue for claims has waited so long that it must be rejected.
    ///
    /// If `hasCallBegun` is true, a claim may wait until its deadline. Pass true if part of the call was already sent
    /// and the call contains only operations with the priority of claims. In a call with a more urgent operation, a
    /// long wait would delay that operation's answer.
    private func hasWaitedTooLong(_ entry: OpenCall.Entry, since added: Uptime, hasCallBegun: Bool) -> Bool {
        let wait = self.timeBehindClaims(of: entry, since: added)
        // Reject a renewal once it has waited for a quarter of its lease's remaining time. The renewal has the low
        // priority of a claim, because the holder has sent it early. The holder's next attempt is closer to the expiry,
        // so it gets a higher priority.
        if let left = entry.leaseLeft, wait * 4 > left { return true }
        return !hasCallBegun && wait > Self.longestClaimWait + self.claimWindow.roundTrip * 4
    }

    /// How long an operation has waited for space in `claimWindow` while the leader was answering other claims.
    ///
    /// Time in which the leader answers nothing does not count, because the leader may be unreachable. The outbox would
    /// otherwise report an overload, and the client would keep using this controller instead of trying another one.
    private func timeBehindClaims(of entry: OpenCall.Entry, since added: Uptime) -> Duration {
        guard entry.rank == .claim, entry.phase == .waiting, let backlog = self.claimBacklog else { return .zero }
        return backlog.lastAnswer - max(added, backlog.firstAnswer)
    }

    // MARK: Storage

    private mutating func store(_ call: consuming OpenCall) {
        if call.openCount > 0 {
            self.calls[call.number] = call
        } else {
            self.finished.append(call)
        }
    }

    /// Calls `body` with the call that a ticket belongs to. Does nothing if the call has finished, or if the operation
    /// is no longer in `phase`.
    private mutating func change(
        _ ticket: Ticket,
        in phase: OpenCall.Phase? = nil,
        _ body: (inout Self, inout OpenCall) -> Void
    ) {
        guard var call = self.calls.removeValue(forKey: ticket.call) else { return }
        if phase == nil || call.entries[ticket.position].phase == phase { body(&self, &call) }
        self.store(call)
    }

    /// Calls `body` with each call, oldest first. Also releases the memory of finished calls.
    private mutating func changeAllCalls(_ body: (inout Self, inout OpenCall) -> Void) {
        for number in self.calls.keys.sorted() { self.change(Ticket(call: number, attempt: 0, position: 0), body) }
        if self.calls.capacity > 4_096 + 8 * self.calls.count { self.calls = self.calls.filter { _ in true } }
        for rank in self.waiting.indices {
            self.waiting[rank].removeAll { self.calls[Ticket($0).call]?.entries[Ticket($0).position].phase != .waiting }
        }
        assert(self.isConsistent)
    }

    /// Whether the counts of operations in flight, of queued operations and of used memory match the stored calls. For
    /// assertions and tests.
    package var isConsistent: Bool {
        OperationClass.allCases.allSatisfy { rank in
            let open = self.calls.values.flatMap(\.entries).filter { $0.rank == rank && $0.phase != .settled }
            return open.count(where: \.isSent) == self.inFlight[rank.rawValue]
                && self.inFlight[rank.rawValue]
                    <= (rank == .claim ? self.limits.claimWindow.upperBound : self.limits.window)
                && open.count { $0.phase == .waiting } <= self.waitingCount(rank)
                && open.reduce(0) { $0 + $1.memory } == self.memory[rank.rawValue].total
        }
    }
}
