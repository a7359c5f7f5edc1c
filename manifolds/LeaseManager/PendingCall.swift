import DependencyEngine
import HoldfastResources
import Leases
import Utilities

/// One call to the lease manager, from the first attempt until every operation has an outcome. Thread-safe.
///
/// A call has no task of its own. It continues when something happens, for example when an outcome arrives, a timer
/// fires or the leader changes. The thread that reports this to the call also runs its next step.
final class PendingCall: Sendable {
    private struct State: Sendable {
        var pending: PendingOperations
        var timer: Timers.ID?
    }

    /// What the call does next. This is chosen while the lock is held, and performed after the lock is released.
    private enum Effect: Sendable {
        case send([Submission], Route)
        case wait(until: Uptime, orChange: Bool, round: UInt32)
        case finish(PendingOperations.Results, timer: Timers.ID?)
    }

    private let manager: LeaseManagerWorker
    private let cancellation: CancellationToken?
    let deadline: Uptime
    /// The call is rejected if this many others are open.
    private let limit: Int
    /// Whether `LeaseStatistics.calls` includes this call. False for calls that the lease manager itself creates, to
    /// ask the leader for a read index.
    let isCounted: Bool
    /// The number of claims that `ClaimWindow` counts.
    let bulkClaims: Int
    /// The number of operations if `ExtensionWindow` applies to this call, and otherwise 0.
    let bulkExtensions: Int
    private let progress: (@Sendable ([LeaseOperation], [OperationOutcome?]) -> Void)?
    private let completion: @Sendable ([LeaseOperation], [OperationOutcome]) -> Void
    private let state: Locked<State>

    /// Creates a call. Its operations are sent when `start` is called.
    ///
    /// - Parameter completion: called exactly once, when every operation has an outcome, without holding a lock.
    init(
        _ pending: PendingOperations,
        manager: LeaseManagerWorker,
        cancellation: CancellationToken?,
        isCounted: Bool = true,
        progress: (@Sendable ([LeaseOperation], [OperationOutcome?]) -> Void)? = nil,
        completion: @escaping @Sendable ([LeaseOperation], [OperationOutcome]) -> Void
    ) {
        self.manager = manager
        self.cancellation = cancellation
        self.deadline = pending.deadline
        self.limit = OpenCalls.limit(for: pending)
        self.isCounted = isCounted
        let claims = pending.entries.allSatisfy(\.isClaim) ? pending.entries.count : 0
        self.bulkClaims = claims >= ClaimWindow.bulkClaims && !pending.isSingularController ? claims : 0
        self.bulkExtensions = pending.isBulkOfOrdinaryExtensions ? pending.operations.count : 0
        self.progress = progress
        self.completion = completion
        self.state = .init(State(pending: pending))
    }

    var isCancelled: Bool { self.cancellation?.isCancelled ?? false }

    /// Empty after the call has finished.
    var operations: [LeaseOperation] { self.state.withLock { $0.pending.operations } }

    /// Registers the call and sends its operations. Call this once.
    func start() { if self.register() { self.proceed() } }

    /// Starts several calls of one lease manager, and sends their operations together.
    static func start(_ calls: [PendingCall]) {
        guard calls.count > 1 else { return calls.first?.start() ?? () }
        var outgoing: [(route: Route, submissions: [Submission])] = []
        for call in calls where call.register() {
            switch call.nextStep() {
            case .send(let submissions, let route):
                if outgoing.last?.route != route { outgoing.append((route, [])) }
                outgoing[outgoing.count - 1].submissions += submissions
            case let effect?: call.perform(effect)
            case nil: break
            }
        }
        for (route, submissions) in outgoing { calls[0].manager.send(submissions, by: route) }
        guard outgoing.contains(where: { $0.route != .here }) else { return }
        for call in calls { call.checkForMissedChange() }
    }

    /// Adds the call to the open calls. If that is not possible, ends the call and returns false.
    func register() -> Bool {
        switch self.manager.calls.add(self, limit: self.limit) {
        case .accepted: return true
        case .closed: self.finish(.stopping)
        case .full: self.finish(.overloaded)
        case .tooManyClaims: self.finish(.overloaded, retryAfter: .random(in: ClaimWindow.retryAfterMilliseconds))
        }
        return false
    }

    /// Call this when Raft's status or the lease transport has changed. If the operations were sent to a former leader
    /// or are waiting for a leader, sends them to the new leader.
    func routingChanged() {
        let routing = self.manager.routing.state().state
        if self.state.withLock({ $0.pending.routingChanged(routing) }) { self.proceed() }
    }

    /// Ends the call if the client has disconnected, or if outcomes are still missing 100 ms after the deadline
    /// (`LeaseManagerWorker.grace`). Otherwise, reports the outcomes so far to `LeaseCall.progress`.
    func checkOverdue(now: Uptime) {
        if self.isCancelled { return self.finish(.abandoned) }
        if now >= self.deadline + LeaseManagerWorker.grace { return self.finish(.tryAgain) }
        guard let progress = self.progress else { return }
        let pending = self.state.withLock { $0.pending }
        progress(pending.operations, zip(pending.entries, pending.outcomes).map { $0.isSettled ? $1 : nil })
    }

    /// Ends the call immediately. Operations that have no outcome yet are reported as rejected, or as unknown if they
    /// may be in the Raft log.
    func finish(_ reason: Rejection.Reason, retryAfter milliseconds: UInt64? = nil) {
        let effect = self.state.withLock { state -> Effect? in
            guard state.pending.phase != .finished else { return nil }
            state.pending.close(reason, retryAfter: milliseconds)
            return Self.finish(&state)
        }
        if let effect { self.perform(effect) }
    }

    fileprivate func receive(_ outcomes: [IndexedOutcome], round: UInt32) {
        var isRoundOver = false
        let finish = self.state.withLock { state -> Effect? in
            let route = state.pending.lastRoute
            isRoundOver = state.pending.receive(outcomes, round: round) {
                self.manager.mayRetry($0, after: $1, by: route, deadline: self.deadline, now: self.manager.now)
            }
            // Usually, all operations have an outcome now. The call then needs neither the time nor the route to finish.
            return isRoundOver && state.pending.finishIfSettled() ? Self.finish(&state) : nil
        }
        if let finish { self.perform(finish) } else if isRoundOver { self.proceed() }
    }

    // MARK: Steps

    /// Performs the next step. After `register` has returned true, the caller must call this once.
    func proceed() { if let effect = self.nextStep() { self.perform(effect) } }

    /// Chooses the next step: send operations, wait, or finish the call.
    ///
    /// If this controller can determine all outcomes itself, nothing has to be sent. The loop then immediately chooses
    /// the next step.
    private func nextStep() -> Effect? {
        guard !self.isCancelled else {
            self.finish(.abandoned)
            return nil
        }
        while true {
            let now = self.manager.now
            let (routing, raft) = self.manager.routing.state()
            var isDecidedHere = false
            let effect = self.state.withLock { state -> Effect? in
                // In any other phase, another thread has already chosen the next step.
                guard state.pending.phase == .deciding else { return nil }
                switch state.pending.next(now: now, routing: routing) {
                case .send(let route):
                    isDecidedHere = self.manager.decideLocally(&state.pending, by: route, raft: raft, now: now)
                    return isDecidedHere ? nil : .send(self.submissions(state.pending), route)
                case .wait(let instant, let orChange):
                    return .wait(until: instant, orChange: orChange, round: state.pending.round)
                case .finish:
                    return Self.finish(&state)
                }
            }
            if !isDecidedHere { return effect }
        }
    }

    private static func finish(_ state: inout State) -> Effect {
        .finish(state.pending.takeResults(), timer: state.timer)
    }

    /// Returns submissions for the operations that are sent in the current round; see `PendingOperations`.
    private func submissions(_ pending: PendingOperations) -> [Submission] {
        let round = Round(self, number: pending.round)
        func submissions(_ operations: ArraySlice<LeaseOperation>) -> [Submission] {
            let address = ReplyAddress(round, index: operations.startIndex)
            return Submission.submissions(for: operations, deadline: self.deadline, address: address)
        }
        if pending.entries.allSatisfy({ $0.round == round.number }) { return submissions(pending.operations[...]) }
        return pending.operations.indices.filter { pending.entries[$0].round == round.number }
            .flatMap { submissions(pending.operations[$0...$0]) }
    }

    private func perform(_ effect: Effect) {
        switch effect {
        case .send(let submissions, let route):
            self.manager.send(submissions, by: route)
            if route != .here { self.checkForMissedChange() }
        case .wait(let instant, let orChange, let round):
            let timer = self.manager.timers.schedule(at: instant) {
                if self.state.withLock({ $0.pending.waitElapsed(inRound: round) }) { self.proceed() }
            }
            // If the wait has already ended, the new timer is not needed, so cancel it. Otherwise, cancel the timer of
            // the previous wait.
            let unneeded = self.state.withLock { state -> Timers.ID? in
                guard state.pending.isWaiting(inRound: round) else { return timer }
                defer { state.timer = timer }
                return state.timer
            }
            if let unneeded { self.manager.timers.cancel(unneeded) }
            if orChange { self.checkForMissedChange() }
        case .finish(let results, let timer):
            if let timer { self.manager.timers.cancel(timer) }
            self.manager.calls.remove(self, results)
            if self.bulkExtensions > 0 { self.manager.scheduleWaitingExtensions() }
            self.completion(results.operations, results.outcomes)
        }
    }

    /// Handles a change of the leader or the lease transport that this call has missed. A call can miss a change
    /// because it ignores `routingChanged` while it chooses its next step.
    private func checkForMissedChange() {
        let generation = self.state.withLock { $0.pending.generation }
        if self.manager.routing.generation != generation { self.routingChanged() }
    }
}

/// Receives the outcomes of the operations that a call has sent in one round; see `PendingOperations`.
private final class Round: ReplyReceiver {
    private let call: PendingCall
    let number: UInt32

    init(_ call: PendingCall, number: UInt32) {
        self.call = call
        self.number = number
    }

    var isCancelled: Bool { self.call.isCancelled }
    /// The caller of the lease manager receives the operations, and can take the holders from them.
    var needsHolders: Bool { false }

    func receive(_ outcomes: [IndexedOutcome]) { self.call.receive(outcomes, round: self.number) }
}
