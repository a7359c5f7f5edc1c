/// What became of one attempt to submit an operation or a read to the leader.
package enum OperationOutcome: Sendable, Hashable {
    /// The operation was applied as part of the log entry at `index`. For a read, the result is `nil`, and any
    /// controller that has applied this entry can answer the read.
    ///
    /// The lease manager also returns this case if it denies a claim without asking the leader, because another client
    /// holds the lease. `index` is then the last entry that this controller has applied.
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
