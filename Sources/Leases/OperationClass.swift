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

extension LeaseOperation {
    package var operationClass: OperationClass {
        switch self.command {
        case .revoke, .pin, .unpin, .account: .critical
        case .claim(let key, _, _), .candidate(let key, _, _, _, _): key.isSingularController ? .critical : .claim
        // A `resolve` is as important as an extension, because a client that gets no answer sends more operations.
        case .extend(let key, _, _), .resolve(let key, _, _): key.isSingularController ? .critical : .extend
        }
    }

    /// Whether the operation extends a session. It can then wait for a moment before it is written to the log.
    package var extendsSession: Bool {
        if case .extend(let key, _, _) = self.command { key.isSession } else { false }
    }

    /// The approximate size of the operation in memory, in bytes. In a log entry, the encoded operation usually needs a
    /// third of this size, and never more than this size.
    package var approximateBytes: Int {
        let key = self.command.key
        let texts = key.namespace.utf8.count + key.model.utf8.count + key.name.utf8.count
        let covers = 16 * self.covers.count
        return switch self.command {
        case .claim(_, let holder, _), .candidate(_, let holder, _, _, _), .extend(_, let holder, _):
            64 + covers + texts + holder.text.utf8.count
        case .revoke(_, let holder, _): 64 + covers + texts + (holder?.text.utf8.count ?? 0)
        case .pin(_, let entity): 64 + covers + texts + entity.utf8.count
        case .unpin(_, let entity), .account(_, let entity): 64 + covers + texts + (entity?.utf8.count ?? 0)
        case .resolve: 96 + covers + texts
        }
    }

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
