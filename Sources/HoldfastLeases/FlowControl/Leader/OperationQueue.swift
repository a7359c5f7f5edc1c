/// The data that the caller stores with each queued operation. The queue returns it when the operation leaves the
/// queue.
@usableFromInline package protocol QueuedPayload: Sendable {
    /// Whether no client waits for the result any more. The operation is then rejected instead of proposed.
    var isCancelled: Bool { get }
}

/// How many operations of each priority class (`Assessment.rank`) the queue accepts. Accounts share each limit fairly.
@usableFromInline package struct OperationLimits: Hashable, Sendable {
    package var critical = 16_384
    package var extensions = 65_536
    package var claims = 32_768
    package var reads = 8_192
    /// How many results of operations the lease state may store for all accounts together. The state stores results to
    /// recognize retries. This limit is a little below the state's own hard limit, at which it rejects all claims.
    package var storedResults = LeaseLimits.storedResults / 64 * 47
    /// The maximum size of the lease state (`LeaseState.bytes`). Log entries that are proposed but not yet applied are
    /// not counted, so the state can grow somewhat larger.
    package var stateBytes = LeaseLimits.defaultStateBytes

    @usableFromInline package init() {}
}

/// The reason why the queue rejected an operation. The operation was not added to the log.
@usableFromInline package struct QueueRejection: Error, Hashable, Sendable {
    package enum Reason: Int, CaseIterable, Sendable {
        /// The queue has reached its maximum number of operations, or the operation would make the lease state too
        /// large.
        case full
        /// The operation would have to wait too long in the queue.
        case late
        /// The account already uses its share of the queue or of the stored results.
        case unfair
        /// There are too many extensions. So the extensions of some leases are rejected. This operation is for one of
        /// these leases.
        case shed
        /// The holder has sent a renewal earlier than needed, so the renewal got a low priority. It has now waited in
        /// the queue for a quarter of its lease's remaining time.
        case queuedTooLong
        case expired
        case cancelled
    }

    package let reason: Reason
    /// The delay before the caller should retry, in milliseconds. It is 0 for operations that expired or were
    /// cancelled.
    package let retryAfterMilliseconds: UInt32
}

/// The operations that wait for the next log entry. docs/contributing/architecture.md describes their order, the limits
/// and the overload control.
///
/// The queue has no lock, so the caller must guard it. It also has no clock: `now` is always the time since boot.
///
/// `enqueue`, `nextBatch` and `rejectExpired` can reject operations that are already queued. After each call of these
/// methods, call `takeRejected()` and send the rejections to the clients.
@usableFromInline package struct OperationQueue<Payload: QueuedPayload>: Sendable {
    @usableFromInline var scheduler: OperationScheduler
    /// The time until which the leader may wait for more renewals; see `Assessment.Urgency.shared`.
    package internal(set) var proposeBy: Duration = .zero
    /// The payload of each queued operation, indexed by the operation's slot in `scheduler`.
    @usableFromInline var payloads: ContiguousArray<Payload?> = []
    @usableFromInline var rejected: [(payload: Payload, rejection: QueueRejection)] = []

    @inlinable package init(limits: OperationLimits = OperationLimits()) {
        self.scheduler = OperationScheduler(limits: limits)
    }

    @inlinable package var isEmpty: Bool { self.scheduler.count == 0 }
    @inlinable package var count: Int { self.scheduler.count }

    /// Adds an operation to the queue. Throws a `QueueRejection` if the operation is not accepted. In both cases, other
    /// operations that are already queued can be rejected; see `takeRejected()`.
    @inlinable package mutating func enqueue(
        _ payload: Payload,
        _ operation: QueuedOperation,
        now: Duration
    ) throws(QueueRejection) {
        self.scheduler.advance(to: now)
        if self.scheduler.shouldRejectCancelled(toAccept: operation) {
            let payloads = self.payloads
            self.scheduler.rejectCancelled { payloads[$0]?.isCancelled ?? false }
        }
        self.collectRejected()
        let slot = try self.scheduler.accept(operation)
        if slot == self.payloads.count { self.payloads.append(payload) } else { self.payloads[slot] = payload }
    }

    /// Removes and returns the operations for the next log entry, followed by all queued reads.
    ///
    /// The log entry gets up to `limit` operations with up to `byteLimit` bytes in total. The first operation is
    /// included even if it is larger than `byteLimit`.
    ///
    /// Call this only when Raft can accept another log entry. The queue estimates its throughput from the time between
    /// two calls.
    @inlinable package mutating func nextBatch(limit: Int, byteLimit: Int, now: Duration) -> [Payload] {
        do {
            // The constant `payloads` must go out of scope before the code below removes payloads from the array.
            // Otherwise, Swift would copy the whole array.
            let payloads = self.payloads
            self.scheduler.nextBatch(limit: limit, byteLimit: byteLimit, now: now) {
                payloads[$0]?.isCancelled ?? false
            }
        }
        self.collectRejected()
        return self.scheduler.batch.compactMap { self.remove($0) }
    }

    /// Rejects the operations whose deadline has passed.
    @inlinable package mutating func rejectExpired(now: Duration) {
        self.scheduler.rejectExpired(now: now)
        self.collectRejected()
    }

    /// Returns the operations that were rejected while they were queued, each with the reason. Each operation is
    /// returned only once.
    @inlinable package mutating func takeRejected() -> [(payload: Payload, rejection: QueueRejection)] {
        guard !self.rejected.isEmpty else { return [] }
        defer { self.rejected = [] }
        return self.rejected
    }

    /// Removes all operations from the queue and returns them. Also resets the overload control.
    @inlinable package mutating func removeAll() -> [Payload] {
        self.scheduler.removeAll()
        defer { self.scheduler.rejected.removeAll() }
        return self.scheduler.rejected.compactMap { self.remove($0.slot) }
    }

    @inlinable mutating func collectRejected() {
        guard !self.scheduler.rejected.isEmpty else { return }
        for (slot, rejection) in self.scheduler.rejected {
            if let payload = self.remove(slot) { self.rejected.append((payload, rejection)) }
        }
        self.scheduler.rejected.removeAll(keepingCapacity: true)
    }

    @inlinable mutating func remove(_ slot: Int) -> Payload? {
        self.scheduler.release(slot)
        return self.payloads[slot].take()
    }
}

extension OperationQueue {
    /// The time at which to call `rejectExpired(now:)` next, or `nil` if the queue is empty. It can be up to 10 ms
    /// after the earliest deadline, so that one call can reject several operations.
    package var nextExpiry: Duration? {
        guard !self.isEmpty else { return nil }
        return .milliseconds(Int64((self.scheduler.earliestDeadline * 100).rounded(.up)) * 10)
    }

    /// The duration to grant for extensions, in percent of the requested duration. Read this after each `nextBatch`,
    /// and use it for the extensions in that batch.
    package var durationPercent: Int { self.scheduler.extensionControl.durationPercent }

    package func load(now: Duration) -> OperationLoad { self.scheduler.load(now: now) }

    package var statistics: OperationStatistics {
        var statistics = self.scheduler.statistics
        statistics.commitInterval = self.scheduler.throughput.measuredCommitInterval
        return statistics
    }
}
