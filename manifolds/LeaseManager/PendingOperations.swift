import HoldfastResources
import Leases
import Utilities

/// The operations of one call with their outcomes so far, and the rules for retries. This type has no side effects:
/// `next` returns the next step, and `PendingCall` performs it.
///
/// Operations are sent in rounds. A round sends all operations that have no outcome yet to one controller. It ends when
/// that controller has answered all of them. It can end earlier, for example if another controller becomes the leader.
/// If operations must be sent again, the next round begins, sometimes after a wait.
///
/// - An operation is sent again if its outcome is unknown, or if it was rejected for a reason that another attempt can
///   avoid, for example because the controller was not the leader. It keeps its id, so the replicated state applies it
///   only once.
/// - An operation that was rejected because of overload is sent again up to three times, but only if it is not a claim
///   and is the only operation of its client's request. In a bulk call, a retry would delay the outcomes of the other operations.
/// - If an earlier attempt may be in the Raft log, the cluster may still apply the operation. A rejection is then
///   reported as *unknown* (guarantee 3 in docs/guarantees.md).
struct PendingOperations: Sendable {
    private static let overloadRetries = 3
    /// How often an operation can be sent again with a later `notAfter`, because the previous `notAfter` had passed
    /// before the operation could be applied.
    ///
    /// This happens if this controller's replica is far behind the leader. The lease manager computes `notAfter` from
    /// the global time of the replica, so the result is then too early.
    private static let expiryRetries = 6
    /// The maximum number of redirects in a row. In a redirect, a controller rejects operations because another one is
    /// the leader, and the operations are immediately sent to that leader.
    private static let redirects = 3

    /// The progress of one operation, or of the read.
    struct Entry: Sendable {
        /// The round in which the operation was sent, or 0 if it is not in flight.
        var round: UInt32 = 0
        /// Whether the operation has its final outcome.
        var isSettled = false
        /// Whether the client has chosen the `notAfter` of the operation. The lease manager never changes it in this
        /// case, because the client may have sent the same operation before. Also true for reads, which have no
        /// `notAfter`.
        var hasClientNotAfter = true
        /// Whether an earlier attempt may be in the Raft log, so that the cluster may still apply the operation.
        var mayBeInLog = false
        var overloads: UInt8 = 0
        var expiries: UInt8 = 0
        /// `nil` for the read.
        var kind: OperationKind?

        var isClaim: Bool { self.kind == .claim }
    }

    /// What a finished call returns. A read has an outcome, but no operation.
    struct Results: Sendable {
        var operations: [LeaseOperation]
        var outcomes: [OperationOutcome]
        /// What the statistics count for each operation.
        var counted: [(kind: OperationKind, outcome: LeaseStatistics.Outcome)] = []
        var retries: Int
        /// The index of the last log entry that contains a revoke of this call, or 0.
        var revokeIndex: UInt64 = 0
    }

    enum Phase: Sendable, Hashable {
        /// The next step is not chosen yet. The thread that has set this phase must call `next` once.
        case deciding
        /// The operations of the current round were sent, and `missing` of them have no response yet.
        case sent(missing: Int, by: Route)
        /// The call waits before it sends operations. If `orChange` is true, a change of the leader or the lease
        /// transport ends the wait early.
        case waiting(orChange: Bool)
        case finished
    }

    /// The next step, which `PendingCall` performs.
    enum Step: Sendable, Hashable {
        /// Send the operations of the current round.
        case send(Route)
        /// Wait until the given time. If `orChange` is true, a change of the leader or the transport ends the wait
        /// earlier.
        case wait(until: Uptime, orChange: Bool)
        /// Every operation has an outcome.
        case finish
    }

    /// A summary of the rejections in the current round. From it, `next` decides when to send the operations again, and
    /// to which controller.
    private struct RoundRejections: Sendable {
        var retryAfter: Duration?
        var isOnlyOverload = true
        var leader: Leader?
    }

    let deadline: Uptime
    /// Whether this call combines several client requests with one operation each; see `LeaseService.performTogether`.
    var isCombined = false
    /// The lease manager adds this time to the global time of the local replica when it chooses a `notAfter`. In
    /// milliseconds.
    private let notAfterMargin: UInt64
    /// The operations to send. Empty for a linearizable read. If the client has not chosen a `notAfter`, it is zero until the lease
    /// manager chooses one.
    private(set) var operations: [LeaseOperation]
    /// One element for each operation, or one for the read.
    private(set) var entries: [Entry]
    /// The outcome for each entry. It has no meaning until the entry is settled.
    private(set) var outcomes: [OperationOutcome]
    /// The latest rejection of each operation that may be sent again, by its index.
    private var lastRejections: [Int: Rejection] = [:]
    private(set) var phase = Phase.deciding
    /// Identifies the current round or wait. Each new round or wait increases this number. So outcomes of an earlier
    /// round and timers of an earlier wait can be recognized.
    private(set) var round: UInt32 = 0
    /// The `RoutingState.generation` that was current when the latest step was chosen. If it is larger now, the leader
    /// or the lease transport may have changed since then.
    private(set) var generation: UInt64 = 0
    /// The number of retries, added up over all operations.
    private(set) var retries = 0
    /// The number of operations without an outcome.
    private var openCount: Int
    private var redirectsLeft = Self.redirects
    private var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
    private(set) var lastRoute: Route?
    private var roundRejections: RoundRejections?

    /// Creates the state of a new call. If there are no operations, the call is a linearizable read.
    init(_ operations: [LeaseOperation], deadline: Uptime, notAfterMargin: Duration) {
        self.deadline = deadline
        self.notAfterMargin = min(
            UInt64(max(notAfterMargin.wholeMilliseconds, 0)),
            LeaseLimits.notAfterHorizonMilliseconds
        )
        self.operations = operations
        self.entries =
            operations.isEmpty
            ? [Entry()]
            : operations.indices.map {
                Entry(hasClientNotAfter: operations[$0].notAfter != .zero, kind: operations[$0].kind)
            }
        self.outcomes = Array(repeating: .unknown(Rejection(.tryAgain)), count: self.entries.count)
        self.openCount = self.entries.count
    }

    /// Whether any operation is for a lease of the controllers themselves.
    var isSingularController: Bool { self.operations.indices.contains { self.operations[$0].isSingularController } }

    /// Whether this is a bulk call that only extends leases, none of which is a session or belongs to the controllers.
    var isBulkOfOrdinaryExtensions: Bool {
        self.operations.count >= Submission.smallestBulk && self.operations[...].areOrdinaryExtensions
    }

    var isSettled: Bool { self.openCount == 0 }

    /// Ends the call if every operation has an outcome, and returns whether that is so.
    mutating func finishIfSettled() -> Bool {
        if self.isSettled { self.phase = .finished }
        return self.isSettled
    }

    /// Chooses the next step. Call this at the beginning, after each round and after each wait.
    mutating func next(now: Uptime, routing: RoutingState) -> Step {
        self.generation = routing.generation
        if !self.isSettled, now >= self.deadline { self.close(.tryAgain) }
        if self.finishIfSettled() { return .finish }
        var redirect: Route?
        if let end = self.roundRejections {
            self.roundRejections = nil
            if let leader = end.leader, let controller = routing.controller, leader.id != controller,
                self.redirectsLeft > 0, self.lastRoute?.leads(to: .to(leader)) != true
            {
                self.redirectsLeft -= 1
                redirect = .to(leader)
            } else if let retryAfter = end.retryAfter, end.isOnlyOverload {
                // A new leader would probably be overloaded too. So wait for the whole time, even if the leader
                // changes.
                return self.wait(until: now + retryAfter, orChange: false)
            } else {
                self.redirectsLeft = Self.redirects
                return self.wait(until: now + self.backoff.next(random: self.jitter), orChange: true)
            }
        }
        guard let route = redirect ?? routing.route, self.chooseNotAfter(routing.globalTime) else {
            return self.wait(until: self.deadline, orChange: true)
        }
        self.beginRound(by: route)
        return .send(route)
    }

    /// Sets the `notAfter` of all operations that have none. Returns false if this is impossible, because the global
    /// time is unknown.
    private mutating func chooseNotAfter(_ globalTime: GlobalTime?) -> Bool {
        let notAfter = globalTime?.advanced(byMilliseconds: self.notAfterMargin)
        for index in self.operations.indices where self.operations[index].notAfter == .zero {
            guard let notAfter else { return false }
            self.operations[index].notAfter = notAfter
        }
        return true
    }

    private mutating func beginRound(by route: Route) {
        self.round += 1
        self.lastRoute = route
        self.roundRejections = RoundRejections()
        self.phase = .sent(missing: self.openCount, by: route)
        for index in self.entries.indices where !self.entries[index].isSettled {
            if self.entries[index].mayBeInLog || self.lastRejections[index] != nil { self.retries += 1 }
            self.entries[index].round = self.round
        }
    }

    private mutating func wait(until instant: Uptime, orChange: Bool) -> Step {
        self.round += 1
        self.phase = .waiting(orChange: orChange)
        return .wait(until: min(instant, self.deadline), orChange: orChange)
    }

    /// Records several outcomes; see `receive(_:for:round:mayRetry:)`.
    ///
    /// `@inline(never)` avoids reference counting in each iteration of the loop.
    @inline(never)
    mutating func receive(_ outcomes: [IndexedOutcome], round: UInt32, mayRetry: (LeaseOperation?, Duration) -> Bool)
        -> Bool
    {
        outcomes.reduce(false) { self.receive($1.outcome, for: $1.index, round: round, mayRetry: mayRetry) || $0 }
    }

    /// Records the outcome of an operation that was sent in `round`. Returns true if `next` must be called now.
    ///
    /// If this round is already over, the outcome is ignored unless the operation was applied.
    ///
    /// - Parameter mayRetry: returns whether an operation that was rejected because of overload may be sent again after
    ///   the given delay.
    mutating func receive(
        _ outcome: OperationOutcome,
        for index: Int,
        round: UInt32,
        mayRetry: (LeaseOperation?, Duration) -> Bool = { _, _ in true }
    ) -> Bool {
        guard self.phase != .finished, self.entries.indices.contains(index) else { return false }
        guard case .sent(let missing, let route) = self.phase, self.round == round, self.entries[index].round == round
        else {
            guard case .applied(let result, _) = outcome, result != .expired else { return false }
            self.settle(index, outcome)
            guard self.isSettled else { return false }
            self.phase = .deciding
            return true
        }
        self.entries[index].round = 0
        self.phase = .sent(missing: missing - 1, by: route)
        if !self.entries[index].isSettled { self.receive(outcome, for: index, mayRetry: mayRetry) }
        guard missing == 1 || self.isSettled else { return false }
        self.phase = .deciding
        return true
    }

    private mutating func receive(
        _ outcome: OperationOutcome,
        for index: Int,
        mayRetry: (LeaseOperation?, Duration) -> Bool
    ) {
        switch outcome {
        case .unknown(let rejection):
            self.entries[index].mayBeInLog = true
            self.keepOpen(index, rejection)
        case .applied(.expired, _)
        where !self.entries[index].mayBeInLog && !self.entries[index].hasClientNotAfter
            && self.entries[index].expiries < Self.expiryRetries:
            // The `notAfter` has passed. No earlier attempt can be in the log, so it is safe to send the operation
            // again with a later `notAfter`.
            self.entries[index].expiries += 1
            self.operations[index].notAfter = .zero
            self.keepOpen(index, Rejection(.deadlineExceeded))
        case .applied:
            self.settle(index, outcome)
        case .rejected(let rejection):
            switch rejection.reason {
            case .notLeader, .tryAgain, .stopping:
                self.keepOpen(index, rejection)
            case .deadlineExceeded, .abandoned:
                self.settle(index, rejection)
            case .overloaded:
                let delay = Duration.milliseconds(Int64(min(rejection.retryAfterMilliseconds ?? 250, 60_000)))
                guard self.entries.count == 1 || self.isCombined, !self.entries[index].isClaim,
                    self.entries[index].overloads < Self.overloadRetries,
                    mayRetry(self.operations.isEmpty ? nil : self.operations[index], delay)
                else { return self.settle(index, rejection) }
                self.entries[index].overloads += 1
                self.lastRejections[index] = rejection
                let shortest = min(self.roundRejections?.retryAfter ?? delay, delay)
                self.roundRejections?.retryAfter = shortest
            }
        }
    }

    private mutating func keepOpen(_ index: Int, _ rejection: Rejection) {
        self.lastRejections[index] = rejection
        if let leader = rejection.leader { self.roundRejections?.leader = leader }
        self.roundRejections?.isOnlyOverload = false
    }

    /// Handles a change of Raft's status or the lease transport. Returns true if `next` must be called now.
    ///
    /// If operations were sent to another controller that is no longer the leader, their outcomes may never arrive. So
    /// they are sent again. While no leader is known, they are not sent again, because the leader may not have changed.
    mutating func routingChanged(_ routing: RoutingState) -> Bool {
        guard routing.generation > self.generation else { return false }
        switch self.phase {
        case .deciding, .finished, .sent(_, .here): return false
        case .waiting(let orChange):
            guard orChange else { return false }
        case .sent(_, by: let route):
            guard routing.route?.leads(to: route) == false else { return false }
            for index in self.entries.indices where self.entries[index].round == self.round {
                self.entries[index].round = 0
                guard !self.entries[index].isSettled else { continue }
                self.entries[index].mayBeInLog = true
                self.lastRejections[index] = nil
            }
            self.roundRejections = nil
        }
        self.phase = .deciding
        return true
    }

    /// Whether the call is still in the wait that has the number `round`.
    func isWaiting(inRound round: UInt32) -> Bool {
        if case .waiting = self.phase { self.round == round } else { false }
    }

    /// Ends the wait that has the number `round`, because its time has passed. Returns true if `next` must be called
    /// now, and false if the wait had already ended.
    mutating func waitElapsed(inRound round: UInt32) -> Bool {
        guard self.isWaiting(inRound: round) else { return false }
        self.phase = .deciding
        return true
    }

    /// Ends the call. Each operation without an outcome gets the outcome *unknown* if it may be in the Raft log, and
    /// otherwise *rejected*.
    ///
    /// The outcome contains the latest rejection of the operation. If there is none, or if `reason` is `stopping` or
    /// `abandoned`, the outcome contains `reason` instead.
    mutating func close(_ reason: Rejection.Reason, retryAfter milliseconds: UInt64? = nil) {
        let isFinal = reason == .stopping || reason == .abandoned
        let retryAfter = reason == .overloaded ? milliseconds ?? OpenCalls.retryAfterMilliseconds : nil
        for index in self.entries.indices where !self.entries[index].isSettled {
            // If the operation is in flight, the leader may already have added it to the log.
            if case .sent = self.phase, self.entries[index].round == self.round {
                self.entries[index].mayBeInLog = true
            }
            let earlier = isFinal ? nil : self.lastRejections[index]
            self.settle(index, earlier ?? Rejection(reason, retryAfterMilliseconds: retryAfter))
        }
        self.phase = .finished
    }

    /// Removes and returns the operations and their outcomes. Call this when the call has finished.
    ///
    /// This frees memory early, because other workers keep a reference to the call until they have sent all outcomes.
    mutating func takeResults() -> Results {
        var results = Results(
            operations: exchange(&self.operations, with: []),
            outcomes: exchange(&self.outcomes, with: []),
            retries: self.retries
        )
        results.counted.reserveCapacity(results.operations.count)
        for index in self.entries.indices {
            guard let kind = self.entries[index].kind else { continue }
            results.counted.append((kind, .init(results.outcomes[index], of: kind)))
            if kind == .revoke, case .applied(_, let logIndex) = results.outcomes[index] {
                results.revokeIndex = max(results.revokeIndex, logIndex)
            }
        }
        self.entries = []
        return results
    }

    private mutating func settle(_ index: Int, _ rejection: Rejection) {
        self.settle(index, self.entries[index].mayBeInLog ? .unknown(rejection) : .rejected(rejection))
    }

    /// Sets the final outcome of an operation. Does nothing if the operation already has one.
    private mutating func settle(_ index: Int, _ outcome: OperationOutcome) {
        guard !self.entries[index].isSettled else { return }
        self.entries[index].isSettled = true
        self.outcomes[index] = outcome
        self.openCount -= 1
    }

    /// A number in 0...1 that varies the delays before retries, so that not all calls retry at the same time.
    private var jitter: Double {
        let id = self.operations.first?.id.low ?? 0
        // Mix all bits of the id, because its lowest byte is often 0.
        return Double(((id &+ UInt64(self.round)) &* 0x9E37_79B9_7F4A_7C15) >> 54) / 1_024
    }
}
