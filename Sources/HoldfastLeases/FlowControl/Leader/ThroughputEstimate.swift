/// Estimates how fast operations leave the queue, from the times and sizes of the batches. Times are in seconds.
///
/// The queue derives its time limits from this estimate. So the limits are suitable for slow and for fast disks.
struct ThroughputEstimate: Sendable {
    /// The average time from one batch to the next while operations wait. It is 0 before the first measurement.
    private(set) var measuredCommitInterval = 0.0
    /// The estimated number of operations in a full batch. It is calculated from the limits of a batch and the average
    /// size of an operation. The initial value is large enough for an idle queue to accept the largest possible call,
    /// which has 1,000 claims.
    private(set) var batchSize = 512.0
    /// The average number of operations in a batch, not counting claims.
    private var otherOperations = 0.0
    private var bytesPerOperation = 0.0
    /// How many operations of a full batch are reserved for claims.
    private var reservedForClaims = 1.0
    /// The time at which the last batch was requested. It is `infinity` before the first batch and after
    /// `allOperationsRemoved`. The time until the next batch is then not measured.
    private(set) var lastBatch = Double.infinity
    /// The time at which operations began to wait for the next batch. It is `infinity` if no operation is waiting.
    private var waitingSince = Double.infinity

    var commitInterval: Double { self.measuredCommitInterval == 0 ? 0.005 : self.measuredCommitInterval }

    /// The longest time that a claim should wait in the queue.
    var targetWait: Double { min(max(2 * self.commitInterval, 0.02), 0.2) }

    /// The length of the intervals in which the queue measures its load. After each interval, it adjusts the overload
    /// control.
    var observationInterval: Double { min(max(10 * self.commitInterval, 0.1), 1) }

    /// A new claim is rejected if the queue needs longer than this to propose the claims before it.
    ///
    /// The limit is `targetWait` minus half a commit interval. That half interval is the average time for which a claim
    /// also waits until the current log entry is committed. The limit is never less than one and a half commit
    /// intervals, so that enough claims are queued to fill the next batch.
    var claimBacklogLimit: Double { max(self.targetWait - self.commitInterval / 2, self.commitInterval * 1.5) }

    /// The estimated number of claims in a full batch.
    var claimsPerBatch: Double { max(self.batchSize - self.otherOperations, self.reservedForClaims) }

    /// Returns the time until `count` operations have left the queue, if each batch contains `perBatch` of them.
    func drainTime(_ count: Int, perBatch: Double) -> Double {
        Double(count) / max(perBatch, 1) * self.commitInterval
    }

    /// Call this when the queue was idle for some time. Resets all estimates except the size of a full batch, which
    /// does not depend on the load.
    mutating func idled() {
        let batchSize = self.batchSize
        self = ThroughputEstimate()
        self.batchSize = batchSize
    }

    mutating func operationQueued(at now: Double) { self.waitingSince = min(self.waitingSince, now) }

    /// Call this when the queue became empty because operations were rejected. No operation then waits for the next
    /// batch.
    mutating func queueEmptied() { self.waitingSince = .infinity }

    /// Call this when all operations were removed from the queue, for example because another controller has become the
    /// leader. It can then take a long time until the next batch is requested, and this time must not be measured.
    mutating func allOperationsRemoved() {
        self.lastBatch = .infinity
        self.waitingSince = .infinity
    }

    /// Call this when a batch is requested. It measures the time since the previous batch, but only if operations were
    /// waiting for at least half of this time. Otherwise, the queue may have been idle for most of it.
    mutating func batchStarted(at now: Double) {
        defer {
            self.lastBatch = now
            self.waitingSince = .infinity
        }
        let elapsed = now - self.lastBatch
        guard elapsed > 0, (now - self.waitingSince) * 2 >= elapsed else { return }
        guard self.measuredCommitInterval > 0 else {
            self.measuredCommitInterval = min(elapsed, 1)
            return
        }
        // Limit the effect of a single long interval, because it may be caused by the election of a leader.
        let sample = min(elapsed, max(4 * self.measuredCommitInterval, 0.1))
        self.measuredCommitInterval +=
            (sample - self.measuredCommitInterval) / (sample > self.measuredCommitInterval ? 5 : 3)
    }

    /// Updates the estimated sizes after a batch.
    ///
    /// - Parameter claimShare: the fraction of the batch that was reserved for claims.
    mutating func batchFinished(_ batch: OperationScheduler.BatchSize, claims: Int, claimShare: Double) {
        guard batch.count > 0 else { return }
        let bytes = Double(batch.bytes) / Double(batch.count)
        self.bytesPerOperation += (self.bytesPerOperation == 0 ? 1 : 0.2) * (bytes - self.bytesPerOperation)
        self.batchSize = max(1, min(Double(batch.limit), Double(batch.byteLimit) / max(self.bytesPerOperation, 1)))
        self.reservedForClaims = max(1, self.batchSize * claimShare)
        self.otherOperations += 0.2 * (Double(batch.count - claims) - self.otherOperations)
    }
}

/// Calculates the delay after which the caller of a rejected operation should retry. Each caller gets a different
/// delay, so that they do not all retry at the same time.
struct RetryDelay: Sendable {
    /// The delay is multiplied by this factor, which is always between 1 and 64. It doubles after an interval with more
    /// rejected than proposed operations, if at least four were rejected. After any other interval, it halves.
    private var factor = 1.0
    private var rejected = 0
    private var served = 0
    /// A number in 0..<1 that makes the delay of each caller different. Adding the golden ratio for each rejection
    /// spreads these numbers evenly, whatever the number of callers is.
    private var spread = 0.0

    /// Counts a rejection and returns the delay after which the caller should retry, in milliseconds.
    ///
    /// - Parameters:
    ///   - drainTime: the time until all queued operations of the same class have been proposed, in seconds.
    ///   - leaseLeft: for an extension, the time until the lease expires, in seconds. The holder must be able to retry
    ///     before that. So the delay is at most a quarter of this time, but at least 50 ms. Pass `infinity` for other
    ///     operations, or if the time is unknown.
    mutating func next(drainTime: Double, leaseLeft: Double) -> UInt32 {
        self.rejected += 1
        self.spread += 0.618_033_988_75
        if self.spread >= 1 { self.spread -= 1 }
        let delay = Double(self.milliseconds(drainTime: drainTime * (1 + self.spread)))
        return UInt32(min(delay, max(leaseLeft * 250, 50)))
    }

    /// Returns the delay in milliseconds if the queue needs `drainTime` seconds to propose all queued operations. The
    /// delay is between 250 ms and 32 s.
    func milliseconds(drainTime: Double) -> UInt32 { UInt32(min(max(drainTime * 1_000 * self.factor, 250), 32_000)) }

    mutating func operationsServed(_ count: Int) { self.served += count }

    mutating func intervalEnded() {
        self.factor = self.rejected > max(self.served, 3) ? min(self.factor * 2, 64) : max(self.factor / 2, 1)
        self.rejected = 0
        self.served = 0
    }
}
