/// The properties of an operation that the queue needs to order it, and to decide whether to accept it.
@usableFromInline package struct QueuedOperation: Sendable {
    var assessment: Assessment
    let account: AccountID
    /// The group of leases to which this operation's lease belongs. During an overload, the extensions of whole groups
    /// are rejected; see `LeaseKey.sheddingBucket`.
    let sheddingBucket: UInt8
    /// The operation is rejected if it is not proposed before this time, in seconds since boot.
    let deadline: Double

    var operationClass: OperationClass { self.assessment.operationClass }
    var bytes: Int { self.assessment.bytes }
    /// For a renewal, the remaining time of the lease when the operation arrived, in seconds.
    var leaseLeft: Double? { self.assessment.remainingMilliseconds.map { Double($0) / 1_000 } }

    package init(_ assessment: Assessment, account: AccountID, sheddingBucket: UInt8, deadline: Duration) {
        self.assessment = assessment
        self.account = account
        self.sheddingBucket = sheddingBucket
        self.deadline = deadline.approximateSeconds
    }
}

extension Duration {
    /// This duration in seconds, with a precision of about a nanosecond.
    var approximateSeconds: Double {
        // Do not use `inSeconds`, because it divides 128-bit numbers. That would take longer than all other steps of
        // adding an operation to the queue.
        Double(Int64(clamping: self.attoseconds >> 30)) * (0x1p30 * 1e-18)
    }
}
