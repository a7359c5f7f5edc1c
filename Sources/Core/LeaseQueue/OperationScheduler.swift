import Leases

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
    var critical = ExpiryHeap()
    /// The queued extensions. If several extensions were merged, the heap contains only the newest one.
    var extensions = ExpiryHeap()
    /// The number of extensions that the elements of `extensions` stand for.
    private(set) var extensionCount = 0
    var claims = ClaimQueue()
    var reads = SlotList()
    /// Used to find a queued extension that can be merged with a new one. The index is the lowest 16 bits of
    /// `QueuedOperation.leaseAndHolderHash`. The element is the slot of the last extension with this index.
    ///
    /// That extension may have left the queue, or belong to another lease with the same index. Then the new extension
    /// is not merged, which does no harm.
    private var newestExtensions = ContiguousArray<Int32>(repeating: 0, count: 1 << 16)

    var throughput = ThroughputEstimate()
    var claimWaits = CoDel()
    var extensionControl = ExtensionOverloadControl()
    /// Calculates the delays after which the callers of rejected operations should retry. There is one element for each
    /// `OperationClass`, and its index is the raw value of the class.
    var retryDelays = Self.initialRetryDelays
    var statistics = OperationStatistics()

    @usableFromInline private(set) var count = 0
    @usableFromInline private(set) var bytes = 0
    /// No queued operation has an earlier deadline than this. The value can still be the deadline of an operation that
    /// has already left the queue.
    private(set) var earliestDeadline = Double.infinity
    private var windowStart = 0.0
    private var intervalStart = 0.0
    private var lastCancellationCheck = -Double.infinity

    /// The operations that `nextBatch` has selected. If older extensions were merged into an extension, they follow it,
    /// and their `isMerged` is true.
    @usableFromInline var batch: ContiguousArray<(slot: Int32, isMerged: Bool)> = []
    /// Operations that were rejected while they were queued. `OperationQueue` empties this list.
    @usableFromInline var rejected: ContiguousArray<(slot: Int32, rejection: QueueRejection)> = []

    private static let initialRetryDelays = [RetryDelay](repeating: RetryDelay(), count: OperationClass.allCases.count)

    @usableFromInline init(limits: OperationLimits) { self.limits = limits }

    // MARK: Adding and removing

    /// Returns the slot of a queued extension that has the same hash of lease and holder, or nil. The caller must still
    /// compare the lease and the holder, because different ones can have the same hash.
    @usableFromInline func newestExtension(like operation: QueuedOperation) -> Int32? {
        guard operation.leaseAndHolderHash != 0 else { return nil }
        let slot = self.newestExtensions[Int(operation.leaseAndHolderHash & 0xffff)]
        guard self.slots.isQueued(slot), self.slots[slot].operation.leaseAndHolderHash == operation.leaseAndHolderHash
        else {
            return nil
        }
        return slot
    }

    /// Adds an accepted operation to the queue and returns its slot.
    ///
    /// - Parameter older: the slot of a queued extension that is merged into the new one, or nil.
    mutating func insert(_ operation: QueuedOperation, replacing older: Int32?) -> Int32 {
        let slot = self.slots.insert(operation, at: self.now)
        switch operation.operationClass {
        case .critical: self.critical.insert(slot, expiry: operation.leaseExpiry ?? operation.deadline)
        case .claim: self.claims.append(slot, in: &self.slots)
        case .read: self.reads.append(slot, in: &self.slots)
        case .extend:
            if operation.leaseAndHolderHash != 0 {
                self.newestExtensions[Int(operation.leaseAndHolderHash & 0xffff)] = slot
            }
            if let older {
                self.extensions.replace(older, with: slot)
                self.slots[older].previous = slot
                self.slots[slot].next = older
                self.slots[slot].mergedCount = self.slots[older].mergedCount + 1
                self.statistics[.extend].merged += 1
            } else {
                // After an overload, the queue can still contain many old extensions. A new extension should not have
                // to wait for all of them. So sort it as if its lease expired within one second. Then only more urgent
                // extensions are proposed before it.
                let skipsBacklog =
                    self.extensionControl.isRecovering && Double(self.extensionCount) > self.throughput.batchSize
                let latest = skipsBacklog ? self.now + 1 : .infinity
                self.extensions.insert(slot, expiry: min(operation.leaseExpiry ?? -.infinity, latest))
                self.extensionCount += Int(operation.count)
            }
        }
        self.earliestDeadline = min(self.earliestDeadline, operation.deadline)
        self.throughput.operationQueued(at: self.now)
        self.count += Int(operation.count)
        self.bytes += Int(operation.bytes)
        self.statistics[operation.operationClass].queued += Int(operation.count)
        self.statistics[operation.operationClass].queuedBytes += Int(operation.bytes)
        self.statistics[operation.operationClass].accepted += UInt64(operation.count)
        return slot
    }

    mutating func remove(_ slot: Int32) {
        let operation = self.slots[slot].operation
        switch operation.operationClass {
        case .critical: self.critical.remove(slot)
        case .claim: self.claims.remove(slot, in: &self.slots)
        case .read: self.reads.remove(slot, in: &self.slots)
        case .extend: self.removeExtension(slot)
        }
        self.slots.remove(slot)
        self.count -= Int(operation.count)
        self.bytes -= Int(operation.bytes)
        self.statistics[operation.operationClass].queued -= Int(operation.count)
        self.statistics[operation.operationClass].queuedBytes -= Int(operation.bytes)
    }

    private mutating func removeExtension(_ slot: Int32) {
        let (newer, older) = (self.slots[slot].previous, self.slots[slot].next)
        if let older { self.slots[older].previous = newer }
        if let newer {
            self.slots[newer].next = older
        } else if let older {
            self.extensions.replace(slot, with: older)
            self.newestExtensions[Int(self.slots[older].operation.leaseAndHolderHash & 0xffff)] = older
        } else {
            self.extensions.remove(slot)
            self.extensionCount -= Int(self.slots[slot].operation.count)
        }
    }

    /// Makes a slot available for another operation. `OperationQueue` calls this when it removes the payload in this
    /// slot.
    @usableFromInline mutating func release(_ slot: Int32) { self.slots.release(slot) }

    // MARK: Rejecting queued operations

    mutating func reject(_ slots: [Int32], _ reason: QueueRejection.Reason) {
        for slot in slots {
            self.remove(slot)
            self.rejected.append((slot, self.rejection(reason, of: self.slots[slot].operation)))
        }
        if self.count == 0 { self.throughput.queueEmptied() }
    }

    /// Counts a rejection, and returns it with the delay after which the caller should retry.
    mutating func rejection(_ reason: QueueRejection.Reason, of operation: QueuedOperation) -> QueueRejection {
        let operationClass = operation.operationClass
        self.statistics[operationClass].countRejections(reason, count: Int(operation.count))
        guard reason != .expired, reason != .cancelled else {
            return QueueRejection(reason: reason, retryAfterMilliseconds: 0)
        }
        let leaseExpiry = operationClass == .extend ? operation.leaseExpiry ?? .infinity : .infinity
        let milliseconds = self.retryDelays[operationClass.rawValue].next(
            drainTime: self.drainTime(of: operationClass),
            leaseLeft: leaseExpiry - self.now
        )
        return QueueRejection(reason: reason, retryAfterMilliseconds: milliseconds)
    }

    /// Rejects all operations whose deadline has passed.
    @usableFromInline mutating func rejectExpired(now: Duration) {
        self.now = now.inSeconds
        guard self.earliestDeadline <= self.now else { return }
        self.reject(self.slots.expired(at: self.now), .expired)
        self.earliestDeadline = self.slots.earliestDeadline
    }

    /// Whether to search the queue for cancelled operations, to make space for `operation`. Returns true if there is no
    /// space for it, and the last search was at least one `observationInterval` ago.
    @usableFromInline func shouldRejectCancelled(toAccept operation: QueuedOperation) -> Bool {
        self.now - self.lastCancellationCheck >= self.throughput.observationInterval
            && !self.hasCapacity(for: operation.operationClass, bytes: Int(operation.bytes))
    }

    @usableFromInline mutating func rejectCancelled(_ isCancelled: (Int32) -> Bool) {
        self.lastCancellationCheck = self.now
        self.reject(self.slots.queued(where: isCancelled), .cancelled)
    }

    /// Moves all operations to `rejected`, but does not count them as rejections in the statistics. Also resets the
    /// overload control.
    @usableFromInline mutating func removeAll() {
        for slot in self.slots.queued(where: { _ in true }) {
            self.remove(slot)
            self.rejected.append((slot, QueueRejection(reason: .cancelled, retryAfterMilliseconds: 0)))
        }
        self.throughput.allOperationsRemoved()
        self.extensionControl = ExtensionOverloadControl()
        self.resetOverload()
    }

    // MARK: Time

    /// Sets the current time and updates the overload control, which can reject queued operations. Call this before
    /// `accept`.
    @usableFromInline mutating func advance(to now: Duration) {
        self.now = now.inSeconds
        let idleTime = self.now - self.throughput.lastBatch
        if self.count == 0, idleTime > self.throughput.observationInterval {
            // The queue was idle, but an overload of extensions may still continue: many holders may extend their
            // leases at the same time and then pause. The overload is only over if the queue was idle for longer than
            // the usual time between two extensions by the same holder.
            if idleTime > self.extensionControl.renewalInterval {
                self.extensionControl = ExtensionOverloadControl()
            } else {
                self.extensionControl.idled(for: idleTime)
            }
            self.throughput.idled()
            self.resetOverload()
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
        let targetWait = self.throughput.targetWait
        self.claimWaits.intervalEnded(target: targetWait)
        if self.extensionControl.intervalEnded(length: length, targetWait: targetWait) { self.shedExtensions() }
        for index in self.retryDelays.indices { self.retryDelays[index].intervalEnded() }
    }

    mutating func resetOverload() {
        self.claimWaits = CoDel()
        self.retryDelays = Self.initialRetryDelays
    }

    private mutating func shedExtensions() {
        let admittedBuckets = self.extensionControl.admittedBuckets
        let shed = self.slots.queued { slot in
            let operation = self.slots[slot].operation
            return operation.operationClass == .extend && operation.sheddingBucket >= admittedBuckets
        }
        self.reject(shed, .shed)
    }
}
