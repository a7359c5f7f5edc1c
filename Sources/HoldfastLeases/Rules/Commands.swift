// What each command does. `applyOnce` has already checked that the operation is new, valid and in time.

import HoldfastUtilities

extension LeaseState {
    /// Carries out a command, and returns its outcome.
    mutating func carryOut(_ operation: LeaseOperation) -> Decision {
        let slot = operation.command.key.flatMap(self.table.slot(of:))
        // If the operation names a fencing token, it has an effect only while the lease has that token.
        if let token = operation.token, operation.kind != .resolve,
            slot.map({ self.table.leases[$0].token }) != token.rawValue
        {
            return .stored(StoredOutcome(.notHeld))
        }
        let outcome: StoredOutcome
        switch operation.command {
        case .claim(let key, let holder, let milliseconds):
            outcome = self.claim(key, slot, for: holder, milliseconds: milliseconds, priority: 0)
        case .candidate(let key, let holder, let milliseconds, let priority, let requestsHandover):
            let claim = self.claim(key, slot, for: holder, milliseconds: milliseconds, priority: priority)
            guard claim.kind == .held, let slot else { return .stored(claim) }
            let refusal = self.addCandidate(
                holder,
                for: key,
                milliseconds: milliseconds,
                priority: priority,
                isStandby: operation.token != nil
            )
            if let refusal { return .stored(StoredOutcome(refusal)) }
            if requestsHandover { self.requestHandover(of: slot, priority: priority) }
            outcome = claim
        case .extend(let key, let holder, let milliseconds):
            let granted = self.grantedDuration(of: key, requested: milliseconds)
            outcome = slot.map { self.extend($0, for: holder, milliseconds: granted) } ?? StoredOutcome(.notHeld)
        case .revoke(let key, let holder?, _): outcome = self.release(key, slot, by: holder)
        case .revoke(_, holder: nil, let force): outcome = self.revokeAsOperator(slot, force: force)
        case .pin(let key, _) where self.removedModels.contains(key.model): outcome = StoredOutcome(.modelRemoved)
        case .pin(let key, let entity):
            outcome = StoredOutcome(self.table.pin(key, entity: entity) ? .pinned : .tooManyPins)
        case .unpin(let key, let entity):
            self.table.unpin(key, entity: entity)
            outcome = StoredOutcome(self.table.pins[key] == nil ? .unpinned : .pinned)
        case .resolve(let key, let id, let notAfter): return .unstored(self.resolve(id, of: key, notAfter: notAfter))
        case .changeAccount(let name, let account, let version):
            outcome = self.changeAccounts(operation.command, basedOn: version) { $0.setAccount(name, to: account) }
        case .rotateToken(let name, let account, let oldHash, let milliseconds, let version):
            let old = OldToken(hash: oldHash, end: self.globalTime.advanced(byMilliseconds: milliseconds).milliseconds)
            outcome = self.changeAccounts(operation.command, basedOn: version) {
                $0.accounts[name] = account
                $0.oldTokens[name] = old
            }
        case .changeModel(let name, let model, let version):
            outcome = self.changeModel(name, to: model, basedOn: version)
        case .changeRestoration(let change): outcome = self.changeRestoration(change)
        case .replaceRecord(let key, let previous, let new):
            return self.replaceRecord(key, previous: previous, with: new)
        }
        return .stored(outcome)
    }

    /// Grants the lease if it is free. If it is held, treats the claim as an extension, which succeeds only for the
    /// current holder.
    private mutating func claim(
        _ key: LeaseKey,
        _ slot: Int?,
        for holder: Holder,
        milliseconds: UInt64,
        priority: UInt8
    ) -> StoredOutcome {
        guard self.closed == nil else { return StoredOutcome(.closed) }
        if let slot { return self.extend(slot, for: holder, milliseconds: milliseconds) }
        guard !self.removedModels.contains(key.model) else { return StoredOutcome(.modelRemoved) }
        guard self.table.count < LeaseLimits.heldLeases else { return StoredOutcome(.tooManyLeases) }
        guard self.lastToken.rawValue < FencingToken.largest else { return StoredOutcome(.tooManyTokens) }
        guard let end = self.tenureEnd(for: holder, of: key, milliseconds: milliseconds) else {
            return StoredOutcome(.noSession)
        }
        self.beginTenure(key, for: holder, until: end, priority: priority)
        return StoredOutcome(.granted, token: self.lastToken.rawValue)
    }

    /// Extends a lease for its holder. The lease keeps its fencing token and the value that its holder has published.
    /// It is never shortened.
    private mutating func extend(_ slot: Int, for holder: Holder, milliseconds: UInt64) -> StoredOutcome {
        let lease = self.table.leases[slot]
        guard self.table.isHeld(slot, by: holder) else { return StoredOutcome(.held, token: lease.token) }
        guard !lease.isRevoking else {
            return self.hasRulesOfVersion10 ? StoredOutcome(.denied, token: lease.token) : StoredOutcome(.revoking)
        }
        guard !self.table.isEndingSession(slot) else { return StoredOutcome(.notHeld) }
        // The duration 0 asks to tie the lease to the holder's session. Reject that if the holder already has the lease
        // with a time limit of its own.
        if milliseconds == 0, !lease.isInSession { return StoredOutcome(.noSession) }
        guard self.closed == nil else { return StoredOutcome(.closed) }
        self.table.confirm(slot)
        self.extensionSlack.record(Double(self.remaining(self.table.endTime(of: slot))) / 1_000)
        self.table.extend(slot, to: self.globalTime.advanced(byMilliseconds: milliseconds).milliseconds)
        return StoredOutcome(.granted, token: lease.token)
    }

    /// Returns the duration to grant for an extension, in milliseconds. During an overload, it is longer than
    /// requested, so that holders extend less often. Sessions and the controllers' own leases always get the requested
    /// duration.
    private func grantedDuration(of key: LeaseKey, requested: UInt64) -> UInt64 {
        guard self.durationPercent > 100, !key.isSession, !key.isSingularController else { return requested }
        return min(requested * UInt64(self.durationPercent) / 100, LeaseLimits.longest)
    }

    /// Ends the tenure of a holder immediately, or withdraws its candidacy.
    private mutating func release(_ key: LeaseKey, _ slot: Int?, by holder: Holder) -> StoredOutcome {
        guard let slot, self.table.isHeld(slot, by: holder) else {
            return StoredOutcome(self.withdrawCandidate(holder, for: key) ? .revoked : .notHeld)
        }
        self.endTenure(slot, isRevoked: true)
        return StoredOutcome(.revoked)
    }

    /// Revokes a lease for an operator. The holder keeps the lease until its granted time has passed, and then loses it
    /// even if it is pinned. With `force`, the lease ends immediately.
    private mutating func revokeAsOperator(_ slot: Int?, force: Bool) -> StoredOutcome {
        guard let slot else { return StoredOutcome(.notHeld) }
        guard force || self.table.endTime(of: slot) < self.globalTime.milliseconds else {
            self.markRevoking(slot)
            return StoredOutcome(.revoking)
        }
        self.changeSessionVersion(afterLossOf: slot)
        // Mark the lease as revoked by an operator. Without this mark, `endTenure` would record in the history that the
        // holder has released the lease.
        self.table.markRevoking(slot)
        self.endTenure(slot, isRevoked: true)
        return StoredOutcome(.revoked)
    }

    /// Adds or removes a model. A removal has no effect while the model has leases.
    private mutating func changeModel(_ name: String, to model: StoredModel?, basedOn version: UInt64) -> StoredOutcome
    {
        let removed = model == nil && self.hasRulesOfVersion10 ? self.accounts.models[name]?.uuid : nil
        if let removed, self.hasLeases(inModel: removed) { return StoredOutcome(.notHeld) }
        let command = LeaseCommand.changeModel(name, to: model, version: version)
        let outcome = self.changeAccounts(command, basedOn: version) { $0.models[name] = model }
        guard outcome.kind == .accountChanged else { return outcome }
        if let removed {
            self.removedModels.insert(removed)
            self.records.removeAll(inModel: removed)
        }
        if let model { self.removedModels.remove(model.uuid) }
        return outcome
    }

    private mutating func changeAccounts(
        _ command: LeaseCommand,
        basedOn version: UInt64,
        _ change: (inout AccountTable) -> Void
    ) -> StoredOutcome {
        guard version == self.accounts.version, self.accounts.hasSpace(for: command) else {
            return StoredOutcome(.notHeld)
        }
        change(&self.accounts)
        self.accounts.version += 1
        return StoredOutcome(.accountChanged)
    }
}

extension LeaseCommand {
    /// Checks the names, the duration and the priority. Returns a message about the first rule that is violated, or
    /// nil.
    var violation: String? {
        if let violation = self.key.flatMap(LeaseLimits.violation(of:)) { return violation }
        switch self {
        case .claim(let key, let holder, let milliseconds):
            return LeaseLimits.violation(of: holder) ?? Self.violation(ofClaim: key, holder, milliseconds)
        case .candidate(let key, let holder, let milliseconds, let priority, _):
            if let violation = LeaseLimits.violation(of: holder) { return violation }
            guard priority <= LeaseLimits.highestPriority else {
                return "priority is over \(LeaseLimits.highestPriority)"
            }
            return Self.violation(ofClaim: key, holder, milliseconds)
        case .extend(_, let holder, let milliseconds):
            return LeaseLimits.violation(of: holder) ?? LeaseLimits.violation(ofDuration: milliseconds)
        case .revoke(_, let holder, _): return holder.flatMap(LeaseLimits.violation(of:))
        case .pin(_, let entity), .unpin(_, let entity?): return LeaseLimits.violation(of: entity, as: "entity")
        case .unpin(_, entity: nil), .resolve, .changeRestoration(.predecessorEnded): return nil
        case .replaceRecord(_, _, let record):
            return record.flatMap {
                LeaseLimits.violation(of: $0.value, as: "value") ?? LeaseLimits.violation(of: $0.owner, as: "owner")
            }
        case .changeRestoration(.close(let rival, _)): return rival.isEmpty ? "the other cluster has no members" : nil
        case .changeRestoration(.open(let wait, _)):
            return wait <= LeaseLimits.longest ? nil : "the wait is over \(LeaseLimits.longest) ms"
        case .changeAccount(let name, _, _), .rotateToken(let name, _, _, _, _), .changeModel(let name, _, _):
            return AccountTable.isValid(name: name)
                ? nil : "the name must have 1 to \(LeaseLimits.nameBytes) ASCII characters"
        }
    }

    private static func violation(ofClaim key: LeaseKey, _ holder: Holder, _ milliseconds: UInt64) -> String? {
        guard milliseconds == 0, !key.isSession else { return LeaseLimits.violation(ofDuration: milliseconds) }
        return holder.instance == nil ? "a claim without a duration needs an instance that has a session" : nil
    }
}
