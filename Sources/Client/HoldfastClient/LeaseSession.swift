import HoldfastHolding
import HoldfastUtilities

/// A session in which a client can hold many leases. The client extends only the session, and all leases in it last as
/// long as the session. Thread-safe.
///
/// ```swift
/// try await client.withSession(holder: "worker-7") { session in
///     let held = try await session.claim(partitions)
///     try await process(held)
/// }
/// ```
public final class LeaseSession: Sendable {
    private struct State {
        var leases = SessionLeases()
        /// Whether a task repeats the revocations that have not succeeded yet.
        var isRepeatingRevocations = false
    }

    /// The maximum number of leases in one call to a controller.
    private static let leasesPerCall = 1_000

    /// The name of the holder of all leases in this session.
    public var holder: String { self.own.holder }
    /// A random text that identifies the session. It distinguishes this holder from others with the same name.
    public var instance: String { self.own.instance }
    let client: LeaseClient
    /// The lease in the namespace `session` that represents this session.
    let own: HeldLease
    private let duration: Duration
    private let state = Locked(State())

    fileprivate init(_ client: LeaseClient, _ own: HeldLease, duration: Duration) {
        self.client = client
        self.own = own
        self.duration = duration
    }

    /// The leases that this session holds.
    public var held: [HeldLease] { self.state.withLock { $0.leases.held } }

    // MARK: Claiming

    /// Claims a lease in this session, runs `body`, and then revokes the lease.
    ///
    /// If the lease or the session is lost, `body` is cancelled. The parameters and errors are the same as for
    /// `LeaseClient.withLease`. The error is `notValid` if the session already uses the lease.
    public func withLease<Value: Sendable>(
        _ lease: Lease,
        waiting: Duration? = nil,
        priority: Int = 0,
        requestsHandover: Bool = false,
        value: String? = nil,
        _ body: @escaping @Sendable (HeldLease) async throws -> Value
    ) async throws -> Value {
        try await self.hold(
            lease,
            waiting: waiting,
            priority: priority,
            requestsHandover: requestsHandover,
            value: value
        ).run(body)
    }

    /// Claims a lease in this session, and holds it until you call `HeldLease.release()` or the session ends.
    ///
    /// `Contender` and `LeaseClient.hold` explain the parameters and errors. The error is `notValid` if the session already
    /// uses the lease, and `leaseLost` if the session has ended.
    public func hold(
        _ lease: Lease,
        waiting: Duration? = nil,
        priority: Int = 0,
        requestsHandover: Bool = false,
        value: String? = nil,
        onWait: @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        var request = self.request(for: lease)
        request.value = value
        // Only a candidacy has a priority. The holder must not lose its lease to a client that does not wait for it.
        if waiting != .zero || priority != 0 {
            (request.priority, request.requestsHandover) = (priority, requestsHandover && waiting != .zero)
        }
        let deadline = waiting.map { ContinuousClock.now + $0 }
        try await self.beginClaim(of: lease, until: deadline)
        // Whether the latest claim may still be applied.
        var isUnknown = false
        var previous: WaitReason?
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(2))
        do {
            while true {
                try self.checkIsOpen()
                // Keep the id while the outcome is unknown. Otherwise, that claim could be applied after the release.
                if !isUnknown { request.operation = OperationID() }
                var (reason, pause) = (WaitReason.unavailable(""), backoff.next())
                do {
                    // Wait for the result even if the current task is cancelled, so that the revoke follows the claim.
                    let result = try await self.client.loop.task { [request] in
                        try await self.client.claim([request])[0].validated()
                    }
                    .value
                    isUnknown = !result.isFinal
                    try Task.checkCancellation()
                    if let held = self.add(request, result) { return held }
                    reason =
                        result.outcome == .held
                        ? .held(by: result.holder ?? "", token: result.token ?? 0) : .unavailable(result.explanation)
                    pause = max(pause, result.retryAfter ?? .zero)
                } catch let error as LeaseClientError where error.mayEndLater {
                    reason = .unavailable(error.message)
                }
                let remaining = deadline.map { $0 - .now } ?? self.duration
                guard remaining > .zero else { throw reason.error(for: lease) }
                if exchange(&previous, with: reason) != reason { onWait(reason) }
                if case .held = reason {
                    let expected = CheckRequest(lease, holder: request.holder, instance: request.instance)
                    if (try? await self.client.wait(for: expected, timeout: min(remaining, self.duration))) != nil {
                        continue
                    }
                }
                try await self.client.loop.sleep(for: min(pause, remaining))
            }
        } catch {
            self.state.withLock { $0.leases.abandonClaim(request, isUnknown: isUnknown) }
            await self.sendRevocations()
            throw error
        }
    }

    /// Reserves a lease for a claim. If the session still has to revoke the lease, waits for that.
    private func beginClaim(of lease: Lease, until deadline: ContinuousClock.Instant?) async throws {
        while true {
            let (hasBegun, isRevoking) = self.state.withLock {
                ($0.leases.beginClaim(of: lease), $0.leases.isRevoking(lease))
            }
            if hasBegun { return }
            guard isRevoking else { throw LeaseClientError(.notValid, "the session already uses the lease \(lease)") }
            if let deadline, deadline <= .now {
                throw WaitReason.unavailable("the previous claim is not revoked yet").error(for: lease)
            }
            try self.checkIsOpen()
            try await self.client.loop.sleep(for: .milliseconds(100))
        }
    }

    private func checkIsOpen() throws {
        try Task.checkCancellation()
        if let reason = self.own.status.endReason {
            throw LeaseClientError(.leaseLost, "the session has ended: \(reason)")
        }
    }

    /// Claims several leases in this session at once.
    ///
    /// Returns the leases that the session holds now. The other ones have another holder, or the cluster could not grant them
    /// before `timeout` had passed. Check `HeldLease.isSafe` while you use a lease. It becomes false if the lease or the
    /// session is lost.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`. The leases that this call has claimed are then revoked.
    public func claim(_ leases: [Lease], timeout: Duration = LeaseClient.defaultTimeout) async throws -> [HeldLease] {
        let (known, open) = self.state.withLock { state in
            (leases.compactMap { state.leases[$0] }, leases.filter { state.leases.beginClaim(of: $0) })
        }
        var granted: [HeldLease] = []
        do {
            try await self.claim(open, until: .now + timeout, into: &granted)
            try Task.checkCancellation()
        } catch {
            await self.revoke(granted)
            throw error
        }
        self.repeatRevocations()
        return known + granted
    }

    private func claim(_ leases: [Lease], until deadline: ContinuousClock.Instant, into held: inout [HeldLease])
        async throws
    {
        var open = leases
        defer { self.state.withLock { state in for lease in open { state.leases.denied(lease) } } }
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
        while !open.isEmpty {
            try Task.checkCancellation()
            let requests = open.prefix(Self.leasesPerCall).map(self.request)
            // Wait for the results even if the current task is cancelled. Otherwise, the session could hold leases without a
            // user.
            let claims = self.client.loop.task {
                try await self.client.claim(requests, timeout: max(deadline - .now, .milliseconds(1)))
            }
            let results = try await claims.value
            open.removeFirst(requests.count)
            var pause = Duration.zero
            for (request, result) in zip(requests, results) {
                if let lease = self.add(request, result) {
                    held.append(lease)
                } else if result.outcome == .refused, result.error == nil {
                    // An overloaded cluster accepts only some claims at a time, so try this one again.
                    open.append(request.lease)
                    pause = max(pause, result.retryAfter ?? .zero)
                } else {
                    self.state.withLock { state in
                        if result.outcome == .applied || result.outcome == .unknown {
                            state.leases.abandonClaim(request, isUnknown: result.outcome == .unknown)
                        } else {
                            state.leases.denied(request.lease)
                        }
                    }
                }
            }
            if open.isEmpty { break }
            pause = pause > .zero ? max(pause, backoff.next()) : .zero
            if ContinuousClock.now + pause >= deadline { break }
            try await self.client.loop.sleep(for: pause)
        }
    }

    private func request(for lease: Lease) -> ClaimRequest {
        var request = ClaimRequest(lease, holder: self.holder, instance: self.instance, for: self.duration)
        request.isInSession = true
        return request
    }

    /// Adds the lease of a successful claim. Returns `nil` if it was not granted, or if its granted time has passed.
    private func add(_ request: ClaimRequest, _ result: LeaseResult) -> HeldLease? {
        guard let token = result.token, let safeUntil = result.safeUntil else { return nil }
        let status = HeldLease.Status(safeUntil: safeUntil, sessionVersion: result.sessionVersion)
        let held = HeldLease(request, token: token, status, grace: self.own.grace, context: self.client.context) {
            [weak self] held, _ in await self?.revoke([held]) ?? true
        }
        self.state.withLock { $0.leases.granted(held) }
        // The session may have been extended or lost since the claim was sent.
        self.update([held])
        return held
    }

    // MARK: Revoking

    /// Revokes leases in this session, so that others can claim them.
    ///
    /// - Returns: false if no controller has answered in time. The session then keeps trying in the background.
    @discardableResult
    public func revoke(_ held: [HeldLease]) async -> Bool {
        for lease in held { lease.end(because: "it was released", isLoss: false) }
        self.state.withLock { state in for lease in held { state.leases.release(lease) } }
        await self.sendRevocations()
        return self.state.withLock { state in !held.contains { state.leases.isRevoking($0.lease) } }
    }

    /// Revokes the leases that are no longer used.
    private func sendRevocations() async {
        // This task is not cancelled with the current one, so that the leases become free.
        await self.client.loop.start {
            await self.revokeUnused()
            if await self.resolveClaims() { await self.revokeUnused() }
        }.value
        self.repeatRevocations()
    }

    private func revokeUnused() async {
        let requests = self.state.withLock { $0.leases.revocations }
        for start in stride(from: 0, to: requests.count, by: Self.leasesPerCall) {
            let some = Array(requests[start..<min(start + Self.leasesPerCall, requests.count)])
            guard let results = try? await self.client.revoke(some, timeout: .seconds(2)) else { return }
            self.state.withLock { state in
                for (request, result) in zip(some, results) { state.leases.revoked(request, result) }
            }
        }
    }

    /// Ensures that abandoned claims are not applied after their revokes. Returns false if there are none.
    private func resolveClaims() async -> Bool {
        let claims = self.state.withLock { $0.leases.unresolvedClaims }.prefix(Self.leasesPerCall)
        let sent = claims.filter { $0.operation.sentLimit != nil }
        let results = try? await self.client.resolve(sent.map { ($0.lease, $0.operation) })
        self.state.withLock { state in
            for claim in claims where claim.operation.sentLimit == nil { state.leases.resolved(claim) }
            for (claim, result) in zip(sent, results ?? []) where result.isFinal { state.leases.resolved(claim) }
        }
        return !claims.isEmpty
    }

    /// Calls `sendRevocations` after a second, if there are leases to revoke.
    private func repeatRevocations() {
        let isNeeded = self.state.withLock {
            !($0.leases.revocations.isEmpty && $0.leases.unresolvedClaims.isEmpty)
                && !exchange(&$0.isRepeatingRevocations, with: true)
        }
        guard isNeeded, self.own.status.endReason == nil else { return }
        self.client.loop.start {
            try? await self.client.loop.sleep(for: .seconds(1))
            self.state.withLock { $0.isRepeatingRevocations = false }
            await self.sendRevocations()
        }
    }

    // MARK: Extending

    /// Runs `body`, and passes each change of the session on to the leases in it. Ends these leases when `body` returns.
    fileprivate func run<Value>(_ body: (LeaseSession) async throws -> Value) async rethrows -> Value {
        let observer = self.own.observe { self.update(self.held) }
        defer {
            self.own.removeObserver(observer)
            let isLoss = self.own.status.endReason != nil
            for held in self.held { held.end(because: "the session has ended", isLoss: isLoss) }
        }
        return try await body(self)
    }

    /// Makes leases safe for as long as the session. If the version of the session has changed, the cluster must first
    /// confirm each lease.
    private func update(_ leases: [HeldLease]) {
        let session = self.own.status
        var unconfirmed: [HeldLease] = []
        for held in leases {
            if let reason = session.endReason {
                held.end(because: "the session was lost: \(reason)")
            } else if held.status.sessionVersion >= session.sessionVersion {
                held.extend(until: session.safeUntil, version: session.sessionVersion)
            } else {
                unconfirmed.append(held)
            }
        }
        guard !unconfirmed.isEmpty else { return }
        self.client.loop.start { [unconfirmed] in
            await self.confirm(unconfirmed, until: session.safeUntil, version: session.sessionVersion)
        }
    }

    /// Finds out which leases this session still holds. If it holds a lease now, it also held the lease when the session was
    /// extended. So this extension makes the lease safe until `safeUntil`.
    private func confirm(
        _ unconfirmed: [HeldLease],
        until safeUntil: ContinuousClock.Instant,
        version: Int64
    ) async {
        var open = unconfirmed[...]
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
        while !open.isEmpty, ContinuousClock.now < safeUntil, self.own.isSafe {
            let some = open.prefix(Self.leasesPerCall)
            let requests = some.map {
                CheckRequest($0.lease, holder: $0.holder, instance: $0.instance, token: $0.token)
            }
            guard let statuses = try? await self.client.check(requests) else {
                do { try await self.client.loop.sleep(for: backoff.next()) } catch { return }
                continue
            }
            open = open.dropFirst(Self.leasesPerCall)
            for (held, status) in zip(some, statuses) {
                if !status.matches {
                    self.state.withLock { $0.leases.lost(held) }
                    held.end(because: status.holder.map { "\($0) holds it now" } ?? "it was revoked")
                } else if status.sessionVersion > 0 {
                    held.extend(until: safeUntil, version: version)
                } else {
                    held.markRevoked()
                }
            }
        }
    }
}

extension LeaseClient {
    /// Opens a session, runs `body`, and then ends the session. All leases in it are then free.
    ///
    /// While `body` is running, the client extends the session. If the session is lost or cannot be extended in time, `body`
    /// is cancelled.
    ///
    /// - Parameters:
    ///   - holder: the name under which the leases are held.
    ///   - duration: how long the leases are held if this client stops without ending the session. From 2 s to 24 h.
    ///   - model: the model that all leases of the session name, if it is not the one in the configuration.
    ///   - body: claims and uses the leases.
    /// - Throws: the error of `body`, `LeaseClientError` or `CancellationError`. The code is `leaseLost` if the session was
    ///   lost.
    public func withSession<Value: Sendable>(
        holder: String = Contender.defaultHolder,
        for duration: Duration = .seconds(30),
        model: String? = nil,
        _ body: @escaping @Sendable (LeaseSession) async throws -> Value
    ) async throws -> Value {
        var terms = HoldingTerms(duration: duration)
        // No other client wants this lease, so it does not have to be free soon after a cancelled claim.
        (terms.claimDuration, terms.claimsDirectly) = (duration, false)
        let instance = newInstance()
        let claim = ClaimRequest(
            Lease(instance, namespace: "session", model: model),
            holder: holder,
            instance: instance,
            for: duration
        )
        return try await self.hold(claim, terms: terms, waiting: LeaseClient.defaultTimeout).run { own in
            try await LeaseSession(self, own, duration: duration).run(body)
        }
    }
}
