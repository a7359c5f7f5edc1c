import HoldfastUtilities

// Selects the operations for the next log entry.
extension OperationScheduler {
    /// The current size of a batch to which operations are being added, and its limits.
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
            self.count + 1 + reserved.operations <= self.limit
                && (self.count == 0 || self.bytes + operation.bytes + reserved.bytes <= self.byteLimit)
        }

        mutating func add(_ operation: QueuedOperation) {
            self.count += 1
            self.bytes += operation.bytes
        }
    }

    /// Selects the operations for the next log entry and moves them from the queue to `batch`. Can also reject queued
    /// operations, for example those that have expired or were cancelled.
    @usableFromInline mutating func nextBatch(
        limit: Int,
        byteLimit: Int,
        now: Duration,
        isCancelled: (Int) -> Bool
    ) {
        self.batch.removeAll(keepingCapacity: true)
        guard self.count > 0 else { return }
        self.throughput.batchStarted(at: now.approximateSeconds)
        self.rejectExpired(now: now)
        var size = BatchSize(limit: max(limit, 1), byteLimit: byteLimit)

        // First, add critical operations, up to a quarter of the batch. If there is still space after the extensions
        // and the reserved claims, more critical operations are added below.
        let rest = (operations: 0, bytes: byteLimit - byteLimit / 4)
        let critical = self.take(.critical, atMost: max(size.limit / 4, 1), leaving: rest, &size, isCancelled)

        let claimShare = self.claimShare(of: size)
        var reserved = (operations: 0, bytes: 0)
        if size.limit > 1, self.count(.claim) > 0 {
            reserved.operations = min(self.count(.claim), max(Int(Double(size.limit) * claimShare), 1))
            reserved.bytes = Int(Double(byteLimit) * claimShare)
        }
        let extensions = self.take(.extend, leaving: reserved, &size, isCancelled)
        // Report to the overload control how many extensions this batch had space for. The factor 0.95 excludes the
        // twentieth of each batch that is reserved for claims.
        let batchSize = self.throughput.batchSize
        self.extensionControl.batchFinished(
            proposed: extensions,
            capacity: 0.95 * max(batchSize - Double(critical), 1),
            drainTime: self.throughput.drainTime(self.count(.extend), perBatch: 0.95 * batchSize)
        )

        var claims = self.take(.claim, atMost: reserved.operations, &size, isCancelled)
        self.take(.critical, &size, isCancelled)
        if self.count(.claim) == 0 { self.take(.extend, &size, isCancelled) }
        claims += self.take(.claim, &size, isCancelled)
        self.throughput.batchFinished(size, claims: claims, claimShare: claimShare)

        // Add all queued reads, because they take no space in the log entry.
        self.take(.read, &size, isCancelled)
        self.rejectOldRenewals()
        if !self.batch.isEmpty { self.statistics.batches += 1 }
        if self.count > 0 { self.throughput.operationQueued(at: self.now) }
        self.endIntervals()
        if self.count == 0 { self.resetRetryDelays() }
    }

    /// The fraction of the batch that is reserved for claims. It is at least a twentieth, so that free leases get
    /// holders even when there are too many extensions. It can be larger if extensions do not need the whole batch.
    private func claimShare(of size: BatchSize) -> Double {
        guard self.count(.extend) > 0, self.count(.critical) == 0 else { return 0.05 }
        let unused = Double(size.limit - size.count) / Double(size.limit)
        return max(self.extensionControl.shareForClaims * unused, 0.05)
    }

    /// Moves queued operations of one rank into the batch, and returns how many were added.
    @discardableResult private mutating func take(
        _ rank: OperationClass,
        atMost most: Int = .max,
        leaving reserved: (operations: Int, bytes: Int) = (0, 0),
        _ size: inout BatchSize,
        _ isCancelled: (Int) -> Bool
    ) -> Int {
        let before = size.count
        while size.count - before < most {
            let next = self.queues[rank.rawValue].popFirst {
                rank == .read || size.fits(self.slots[$0].operation, leaving: reserved)
            }
            guard let slot = next else { break }
            let operation = self.slots[slot].operation
            self.queues[rank.rawValue].charge(operation.bytes, to: operation.account)
            self.remove(slot)
            guard !isCancelled(slot) else {
                self.rejected.append((slot, self.rejection(.cancelled, of: operation)))
                continue
            }
            self.batch.append(slot)
            self.statistics[operation.operationClass].proposed += 1
            self.statistics[operation.operationClass].waits.record(self.now - self.slots[slot].queuedAt)
            size.add(operation)
        }
        let count = size.count - before
        self.retryDelays[rank.rawValue].operationsServed(count)
        return count
    }

    /// Rejects low-priority renewals that have waited for a quarter of their lease's remaining time. These renewals
    /// wait among the claims, because their holders have sent them early, and they could stay there until the lease
    /// expires. After the rejection, the holder retries closer to the expiry, and that attempt gets a higher priority.
    private mutating func rejectOldRenewals() {
        guard self.count(.claim) > self.claims.total, self.now - self.lastRenewalCheck >= 0.1 else { return }
        self.lastRenewalCheck = self.now
        let old = self.slots.queued { number in
            let slot = self.slots[number]
            return slot.rank == .claim && 4 * (self.now - slot.queuedAt) > slot.operation.leaseLeft ?? .infinity
        }
        self.reject(old, .queuedTooLong)
    }
}
