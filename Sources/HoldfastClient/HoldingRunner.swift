import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import NIOCore

/// Runs a `LeaseHolding`, the state machine that claims, extends and releases one lease. The runner sends the state
/// machine's requests, sets its timer, and updates the `HeldLease`.
///
/// The actor runs on the client's event loop. It starts tasks only to connect, to resolve claims and to wait for events
/// of the lease.
actor HoldingRunner {
    private let claim: ClaimRequest
    private let terms: HoldingTerms
    private let operations: any HoldingOperations
    private let context: HoldingContext
    private let executor: any SerialExecutor
    /// Reports why the claim waits. The runner drops this closure once the lease is held, because the closure could
    /// otherwise form a reference cycle with the owner of the `HeldLease`.
    private var onWait: (@Sendable (WaitReason) -> Void)?
    private let onResult: (@Sendable (LeaseResult) -> Void)?
    private var start: ContinuousClock.Instant { self.context.start }
    private var holding: LeaseHolding
    private var held: HeldLease?
    private var waitReason: WaitReason?
    /// The error of the latest attempt, if only a new configuration can fix it.
    private var logInError: LeaseClientError?
    /// Whether the latest claim failed because the lease is pinned. The other holder's time has run out, but the pin
    /// keeps the lease from expiring.
    private var isKeptByPin = false
    /// Delivers the lease or an error to the caller of `hold`. Nil once that result has been delivered.
    private var acquisition: FirstResult<HeldLease>?
    private var timer: (id: TimerID, deadline: Uptime)?
    private var wait: Task<Void, Never>?
    /// The tasks of the attempts that wait for a connection, or that find out the outcome of an earlier claim. The key
    /// is the number of the attempt.
    private var attempts: [Int: Task<Void, Never>] = [:]
    /// The direct claims whose outcome is unknown, keyed by the number of the attempt. A direct claim does not join the
    /// queue of candidates if the lease is held.
    private var directClaims: [Int: ClaimRequest] = [:]
    /// Whether the cluster has confirmed that this client no longer holds the lease. Nil until the runner has ended
    /// (`LeaseHolding.Action.end`).
    private var isFree: Bool?
    /// The calls of `release` that wait for the revoke, each with the time at which it stops waiting.
    private var releases: [(result: FirstResult<Bool>, limit: Uptime)] = []

    /// - Parameter onResult: receives the result of each operation until `hold` has the lease or gives up.
    init(
        _ claim: ClaimRequest,
        _ terms: HoldingTerms,
        waiting: Duration?,
        _ operations: any HoldingOperations,
        _ context: HoldingContext,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in },
        onResult: (@Sendable (LeaseResult) -> Void)? = nil
    ) {
        var claim = claim
        // A hand-over forces the current holder to give up the lease. Do not request one if this client will not wait
        // for the lease, because the holder would lose the lease for nothing.
        if waiting == .zero { claim.requestsHandover = false }
        self.claim = claim
        self.terms = terms
        self.operations = operations
        self.context = context
        self.executor = context.loop.eventLoop.executor
        self.onWait = onWait
        self.onResult = onResult
        self.holding = LeaseHolding(
            terms: terms,
            waiting: waiting,
            // Use the operation's id as the seed, because it is already random, and reading it needs no system call.
            seed: UInt64(truncatingIfNeeded: claim.operation.hashValue),
            now: .now - context.start
        )
    }

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.executor.asUnownedSerialExecutor() }

    private nonisolated func enqueue(_ body: @escaping @Sendable (isolated HoldingRunner) -> Void) {
        self.context.loop.eventLoop.execute { self.assumeIsolated(body) }
    }

    /// Waits until the program may use the lease. Call this only once.
    nonisolated func hold() async throws -> HeldLease {
        try Task.checkCancellation()
        let result = FirstResult<HeldLease>()
        self.enqueue {
            $0.acquisition = result
            $0.handle(.timer)
        }
        do {
            let held = try await result.valueUnlessCancelled()
            try Task.checkCancellation()
            return held
        } catch {
            guard await !self.release(within: LeaseClient.defaultTimeout) else { throw error }
            let warning = self.context.monitor.withdrawalFailed(for: self.claim.lease)
            guard var failure = error as? LeaseClientError else { throw error }
            failure.mayBeGranted = true
            failure.message += "; \(warning)"
            throw failure
        }
    }

    private nonisolated func release(within limit: Duration) async -> Bool {
        let result = FirstResult<Bool>()
        self.enqueue { runner in
            if let isFree = runner.isFree {
                result.complete(.success(isFree))
                return
            }
            runner.held?.end(because: "it was released", isLoss: false)
            runner.acquisition = nil
            runner.releases.append((result, .now - runner.start + limit))
            runner.handle(.release)
        }
        return (try? await result.value()) ?? false
    }

    private func handle(_ event: LeaseHolding.Event) {
        guard self.isFree == nil else { return }
        let now = ContinuousClock.now - self.start
        let latency = self.context.latency.withLock { $0 }
        (self.holding.latency, self.holding.lastResult) = (latency.usual(now: now), latency.lastResult)
        let isContender = self.held == nil
        self.holding.mayClaim = isContender && self.context.claims.withLock { $0.mayClaim(self) }
        for action in self.holding.handle(event, now: now) { self.perform(action) }
        if isContender { self.setDemand(self.holding.claimDemand) }
        for release in self.releases where release.limit <= now { release.result.complete(.success(false)) }
        self.releases.removeAll { $0.limit <= now }
        guard let deadline = self.holding.deadline else { return }
        self.setTimer(to: self.releases.reduce(deadline) { min($0, $1.limit) }, now: now)
    }

    private func setDemand(_ demand: ClaimDemand) {
        let now = ContinuousClock.now - self.start
        for next in self.context.claims.withLock({ $0.update(self, demand, now: now) }) {
            self.context.loop.run(isHolder: false) { next.assumeIsolated { $0.handle(.timer) } }
        }
    }

    /// Sets the timer, unless it is already set for an earlier time. Firing early is harmless, because `handle` then
    /// sets the timer again.
    private func setTimer(to deadline: Uptime, now: Uptime) {
        if let timer = self.timer, timer.deadline <= deadline { return }
        self.cancelTimer()
        let id = self.context.loop.schedule(after: deadline - now) {
            self.enqueue { runner in
                runner.cancelTimer()
                runner.inTurn { $0.handle(.timer) }
            }
        }
        self.timer = (id, deadline)
    }

    private func inTurn(_ step: @escaping @Sendable (isolated HoldingRunner) -> Void) {
        self.context.loop.run(isHolder: self.held != nil) { self.assumeIsolated(step) }
    }

    private func cancelTimer() { if let timer = self.timer.take() { self.context.loop.cancel(timer.id) } }

    private func perform(_ action: LeaseHolding.Action) {
        switch action {
        case .send(let attempt): self.send(attempt)
        case .wait(let event):
            var request = WaitRequest(event: event, claim: self.claim, orRevoking: self.held?.isRevoked == false)
            // Limit the wait for a grant to 10 s. Most clients soon cancel this wait and begin another kind (see
            // `LeaseHolding`), and the controller keeps a cancelled wait in memory until it times out.
            if event == .granted { request.timeout = .seconds(10) }
            if event != .granted, self.held == nil { request.longestSilence = self.terms.longestSilence }
            self.wait?.cancel()
            self.wait = self.context.loop.start { [request] in await self.wait(for: request) }
        case .hold(let token, let safeUntil, let version):
            let status = HeldLease.Status(safeUntil: self.start + safeUntil, sessionVersion: Int64(clamping: version))
            if let held = self.held { return held.extend(until: status.safeUntil, version: status.sessionVersion) }
            let held = HeldLease(
                self.claim,
                token: token,
                status,
                grace: self.terms.grace,
                context: self.context,
                stopExtending: { self.enqueue { if $0.isFree == nil { $0.perform(.end(isFree: false)) } } },
                revoke: { _, limit in await self.release(within: limit) }
            )
            self.held = held
            self.onWait = nil
            self.acquisition.take()?.complete(.success(held))
        case .reportRevoking:
            guard let held = self.held, !held.isRevoked else { return }
            held.markRevoked()
            // An operator or a candidate has requested the lease, which has ended the call that waited for changes of
            // the lease. Start a new call, to notice if the lease is revoked by force later.
            self.perform(.wait(.changed(since: max(held.token, UInt64(held.status.sessionVersion)))))
        case .lose(let reason): self.held?.end(because: reason)
        case .giveUp:
            let problem =
                self.holding.hasClaimed
                ? "no controller has answered" : "too many earlier claims of this client are in progress"
            let reason = self.waitReason ?? .unavailable(problem)
            self.acquisition.take()?.complete(.failure(self.logInError ?? reason.error(for: self.claim.lease)))
        case .end(let isFree):
            (self.isFree, self.held) = (isFree, nil)
            self.cancelTimer()
            self.wait?.cancel()
            for release in exchange(&self.releases, with: []) { release.result.complete(.success(isFree)) }
            for attempt in self.attempts.values { attempt.cancel() }
        }
    }

    private func wait(for request: WaitRequest) async {
        let hasHappened = try? await self.operations.wait(for: request)
        guard !Task.isCancelled else { return }
        guard hasHappened != true else { return self.handle(.waitEnded(request.event, hasHappened: true)) }
        // The wait has failed or timed out. Queue the next step instead of running it at once. When a connection fails,
        // the waits of all its leases fail together, and the queue limits how many retries run at a time.
        self.inTurn { [wait = self.wait] runner in
            if runner.wait == wait { runner.handle(.waitEnded(request.event, hasHappened: false)) }
        }
    }

    // MARK: Attempts

    private func send(_ attempt: LeaseHolding.Attempt) {
        var claim = self.claim
        switch attempt.request {
        case .claim(let duration, let isCandidate):
            claim.duration = duration
            claim.operation = OperationID()
            if !isCandidate {
                (claim.priority, claim.requestsHandover) = (nil, false)
                self.directClaims[attempt.number] = claim
            }
            self.send(.claim(claim), for: attempt)
        case .standby(let token):
            (claim.standbyToken, claim.duration) = (token, HoldingTerms.standbyDuration)
            (claim.operation, claim.mayWait) = (.forOneAttempt(), attempt.mayWait)
            self.send(.claim(claim), for: attempt)
        case .extend(let token):
            (claim.token, claim.operation, claim.mayWait) = (token, .forOneAttempt(), attempt.mayWait)
            self.send(.extend(claim), for: attempt)
        case .revoke: self.revoke(token: nil, for: attempt)
        case .withdraw(let token): self.revoke(token: token, for: attempt)
        case .resolve(let number):
            // Cancel the claim if it still waits for a connection. It must not be sent after `resolve` has settled its
            // outcome.
            self.attempts[number]?.cancel()
            self.startTask(for: attempt) { runner in
                if let claim = runner.directClaims[number] {
                    try await runner.operations.resolve(claim, timeout: attempt.timeout)
                }
                runner.receive(.success(.notHeld), for: attempt)
            }
        }
    }

    private func revoke(token: UInt64?, for attempt: LeaseHolding.Attempt) {
        // Cancel the attempts that still wait for a connection. Otherwise, a claim could be sent together with the
        // revoke, and be applied after the revoke.
        for earlier in self.attempts.values { earlier.cancel() }
        let request = RevokeRequest(
            self.claim.lease,
            holder: self.claim.holder,
            instance: self.claim.instance,
            token: token,
            operation: .forOneAttempt()
        )
        self.send(.revoke(request), for: attempt)
    }

    private func send(_ request: HoldingRequest, for attempt: LeaseHolding.Attempt) {
        let completion = { @Sendable (result: Result<LeaseResult, any Error>) in
            self.enqueue { runner in
                if case .claim = request, case .success(let result) = result {
                    runner.isKeptByPin = result.isPinned && result.expiresIn == .zero && result.holder != ""
                }
                if runner.acquisition != nil, case .success(let result) = result { runner.onResult?(result) }
                runner.receive(result.map(\.answer), for: attempt, sharedRenewal: try? result.get().sharedRenewal)
            }
        }
        if !attempt.needsAnotherController, let sender = self.operations.readySender(for: request) {
            return sender.send(request, timeout: attempt.timeout, completion: completion)
        }
        self.startTask(for: attempt) { runner in
            let sender = try await runner.operations.makeSender(for: request, timeout: attempt.timeout)
            try Task.checkCancellation()
            sender.send(request, timeout: attempt.timeout, completion: completion)
        }
    }

    private func startTask(
        for attempt: LeaseHolding.Attempt,
        _ body: @escaping @Sendable (isolated HoldingRunner) async throws -> Void
    ) {
        self.attempts[attempt.number] = self.context.loop.start { await self.carryOut(attempt, body) }
    }

    private func carryOut(_ attempt: LeaseHolding.Attempt, _ body: (isolated HoldingRunner) async throws -> Void) async
    {
        defer { self.attempts[attempt.number] = nil }
        if attempt.needsAnotherController { await self.operations.useAnotherController() }
        do { try await body(self) } catch { if !Task.isCancelled { self.receive(.failure(error), for: attempt) } }
    }

    private func receive(
        _ result: Result<LeaseHolding.Answer, any Error>,
        for attempt: LeaseHolding.Attempt,
        sharedRenewal: Duration? = nil
    ) {
        guard self.isFree == nil else { return }
        let answer: LeaseHolding.Answer
        self.logInError = nil
        do { answer = try result.get() } catch {
            let failure = error as? LeaseClientError
            // A permanent error fails the call that still waits for the lease. Once the lease is held, keep retrying,
            // because the cause may be fixed in time, for example with a new account token.
            if failure?.mayEndLater != true { self.acquisition.take()?.complete(.failure(error)) }
            if let failure, failure.needsNewConfiguration {
                self.logInError = failure
                self.held?.recordLogInFailure(failure.message)
            }
            if failure?.code == .closed {
                self.held?.end(because: "the client was closed")
                self.setDemand(.idle)
                return self.perform(.end(isFree: false))
            }
            answer = .failed("\(error)", retryAfter: failure?.retryAfter, mayBeApplied: false)
        }
        let time = ContinuousClock.now - self.start - attempt.sent
        self.context.latency.withLock { $0.record(answer, sent: attempt.sent, now: attempt.sent + time) }
        self.context.claims.withLock { $0.record(answer, to: attempt, now: attempt.sent + time) }
        switch (answer, attempt.request) {
        case (.held(let holder, let token, _), _):
            self.report(self.isKeptByPin ? .pinned(to: holder) : .held(by: holder, token: token))
        case (.failed(let reason, _, _), _):
            self.context.monitor.attemptFailed(for: self.claim.lease, reason)
            self.report(.unavailable(reason))
        case (.granted, .extend): self.context.monitor.extended(after: time)
        default: break
        }
        if !answer.mayBeAppliedLater { self.directClaims[attempt.number] = nil }
        self.handle(.answered(attempt, answer, sharedRenewal: sharedRenewal))
    }

    private func report(_ reason: WaitReason) {
        guard self.acquisition != nil, reason != self.waitReason else { return }
        self.waitReason = reason
        self.onWait?(reason)
    }
}

extension HoldingRunner: Hashable {
    static func == (a: HoldingRunner, b: HoldingRunner) -> Bool { a === b }

    nonisolated func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

extension LeaseResult {
    /// Whether it is certain that the cluster will not apply the operation in the future. This is true for every known
    /// outcome. It is also true for an unknown outcome with the reason `forgotten`, which means that the cluster has
    /// deleted the result. The cluster does that only after the operation's time limit has passed.
    var isFinal: Bool { self.outcome != .unknown || self.reason == "forgotten" }

    var answer: LeaseHolding.Answer {
        switch (self.outcome, self.reason) {
        case (.applied, _):
            guard let token = self.token, let remaining = self.expiresIn else { return .notHeld }
            return .granted(token: token, remaining: remaining, sessionVersion: UInt64(clamping: self.sessionVersion))
        case (.held, _):
            return .held(by: self.holder ?? "another holder", token: self.token ?? 0, isPinned: self.isPinned)
        case (.never, "not-held"): return self.isRestored ? .restored : .notHeld
        case (.never, "revoking"): return .revoking
        default: return .failed(self.explanation, retryAfter: self.retryAfter, mayBeApplied: self.outcome == .unknown)
        }
    }
}
