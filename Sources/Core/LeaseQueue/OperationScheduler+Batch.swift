import Leases
import Utilities

// Selects the operations for the next log entry.
extension OperationScheduler {
    /// The current size of a batch to which operations are being added, and its limits. Extensions that were merged
    /// into a newer one are not counted.
    struct BatchSize {
        let limit: Int
        let byteLimit: Int
        private(set) var count = 0
        private(set) var bytes = 0

        /// Whether the batch has space for `operation`, in addition to the space that is `reserved` for other
        /// operations.
        ///
        /// The first operation of a batch always fits, even if it is larger than `byteLimit`.
        func fits(_ operation: QueuedOperation, leaving reserved: (operations: Int, bytes: Int)) -> Bool {
            self.count + Int(operation.count) + reserved.operations <= self.limit
                && (self.count == 0 || self.bytes + Int(operation.bytes) + reserved.bytes <= self.byteLimit)
        }

        mutating func add(_ operation: QueuedOperation) {
            self.count += Int(operation.count)
            self.bytes += Int(operation.bytes)
        }
    }

    /// Selects the operations for the next log entry and moves them from the queue to `batch`. Can also reject queued
    /// operations, for example those that have expired or were cancelled.
    @usableFromInline mutating func nextBatch(
        limit: Int,
        byteLimit: Int,
        now: Duration,
        isCancelled: (Int32) -> Bool
    ) {
        self.batch.removeAll(keepingCapacity: true)
        guard self.count > 0 else { return }
        self.throughput.batchStarted(at: now.inSeconds)
        self.rejectExpired(now: now)
        var size = BatchSize(limit: max(limit, 1), byteLimit: byteLimit)

        // First, add critical operations, up to a quarter of the batch. If there is still space after the extensions
        // and the reserved claims, more critical operations are added below.
        let rest = (operations: 0, bytes: byteLimit - byteLimit / 4)
        let critical = self.take(.critical, atMost: max(size.limit / 4, 1), leaving: rest, &size, isCancelled)

        let claimShare = self.claimShare(of: size)
        var reserved = (operations: 0, bytes: 0)
        if size.limit > 1, self.claims.count > 0 {
            reserved.operations = min(self.claims.count, max(Int(Double(size.limit) * claimShare), 1))
            reserved.bytes = min(self.statistics[.claim].queuedBytes, Int(Double(byteLimit) * claimShare))
        }
        let extensions = self.take(.extend, leaving: reserved, &size, isCancelled)
        // The factor 0.95 leaves a twentieth of the batch for claims.
        let batchSize = self.throughput.batchSize
        self.extensionControl.batchFinished(
            proposed: extensions,
            capacity: 0.95 * max(batchSize - Double(critical), 1),
            drainTime: self.throughput.drainTime(self.extensionCount, perBatch: 0.95 * batchSize)
        )

        var claims = self.take(.claim, atMost: reserved.operations, &size, isCancelled)
        self.take(.critical, &size, isCancelled)
        if self.claimWaits.isOverloaded { self.rejectOldClaims() }
        claims += self.take(.claim, &size, isCancelled)
        self.throughput.batchFinished(size, claims: claims, claimShare: claimShare)

        // Add all queued reads, because they take no space in the log entry.
        self.take(.read, &size, isCancelled)
        if !self.batch.isEmpty { self.statistics.batches += 1 }
        if self.count > 0 { self.throughput.operationQueued(at: self.now) }
        self.endIntervals()
        if self.count == 0 { self.resetOverload() }
    }

    /// The fraction of the batch that is reserved for claims. It is at least a twentieth, so that free leases get
    /// holders even when there are too many extensions. It can be larger if extensions do not need the whole batch.
    private func claimShare(of size: BatchSize) -> Double {
        guard self.extensionCount > 0, self.critical.count == 0 else { return 0.05 }
        let unused = Double(size.limit - size.count) / Double(size.limit)
        return max(self.extensionControl.shareForClaims * unused, 0.05)
    }

    /// Moves queued operations of one class into the batch, the most urgent ones first. Returns how many were added.
    /// Merged extensions are not counted.
    @discardableResult private mutating func take(
        _ operationClass: OperationClass,
        atMost most: Int = .max,
        leaving reserved: (operations: Int, bytes: Int) = (0, 0),
        _ size: inout BatchSize,
        _ isCancelled: (Int32) -> Bool
    ) -> Int {
        let before = size.count
        while size.count - before < most, let first = self.mostUrgent(operationClass) {
            guard operationClass == .read || size.fits(self.slots[first].operation, leaving: reserved) else { break }
            // Add an extension together with the older extensions that were merged into it. Only the newest one is
            // proposed. If it is cancelled, the next older one is proposed instead.
            var (next, isMerged) = (Optional(first), false)
            while let slot = next {
                next = operationClass == .extend ? self.slots[slot].next : nil
                let wait = self.now - self.slots[slot].queuedAt
                if operationClass == .claim { self.claimWaits.operationLeft(after: wait) }
                guard !isCancelled(slot) else {
                    self.reject([slot], .cancelled)
                    continue
                }
                self.remove(slot)
                if operationClass == .claim { self.claims.charge(self.slots[slot].operation) }
                self.batch.append((slot, isMerged))
                let count = UInt64(self.slots[slot].operation.count)
                self.statistics[operationClass].proposed += count
                self.statistics[operationClass].waits.record(wait, times: count)
                if !isMerged { size.add(self.slots[slot].operation) }
                isMerged = true
            }
        }
        let count = size.count - before
        self.retryDelays[operationClass.rawValue].operationsServed(count)
        return count
    }

    private mutating func mostUrgent(_ operationClass: OperationClass) -> Int32? {
        switch operationClass {
        case .critical: self.critical.first
        case .extend: self.extensions.first
        // During an overload, propose the newest claims first, because the clients of the oldest claims have probably
        // stopped waiting.
        case .claim: self.claims.next(newest: self.claimWaits.isOverloaded)
        case .read: self.reads.first
        }
    }

    private mutating func rejectOldClaims() {
        let limit = self.now - 2 * self.throughput.targetWait
        let old = self.slots.queued { slot in
            self.slots[slot].operation.operationClass == .claim && self.slots[slot].queuedAt < limit
        }
        self.reject(old, .queuedTooLong)
    }
}
