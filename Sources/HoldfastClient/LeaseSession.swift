import HoldfastHolding
import HoldfastUtilities
import HoldfastWire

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
    /// The name of the holder of all leases in this session.
    public var holder: String { self.own.holder }
    /// A random text that identifies the session. It distinguishes this holder from others with the same name.
    ///
    /// This is the text that other clients see, so a revoke with it does not count as a release. Only `revoke` and
    /// `HeldLease.release()` release a lease of this session.
    public var instance: String { PrivateInstance.shownPart(of: self.own.instance) }
    let client: LeaseClient
    /// The lease in the namespace `session` that represents this session.
    let own: HeldLease
    private let duration: Duration
    private let runner: SessionRunner
    /// The values of `Lease.model` that are known to mean the session's model.
    private let modelNames: Locked<Set<String?>>

    fileprivate init(_ client: LeaseClient, _ own: HeldLease, terms: HoldingTerms) {
        self.client = client
        self.own = own
        self.duration = terms.duration
        self.runner = SessionRunner(client, own, terms: terms)
        self.modelNames = Locked([own.lease.model])
    }

    /// The leases that this session holds.
    public var held: [HeldLease] { self.runner.held.withLock { Array($0.values) } }

    // MARK: Claiming

    /// Claims a lease in this session, runs `body`, and then revokes the lease.
    ///
    /// If the lease or the session is lost, `body` is cancelled. The parameters are the same as for
    /// `LeaseClient.withLease`.
    ///
    /// - Throws: the errors of `body` and of `hold`, or `LeaseClientError` with the code `leaseLost`. The code is
    ///   `notValid` if the session already uses the lease, or if the lease is in another model.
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
    /// `Contender` and `LeaseClient.hold` explain the parameters.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`, as for `LeaseClient.hold`. The code is `notValid` if the
    ///   session already uses the lease or the lease is in another model, and `leaseLost` if the session has ended.
    public func hold(
        _ lease: Lease,
        waiting: Duration? = nil,
        priority: Int = 0,
        requestsHandover: Bool = false,
        value: String? = nil,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        var request = self.request(for: lease)
        request.value = value
        // A claim with a priority joins the lease's queue of candidates. So send a priority only if the caller waits
        // for the lease or has set a priority. Request a hand-over only if the caller waits, because the current holder
        // would otherwise lose the lease for nothing.
        if waiting != .zero || priority != 0 {
            (request.priority, request.requestsHandover) = (priority, requestsHandover && waiting != .zero)
        }
        let claimant = SessionRunner.Claimant(request: request, onWait: onWait)
        let deadline = waiting.map { ContinuousClock.now + $0 }
        try await self.requireOwnModel(of: [lease], until: deadline, onWait: onWait)
        try Task.checkCancellation()
        await self.runner.claim([claimant], waiting: deadline?.timeLeft, inUse: .notValid)
        return try await self.results(of: [claimant], ignoring: [])[0]
    }

    /// Throws unless all leases are in the session's model.
    ///
    /// Only the cluster knows whether a name, a UUID and `nil` mean the same model. They do if each of them leads to
    /// the session's own lease. The answer stays true, because a model with a held lease cannot be removed.
    private func requireOwnModel(
        of leases: [Lease],
        until deadline: ContinuousClock.Instant?,
        attemptTimeout: Duration = LeaseClient.defaultTimeout,
        onWait: (WaitReason) -> Void = { _ in }
    ) async throws {
        var known = self.modelNames.withLock { $0 }
        for lease in leases where !known.contains(lease.model) {
            guard self.own.status.endReason == nil else {
                throw LeaseClientError(.leaseLost, "the session has ended")
            }
            var renamed = self.own.lease
            renamed.model = lease.model
            let statuses: [LeaseStatus]
            do {
                statuses = try await self.client.check(
                    [renamed, self.own.lease],
                    until: deadline,
                    attemptTimeout: attemptTimeout,
                    onWait: onWait
                )
            } catch let error as LeaseClientError where error.mayEndLater {
                throw WaitReason.unavailable(error.message).error(for: lease)
            }
            guard statuses[1].token == self.own.token else {
                throw LeaseClientError(.leaseLost, "the session has ended")
            }
            guard statuses[0].token == self.own.token else {
                throw LeaseClientError(
                    .notValid,
                    "the lease \(lease) is not in the session's model: open a session with the lease's model"
                )
            }
            known.insert(lease.model)
            self.modelNames.withLock { _ = $0.insert(lease.model) }
        }
    }

    /// Waits until each claim has ended, and returns the granted leases. After a cancellation, or an error whose code
    /// is not in `ignored`, withdraws all claims and revokes the granted leases.
    private func results(of claimants: [SessionRunner.Claimant], ignoring ignored: [LeaseClientError.Code]) async throws
        -> [HeldLease]
    {
        var granted: [HeldLease] = []
        var timeouts = 0
        var failure: (any Error)?
        await withTaskCancellationHandler {
            for claimant in claimants {
                do { granted.append(try await claimant.result.value()) } catch {
                    if let code = (error as? LeaseClientError)?.code, ignored.contains(code) {
                        timeouts += code == .timedOut ? 1 : 0
                        // Ignore a time-out as long as at least one claim has not timed out. If all claims time out,
                        // throw the error, because an empty result would look as if other clients held all the leases.
                        if timeouts < claimants.count { continue }
                    }
                    guard failure == nil else { continue }
                    failure = error
                    await self.runner.cancel(claimants)
                }
            }
        } onCancel: {
            self.runner.enqueue { $0.cancel(claimants) }
        }
        if failure == nil, !Task.isCancelled { return granted }
        await self.revoke(granted)
        await self.runner.untilFreed(claimants.map(\.request.lease), within: .seconds(2))
        throw failure ?? CancellationError()
    }

    /// Claims several leases in this session at once.
    ///
    /// Returns those of `leases` that the session now holds. The others have another holder, or the cluster could not
    /// grant them within `timeout`. Check `HeldLease.isSafe` while you use a lease. That property becomes false if the
    /// lease or the session is lost.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`. The leases that this call has claimed are then revoked.
    ///   The code is `timedOut` if the cluster has decided none of the claims, and `notValid` if a lease is in another
    ///   model.
    public func claim(_ leases: [Lease], timeout: Duration = LeaseClient.defaultTimeout) async throws -> [HeldLease] {
        try Task.checkCancellation()
        let deadline = ContinuousClock.now + timeout
        try await self.requireOwnModel(
            of: leases,
            until: deadline,
            attemptTimeout: min(timeout, LeaseClient.defaultTimeout)
        )
        let held = self.runner.held.withLock { $0 }
        let known = leases.compactMap { held[self.runner.key(of: $0)] }
        let claimants = leases.filter { held[self.runner.key(of: $0)] == nil }.map {
            SessionRunner.Claimant(request: self.request(for: $0))
        }
        // Pass the claims to the runner in groups, so that the client's thread can extend leases between two groups.
        let size = SessionRunner.Holding.mostInFlight
        for start in stride(from: 0, to: claimants.count, by: size) {
            await self.runner.claim(
                claimants[start...].prefix(size),
                waiting: .zero,
                timeout: deadline.timeLeft,
                inUse: .leaseHeld
            )
        }
        return try await known + self.results(of: claimants, ignoring: [.leaseHeld, .timedOut])
    }

    private func request(for lease: Lease) -> ClaimRequest {
        var request = ClaimRequest(lease, holder: self.holder, instance: self.instance, for: self.duration)
        request.isInSession = true
        return request
    }

    // MARK: Revoking

    /// Revokes leases in this session, so that others can claim them.
    ///
    /// - Returns: false if no controller has answered in time. The session then keeps trying in the background.
    @discardableResult
    public func revoke(_ held: [HeldLease]) async -> Bool {
        for lease in held { lease.end(because: "it was released", isLoss: false) }
        return await self.runner.release(held, within: LeaseClient.defaultTimeout)
    }

    // MARK: Extending

    /// Runs `body`. Meanwhile, whenever the session is extended or lost, updates the leases in the session. Ends these
    /// leases when `body` returns.
    fileprivate func run<Value>(_ body: (LeaseSession) async throws -> Value) async throws -> Value {
        let observer = self.own.observe { self.runner.enqueue { $0.sessionChanged() } }
        let result: Result<Value, any Error>
        do { result = .success(try await body(self)) } catch { result = .failure(error) }
        self.own.removeObserver(observer)
        // If the session was lost, `body` may have returned before the observer has told the runner. Tell the runner
        // now, so that the leases report why the session was lost.
        if self.own.status.endReason != nil { await self.runner.sessionChanged() }
        await self.runner.end(because: "the session has ended", isLoss: false)
        return try result.get()
    }
}

extension LeaseClient {
    /// Opens a session, runs `body`, and then ends the session. All leases in it are then free.
    ///
    /// While `body` is running, the client extends the session. If the session is lost or cannot be extended in time,
    /// `body` is cancelled.
    ///
    /// - Parameters:
    ///   - holder: the name under which the leases are held.
    ///   - duration: how long the leases are held if this client stops without ending the session. From 2 s to 24 h.
    ///   - model: the model of the session and of all its leases, or `nil` for the model in the client's configuration.
    ///     Each lease in the session must be in this same model.
    ///   - body: claims and uses the leases.
    /// - Throws: the error of `body`, `LeaseClientError` or `CancellationError`. The code is `leaseLost` if the session
    ///   was lost.
    public func withSession<Value: Sendable>(
        holder: String = Contender.defaultHolder,
        for duration: Duration = .seconds(30),
        model: String? = nil,
        _ body: @escaping @Sendable (LeaseSession) async throws -> Value
    ) async throws -> Value {
        var terms = HoldingTerms(duration: duration)
        // Claim the session's own lease for its full duration at once. Other leases are first claimed for a short time,
        // so that a cancelled claim does not block other clients for long. That is unnecessary here, because no other
        // client ever claims this lease.
        (terms.claimDuration, terms.claimsDirectly) = (duration, false)
        let instance = PrivateInstance.random()
        let claim = ClaimRequest(
            Lease(PrivateInstance.shownPart(of: instance), namespace: "session", model: model),
            holder: holder,
            instance: instance,
            for: duration
        )
        return try await self.hold(claim, terms: terms, waiting: LeaseClient.defaultTimeout).run { [terms] own in
            try await LeaseSession(self, own, terms: terms).run(body)
        }
    }
}
