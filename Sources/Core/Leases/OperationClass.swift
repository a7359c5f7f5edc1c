/// Determines which operations are rejected first when the cluster is overloaded. Claims are rejected first, then
/// extensions, and critical operations last.
package enum OperationClass: Int, Hashable, Comparable, CaseIterable, Sendable {
    /// All operations on the controllers' own leases. For other leases, only revokes, pins and unpins. Also changes of
    /// accounts.
    case critical
    /// Extensions and `resolve` commands. They are more important than claims, because each lease that is lost leads to
    /// new claims.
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
        // A `resolve` is as important as an extension, because a client that gets no answer sends more operations.
        case .extend, .resolve: self = .extend
        }
    }
}

extension LeaseOperation {
    /// Whether the operation extends a session. It can then wait for a moment before it is written to the log.
    package var extendsSession: Bool { self.kind == .extend && self.isSession }

    /// The approximate size of the operation in memory, in bytes. In a log entry, the encoded operation usually needs a
    /// third of this size, and never more than this size.
    package var approximateBytes: Int { Int(self.commandBytes) + 16 * (self.coveredIDs?.count ?? 0) }

    /// Whether both operations extend the same lease for the same holder and token, so that they can be merged.
    package func extendsSame(as other: LeaseOperation) -> Bool {
        guard case .extend(let key, let holder, _) = self.command,
            case .extend(let otherKey, let otherHolder, _) = other.command
        else { return false }
        return key == otherKey && holder == otherHolder && self.token == other.token
    }

    /// Returns this extension merged with `older` extensions of the same lease by the same holder. The result requests
    /// the longest of all durations and covers the older extensions; see `covers`.
    package func merged(with older: some Sequence<LeaseOperation>) -> LeaseOperation {
        guard case .extend(let key, let holder, var milliseconds) = self.command else { return self }
        var operation = self
        for other in older {
            if case .extend(_, _, let requested) = other.command { milliseconds = max(milliseconds, requested) }
            if other.id != operation.id, !operation.covers.contains(other.id) { operation.covers.append(other.id) }
        }
        operation.command = .extend(key, holder: holder, milliseconds: milliseconds)
        return operation
    }
}

extension ArraySlice<LeaseOperation> {
    // These properties are in this module for speed. In any other module, the compiler would copy each operation to read it.

    /// Whether all operations are in `OperationClass.extend`, which also contains `resolve` commands.
    package var haveExtendClass: Bool { self.indices.allSatisfy { self[$0].operationClass == .extend } }

    /// Whether all operations extend leases that are neither sessions nor the controllers' own.
    package var areOrdinaryExtensions: Bool {
        self.indices.allSatisfy { self[$0].kind == .extend && !self[$0].isSession && !self[$0].isSingularController }
    }

    /// The total `approximateBytes` of the operations.
    package var approximateBytes: Int { self.indices.reduce(0) { $0 + self[$1].approximateBytes } }
}
