// The rules that apply each operation at most once. The state stores the outcome under the operation's id until some
// time after the operation's deadline, `notAfter`. A repeated operation gets the stored outcome.

import HoldfastUtilities

extension LeaseState {
    /// The result of an operation, and whether it is stored.
    enum Decision {
        /// An outcome for the deduplication table. If the operation arrives again, it gets the same outcome.
        case stored(StoredOutcome)
        /// A result that is not stored. If the operation arrives again, it can get another result.
        case unstored(OperationResult)
    }

    /// Applies an operation and returns its result. If an operation with the same id was applied before, returns the
    /// stored outcome instead.
    mutating func applyOnce(_ operation: LeaseOperation) -> Decision {
        let id = self.storedID(operation.id, model: operation.command.key?.model)
        let (notAfter, fingerprint) = (operation.notAfter, operation.fingerprint)
        if let known = self.results[id] {
            guard known.outcome.kind == .never || known.fingerprint == fingerprint else {
                return .unstored(.invalid("the operation id was used for another command; use a new one"))
            }
            self.results.prolong(id, to: min(notAfter, self.horizon).milliseconds)
            return .stored(known.outcome)
        }
        guard notAfter >= self.globalTime else {
            // The operation's deadline has passed. Return `expired` if the state would still have the outcome of an
            // earlier copy, because the operation was then never applied. Otherwise return `forgotten`, which means
            // that the outcome is unknown. A late `resolve` always gets `expired`, because its client would mistake
            // `forgotten` for the outcome of the operation that it asks about.
            return .unstored(
                operation.kind == .resolve || self.isStillStored(notAfter) ? .expired : .resolved(.forgotten)
            )
        }
        guard notAfter <= self.horizon else { return .unstored(Self.tooFarAhead) }
        // A resolve stores no outcome of its own, so it works even if the table is full.
        if operation.kind != .resolve {
            if let violation = operation.command.violation { return .unstored(.invalid(violation)) }
            if let rejection = self.rejection(of: operation) { return .unstored(rejection) }
        }
        let decision = self.carryOut(operation)
        if case .stored(let outcome) = decision {
            self.results.insert(
                .init(id: id, outcome: outcome, fingerprint: fingerprint, notAfter: notAfter.milliseconds)
            )
        }
        return decision
    }

    /// Returns the id under which an outcome is stored. It combines the operation id with the model, so that the ids of
    /// clients in different models do not collide.
    private func storedID(_ id: OperationID, model: String?) -> OperationID {
        var mask = StableHash()
        mask.combine(self.salt)
        mask.combine(model ?? "")
        return OperationID(high: id.high ^ mask.value, low: id.low)
    }

    func storedOutcome(of id: OperationID, model: String) -> StoredOutcome? {
        self.results[self.storedID(id, model: model)]?.outcome
    }

    /// Checks whether an operation must be rejected because the deduplication table has no space for its outcome.
    /// Returns the result for the client if it must be rejected, and nil if it can be applied.
    ///
    /// The result `refused` means that the operation will never be applied. To ensure this, all operations of the same
    /// priority with the same or an earlier `notAfter` are also rejected from now on; see `DeduplicationTable.reject`.
    ///
    /// If `notAfter` is more than `LeaseLimits.rejectionMilliseconds` ahead of global time, this would reject other
    /// operations for too long. Then the result is `forgotten`, and the operation may be applied if it arrives again.
    private mutating func rejection(of operation: LeaseOperation) -> OperationResult? {
        let (notAfter, priority) = (operation.notAfter.milliseconds, ResultPriority(operation.command))
        if notAfter <= self.results.rejectedUntil[priority.rawValue] { return .refused(OperationResult.Limit.results) }
        guard !self.results.hasCapacity(for: priority) else { return nil }
        let latest = self.globalTime.advanced(byMilliseconds: LeaseLimits.rejectionMilliseconds).milliseconds
        self.results.reject(priority, notAfter: min(notAfter, latest))
        return notAfter <= latest ? .refused(OperationResult.Limit.results) : .resolved(.forgotten)
    }

    // MARK: Resolving

    /// Returns whether the operation `id` was applied. If it was not applied and there is space, this method stores the
    /// outcome `never` for it, so that it is not applied later.
    mutating func resolve(_ id: OperationID, of key: LeaseKey, notAfter: GlobalTime) -> OperationResult {
        let id = self.storedID(id, model: key.model)
        guard notAfter <= self.horizon else { return Self.tooFarAhead }
        if let known = self.results[id] {
            let resolution = self.resolution(of: known.outcome, self.table.slot(of: key))
            if case .applied = resolution { return .resolved(resolution) }
            // A copy of the operation can have a later `notAfter`, and must not be applied either.
            self.results.prolong(id, to: notAfter.milliseconds)
            return .resolved(resolution)
        }
        guard self.isStillStored(notAfter) else { return .resolved(.forgotten) }
        // Store the outcome `never`, which prevents the operation from being applied later. Do so only if the table is
        // less than three quarters full, which is the same limit as for claims. The rest of the table is reserved for
        // more urgent operations.
        guard self.results.hasCapacity(for: .claim) else {
            // There is no space to store `never`. If `notAfter` has passed, that does not matter, because the operation
            // is rejected anyway. Otherwise, the operation could still be applied, so do not return `never`.
            return notAfter < self.globalTime ? .resolved(.never) : .refused(OperationResult.Limit.results)
        }
        self.results.insert(
            .init(id: id, outcome: StoredOutcome(.never), fingerprint: 0, notAfter: notAfter.milliseconds)
        )
        return .resolved(.never)
    }

    private func resolution(of outcome: StoredOutcome, _ slot: Int?) -> Resolution {
        let result = self.result(outcome, slot)
        switch outcome.kind {
        case .never: return .never
        case .tooManyLeases, .tooManyCandidates, .tooManyPins, .tooManyTokens:
            return self.hasRulesOfVersion10 ? .denied(result) : .never
        case .denied, .modelRemoved, .closed: return .denied(result)
        case .granted, .held, .notHeld, .noSession, .revoked, .revoking, .pinned, .unpinned, .accountChanged:
            return .applied(result)
        }
    }

    private static let tooFarAhead = OperationResult.invalid(
        "notAfter is more than \(LeaseLimits.notAfterHorizonMilliseconds) ms ahead; use a shorter timeout"
    )

    /// The latest `notAfter` that is allowed at the current global time. Operations with a later one are invalid.
    var horizon: GlobalTime { self.currentTime.horizon }

    /// Whether the outcomes of operations with this `notAfter` are still stored. If this is true and the table contains
    /// no outcome for such an operation, the operation was not applied.
    private func isStillStored(_ notAfter: GlobalTime) -> Bool {
        self.globalTime <= notAfter.advanced(byMilliseconds: LeaseLimits.resolveWindowMilliseconds)
    }

    // MARK: Results

    /// Returns the result for the client that sent the operation.
    func result(of operation: LeaseOperation, _ decision: Decision) -> OperationResult {
        switch decision {
        case .unstored(let result): return result
        case .stored(let outcome):
            let result = self.result(outcome, operation.command.key.flatMap(self.table.slot(of:)))
            if outcome.kind == .notHeld, let token: FencingToken = operation.token,
                operation.kind == .extend || operation.kind == .revoke,
                operation.holder != nil, token.rawValue <= self.restoration?.restoredTokens.lowerBound ?? 0
            {
                return .heldBeforeRestore
            }
            // The state no longer stores the holder of a lease that has ended, so the grant's holder can be empty. Fill
            // in the holder that the operation names. That is correct, because only the holder itself can get the
            // result `granted`.
            guard case .granted(var grant) = result, grant.holder.text.isEmpty, let holder = operation.holder else {
                return result
            }
            grant.holder = holder
            return .granted(grant)
        }
    }

    /// Converts a stored outcome to a result. A grant in the result contains the current remaining time of the lease.
    /// If the lease has ended in the meantime, the grant has an empty holder and a remaining time of 0.
    func result(_ outcome: StoredOutcome, _ slot: Int?) -> OperationResult {
        func grant() -> Grant {
            guard let slot, self.table.leases[slot].token == outcome.token else {
                return Grant(holder: "", token: FencingToken(outcome.token), remainingMilliseconds: 0)
            }
            return self.lease(slot).grant
        }
        switch outcome.kind {
        case .granted: return .granted(grant())
        case .held:
            var other = grant()
            other.isPinned = slot.map { self.table.leases[$0].isPinned } ?? false
            return .held(by: other)
        case .notHeld: return .notHeld
        case .noSession: return .noSession
        case .revoked: return .revoked
        case .revoking, .denied:
            guard let slot, self.table.leases[slot].isRevoking,
                outcome.kind == .revoking || self.table.leases[slot].token == outcome.token
            else { return .revoked }
            return .revoking(remainingMilliseconds: self.remaining(self.table.endTime(of: slot)))
        case .pinned: return .pinned(true)
        case .unpinned: return .pinned(false)
        case .accountChanged: return .accountChanged
        case .never: return .expired
        case .closed: return .closed(self.closed ?? .waiting(milliseconds: 0))
        case .modelRemoved: return .invalid("the model was removed; use another one")
        case .tooManyLeases: return .refused(OperationResult.Limit.leases)
        case .tooManyCandidates: return .refused(OperationResult.Limit.candidates)
        case .tooManyPins: return .refused(OperationResult.Limit.pins)
        case .tooManyTokens: return .refused(OperationResult.Limit.tokens)
        }
    }
}

extension LeaseOperation {
    /// A hash of the command and its fencing token. It is used to detect that a client has sent two different
    /// operations with the same id.
    fileprivate var fingerprint: UInt32 {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(self.approximateBytes)
        self.command.encode(into: &bytes)
        var hash = StableHash()
        bytes.withUnsafeBytes { hash.combine(bytes: $0) }
        hash.combine(self.token?.rawValue ?? 0)
        return UInt32(truncatingIfNeeded: hash.value)
    }
}
