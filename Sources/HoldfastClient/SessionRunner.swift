import HoldfastHolding
import HoldfastUtilities
import NIOCore

/// Runs a `SessionHolding`, the state machine that claims and releases the leases of one session. The runner sends the
/// state machine's requests, sets its timer, and updates each `HeldLease`.
///
/// A program can name the session's model in several ways. So the runner stores each lease under its `key(of:)`.
///
/// The actor runs on the client's event loop. Requests that become due at the same time are sent together.
actor SessionRunner {
    typealias Holding = SessionHolding<Lease>

    /// A caller that waits for a lease.
    struct Claimant {
        let request: ClaimRequest
        let result = FirstResult<HeldLease>()
        var onWait: @Sendable (WaitReason) -> Void = { _ in }
        var reason: WaitReason?
        var wait: Task<Void, Never>?
    }

    /// The leases that the program uses. Only the actor changes them, but any thread can read them.
    nonisolated let held = Locked<[Lease: HeldLease]>([:])
    private let client: LeaseClient
    private let own: HeldLease
    private let terms: HoldingTerms
    private let executor: any SerialExecutor
    private var holding: Holding
    private var claimants: [Lease: Claimant] = [:]
    /// The leases that the session is giving up, each with the callers that wait until the cluster has confirmed the
    /// revoke.
    private var releases: [Lease: [FirstResult<Bool>]] = [:]
    /// The latest operation of each lease, while its outcome is unknown.
    private var unresolved: [Lease: OperationID] = [:]
    private var timer: (id: TimerID, deadline: Uptime)?
    private var endReason: String?

    private var now: Uptime { .now - self.client.context.start }

    /// - Parameter own: the lease that represents the session.
    init(_ client: LeaseClient, _ own: HeldLease, terms: HoldingTerms) {
        self.client = client
        self.own = own
        self.terms = terms
        self.executor = client.loop.eventLoop.executor
        self.holding = Holding(
            duration: terms.duration,
            .init(own.status, client.context),
            seed: .random(in: .min ... .max)
        )
    }

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.executor.asUnownedSerialExecutor() }

    nonisolated func enqueue(_ body: @escaping @Sendable (isolated SessionRunner) -> Void) {
        self.client.loop.eventLoop.execute { self.assumeIsolated(body) }
    }

    /// Returns a lease of the session's model, with that model named as in the session's own lease.
    nonisolated func key(of lease: Lease) -> Lease {
        Lease(lease.name, namespace: lease.namespace, model: self.own.lease.model)
    }

    // MARK: Calls of the program

    /// Begins a claim for each caller in `claimants`. If the session already holds or is claiming the requested lease,
    /// that caller gets an error with the code `inUse`.
    func claim(
        _ claimants: some Sequence<Claimant>,
        waiting: Duration?,
        timeout: Duration? = nil,
        inUse: LeaseClientError.Code
    ) {
        for claimant in claimants {
            let lease = self.key(of: claimant.request.lease)
            if let reason = self.endReason {
                claimant.result.complete(.failure(LeaseClientError(.leaseLost, reason)))
            } else if self.claimants[lease] != nil || self.held.withLock({ $0[lease] }) != nil {
                claimant.result.complete(
                    .failure(LeaseClientError(inUse, "the session already uses the lease \(lease)"))
                )
            } else {
                self.claimants[lease] = claimant
                let claim = Holding.Claim(
                    isCandidacy: claimant.request.priority != nil,
                    waiting: waiting,
                    timeout: timeout,
                    now: self.now
                )
                self.handle(.claim(lease, claim))
            }
        }
    }

    /// Cancels the claims of these claimants, except those that already have a result.
    func cancel(_ claimants: [Claimant]) {
        for claimant in claimants {
            let lease = self.key(of: claimant.request.lease)
            guard self.claimants[lease]?.result === claimant.result else { continue }
            self.endClaim(of: lease, with: .failure(CancellationError()))
            self.handle(.release(lease))
        }
    }

    /// Revokes leases, and returns whether the cluster has confirmed that within `limit`.
    func release(_ leases: [HeldLease], within limit: Duration) async -> Bool {
        // Release a lease only if the session still stores the same `HeldLease` object for it. The session may have
        // lost the lease and claimed it again for another part of the program, which must keep it.
        for held in leases {
            let lease = self.key(of: held.lease)
            guard self.held.withLock({ $0[lease] }) === held else { continue }
            self.held.withLock { $0[lease] = nil }
            self.releases[lease] = []
            self.handle(.release(lease))
        }
        return await self.untilFreed(leases.map(\.lease), within: limit)
    }

    /// Waits for the revokes of these leases, even in a cancelled task. Returns false if `limit` has passed first.
    @discardableResult
    func untilFreed(_ leases: [Lease], within limit: Duration) async -> Bool {
        let results = leases.map { self.key(of: $0) }.filter { self.releases[$0] != nil }.map { lease in
            let result = FirstResult<Bool>()
            self.releases[lease]?.append(result)
            return result
        }
        let timer = self.client.loop.schedule(after: limit) {
            for result in results { result.complete(.success(false)) }
        }
        defer { self.client.loop.cancel(timer) }
        for result in results where (try? await result.value()) != true { return false }
        return true
    }

    // MARK: The session itself

    func sessionChanged() {
        let status = self.own.status
        if let reason = status.endReason {
            return self.end(
                because: "the session was lost: \(reason)",
                isLoss: true,
                keepsSafeTime: status.isInGracePeriod
            )
        }
        self.handle(.extended(.init(status, self.client.context)))
        if status.isRevoked { for held in self.held.withLock({ $0 }).values { held.markRevoked() } }
        // Each lease has its own expiry timer, which can fire before the session's. Copy the failed log-in to the
        // leases, so that they can name it as the cause of their loss.
        if let failure = status.logInFailure {
            for held in self.held.withLock({ $0 }).values { held.recordLogInFailure(failure) }
        }
    }

    /// Marks all leases of the session as ended, and fails all claims. No revokes are sent, because the cluster frees
    /// the leases when the session ends.
    func end(because reason: String, isLoss: Bool, keepsSafeTime: Bool = false) {
        guard self.endReason == nil else { return }
        self.endReason = reason
        if let timer = self.timer.take() { self.client.loop.cancel(timer.id) }
        for held in self.held.withLock({ exchange(&$0, with: [:]) }).values {
            held.end(because: reason, isLoss: isLoss, keepsSafeTime: keepsSafeTime)
        }
        for lease in self.claimants.keys {
            self.endClaim(of: lease, with: .failure(LeaseClientError(.leaseLost, reason)))
        }
        for result in exchange(&self.releases, with: [:]).values.joined() { result.complete(.success(false)) }
    }

    // MARK: Actions

    private func handle(_ event: Holding.Event) {
        guard self.endReason == nil else { return }
        for action in self.holding.handle(event, now: self.now) { self.perform(action) }
        if case .timer = event { self.send(self.holding.takeAttempts(now: self.now)) }
        guard let deadline = self.holding.deadline, self.timer.map({ deadline < $0.deadline }) ?? true else { return }
        if let timer = self.timer { self.client.loop.cancel(timer.id) }
        let id = self.client.loop.schedule(after: deadline - self.now) {
            self.enqueue { runner in
                if let timer = runner.timer.take() { runner.client.loop.cancel(timer.id) }
                runner.handle(.timer)
            }
        }
        self.timer = (id, deadline)
    }

    private func perform(_ action: Holding.Action) {
        switch action {
        case .wait(let lease, let number): self.beginWait(for: lease, number: number)
        case .hold(let lease, let token, let safeUntil):
            self.hold(lease, token: token, until: self.client.context.start + safeUntil)
        case .reportRevoking(let lease): self.held.withLock { $0[lease] }?.markRevoked()
        case .lose(let lease): self.held.withLock { $0.removeValue(forKey: lease) }?.end(because: "it was revoked")
        case .giveUp(let lease):
            let reason = self.claimants[lease]?.reason ?? .unavailable("no controller has answered")
            self.endClaim(of: lease, with: .failure(reason.error(for: lease)))
        case .freed(let lease):
            for result in self.releases.removeValue(forKey: lease) ?? [] { result.complete(.success(true)) }
        }
    }

    private func hold(_ lease: Lease, token: UInt64, until safeUntil: ContinuousClock.Instant) {
        if let held = self.held.withLock({ $0[lease] }) { return held.extend(until: safeUntil, version: 0) }
        guard let request = self.claimants[lease]?.request else { return }
        let status = HeldLease.Status(safeUntil: safeUntil, sessionVersion: 0)
        let held = HeldLease(request, token: token, status, grace: self.own.grace, context: self.client.context) {
            held,
            limit in
            await self.release([held], within: limit)
        }
        self.held.withLock { $0[lease] = held }
        self.endClaim(of: lease, with: .success(held))
    }

    private func endClaim(of lease: Lease, with result: Result<HeldLease, any Error>) {
        guard let claimant = self.claimants.removeValue(forKey: lease) else { return }
        if case .failure = result, self.releases[lease] == nil { self.releases[lease] = [] }
        claimant.wait?.cancel()
        claimant.result.complete(result)
    }

    private func beginWait(for lease: Lease, number: Int) {
        guard let claim = self.claimants[lease]?.request else { return }
        var request = WaitRequest(event: .granted, claim: claim, orRevoking: false)
        request.timeout = min(request.timeout, self.terms.duration)
        request.longestSilence = self.terms.longestSilence
        self.claimants[lease]?.wait = self.client.loop.start { [request] in
            let hasHappened = try? await ControllerOperations(client: self.client).wait(for: request)
            await self.handle(.waitEnded(lease, number: number, hasHappened: hasHappened == true))
        }
    }

    // MARK: Attempts

    private func send(_ attempts: [Holding.Attempt]) {
        var operations: [(Holding.Attempt, HoldingRequest)] = []
        var resolves: [(Holding.Attempt, OperationID)] = []
        var checks: [(Holding.Attempt, CheckRequest)] = []
        let (holder, instance) = (self.own.holder, self.own.instance)
        for attempt in attempts {
            switch attempt.request {
            case .claim:
                guard var claim = self.claimants[attempt.key]?.request else {
                    preconditionFailure("a claim has no claimant")
                }
                claim.operation = OperationID()
                operations.append((attempt, .claim(claim)))
            case .revoke(let token):
                operations.append(
                    (attempt, .revoke(RevokeRequest(attempt.key, holder: holder, instance: instance, token: token)))
                )
            case .resolve:
                guard let id = self.unresolved[attempt.key] else { preconditionFailure("a resolve has no operation") }
                resolves.append((attempt, id))
            case .confirm(let token):
                checks.append((attempt, CheckRequest(attempt.key, holder: holder, instance: instance, token: token)))
            }
        }
        self.start(operations) { try await $0.send($1) }
        self.start(resolves) { try await $0.resolve($1) }
        self.start(checks) { try await $0.confirm($1) }
    }

    /// Runs `body` in a new task. If `body` throws, all attempts in `batch` fail with its error.
    private func start<Request: Sendable>(
        _ batch: [(Holding.Attempt, Request)],
        _ body: @escaping @Sendable (SessionRunner, [(Holding.Attempt, Request)]) async throws -> Void
    ) {
        guard !batch.isEmpty else { return }
        self.client.loop.start {
            do { try await body(self, batch) } catch {
                self.enqueue { runner in for (attempt, _) in batch { runner.fail(attempt, with: error) } }
            }
        }
    }

    private func send(_ batch: [(attempt: Holding.Attempt, request: HoldingRequest)]) async throws {
        let operations = ControllerOperations(client: self.client)
        let sender = try await operations.makeSender(for: batch[0].request, timeout: batch[0].attempt.timeout)
        for (attempt, request) in batch {
            sender.send(request, timeout: attempt.timeout) { result in
                self.enqueue { $0.receive(result, for: attempt, operations) }
            }
        }
    }

    private func receive(
        _ result: Result<LeaseResult, any Error>,
        for attempt: Holding.Attempt,
        _ operations: ControllerOperations
    ) {
        var hasControllerFailed = false
        switch result {
        case .success(let result):
            self.unresolved[attempt.key] = result.outcome == .unknown ? result.operation : nil
            if case .failed = result.answer {
                hasControllerFailed =
                    result.outcome != .refused && !result.answer.isRefusal && result.reason != "no-session"
            }
            self.receive(result.answer, for: attempt)
        case .failure(let error):
            hasControllerFailed = (error as? LeaseClientError)?.needsAnotherController == true
            self.fail(attempt, with: error)
        }
        if hasControllerFailed { self.client.loop.start { await operations.useAnotherController() } }
    }

    private func resolve(_ batch: [(attempt: Holding.Attempt, id: OperationID)]) async throws {
        let results = try await self.client.resolve(
            batch.map { ($0.attempt.key, $0.id) },
            timeout: batch[0].attempt.timeout
        )
        for (item, result) in zip(batch, results) {
            self.receive(result.isFinal ? .notHeld : .failed(result.explanation), for: item.attempt)
        }
    }

    private func confirm(_ batch: [(attempt: Holding.Attempt, request: CheckRequest)]) async throws {
        let statuses = try await self.client.check(batch.map(\.request), timeout: batch[0].attempt.timeout)
        for (item, status) in zip(batch, statuses) {
            let answer = Holding.Answer(
                confirming: status.matches ? status.token : nil,
                sessionVersion: UInt64(clamping: status.sessionVersion)
            )
            self.receive(answer, for: item.attempt)
        }
    }

    /// Handles an error after which it is certain that the cluster has not applied the attempt.
    private func fail(_ attempt: Holding.Attempt, with error: any Error) {
        let failure = error as? LeaseClientError
        if attempt.request == .claim, failure?.mayEndLater != true, self.releases[attempt.key] == nil {
            self.endClaim(of: attempt.key, with: .failure(error))
            self.handle(.release(attempt.key))
        }
        self.receive(.failed("\(error)", retryAfter: failure?.retryAfter, mayBeApplied: false), for: attempt)
    }

    private func receive(_ answer: Holding.Answer, for attempt: Holding.Attempt) {
        switch answer {
        case .held(let holder, let token, _): self.report(.held(by: holder, token: token), for: attempt.key)
        case .failed(let problem, _, _): self.report(.unavailable(problem), for: attempt.key)
        default: break
        }
        self.handle(.answered(attempt, answer))
    }

    private func report(_ reason: WaitReason, for lease: Lease) {
        guard let claimant = self.claimants[lease], claimant.reason != reason else { return }
        self.claimants[lease]?.reason = reason
        claimant.onWait(reason)
    }
}

extension SessionHolding.Extension {
    fileprivate init(_ status: HeldLease.Status, _ context: HoldingContext) {
        self.init(safeUntil: status.safeUntil - context.start, version: UInt64(clamping: status.sessionVersion))
    }
}
