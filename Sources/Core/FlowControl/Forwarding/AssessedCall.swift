package import HoldfastLeases

/// A call, together with the local replica's assessment of each operation. A call without operations is a linearizable
/// read.
package struct AssessedCall: Sendable {
    let call: LeaseCall
    /// One element for each operation, or one for the read.
    let assessments: [Assessment]
    /// For each claim of a lease that another client holds, that client's grant. The key is the position of the claim
    /// in the call.
    private(set) var held: [Int: Grant] = [:]
    /// The index of a log entry that the replica had already applied when it assessed the call.
    private(set) var appliedIndex: UInt64 = 0

    /// Assesses a call while there is no replica.
    package init(_ call: LeaseCall) {
        self.call = call
        self.assessments = call.operations.isEmpty ? [Assessment(nil)] : call.operations.map { Assessment($0) }
    }

    /// - Parameter isCaughtUp: see `Node.isCaughtUp`. A replica that has not caught up leaves it to the leader to deny
    ///   claims.
    package init(_ call: LeaseCall, by state: borrowing LeaseState, appliedIndex: UInt64, isCaughtUp: Bool = true) {
        self.call = call
        self.assessments = call.operations.isEmpty ? [Assessment(nil)] : call.operations.map { state.assess($0) }
        self.appliedIndex = appliedIndex
        guard isCaughtUp else { return }
        // A client that has chosen `notAfter` may have sent the claim before, so only the leader can deny it.
        for (position, operation) in call.operations.enumerated() where operation.notAfter == .zero {
            guard case .claim(let key, let holder, _) = operation.command,
                let lease = state.lease(key), lease.remainingMilliseconds > 0, !lease.isRevoking,
                lease.holder != holder, state.storedResult(of: operation.id, key: key) == nil
            else { continue }
            self.held[position] = lease.grant
        }
    }
}
