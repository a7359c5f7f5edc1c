/// The leases that a session uses, and those that it still has to revoke. A value without side effects. `LeaseSession` sends
/// the requests.
struct SessionLeases {
    private enum Use {
        case claiming
        case held(HeldLease)
        /// The cluster may still apply this claim, so it must be resolved before the lease is revoked.
        case resolving(ClaimRequest)
        /// The request is repeated until it succeeds.
        case revoking(RevokeRequest)
    }

    private var uses: [Lease: Use] = [:]

    var held: [HeldLease] { self.uses.values.compactMap { if case .held(let held) = $0 { held } else { nil } } }

    var revocations: [RevokeRequest] {
        self.uses.values.compactMap { if case .revoking(let request) = $0 { request } else { nil } }
    }

    subscript(lease: Lease) -> HeldLease? { if case .held(let held) = self.uses[lease] { held } else { nil } }

    var unresolvedClaims: [ClaimRequest] {
        self.uses.values.compactMap { if case .resolving(let request) = $0 { request } else { nil } }
    }

    func isRevoking(_ lease: Lease) -> Bool {
        switch self.uses[lease] {
        case .resolving, .revoking: true
        case .claiming, .held, nil: false
        }
    }

    /// Call this before a claim. Returns false if the session already uses the lease, or still has to revoke it.
    mutating func beginClaim(of lease: Lease) -> Bool {
        guard self.uses[lease] == nil else { return false }
        self.uses[lease] = .claiming
        return true
    }

    mutating func granted(_ held: HeldLease) { self.uses[held.lease] = .held(held) }

    /// Ends a claim that was not granted, and that cannot be applied later.
    mutating func denied(_ lease: Lease) { if case .claiming = self.uses[lease] { self.uses[lease] = nil } }

    /// Ends a claim that may have been applied. The lease must be revoked. If `isUnknown` is true, the claim may also be
    /// applied later.
    mutating func abandonClaim(_ request: ClaimRequest, isUnknown: Bool = true) {
        guard case .claiming = self.uses[request.lease] else { return }
        self.uses[request.lease] = .resolving(request)
        if !isUnknown { self.resolved(request) }
    }

    /// Call this when the cluster can no longer apply one of the `unresolvedClaims`.
    mutating func resolved(_ request: ClaimRequest) {
        guard case .resolving(request) = self.uses[request.lease] else { return }
        self.uses[request.lease] = .revoking(
            RevokeRequest(request.lease, holder: request.holder, instance: request.instance)
        )
    }

    /// The lease is no longer used, and must be revoked. Does nothing if it was lost before.
    mutating func release(_ held: HeldLease) {
        guard self[held.lease] === held else { return }
        let request = RevokeRequest(held.lease, holder: held.holder, instance: held.instance, token: held.token)
        self.uses[held.lease] = .revoking(request)
    }

    /// Call this when the cluster has reported that the session does not hold the lease any more.
    mutating func lost(_ held: HeldLease) { if self[held.lease] === held { self.uses[held.lease] = nil } }

    /// Processes the result of one of the `revocations`.
    mutating func revoked(_ request: RevokeRequest, _ result: LeaseResult) {
        guard case .revoking(var current) = self.uses[request.lease],
            current.operation == request.operation
        else { return }
        if result.outcome == .applied || result.reason == "not-held" {
            self.uses[request.lease] = nil
        } else if result.isFinal {
            // The cluster would answer a request with the same id in the same way. Only after an unknown outcome, the id must
            // stay the same. Otherwise, both requests could be applied, and the second one could end a later tenure.
            current.operation = OperationID()
            self.uses[request.lease] = .revoking(current)
        }
    }
}
