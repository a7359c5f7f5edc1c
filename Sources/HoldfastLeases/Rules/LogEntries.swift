// How a log entry changes the state. `docs/contributing/architecture.md` lists the file for each rule of leases.

import HoldfastConsensus

extension LeaseState {
    /// Applies one log entry. Returns a result for each operation, and an event for each lease that got or lost its
    /// holder, both in order.
    ///
    /// Global time first advances to the time of the entry, and leases expire. Then the operations are applied in
    /// order.
    ///
    /// - Parameter answering: whether to return the results. Pass false if this controller does not reply to the
    ///   callers. `results` is then empty.
    package mutating func apply(
        _ batch: LeaseBatch,
        answering: Bool = true
    ) -> (results: [OperationResult], events: [LeaseEvent]) {
        (self.newlyRevoking, self.estimatedTime) = ([], .zero)
        self.grantsNeedConfirmation = batch.version >= 9
        let hadOldRules = !self.hasRulesOfVersion10
        if batch.version > self.formats.logEntry { self.formats = .of(logEntry: batch.version) }
        self.raiseTokens(to: batch.date, isSwitch: hadOldRules)
        if self.canClose { self.service.record(batch, after: self.globalTime, longestSilence: self.longestSilence) }
        if !batch.operations.isEmpty { self.durationPercent = batch.durationPercent }
        self.advanceTime(to: batch.clock)
        var results: [OperationResult] = []
        for operation in batch.operations {
            if let key = operation.command.key { self.endTenureIfSessionHasEnded(key) }
            let decision = self.applyOnce(operation)
            if answering { results.append(self.result(of: operation, decision)) }
        }
        let releases = exchange(&self.releases, with: [])
        for (index, event) in self.events.enumerated() {
            self.history.append(event, date: batch.date, isRelease: releases.contains(index))
        }
        return (results, exchange(&self.events, with: []))
    }

    /// Decodes a log entry and applies it. If the entry cannot be decoded, throws an error and changes nothing.
    package mutating func apply(
        entry bytes: [UInt8],
        answering: Bool = true
    ) throws(LeaseCodecError) -> (results: [OperationResult], events: [LeaseEvent]) {
        self.apply(try LeaseBatch(decoding: bytes), answering: answering)
    }

    /// Returns what `tokenBySecond` becomes at a later time, if nothing is granted until then.
    func tokenBySecond(at time: GlobalTime) -> (current: FencingToken, previous: FencingToken) {
        let (old, new): (UInt64, UInt64) = (self.globalTime.milliseconds / 1_000, time.milliseconds / 1_000)
        guard new > old else { return self.tokenBySecond }
        return (self.lastToken, new > old + 1 ? self.lastToken : self.tokenBySecond.current)
    }

    /// Advances global time, unless it is already later. Then ends the leases whose time has passed, sorted by end and
    /// by token.
    ///
    /// A lease expires only when global time is *later* than its end, because the times in log entries are rounded down
    /// to milliseconds. If more than `LeaseLimits.expiriesPerBatch` leases must end, the others follow with the next
    /// entries.
    private mutating func advanceTime(to clock: GlobalTime) {
        self.tokenBySecond = self.tokenBySecond(at: clock)
        let previous = exchange(&self.globalTime, with: max(self.globalTime, clock))
        let now = self.globalTime.milliseconds
        if previous.milliseconds / 1_000 < now / 1_000 {
            self.removeEndedCandidacies()
            self.accounts.removeOldTokens(endedBefore: now)
        }
        self.results.removeExpired(now: now)
        self.table.advance(to: now)
        // Before the expiry queue is read, remove the remaining leases of sessions that ended in earlier log entries.
        // These sessions are in the expiry queue only on a replica that has restored a snapshot. Removing their leases
        // first ensures that all replicas end leases in the same order.
        self.continueEndingSessions()
        while self.events.count < LeaseLimits.expiriesPerBatch, let slot = self.table.firstExpired(before: now) {
            precondition(
                self.table.leases[slot].canEnd && self.table.endTime(of: slot) < now,
                "a lease must not end early"
            )
            self.endTenure(slot, isRevoked: self.table.leases[slot].isRevoking)
        }
    }
}
