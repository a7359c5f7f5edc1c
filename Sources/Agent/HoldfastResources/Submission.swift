package import Leases
package import Utilities

/// One operation or linearizable read that is passed to the leader's operation queue (`OperationHub`).
///
/// A *bulk submission* contains several operations of the class `extend` instead. The queue and Raft need far less time for it than for the same extensions
/// in separate submissions. Each extension still gets its own outcome.
///
/// Frequent loops over submissions use their indices, because a loop over the elements would copy each of them.
package struct Submission: Sendable {
    /// Fewer extensions than this do not form a bulk submission, so that the queue can merge them with others.
    package static let smallestBulk = OperationListBuilder.fewestToPack

    /// The operations to apply. Empty for a linearizable read.
    ///
    /// A read is not written to the log. Its outcome contains the index of a log entry. A controller can answer the
    /// read as soon as it has applied this entry.
    package let operations: ArraySlice<LeaseOperation>
    /// The class of the operations. It determines which submissions are rejected first during an overload.
    package let operationClass: OperationClass
    /// The approximate size of the submission in memory, in bytes. The operations never need more space than this in a
    /// log entry.
    package let approximateBytes: Int
    /// The submission is rejected if it is not proposed before this time.
    package var deadline: Uptime
    /// For an extension, the time at which the lease expires. If the client does not hold the lease, this is the same
    /// as `deadline`. For a bulk submission, it is the earliest of these times.
    ///
    /// The queue proposes extensions in the order of this time. Extensions for which it is `nil` come first.
    package var leaseExpiry: Uptime?
    /// Receives the outcome of the first operation. Further operations have the same receiver and the following indices.
    package var address: ReplyAddress

    // The next three properties are stored instead of computed, because other modules would copy the whole submission to call a getter.

    /// The number of outcomes that the submission gets.
    package let count: Int
    package let isRead: Bool
    package let isBulk: Bool

    private init(_ operations: ArraySlice<LeaseOperation>, deadline: Uptime, address: ReplyAddress) {
        self.operationClass = operations.isEmpty ? .read : operations[operations.startIndex].operationClass
        self.approximateBytes = max(operations.approximateBytes, 64)
        (self.count, self.isRead, self.isBulk) = (max(operations.count, 1), operations.isEmpty, operations.count > 1)
        self.operations = operations
        self.deadline = deadline
        self.address = address
    }

    /// Creates a submission for one operation, or for a linearizable read if `operation` is `nil`.
    package init(operation: LeaseOperation?, deadline: Uptime, leaseExpiry: Uptime? = nil, address: ReplyAddress) {
        self.init(operation.map { [$0] } ?? [], deadline: deadline, address: address)
        self.leaseExpiry = leaseExpiry
    }

    /// Returns one bulk submission if possible, and otherwise one submission for each operation. If there are no operations, returns a
    /// linearizable read.
    ///
    /// - Parameter address: receives the outcome of the first operation.
    package static func submissions(
        for operations: ArraySlice<LeaseOperation>,
        deadline: Uptime,
        address: ReplyAddress
    ) -> [Submission] {
        let isBulk = operations.count >= Self.smallestBulk && operations.haveExtendClass
        if isBulk || operations.isEmpty || operations.count == 1 && !operations[operations.startIndex].isPacked {
            return [Submission(operations, deadline: deadline, address: address)]
        }
        return Self.singles(operations, deadline: deadline, leaseExpiry: nil, address: address)
    }

    /// Creates a submission whose outcome is passed to the closure `reply`.
    ///
    /// - Parameters:
    ///   - cancellation: once this is cancelled, the submission is dropped if it is still queued.
    ///   - reply: called exactly once, from any thread. It must not block.
    package init(
        operation: LeaseOperation?,
        deadline: Uptime,
        cancellation: CancellationToken? = nil,
        reply: @escaping @Sendable (OperationOutcome) -> Void
    ) {
        self.init(operation: operation, deadline: deadline, address: ReplyAddress(cancellation: cancellation, reply))
    }

    /// Gives all operations the same outcome.
    package func reply(_ outcome: OperationOutcome) { CollectionOfOne(self).reply(outcome) }

    /// The only operation, or `nil` for a read. Do not use this for a bulk submission.
    package var operation: LeaseOperation? {
        assert(!self.isBulk)
        return self.operations.first
    }

    /// Calls `body` with the position and the kind of each operation. For a read, calls it once with the kind `nil`.
    package func forEachKind(_ body: (_ offset: Int, OperationKind?) -> Void) {
        if self.isRead { body(0, nil) }
        for (offset, index) in self.operations.indices.enumerated() { body(offset, self.operations[index].kind) }
    }

    /// Divides a bulk submission into smaller ones. The queue handles these much faster than one submission for each operation.
    ///
    /// This method halves the size of the parts until `fits` returns true for the first part. It returns the submission
    /// undivided if it already fits, or if the size would fall below `smallestBulk` operations.
    ///
    /// The parts have no `leaseExpiry`. Bulk parts share the original array of operations, which stays in memory until
    /// the last of them is released.
    package func parts(where fits: (Submission) -> Bool) -> [Submission] {
        guard self.isBulk, !fits(self) else { return [self] }
        func part(from start: Int, size: Int) -> [Submission] {
            Self.submissions(
                for: self.operations.dropFirst(start).prefix(size),
                deadline: self.deadline,
                address: self.address.advanced(by: start)
            )
        }
        let sizes = sequence(first: self.count) { ($0 + 1) / 2 }.dropFirst().prefix { $0 >= Self.smallestBulk }
        guard let size = sizes.first(where: { part(from: 0, size: $0).allSatisfy(fits) }) else { return [self] }
        return stride(from: 0, to: self.count, by: size).flatMap { part(from: $0, size: size) }
    }

    /// One submission for each operation. Each has a copy of its operation, so that it does not keep the others in memory.
    package var singles: [Submission] {
        guard self.isBulk else { return [self] }
        return Self.singles(
            self.operations,
            deadline: self.deadline,
            leaseExpiry: self.leaseExpiry,
            address: self.address
        )
    }

    private static func singles(
        _ operations: ArraySlice<LeaseOperation>,
        deadline: Uptime,
        leaseExpiry: Uptime?,
        address: ReplyAddress
    ) -> [Submission] {
        operations.indices.map { index in
            var operation = operations[index]
            operation.unpack()
            var single = Submission(
                [consume operation],
                deadline: deadline,
                address: address.advanced(by: index - operations.startIndex)
            )
            single.leaseExpiry = leaseExpiry
            return single
        }
    }
}

/// The outcome of a submission.
package enum OperationOutcome: Sendable, Hashable {
    /// The operation was applied with the log entry at `index`. For a read, the result is `nil`, and any controller
    /// that has applied this entry can answer the read. A grant may lack its holder; see `ReplyReceiver.needsHolders`.
    ///
    /// The lease manager also uses this for a claim that it denies itself, because another client holds the lease.
    /// `index` is then the last entry that this controller has applied.
    case applied(OperationResult?, index: UInt64)
    /// The operation was not applied, and this submission will not cause it to be applied later.
    case rejected(Rejection)
    /// The operation may have been applied, or may still be applied later. To find out, submit it again with the same
    /// id and the same `notAfter`.
    case unknown(Rejection)
}

/// The reason why an operation was rejected, or why its outcome is unknown.
package struct Rejection: Sendable, Hashable {
    package enum Reason: String, Sendable, Hashable {
        /// The controller that received the operation is not the leader. `Rejection.leader` contains the leader, if it
        /// is known.
        case notLeader = "not-leader"
        /// The operation could not be performed at this time, for example because the leader is unknown.
        case tryAgain = "try-again"
        /// The deadline passed before the operation was proposed, or before its outcome was known.
        case deadlineExceeded = "deadline-exceeded"
        /// A controller has too much work. For example, its queue is full.
        case overloaded
        /// The client disconnected before the outcome was known.
        case abandoned
        /// The controller, or one of the workers that handle the operation, is stopping.
        case stopping
    }

    package var reason: Reason
    /// How long the client should wait before it retries, in milliseconds.
    package var retryAfterMilliseconds: UInt64?
    package var leader: Leader?

    package init(_ reason: Reason, retryAfterMilliseconds: UInt64? = nil, leader: Leader? = nil) {
        self.reason = reason
        self.retryAfterMilliseconds = retryAfterMilliseconds
        self.leader = leader
    }
}

/// The current leader, according to this controller.
package struct Leader: Sendable, Hashable {
    package var id: UInt64
    /// The `host:port` of the leader's API server.
    package var address: String

    package init(id: UInt64, address: String) {
        self.id = id
        self.address = address
    }
}
