import HoldfastHolding
import HoldfastUtilities

extension LeaseClient {
    /// Waits for a lease or one of its slots, and claims it for `request.duration`. The lease is not extended after
    /// this call returns.
    ///
    /// This call never revokes the lease, because other processes may hold it under the same holder name and instance.
    ///
    /// - Returns: the grant, or the last result if the lease was still held or the claim was still refused after
    ///   `waiting`.
    package func claim(
        _ request: ClaimRequest,
        slots count: Int,
        waiting: Duration,
        onWait: @escaping @Sendable (WaitReason) -> Void
    ) async throws -> LeaseResult {
        let deadline = ContinuousClock.now + waiting
        let results = Locked(ClaimResults())
        let holdShared: SharedHolding = { lease, duration, waiting, onWait in
            var claim = request
            (claim.lease, claim.duration, claim.priority) = (lease, duration, 0)
            var terms = HoldingTerms(duration: duration)
            terms.sharesInstance = true
            return try await self.hold(claim, terms: terms, waiting: waiting, onWait: onWait) { result in
                results.withLock { $0.add(result) }
            }
        }
        do {
            let lease = try await self.chooseSlot(for: request, of: count, until: deadline, onWait: onWait, holdShared)
            let held = try await holdShared(lease, request.duration, deadline.timeLeft, onWait)
            // Stop extending the lease, but leave it held. Here `release` does not revoke the lease, because other
            // processes may share it.
            await held.release()
            guard var grant = results.withLock({ $0.grants[held.token] }) else {
                preconditionFailure("a lease is held without a grant")
            }
            (grant.holder, grant.instance) = (held.holder, request.instance)
            // Report the time for which the lease is safe from now on. The cluster's value counts from the moment when
            // the request was sent, and the caller does not know that moment.
            grant.expiresIn = held.safeUntil.timeLeft
            return grant
        } catch let error as LeaseClientError where [.leaseHeld, .timedOut].contains(error.code) {
            guard let (last, time) = results.withLock({ $0.last }),
                last.outcome == (error.code == .leaseHeld ? .held : .refused), !error.mayBeGranted
            else { throw error }
            var result = last
            result.expiresIn = last.expiresIn.map { (time + $0).timeLeft }
            return result
        }
    }

    private typealias SharedHolding =
        @Sendable (
            Lease, _ duration: Duration, _ waiting: Duration?, _ onWait: @escaping @Sendable (WaitReason) -> Void
        ) async throws -> HeldLease

    /// Returns the slot that the holder already has, or else waits for one.
    private func chooseSlot(
        for request: ClaimRequest,
        of count: Int,
        until deadline: ContinuousClock.Instant,
        onWait: @escaping @Sendable (WaitReason) -> Void,
        _ hold: @escaping SharedHolding
    ) async throws -> Lease {
        guard count != 1 else { return request.lease }
        let slots = try request.lease.slots(count)
        let statuses = try await self.check(slots, until: deadline, onWait: onWait)
        if let own = statuses.slot(heldBy: request.holder, instance: request.instance) { return own }
        // Several slots can be granted at once. Claim them for only a short duration, so that the unneeded slots expire
        // soon.
        let duration = HoldingTerms(duration: request.duration).claimDuration
        let first = try await self.holdAny(of: slots, waiting: deadline.timeLeft, onWait: onWait) {
            try await hold($0, duration, $1, $2)
        }
        await first.release()
        return first.lease
    }
}

/// The results that `claim(_:slots:waiting:onWait:)` has received while waiting. It returns one of them.
private struct ClaimResults {
    private(set) var last: (result: LeaseResult, time: ContinuousClock.Instant)?
    /// The latest successful result of each tenure. The key is the fencing token.
    private(set) var grants: [UInt64: LeaseResult] = [:]

    mutating func add(_ result: LeaseResult) {
        self.last = (result, .now)
        guard result.outcome == .applied, let token = result.token else { return }
        var grant = result
        // If this result has no reason, keep the reason of the earlier result. A claim can return the reason
        // `value-unchanged`, which the caller must still see after later extensions.
        grant.reason = result.reason ?? self.grants[token]?.reason
        self.grants[token] = grant
    }
}
