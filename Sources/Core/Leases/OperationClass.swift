/// Determines which operations are rejected first when the cluster is overloaded. Claims are rejected first, then
/// extensions, and critical operations last. An operation that is not due ranks as a claim; see `Assessment`.
package enum OperationClass: Int, Hashable, Comparable, CaseIterable, Sendable {
    /// All operations on the controllers' own leases. For other leases, only revokes, pins and unpins. Also changes of
    /// accounts.
    case critical
    /// Extensions, claims by the current holder, and `resolve` commands. They are more important than claims, because
    /// each lease that is lost leads to new claims.
    case extend
    case claim
    /// Linearizable reads. They are not written to the log, so each batch can include all of them.
    case read

    package static func < (left: OperationClass, right: OperationClass) -> Bool { left.rawValue < right.rawValue }
}

/// The kinds of commands. A candidacy counts as a claim.
package enum OperationKind: Int, Sendable, Hashable, CaseIterable {
    case claim, extend, revoke, pin, unpin, resolve, account

    /// Whether such a command is successful only if the lease is granted.
    package var requestsLease: Bool { self == .claim || self == .extend }
}

extension OperationClass {
    init(_ kind: OperationKind) {
        switch kind {
        case .revoke, .pin, .unpin, .account: self = .critical
        case .claim: self = .claim
        case .extend, .resolve: self = .extend
        }
    }
}
