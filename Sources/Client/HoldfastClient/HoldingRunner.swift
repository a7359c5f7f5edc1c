package import Holding
import RPC
import Timing
import Utilities

/// The operations with which one lease is held. `ControllerOperations` sends them to a controller. A controller performs them
/// without a connection, for its plugins.
package protocol HoldingOperations: Sendable {
    func claim(_ request: ClaimRequest, timeout: Duration) async throws -> LeaseResult
    func extend(_ request: ClaimRequest, timeout: Duration) async throws -> LeaseResult
    func revoke(_ request: RevokeRequest, timeout: Duration) async throws -> LeaseResult
    /// Ensures that a claim is not applied after this call has returned. Throws if the cluster has not confirmed this.
    func resolve(_ claim: ClaimRequest, timeout: Duration) async throws
    /// Waits for an event of the lease of `claim`. Returns false if the event has not happened in time.
    ///
    /// - Parameter orRevoking: whether an ordinary revoke or a request for a hand-over also counts as a change.
    func wait(for event: LeaseHolding.Wait, orRevoking: Bool, of claim: ClaimRequest, timeout: Duration) async throws
        -> Bool
    /// Stops using the controller that has received the latest operation.
    func useAnotherController() async
}

extension HoldingOperations {
    /// Claims a lease and extends it until it is released, without log lines and metrics; see `LeaseClient.hold`.
    /// All claims are short, so `resolve` is never called.
    package func hold(
        _ lease: Lease,
        as contender: Contender,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        var terms = contender.terms
        terms.claimsDirectly = false
        return try await HoldingRunner(contender.claim(of: lease), terms, waiting: waiting, self, .none, onWait: onWait)
            .hold()
    }
}

/// Carries out the actions of one `LeaseHolding`: sends its requests, sets its timer, and updates the `HeldLease`.
actor HoldingRunner {
    private let claim: ClaimRequest
    private let terms: HoldingTerms
    private let operations: any HoldingOperations
    private let monitor: ClientMonitor
    private let onWait: @Sendable (WaitReason) -> Void
    /// The times of `holding` are counted from this instant.
    private let start = ContinuousClock.now
    private var holding: LeaseHolding
    private var held: HeldLease?
    private var waitReason: WaitReason?
    /// How many claims in a row have found a holder whose time has passed. Only a pin keeps a lease in that state.
    private var overdueAnswers = 0
    /// Receives the lease or an error. Nil as soon as `hold` has its result.
    private var acquisition: FirstResult<HeldLease>?
    private var timer: Timers.ID?
    private var wait: Task<Void, Never>?
    private var attempts: [Int: Task<Void, Never>] = [:]
    /// The claims without a candidacy whose outcome is unknown, by the number of their attempt.
    private var directClaims: [Int: ClaimRequest] = [:]
    /// The value of `LeaseHolding.Action.end`. Nil before the end.
    private var isFree: Bool?
    /// The calls of `release` that wait for the end.
    private var releases: [FirstResult<Bool>] = []

    init(
        _ claim: ClaimRequest,
        _ terms: HoldingTerms,
        waiting: Duration?,
        _ operations: any HoldingOperations,
        _ monitor: ClientMonitor,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) {
        var claim = claim
        // The holder must not lose its lease to a client that does not wait for it.
        if waiting == .zero { claim.requestsHandover = false }
        self.claim = claim
        self.terms = terms
        self.operations = operations
        self.monitor = monitor
        self.onWait = onWait
        self.holding = LeaseHolding(terms: terms, waiting: waiting, seed: .random(in: .min ... .max), now: .zero)
    }

    /// Waits until the program may use the lease. Call this only once.
    func hold() async throws -> HeldLease {
        try Task.checkCancellation()
        let result = FirstResult<HeldLease>()
        self.acquisition = result
        self.handle(.timer)
        do {
            let held = try await withTaskCancellationHandler {
                try await result.value()
            } onCancel: {
                result.complete(.failure(CancellationError()))
            }
            try Task.checkCancellation()
            return held
        } catch {
            self.held?.end(because: "it was released", isLoss: false)
            guard await !self.release(within: LeaseClient.defaultTimeout) else { throw error }
            let warning = self.monitor.withdrawalFailed(for: self.claim.lease)
            guard var failure = error as? LeaseClientError else { throw error }
            failure.message += "; \(warning)"
            throw failure
        }
    }

    private func release(within limit: Duration) async -> Bool {
        self.acquisition = nil
        self.handle(.release)
        if let isFree = self.isFree { return isFree }
        let result = FirstResult<Bool>()
        self.releases.append(result)
        let timer = sharedTimers.schedule(after: limit) { result.complete(.success(false)) }
        defer { sharedTimers.cancel(timer) }
        return (try? await result.value()) ?? false
    }

    private func handle(_ event: LeaseHolding.Event) {
        guard self.isFree == nil else { return }
        for action in self.holding.handle(event, now: .now - self.start) { self.perform(action) }
        self.timer.take().map(sharedTimers.cancel)
        self.timer = self.holding.deadline.map { deadline in
            sharedTimers.schedule(after: self.start + deadline - .now) { Task { await self.handle(.timer) } }
        }
    }

    private func perform(_ action: LeaseHolding.Action) {
        switch action {
        case .send(let attempt): self.attempts[attempt.number] = Task { await self.send(attempt) }
        case .wait(let event):
            self.wait?.cancel()
            self.wait = Task {
                let hasHappened = try? await self.operations.wait(
                    for: event,
                    orRevoking: self.held?.isRevoked == false,
                    of: self.claim,
                    timeout: .seconds(60)
                )
                if !Task.isCancelled { self.handle(.waitEnded(event, hasHappened: hasHappened ?? false)) }
            }
        case .hold(let token, let safeUntil, let version):
            let status = HeldLease.Status(safeUntil: self.start + safeUntil, sessionVersion: Int64(clamping: version))
            if let held = self.held { return held.extend(until: status.safeUntil, version: status.sessionVersion) }
            let held = HeldLease(self.claim, token: token, status, grace: self.terms.grace, monitor: self.monitor) {
                // Wait less long for the revoke of a lease that is about to expire.
                await self.release(within: min(max($0.safeUntil - .now, .seconds(1)), LeaseClient.defaultTimeout))
            }
            self.held = held
            self.acquisition.take()?.complete(.success(held))
        case .reportRevoking:
            guard let held = self.held, !held.isRevoked else { return }
            held.markRevoked()
            // The revoke has ended the wait, but a forced one can follow.
            self.perform(.wait(.changed(since: max(held.token, UInt64(held.status.sessionVersion)))))
        case .lose(let reason): self.held?.end(because: reason)
        case .giveUp:
            let reason = self.waitReason ?? .unavailable("no controller has answered")
            self.acquisition.take()?.complete(.failure(reason.error(for: self.claim.lease)))
        case .end(let isFree):
            (self.isFree, self.held) = (isFree, nil)
            self.timer.take().map(sharedTimers.cancel)
            self.wait?.cancel()
            for release in exchange(&self.releases, with: []) { release.complete(.success(isFree)) }
            for attempt in self.attempts.values { attempt.cancel() }
        }
    }

    // MARK: Attempts

    private func send(_ attempt: LeaseHolding.Attempt) async {
        defer { self.attempts[attempt.number] = nil }
        if attempt.needsAnotherController { await self.operations.useAnotherController() }
        let answer: LeaseHolding.Answer
        do {
            answer = try await self.answer(to: attempt)
        } catch {
            guard !Task.isCancelled else { return }
            let failure = error as? LeaseClientError
            // If the program already uses the lease, repeat the attempt after any error. For example, the program can
            // replace a wrong token.
            if failure?.isTransient != true { self.acquisition.take()?.complete(.failure(error)) }
            if failure?.code == .closed {
                self.held?.end(because: "the client was closed")
                return self.perform(.end(isFree: false))
            }
            answer = .failed("\(error)", retryAfter: failure?.retryAfter, mayBeApplied: false)
        }
        switch (answer, attempt.request) {
        case (.held(let holder, let token), _):
            self.report(self.overdueAnswers > 1 ? .pinned(to: holder) : .held(by: holder, token: token))
        case (.failed(let reason, _, _), _):
            self.monitor.attemptFailed(for: self.claim.lease, reason)
            self.report(.unavailable(reason))
        case (.granted, .extend): self.monitor.extended(after: .now - self.start - attempt.sent)
        default: break
        }
        if !answer.mayBeAppliedLater { self.directClaims[attempt.number] = nil }
        self.handle(.answered(attempt, answer))
    }

    private func answer(to attempt: LeaseHolding.Attempt) async throws -> LeaseHolding.Answer {
        var request = self.claim
        switch attempt.request {
        case .claim(let duration, let isCandidate):
            (request.duration, request.operation) = (duration, OperationID())
            if !isCandidate {
                (request.priority, request.requestsHandover) = (nil, false)
                self.directClaims[attempt.number] = request
            }
            let result = try await self.operations.claim(request, timeout: attempt.timeout)
            let isOverdue = result.outcome == .held && result.expiresIn == .zero && result.holder != ""
            self.overdueAnswers = isOverdue ? self.overdueAnswers + 1 : 0
            return result.answer
        case .extend(let token):
            (request.token, request.operation, request.mayWait) = (token, .forOneAttempt(), attempt.mayWait)
            return try await self.operations.extend(request, timeout: attempt.timeout).answer
        case .resolve(let number):
            // End the claim's task first, because it may not have sent the claim yet.
            self.attempts[number]?.cancel()
            await self.attempts[number]?.value
            if let claim = self.directClaims[number] {
                try await self.operations.resolve(claim, timeout: attempt.timeout)
            }
            return .notHeld
        case .revoke:
            return try await self.operations.revoke(
                RevokeRequest(
                    request.lease,
                    holder: request.holder,
                    instance: request.instance,
                    operation: .forOneAttempt()
                ),
                timeout: attempt.timeout
            ).answer
        }
    }

    private func report(_ reason: WaitReason) {
        guard self.acquisition != nil, reason != self.waitReason else { return }
        self.waitReason = reason
        self.onWait(reason)
    }
}

extension LeaseResult {
    /// Whether the operation cannot be applied later. The cluster forgets a result only after the operation's time limit.
    var isFinal: Bool { self.outcome != .unknown || self.reason == "forgotten" }

    fileprivate var answer: LeaseHolding.Answer {
        switch (self.outcome, self.reason) {
        case (.applied, _):
            guard let token = self.token, let remaining = self.expiresIn else { return .notHeld }
            return .granted(token: token, remaining: remaining, sessionVersion: UInt64(clamping: self.sessionVersion))
        case (.held, _): return .held(by: self.holder ?? "another holder", token: self.token ?? 0)
        case (.never, "not-held"): return .notHeld
        case (.never, "revoking"): return .revoking
        default: return .failed(self.explanation, retryAfter: self.retryAfter, mayBeApplied: self.outcome == .unknown)
        }
    }
}

/// Sends each operation once, to the controller that the client uses at that time. The methods throw an error only if the
/// operation was not applied, or if their task is cancelled.
struct ControllerOperations: HoldingOperations {
    let client: LeaseClient
    private let latest = Locked<ControllerConnection?>(nil)

    func claim(_ request: ClaimRequest, timeout: Duration) async throws -> LeaseResult {
        try await self.send("Claim", request, timeout)
    }

    func extend(_ request: ClaimRequest, timeout: Duration) async throws -> LeaseResult {
        try await self.send("Extend", request, timeout)
    }

    func revoke(_ request: RevokeRequest, timeout: Duration) async throws -> LeaseResult {
        try await self.send("Revoke", request, timeout)
    }

    func resolve(_ claim: ClaimRequest, timeout: Duration) async throws {
        guard claim.operation.sentLimit != nil else { return }
        let connection = try await self.client.connector.connection()
        self.latest.withLock { $0 = connection }
        let result = try await self.client.resolve([(claim.lease, claim.operation)], timeout: timeout)[0]
        guard result.isFinal else { throw LeaseClientError(.timedOut, result.explanation) }
    }

    private func send(_ method: String, _ request: some LeaseRequest, _ timeout: Duration) async throws -> LeaseResult {
        let connection = try await self.client.connector.connection()
        self.latest.withLock { $0 = connection }
        return try await self.client.attempt(method, request, on: connection, timeout: timeout)
    }

    func wait(for event: LeaseHolding.Wait, orRevoking: Bool, of claim: ClaimRequest, timeout: Duration) async throws
        -> Bool
    {
        let expected =
            switch event {
            case .granted: CheckRequest(claim.lease, holder: claim.holder, instance: claim.instance)
            case .changed(let number): CheckRequest(claim.lease, token: number)
            }
        do { return try await self.client.wait(for: expected, orRevoking: orRevoking, timeout: timeout) } catch let
            error as LeaseClientError where orRevoking && error.code == .notValid
        {
            // Controllers of release 0.5 reject that field.
            return try await self.client.wait(for: expected, timeout: timeout)
        }
    }

    func useAnotherController() async {
        if let connection = self.latest.withLock({ $0.take() }) {
            await self.client.connector.stopUsing(connection)
        }
    }
}
