package import HoldfastLeases

/// Statistics of a lease manager. Values described with "at present" are current values. All others are totals since
/// the lease manager started.
package struct LeaseStatistics: Sendable, Hashable {
    package enum Outcome: Int, Sendable, Hashable, CaseIterable {
        /// Applied successfully. Operations that were denied are counted as `held` or `denied` instead.
        case applied
        /// Denied because another client holds the lease.
        case held
        /// Denied for any other reason, for example because the client does not hold the lease.
        case denied
        /// Rejected because of overload.
        case shed
        /// Rejected for any other reason, for example because there is no leader.
        case never
        case unknown
    }

    package var calls: UInt64 = 0
    /// The number of calls in progress at present.
    package var openCalls = 0
    /// The number of lease extensions that are waiting on this controller at present.
    package var waitingExtensions = 0
    /// The number of operations for each kind and outcome. Use the subscript to read one of these numbers.
    package private(set) var operations = [UInt64](
        repeating: 0,
        count: OperationKind.allCases.count * Outcome.allCases.count
    )
    /// Claims that this controller denied without asking the leader, because another client holds the lease according
    /// to this controller's own replica.
    package var heldLocally: UInt64 = 0
    /// Operations that the lease manager itself rejected, because of an overload. They were not added to the
    /// leader's queue.
    package var rejectedLocally: UInt64 = 0
    /// How often operations were sent again. The first attempt of each operation is not counted.
    package var retries: UInt64 = 0
    /// The number of requests to the leader for a read index. A read index is the index of the log entry that a
    /// controller must have applied before it can answer a read. One request can serve several reads.
    package var readIndexRequests: UInt64 = 0
    /// The number of linearizable reads for which a read index was requested.
    package var linearizableReads: UInt64 = 0
    /// The number of clients that are waiting for a lease at present.
    package var waiters = 0
    /// The number of leases for which clients are waiting at present.
    package var awaitedLeases = 0
    /// How often a client was notified that the lease for which it waited is free.
    package var wakeUps: UInt64 = 0
    /// The number of clients that are waiting for changes of lease holders at present.
    package var watchers = 0
    /// The number of past changes of lease holders that are stored at present. A client that was disconnected for a
    /// while can still receive them.
    package var storedChanges = 0

    package init() {}

    /// The number of operations of one kind with one outcome.
    package subscript(kind: OperationKind, outcome: Outcome) -> UInt64 {
        get { self.operations[kind.rawValue * Outcome.allCases.count + outcome.rawValue] }
        set { self.operations[kind.rawValue * Outcome.allCases.count + outcome.rawValue] = newValue }
    }
}
