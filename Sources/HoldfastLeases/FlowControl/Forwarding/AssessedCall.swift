/// A client's call, together with an `Assessment` of how urgent and how costly each operation is. The assessments come
/// from this controller's replica. A call without operations is a linearizable read.
package struct AssessedCall: Sendable {
    let call: LeaseCall
    /// One assessment for each operation. If the call is a read, there is a single assessment.
    let assessments: [Assessment]
    /// The claims that this controller can deny without asking the leader, because another client holds the lease. The
    /// key is the position of the claim in the call, and the value describes the other client's lease.
    private(set) var held: [Int: Grant] = [:]
    /// The index of a log entry that the replica had already applied when it assessed the call.
    private(set) var appliedIndex: UInt64 = 0

    /// Assesses each operation by its kind alone. Use this while the controller has no copy of the lease state.
    package init(_ call: LeaseCall) {
        self.call = call
        self.assessments = call.operations.isEmpty ? [Assessment(nil)] : call.operations.map { Assessment($0) }
    }

    /// - Parameter isCaughtUp: whether this controller's copy of the lease state is recent; see `Node.isCaughtUp`. If
    ///   it is not, this controller denies no claims itself, and forwards all of them to the leader.
    package init(_ call: LeaseCall, by state: borrowing LeaseState, appliedIndex: UInt64, isCaughtUp: Bool = true) {
        self.call = call
        self.assessments = call.operations.isEmpty ? [Assessment(nil)] : call.operations.map { state.assess($0) }
        self.appliedIndex = appliedIndex
        guard isCaughtUp else { return }
        // Find the claims that this controller can deny itself, because another client holds the lease. Skip claims
        // whose time limit (`notAfter`) was chosen by the client. Such a claim may be a retry whose earlier attempt is
        // still in the Raft log, so only the leader can deny it.
        for (position, operation) in call.operations.enumerated() where operation.notAfter == .zero {
            guard case .claim(let key, let holder, _) = operation.command,
                let lease = state.lease(key), lease.remainingMilliseconds > 0, !lease.isRevoking,
                lease.holder != holder, state.storedResult(of: operation.id, key: key) == nil
            else { continue }
            self.held[position] = lease.grant
        }
    }
}
