// The cluster's admission policy: these functions decide whether a new operation is accepted. An operation that would
// have to wait too long is rejected immediately, because that costs less than rejecting it later.
extension OperationScheduler {
    /// An account with fewer queued operations than this is not rejected merely because other accounts have filled the
    /// queue. The account's claims are counted separately from its other operations.
    private static let guaranteedCount = 8
    /// How many renewals and revokes can be queued with a high priority for one tenure. Further ones get the low
    /// priority of claims.
    private static let dueOperationsPerTenure = 4
    /// How many seconds longer than a claim an early renewal may be expected to wait before it is rejected. An early
    /// renewal is one that the holder has sent before it was needed, and it waits in the queue for claims. With this
    /// extra time, an account's claims are rejected before its early renewals.
    private static let longestEarlyWait = 1.0

    /// Adds an operation to the queue and returns its slot. Throws a `QueueRejection` if the operation is not accepted.
    /// Call `advance(to:)` first.
    @usableFromInline mutating func accept(_ operation: QueuedOperation) throws(QueueRejection) -> Int {
        var operation = operation
        if self.dueCounts[operation.assessment.token, default: 0] >= Self.dueOperationsPerTenure {
            operation.assessment.isDue = false
        }
        let rank = operation.assessment.rank
        let wait = self.drainTime(of: rank, count: self.queues[rank.rawValue].countAhead(of: operation.account))
        if let reason = self.rejectionReason(for: operation, rank: rank, wait: wait) {
            throw self.rejection(reason, of: operation)
        }
        if rank == .extend {
            let allowedWait = min(operation.leaseLeft ?? .infinity, operation.deadline - self.now)
            self.extensionControl.extensionQueued(
                allowedWait: allowedWait,
                leaseLeft: operation.leaseLeft,
                isLimited: self.overloadedAccounts.contains(operation.account)
            )
            let hasBacklog = self.queues[rank.rawValue].count(of: operation.account) >= Self.guaranteedCount
            if hasBacklog, wait > max(0.7 * allowedWait, self.throughput.observationInterval) {
                self.overloadedAccounts.insert(operation.account)
            }
        }
        self.results.add(operation)
        return self.insert(operation, rank: rank)
    }

    private func rejectionReason(for operation: QueuedOperation, rank: OperationClass, wait: Double) -> QueueRejection
        .Reason?
    {
        guard self.count(rank) < self.limit(rank) else { return .full }
        let (added, used) = (operation.assessment.addedBytes, operation.assessment.stateBytes + self.addedBytes)
        guard added == 0 || used + added <= self.limits.stateBytes else { return .full }
        guard self.hasSpace(for: operation, rank: rank), self.hasSpace(forResultOf: operation, rank: rank) else {
            return .unfair
        }
        switch rank {
        case .critical, .read: return nil
        case .extend:
            guard !self.sheds(operation) else { return .shed }
            return self.extensionControl.isShedding && self.isTooLate(operation, after: wait) ? .late : nil
        case .claim:
            var (queued, longestWait) = (self.claims[operation.account], self.throughput.claimBacklogLimit)
            if operation.operationClass != .claim {
                queued = self.queues[rank.rawValue].count(of: operation.account) - queued
                longestWait += Self.longestEarlyWait
            }
            let hasBacklog = queued >= Self.guaranteedCount && wait > longestWait
            return hasBacklog || self.isTooLate(operation, after: wait) ? .late : nil
        }
    }

    /// Whether a renewal must be rejected to reduce the load. This is true if its account sends too many renewals, and
    /// its lease is among those that `ExtensionOverloadControl` has selected for rejection.
    func sheds(_ operation: QueuedOperation) -> Bool {
        operation.sheddingBucket >= self.extensionControl.admittedBuckets
            && self.overloadedAccounts.contains(operation.account)
    }

    private func limit(_ rank: OperationClass) -> Int {
        switch rank {
        case .critical: self.limits.critical
        case .extend: self.limits.extensions
        case .claim: self.limits.claims
        case .read: self.limits.reads
        }
    }

    func hasSpace(for operation: QueuedOperation, rank: OperationClass) -> Bool {
        isWithinFairShare(
            self.queues[rank.rawValue].count(of: operation.account),
            free: self.limit(rank) - self.count(rank)
        )
    }

    private func hasSpace(forResultOf operation: QueuedOperation, rank: OperationClass) -> Bool {
        // Compute how many more results can be stored. A new leader can find that `limits.storedResults` is already
        // exceeded. Keep `free` slightly positive in that case, so that accounts with few operations are still served.
        // This is possible because the hard limit of the lease state is about 1/47 higher.
        let unused = self.limits.storedResults - operation.assessment.storedResults - self.count
        let free = max(unused, (unused + self.limits.storedResults / 47) / 128)
        return self.results.hasSpace(for: operation.account, isDue: rank != .claim, free: free)
    }

    /// Estimates the time until `count` operations of the priority class `rank` have been proposed, in seconds. Without
    /// `count`, the estimate is for all queued operations of this class.
    func drainTime(of rank: OperationClass, count: Int? = nil) -> Double {
        let perBatch = rank == .claim ? self.throughput.claimsPerBatch : self.throughput.batchSize
        return self.throughput.drainTime(count ?? self.count(rank), perBatch: perBatch)
    }

    func load(now: Duration) -> OperationLoad {
        var load = OperationLoad(durationPercent: UInt16(self.extensionControl.durationPercent))
        if self.count == 0, now.approximateSeconds - self.throughput.lastBatch > self.throughput.observationInterval {
            return load
        }
        load.admittedBuckets = self.extensionControl.admittedBuckets
        let drainTime = self.drainTime(of: .claim)
        if drainTime > self.throughput.claimBacklogLimit {
            load.claimRetryAfterMilliseconds = self.retryDelays[OperationClass.claim.rawValue].milliseconds(
                drainTime: drainTime
            )
        }
        return load
    }

    /// Whether the operation would probably be committed after its deadline, if it waits in the queue for `wait`
    /// seconds. Returns false if the commit interval is unknown. Also returns false if the queue is empty, because the
    /// estimated interval may then be outdated.
    private func isTooLate(_ operation: QueuedOperation, after wait: Double) -> Bool {
        self.count > 0 && self.throughput.measuredCommitInterval > 0
            && wait + 2 * self.throughput.measuredCommitInterval > operation.deadline - self.now
    }
}
