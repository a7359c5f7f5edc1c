/// Determines which operations are rejected first when the cluster is overloaded. Claims are rejected first, then
/// extensions, and critical operations last. An operation that is not needed yet, such as a very early extension, is
/// treated as a claim; see `Assessment`.
package enum OperationClass: Int, Hashable, Comparable, CaseIterable, Sendable {
    /// Claims and extensions of the controllers' own leases, revokes of held leases, and changes of accounts. Pins and
    /// unpins have this class too, but they rank as claims; see `Assessment.rank`.
    case critical
    /// Extensions, claims by the current holder, and `resolve` commands. They are more important than new claims,
    /// because a rejected extension can make a lease expire, which leads to even more claims.
    case extend
    case claim
    /// Linearizable reads. They take no space in a log entry, so the leader can add all waiting reads to its next
    /// batch.
    case read

    package static func < (left: OperationClass, right: OperationClass) -> Bool { left.rawValue < right.rawValue }
}

/// The kinds of commands. A candidacy counts as a claim.
package enum OperationKind: Int, Sendable, Hashable, CaseIterable {
    case claim, extend, revoke, pin, unpin, resolve, account

    /// Whether the command asks to get or keep a lease, so that it succeeds only with the result `granted`.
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
