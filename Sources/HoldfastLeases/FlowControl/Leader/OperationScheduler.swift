/// Decides which operations are accepted, which ones go into the next log entry, and which ones are rejected.
///
/// Each queued operation has a *slot*, which is a number. The scheduler stores only the properties that it needs, as a
/// `QueuedOperation`. `OperationQueue` stores the operation itself under the same slot number. For this reason, the
/// scheduler does not need to be generic, and the compiler can optimize it within this module.
///
/// The scheduler stores times in seconds since boot.
@usableFromInline struct OperationScheduler: Sendable {
    let limits: OperationLimits
    /// The time that was last passed to `advance(to:)` or `rejectExpired(now:)`.
    private(set) var now = 0.0

    var slots = SlotStorage()
    /// One queue of slot numbers for each priority class. The index is the raw value of `Assessment.rank`. Accounts
    /// share each queue fairly, by the bytes of their operations.
    var queues = [FairQueue](repeating: FairQueue(costPerTurn: 256), count: OperationClass.allCases.count)
    /// How many claims each account has queued. Other operations that wait in the queue for claims are not counted.
    private(set) var claims = AccountUsage()
    /// How many renewals and revokes with a high priority (`Assessment.isDue`) are queued for each held lease. The key
    /// is the lease's fencing token.
    private(set) var dueCounts: [UInt64: Int] = [:]
    /// How many bytes the queued operations would add to the lease state.
    private(set) var addedBytes = 0
    var results = StoredResultShares()
    /// The accounts whose high-priority renewals have had to wait too long in the queue. When `extensionControl`
    /// rejects renewals to reduce the load, only these accounts are affected.
    var overloadedAccounts: Set<AccountID> = []

    var throughput = ThroughputEstimate()
    var extensionControl = ExtensionOverloadControl()
    /// Calculates the delays after which the callers of rejected operations should retry. There is one element for each
    /// `OperationClass`, and its index is the raw value of the class.
    var retryDelays = Self.initialRetryDelays
    var statistics = OperationStatistics()

    @usableFromInline private(set) var count = 0
    /// No queued operation has an earlier deadline than this. The value can still be the deadline of an operation that
    /// has already left the queue.
    private(set) var earliestDeadline = Double.infinity
    var lastRenewalCheck = 0.0
    private var windowStart = 0.0
    private var intervalStart = 0.0
    private var lastCancellationCheck = -Double.infinity

    /// The slots that `nextBatch` has selected.
    @usableFromInline var batch: ContiguousArray<Int> = []
    /// Operations that were rejected while they were queued. `OperationQueue` empties this list.
    @usableFromInline var rejected: ContiguousArray<(slot: Int, rejection: QueueRejection)> = []

    private static let initialRetryDelays = [RetryDelay](repeating: RetryDelay(), count: OperationClass.allCases.count)

    @usableFromInline init(limits: OperationLimits) { self.limits = limits }

    // MARK: Adding and removing

    func count(_ rank: OperationClass) -> Int { self.queues[rank.rawValue].count }

    /// Adds an accepted operation to the queue and returns its slot.
    mutating func insert(_ operation: QueuedOperation, rank: OperationClass) -> Int {
        let slot = self.slots.insert(operation, rank: rank, at: self.now)
        var order = self.now
        if rank == .extend {
            // After an overload, the queue can still contain many old renewals. A new one should not have to wait for
            // all of them, so sort it as if its lease expired within one second.
            let skipsBacklog =
                self.extensionControl.isRecovering && Double(self.count(.extend)) > self.throughput.batchSize
            order += min(operation.leaseLeft ?? 0, skipsBacklog ? 1 : .infinity)
        }
        // Round to whole milliseconds, so that floating-point errors do not reorder leases that expire at the same
        // time.
        self.queues[rank.rawValue].insert(slot, account: operation.account, order: (order * 1_000).rounded())
        self.earliestDeadline = min(self.earliestDeadline, operation.deadline)
        self.throughput.operationQueued(at: self.now)
        self.changeCounts(by: 1, for: operation)
        self.statistics[operation.operationClass].accepted += 1
        assert(self.count == self.queues.reduce(0) { $0 + $1.count } && self.claims.total <= self.count(.claim))
        return slot
    }

    /// Marks an operation as no longer queued. The caller must also remove its slot from `queues`.
    mutating func remove(_ slot: Int) {
        assert(self.slots.isQueued(slot))
        self.slots.remove(slot)
        self.changeCounts(by: -1, for: self.slots[slot].operation)
    }

    private mutating func changeCounts(by change: Int, for operation: QueuedOperation) {
        self.count += change
        self.addedBytes += change * operation.assessment.addedBytes
        if operation.assessment.isDue, operation.assessment.token != 0 {
            let count = self.dueCounts[operation.assessment.token, default: 0] + change
            self.dueCounts[operation.assessment.token] = count == 0 ? nil : count
        }
        if operation.operationClass == .claim { self.claims.add(change, to: operation.account) }
        self.statistics[operation.operationClass].queued += change
        self.statistics[operation.operationClass].queuedBytes += change * operation.bytes
    }

    /// Makes a slot available for another operation. `OperationQueue` calls this when it removes the payload in this
    /// slot.
    @usableFromInline mutating func release(_ slot: Int) { self.slots.release(slot) }

    // MARK: Rejecting queued operations

    mutating func reject(_ slots: [Int], _ reason: QueueRejection.Reason) {
        self.remove(slots)
        for slot in slots { self.rejected.append((slot, self.rejection(reason, of: self.slots[slot].operation))) }
        if self.count == 0 { self.throughput.queueEmptied() }
    }

    private mutating func remove(_ slots: [Int]) {
        for slot in slots { self.remove(slot) }
        for rank in Set(slots.lazy.map { [storage = self.slots] in storage[$0].rank }) {
            self.queues[rank.rawValue].removeAll { !self.slots.isQueued($0) }
        }
    }

    /// Counts a rejection, and returns it with the delay after which the caller should retry.
    mutating func rejection(_ reason: QueueRejection.Reason, of operation: QueuedOperation) -> QueueRejection {
        self.statistics[operation.operationClass].countRejection(reason)
        guard reason != .expired, reason != .cancelled else {
            return QueueRejection(reason: reason, retryAfterMilliseconds: 0)
        }
        let rank = operation.assessment.rank
        let milliseconds = self.retryDelays[rank.rawValue].next(
            drainTime: self.drainTime(of: rank),
            leaseLeft: operation.leaseLeft ?? .infinity
        )
        return QueueRejection(reason: reason, retryAfterMilliseconds: milliseconds)
    }

    /// Rejects all operations whose deadline has passed.
    @usableFromInline mutating func rejectExpired(now: Duration) {
        self.now = now.approximateSeconds
        guard self.earliestDeadline <= self.now else { return }
        self.reject(self.slots.expired(at: self.now), .expired)
        self.earliestDeadline = self.slots.earliestDeadline
    }

    /// Whether to search the queue for cancelled operations, to make space for `operation`. Returns true if there is no
    /// space for it, and the last search was at least one `observationInterval` ago.
    @usableFromInline func shouldRejectCancelled(toAccept operation: QueuedOperation) -> Bool {
        self.now - self.lastCancellationCheck >= self.throughput.observationInterval
            && !self.hasSpace(for: operation, rank: operation.assessment.rank)
    }

    @usableFromInline mutating func rejectCancelled(_ isCancelled: (Int) -> Bool) {
        self.lastCancellationCheck = self.now
        self.reject(self.slots.queued(where: isCancelled), .cancelled)
    }

    /// Moves all operations to `rejected`, but does not count them as rejections in the statistics. Also resets the
    /// overload control.
    @usableFromInline mutating func removeAll() {
        let slots = self.slots.queued { _ in true }
        self.remove(slots)
        for slot in slots {
            self.rejected.append((slot, QueueRejection(reason: .cancelled, retryAfterMilliseconds: 0)))
        }
        self.throughput.allOperationsRemoved()
        self.extensionControl = ExtensionOverloadControl()
        self.resetRetryDelays()
    }

    // MARK: Time

    /// Sets the current time and updates the overload control, which can reject queued operations. Call this before
    /// `accept`.
    @usableFromInline mutating func advance(to now: Duration) {
        self.now = now.approximateSeconds
        self.results.removeExpired(now: self.now)
        let idleTime = self.now - self.throughput.lastBatch
        if self.count == 0, idleTime > self.throughput.observationInterval {
            // Reset the overload control only if the queue was idle for longer than the usual time between two
            // extensions by the same holder. A shorter idle time does not prove that an overload is over, because many
            // holders may extend their leases at the same time and then all pause.
            if idleTime > self.extensionControl.renewalInterval {
                self.extensionControl = ExtensionOverloadControl()
            } else {
                self.extensionControl.idled(for: idleTime)
            }
            self.throughput.idled()
            self.resetRetryDelays()
        }
        self.endIntervals()
    }

    mutating func endIntervals() {
        let length = self.throughput.observationInterval
        if self.now - self.windowStart >= length / 2 {
            self.windowStart = self.now
            if self.extensionControl.windowEnded() { self.shedExtensions() }
        }
        guard self.now - self.intervalStart >= length else { return }
        self.intervalStart = self.now
        if !self.extensionControl.mayShed { self.overloadedAccounts = [] }
        let targetWait = self.throughput.targetWait
        if self.extensionControl.intervalEnded(length: length, targetWait: targetWait) { self.shedExtensions() }
        for index in self.retryDelays.indices { self.retryDelays[index].intervalEnded() }
    }

    mutating func resetRetryDelays() {
        self.retryDelays = Self.initialRetryDelays
    }

    private mutating func shedExtensions() {
        let shed = self.slots.queued { slot in
            let operation = self.slots[slot].operation
            return self.slots[slot].rank == .extend && self.sheds(operation)
        }
        self.reject(shed, .shed)
    }
}
