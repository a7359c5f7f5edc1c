package import HoldfastUtilities

/// One attempt to get an operation or a linearizable read into the leader's queue.
package struct Submission: Sendable {
    /// The operation to apply, or `nil` for a linearizable read.
    ///
    /// A read is not written to the log. Its outcome contains the index of a log entry. A controller can answer the
    /// read as soon as it has applied this entry.
    package let operation: LeaseOperation?
    package let account: AccountID
    package fileprivate(set) var assessment: Assessment
    /// The submission is rejected if it is not proposed before this time.
    package let deadline: Uptime
    /// When this token is cancelled, this controller drops the submission, provided that it is still in a local queue.
    package let cancellation: CancellationToken?
    package let address: ReplyAddress

    package init(
        operation: LeaseOperation?,
        account: AccountID = .controllers,
        assessment: Assessment? = nil,
        deadline: Uptime,
        cancellation: CancellationToken? = nil,
        address: ReplyAddress
    ) {
        self.operation = operation
        self.account = account
        self.assessment = assessment ?? Assessment(operation)
        self.deadline = deadline
        self.cancellation = cancellation
        self.address = address
    }

    /// Creates a submission for an operation that comes from the controller itself, not from a client.
    ///
    /// - Parameter reply: called exactly once, from any thread. It must not block.
    package init(
        operation: LeaseOperation?,
        assessment: Assessment? = nil,
        deadline: Uptime,
        cancellation: CancellationToken? = nil,
        reply: @escaping @Sendable (OperationOutcome) -> Void
    ) {
        let address = ReplyAddress(ReplyReceiver { reply($0[0].outcome) }, index: 0)
        self.init(
            operation: operation,
            assessment: assessment,
            deadline: deadline,
            cancellation: cancellation,
            address: address
        )
    }

    package var isCancelled: Bool { self.cancellation?.isCancelled ?? false }
}

extension LeaseState {
    /// Updates the assessment of each claim with the current size of the lease state and its number of stored results.
    /// The leader's queue compares these numbers with its limits. They need an update, because the state may have grown
    /// while the claim waited to be sent to the leader.
    package func updateSizes(in submissions: inout [Submission]) {
        for index in submissions.indices where submissions[index].assessment.rank == .claim {
            submissions[index].assessment.storedResults = self.results.count
            submissions[index].assessment.stateBytes = self.bytes
        }
    }
}
