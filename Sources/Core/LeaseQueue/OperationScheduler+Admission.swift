import Leases

// Admission control: these functions decide whether a new operation is accepted. An operation that would have to wait
// too long is rejected immediately, because that costs less than rejecting it later.
extension OperationScheduler {
    /// Adds an operation to the queue and returns its slot. Throws a `QueueRejection` if the operation is not accepted.
    /// Call `advance(to:)` first.
    ///
    /// - Parameter older: the slot of a queued extension of the same lease by the same holder, or nil. If possible, it
    ///   is merged into the new operation.
    @usableFromInline mutating func accept(
        _ operation: QueuedOperation,
        mergingWith older: Int32?
    ) throws(QueueRejection) -> Int32 {
        let older = older.flatMap { self.canMerge($0, into: operation) ? $0 : nil }
        if let reason = self.rejectionReason(for: operation, isMerged: older != nil) {
            throw self.rejection(reason, of: operation)
        }
        if operation.operationClass == .extend, older == nil {
            let leaseExpiry = operation.leaseExpiry ?? .infinity
            self.extensionControl.extensionsQueued(
                Int(operation.count),
                allowedWait: min(leaseExpiry, operation.deadline) - self.now,
                leaseLeft: operation.leaseExpiry.map { $0 - self.now }
            )
        }
        return self.insert(operation, replacing: older)
    }

    /// Describes which operations the queue currently accepts. Other controllers use this to reject operations that the
    /// queue would not accept, without sending them.
    func load(now: Duration) -> OperationLoad {
        var load = OperationLoad(durationPercent: UInt16(self.extensionControl.durationPercent))
        // After the queue was empty for some time, report that it accepts all operations. Otherwise, other controllers
        // could continue to reject operations because of an old overload, and the queue would stay empty.
        if self.count == 0, now.inSeconds - self.throughput.lastBatch > self.throughput.observationInterval {
            return load
        }
        load.admittedBuckets = self.extensionControl.admittedBuckets
        // Estimate how many claims would be proposed before a new one. If several models have queued claims, count only
        // one claim for each, because models take turns. If only one model has queued claims, count all of them,
        // because the new claim is probably for the same model.
        let ahead = self.claims.flowCount <= 1 ? self.claims.count : min(self.claims.count, self.claims.flowCount)
        if self.waitForClaims(ahead) > self.throughput.claimBacklogLimit || !self.hasCapacity(for: .claim, bytes: 0) {
            let retryDelay = self.retryDelays[OperationClass.claim.rawValue]
            load.claimRetryAfterMilliseconds = retryDelay.milliseconds(drainTime: self.drainTime(of: .claim))
        }
        return load
    }

    /// Estimates the time until all queued operations of this class have been proposed.
    func drainTime(of operationClass: OperationClass) -> Double {
        let extensions = operationClass == .extend ? self.extensionCount : 0
        return operationClass == .claim
            ? self.waitForClaims(self.claims.count)
            : self.throughput.drainTime(self.critical.count + extensions, perBatch: self.throughput.batchSize)
    }

    /// Whether the limits allow one more operation of this class, with a size of `bytes`.
    ///
    /// If there is no space for a critical operation, there is also none for an extension. If there is no space for an
    /// extension, there is also none for a claim. So claims are rejected first, and critical operations last.
    func hasCapacity(for operationClass: OperationClass, bytes: Int) -> Bool {
        let total = self.bytes + bytes
        let (limits, queued) = (self.limits, self.statistics[operationClass].queued)
        return switch operationClass {
        case .critical: queued < limits.critical && total <= limits.bytes
        case .extend:
            queued < limits.extensions && total <= limits.bytes / 8 * 7
                && self.hasCapacity(for: .critical, bytes: bytes)
        case .claim:
            queued < limits.claims && total <= limits.bytes / 2 && self.hasCapacity(for: .extend, bytes: bytes)
        case .read: queued < limits.reads && total <= limits.bytes
        }
    }

    private func waitForClaims(_ count: Int) -> Double {
        self.throughput.drainTime(count, perBatch: self.throughput.claimsPerBatch)
    }

    /// Whether the queued extension `older` can be merged into the new extension `operation`. Only the new one is then
    /// proposed.
    ///
    /// Returns false if the new one has an earlier `notAfter`, because it could then expire too early for the caller of
    /// `older`. Also returns false if the maximum number of extensions has already been merged.
    private func canMerge(_ older: Int32, into operation: QueuedOperation) -> Bool {
        let older = self.slots[older]
        return older.mergedCount < LeaseLimits.coveredOperations && older.operation.notAfter <= operation.notAfter
    }

    private func rejectionReason(for operation: QueuedOperation, isMerged: Bool) -> QueueRejection.Reason? {
        guard self.hasCapacity(for: operation.operationClass, bytes: Int(operation.bytes)) else { return .full }
        switch operation.operationClass {
        case .critical, .read: return nil
        case .extend:
            // Accept the extension if no extensions are being rejected. Also accept it if it is merged with a queued
            // one, because it then does not make the batch longer.
            guard self.extensionControl.isShedding, !isMerged else { return nil }
            guard operation.sheddingBucket < self.extensionControl.admittedBuckets else { return .shed }
            return self.isTooLate(operation, after: self.drainTime(of: .extend)) ? .late : nil
        case .claim:
            let sameModel = self.claims.count(of: operation.modelHash)
            let models = self.claims.flowCount + (sameModel == 0 ? 1 : 0)
            // A model can use a quarter of the space for claims. If no other model has queued claims, it can use three
            // quarters.
            let share = models > 1 ? self.limits.claims / 4 : self.limits.claims / 4 * 3
            guard sameModel < max(share, 1) else { return .unfair }
            // Estimate how many claims are proposed before this one. Models take turns. If this model already has n
            // queued claims, these come first, and up to n + 1 claims of each other model.
            let wait = self.waitForClaims(min(self.claims.count, (sameModel + 1) * models - 1))
            return wait > self.throughput.claimBacklogLimit || self.isTooLate(operation, after: wait) ? .late : nil
        }
    }

    /// Whether the operation would probably be committed after its deadline, if it waits in the queue for `wait`
    /// seconds. Returns false if the commit interval is unknown. Also returns false if the queue is empty, because the
    /// estimated interval may then be outdated.
    private func isTooLate(_ operation: QueuedOperation, after wait: Double) -> Bool {
        self.count > 0 && self.throughput.measuredCommitInterval > 0
            && wait + 2 * self.throughput.measuredCommitInterval > operation.deadline - self.now
    }
}
