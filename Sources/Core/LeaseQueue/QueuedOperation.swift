package import Leases

/// The properties of an operation that the queue needs to order it, to merge it with others, and to decide whether to
/// accept it.
///
/// Create this value before you acquire the lock that guards the queue, because hashing the names takes longer than
/// adding the operation to the queue.
@usableFromInline package struct QueuedOperation: Sendable {
    let operationClass: OperationClass
    /// The approximate size of the operation, in bytes. In a log entry, it never needs more space than this.
    let bytes: Int32
    /// How many operations this value stands for. It is 1, except for a bulk submission; see `init(extensions:bytes:leaseExpiry:deadline:)`.
    private(set) var count: Int32 = 1
    /// The bucket of the lease, 0..<128. When there are too many extensions, only those in the lower buckets are
    /// accepted; see `LeaseKey.sheddingBucket`.
    let sheddingBucket: UInt8
    /// For a claim, a hash of the model. `ClaimQueue` uses it to let the models take turns.
    let modelHash: UInt64
    /// For an extension that can be merged with others, a hash of the lease and the holder. Otherwise 0.
    let leaseAndHolderHash: UInt64
    /// The last global time at which the operation can be applied, in milliseconds. An extension is merged into a newer
    /// one only if the newer one has the same or a later `notAfter`.
    let notAfter: UInt64
    /// For an extension, the time at which the lease expires, in seconds since boot. If the holder does not have the
    /// lease, this can be the deadline instead. `nil` if the time is unknown.
    let leaseExpiry: Double?
    /// The operation is rejected if it is not proposed before this time, in seconds since boot.
    let deadline: Double

    package init(
        _ operationClass: OperationClass,
        bytes: Int,
        sheddingBucket: UInt8 = 0,
        modelHash: UInt64 = 0,
        leaseAndHolderHash: UInt64 = 0,
        notAfter: UInt64 = 0,
        leaseExpiry: Duration? = nil,
        deadline: Duration
    ) {
        self.operationClass = operationClass
        self.bytes = Int32(clamping: bytes)
        self.sheddingBucket = sheddingBucket
        self.modelHash = modelHash
        self.leaseAndHolderHash = leaseAndHolderHash
        self.notAfter = notAfter
        self.deadline = deadline.inSeconds
        self.leaseExpiry = leaseExpiry?.inSeconds
    }

    /// Creates one value for several extensions, which the queue then proposes or rejects together.
    ///
    /// The queue proposes these extensions together, does not merge them, and keeps them even if it begins to reject others. They must
    /// not exceed a quarter of a batch, because other classes can reserve the rest.
    ///
    /// - Parameter bytes: the total size of the extensions.
    package init(extensions count: Int, bytes: Int, leaseExpiry: Duration? = nil, deadline: Duration) {
        self.init(.extend, bytes: bytes, leaseExpiry: leaseExpiry, deadline: deadline)
        self.count = Int32(clamping: count)
    }

    /// Creates this value from an operation.
    ///
    /// - Parameters:
    ///   - operation: the operation, or `nil` for a linearizable read.
    ///   - leaseExpiry: for an extension, the time at which the lease expires. `nil` if this time is unknown.
    package init(_ operation: LeaseOperation?, leaseExpiry: Duration?, deadline: Duration) {
        guard let operation else {
            self.init(.read, bytes: 64, deadline: deadline)
            return
        }
        let command = operation.command
        let key = command.key
        let keyHash = key.stableHash
        var (modelHash, leaseAndHolderHash) = (StableHash(), StableHash())
        if operation.kind == .claim { modelHash.combine(key.model) }
        // An extension with ids in `covers` already replaces others. Do not merge it again, because the result could
        // have too many ids in `covers`.
        var canMerge = false
        if case .extend(_, let holder, _) = command, operation.covers.isEmpty {
            canMerge = true
            leaseAndHolderHash.combine(keyHash)
            leaseAndHolderHash.combine(holder.text)
        }
        self.init(
            operation.operationClass,
            bytes: operation.approximateBytes,
            sheddingBucket: key.sheddingBucket(stableHash: keyHash),
            modelHash: modelHash.value,
            leaseAndHolderHash: canMerge ? max(leaseAndHolderHash.value, 1) : 0,
            notAfter: operation.notAfter.milliseconds,
            leaseExpiry: leaseExpiry,
            deadline: deadline
        )
    }
}

extension Duration {
    /// This duration in seconds, with a precision of about a nanosecond.
    var inSeconds: Double {
        // Do not use `components`, because it divides 128-bit numbers. That would take longer than all other steps of
        // adding an operation to the queue.
        Double(Int64(clamping: self.attoseconds >> 30)) * (0x1p30 * 1e-18)
    }
}
