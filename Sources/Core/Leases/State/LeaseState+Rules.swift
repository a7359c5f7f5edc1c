// The rules that decide the result of each operation. `LeaseState+Apply.swift` calls `apply` for each operation of a
// log entry. The functions that each extension needs are inlined, because a call would copy the large `CurrentOperation`.

import HeapModule
import Utilities

extension LeaseState {
    /// The result of an operation, and whether it is stored.
    enum Decision {
        /// An outcome that is now stored in the deduplication table. If the operation arrives again, it gets the same
        /// outcome.
        case stored(StoredOutcome)
        /// A result that is not stored. If the operation arrives again, it can get another result.
        case unstored(OperationResult)
    }

    /// Applies an operation and returns its result. If an operation with the same id was applied before, returns the
    /// stored outcome instead.
    @inline(__always)
    mutating func apply(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> Decision {
        operation.item.hasCovers
            ? self.applyMerged(&operation, group, &events) : self.applyOnce(&operation, group, &events)
    }

    @inline(never)
    private mutating func applyMerged(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> Decision {
        // This extension replaces the extensions in `covers`, and the clients of all these extensions get its result.
        // That would be wrong if one of the extensions already has a different outcome. In that case, apply nothing and
        // return `forgotten`. Each client can then find out the outcome of its own extension with a `resolve`.
        let known = (operation.covers + [operation.item.id]).compactMap { self.results[$0] }
        guard !known.isEmpty else { return self.applyOnce(&operation, group, &events) }
        let expected = self.outcomeOfExtending(operation)
        guard known.allSatisfy({ $0.outcome == expected && $0.fingerprint == operation.fingerprint }),
            case .stored(let outcome) = self.applyOnce(&operation, group, &events), outcome.kind != .never
        else { return .unstored(.resolved(.forgotten)) }
        return .stored(outcome)
    }

    private func outcomeOfExtending(_ operation: CurrentOperation) -> StoredOutcome {
        guard let slot = operation.slot, self.hasRequiredToken(operation) else { return StoredOutcome(.notHeld) }
        let lease = self.table.leases[slot]
        guard self.table.isHeld(slot, by: operation.holderOrEntity) else {
            return StoredOutcome(.held, token: lease.token)
        }
        return lease.isRevoking ? StoredOutcome(.revoking) : StoredOutcome(.granted, token: lease.token)
    }

    private mutating func applyOnce(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> Decision {
        let (id, notAfter) = (operation.item.id, operation.item.notAfter)
        let known = self.results.find(id, hash: operation.idHash)
        if let known {
            guard known.outcome.kind == .never || known.fingerprint == operation.fingerprint else {
                return .unstored(.invalid("the operation id was used for another command; use a new one"))
            }
            self.results.prolong(id, to: min(notAfter, self.horizon).milliseconds)
            // This operation already has an outcome. Return it if all extensions in `covers` also have one. Otherwise,
            // continue, so that each of them gets an outcome.
            if !operation.covers.contains(where: { self.results[$0] == nil }) { return .stored(known.outcome) }
        }
        guard notAfter >= self.globalTime else { return .unstored(self.expire(operation, group)) }
        guard notAfter <= self.horizon else { return .unstored(Self.tooFarAhead) }
        if let resolvedID = operation.resolvedID {
            return .unstored(self.resolve(self.storedID(resolvedID, mask: group.idMask), operation))
        }
        if let violation = self.violation(of: operation, group) { return .unstored(.invalid(violation)) }
        if let rejection = self.rejection(of: operation, group) { return .unstored(rejection) }

        let outcome = self.carryOut(&operation, group, &events)
        let entry = DeduplicationTable.Entry(
            id: id,
            outcome: outcome,
            fingerprint: operation.fingerprint,
            notAfter: notAfter.milliseconds
        )
        if known == nil { self.results.insert(entry, hash: operation.idHash) }
        guard operation.item.hasCovers else { return .stored(outcome) }
        for id in operation.covers where self.results[id] == nil {
            var covered = entry
            covered.id = id
            self.results.insert(covered)
        }
        return .stored(outcome)
    }

    /// Returns the result of an operation whose `notAfter` has passed.
    ///
    /// The result `expired` means that the operation will never be applied. But a copy of an extension can still arrive in the
    /// `covers` of a later one. So this method stores that the extension was never applied.
    private mutating func expire(_ operation: CurrentOperation, _ group: OperationGroup) -> OperationResult {
        // As the result of a late `resolve`, `forgotten` would seem to describe the operation that it asks about.
        guard operation.item.kind != .resolve else { return .expired }
        guard self.isStillStored(operation.item.notAfter) else { return .resolved(.forgotten) }
        guard operation.item.kind == .extend, !group.isOld else { return .expired }
        let ids = ([operation.item.id] + operation.covers).filter { self.results[$0] == nil }
        guard self.results.hasCapacity(for: .extend, count: ids.count) else { return .resolved(.forgotten) }
        for id in ids { self.storeNever(id, notAfter: operation.item.notAfter) }
        return .expired
    }

    private mutating func storeNever(_ id: OperationID, notAfter: GlobalTime) {
        self.results.insert(
            DeduplicationTable.Entry(
                id: id,
                outcome: StoredOutcome(.never),
                fingerprint: 0,
                notAfter: notAfter.milliseconds
            )
        )
    }

    /// Checks the names in the operation and, for a claim or an extension, the duration. Returns a message about the
    /// first rule that is violated, or nil.
    @inline(__always)
    private func violation(of operation: CurrentOperation, _ group: OperationGroup) -> String? {
        let kind = operation.item.kind
        let isClaim = kind == .claim || kind == .candidate
        let hasDuration = isClaim || kind == .extend
        // If the client already holds the lease, the names were checked when it claimed the lease. Do not check them
        // again.
        let isKnown =
            hasDuration && operation.slot.map { self.table.hasHolderText($0, operation.holderOrEntity) } == true
        if !isKnown {
            let names =
                group.violation ?? LeaseLimits.violation(of: operation.name, as: "lease")
                ?? operation.item.holderOrEntity.flatMap { _ in
                    let isEntity = kind == .pin || kind == .unpin || kind == .account
                    return isEntity || group.isOld
                        ? LeaseLimits.violation(of: operation.holderOrEntity, as: isEntity ? "entity" : "holder")
                        : LeaseLimits.violation(ofHolder: operation.holderOrEntity, allowsValue: group.allowsValues)
                }
            if let names { return names }
        }
        if operation.item.priority > LeaseLimits.highestPriority {
            return "priority is over \(LeaseLimits.highestPriority)"
        }
        if isClaim, operation.item.milliseconds == 0, !group.isSession {
            let hasInstance = operation.holder.instance != nil
            return hasInstance ? nil : "a claim without a duration needs an instance that has a session"
        }
        return hasDuration ? LeaseLimits.violation(ofDuration: operation.item.milliseconds) : nil
    }

    /// Checks whether an operation must be rejected because the deduplication table has no space for its outcome.
    /// Returns the result for the client if it must be rejected, and nil if it can be applied.
    ///
    /// The result `refused` means that the operation will never be applied. To ensure this, all operations of the same
    /// priority with the same or an earlier `notAfter` are also rejected from now on; see `DeduplicationTable.reject`.
    ///
    /// If `notAfter` is more than `LeaseLimits.rejectionMilliseconds` ahead of global time, this would reject other
    /// operations for too long. Then the result is `forgotten`, and the operation may be applied if it arrives again.
    @inline(__always)
    private mutating func rejection(of operation: CurrentOperation, _ group: OperationGroup) -> OperationResult? {
        let notAfter = operation.item.notAfter.milliseconds
        let priority = ResultPriority(operation.item.kind, group)
        let rejectedUntil = self.results.rejectedUntil[priority.rawValue]
        if notAfter <= rejectedUntil { return .refused(OperationResult.Limit.results) }
        // One of the extensions in `covers` may have been rejected before, because they can have an earlier `notAfter`.
        if operation.item.hasCovers, !group.isOld, rejectedUntil > 0, self.globalTime.milliseconds <= rejectedUntil {
            return .resolved(.forgotten)
        }
        let count = operation.item.hasCovers ? 1 + operation.covers.count : 1
        guard !self.results.hasCapacity(for: priority, count: count) else { return nil }
        let latest = self.globalTime.advanced(byMilliseconds: LeaseLimits.rejectionMilliseconds).milliseconds
        self.results.reject(priority, notAfter: min(notAfter, latest))
        return notAfter <= latest ? .refused(OperationResult.Limit.results) : .resolved(.forgotten)
    }

    // MARK: Resolving

    /// Returns the result of `question`, a `resolve` that asks whether the operation `id` was applied. If that
    /// operation was not applied and there is space, this method stores the outcome `never` for it, so that it is not
    /// applied later.
    private mutating func resolve(_ id: OperationID, _ question: CurrentOperation) -> OperationResult {
        let notAfter = GlobalTime(milliseconds: question.item.milliseconds)
        guard notAfter <= self.horizon else { return Self.tooFarAhead }
        if let known = self.results[id] {
            let result = self.result(known.outcome, question.slot)
            switch result {
            case .expired, .refused:
                self.results.prolong(id, to: notAfter.milliseconds)
                return .resolved(.never)
            default: return .resolved(.applied(result))
            }
        }
        guard self.isStillStored(notAfter) else { return .resolved(.forgotten) }
        // Store `never` only while less than three quarters of the table are in use, as for the outcomes of claims. The
        // rest of the table is reserved for more urgent operations.
        guard self.results.hasCapacity(for: .claim) else {
            // There is no space to store `never`. If `notAfter` has passed, that does not matter, because the operation
            // is rejected anyway. Otherwise, the operation could still be applied, so do not return `never`.
            return notAfter < self.globalTime ? .resolved(.never) : .refused(OperationResult.Limit.results)
        }
        self.storeNever(id, notAfter: notAfter)
        return .resolved(.never)
    }

    private static let tooFarAhead = OperationResult.invalid(
        "notAfter is more than \(LeaseLimits.notAfterHorizonMilliseconds) ms ahead; use a shorter timeout"
    )

    /// The latest `notAfter` that is allowed at the current global time. Operations with a later one are invalid.
    var horizon: GlobalTime {
        self.globalTime.advanced(byMilliseconds: LeaseLimits.notAfterHorizonMilliseconds)
    }

    /// Whether the outcomes of operations with this `notAfter` are still stored. If this is true and the table contains
    /// no outcome for such an operation, the operation was not applied.
    private func isStillStored(_ notAfter: GlobalTime) -> Bool {
        self.globalTime <= notAfter.advanced(byMilliseconds: LeaseLimits.resolveWindowMilliseconds)
    }

    // MARK: Commands

    @inline(__always)
    private mutating func carryOut(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> StoredOutcome {
        guard operation.item.kind == .account || self.hasRequiredToken(operation) else {
            return StoredOutcome(.notHeld)
        }
        switch operation.item.kind {
        case .account:
            let name = operation.key(in: group).name
            let isSet = self.accounts.set(name, to: operation.entity, version: operation.item.token)
            return StoredOutcome(isSet ? .accountChanged : .notHeld)
        case .claim, .candidate:
            let outcome =
                self.extend(operation, operation.item.milliseconds) ?? self.claim(&operation, group, &events)
            let isCandidate = operation.item.kind == .candidate && outcome.kind == .held
            return isCandidate ? self.addCandidate(operation, group, outcome) : outcome
        case .extend:
            let longer = operation.item.milliseconds * group.durationPercent / 100
            return self.extend(operation, min(longer, LeaseLimits.longest)) ?? StoredOutcome(.notHeld)
        case .revoke: return self.revoke(&operation, group, &events)
        case .pin:
            let isPinned = self.table.pin(operation.key(in: group), entity: operation.entity ?? "")
            return StoredOutcome(isPinned ? .pinned : .tooManyPins)
        case .unpin:
            let key = operation.key(in: group)
            self.table.unpin(key, entity: operation.entity)
            return StoredOutcome(self.table.pins[key] == nil ? .unpinned : .pinned)
        // Not reached, because `applyOnce` handles a resolve itself.
        case .resolve: return StoredOutcome(.never)
        }
    }

    /// Whether the lease has the token in `LeaseOperation.token`. Also true if the operation names no token.
    @inline(__always)
    private func hasRequiredToken(_ operation: CurrentOperation) -> Bool {
        operation.item.token == 0 || operation.slot.map { self.table.leases[$0].token } == operation.item.token
    }

    /// Extends a lease, unless another holder has it or an operator has revoked it. Returns the outcome, or nil if the
    /// lease is free.
    @inline(__always)
    private mutating func extend(_ operation: CurrentOperation, _ milliseconds: UInt64) -> StoredOutcome? {
        guard let slot = operation.slot else { return nil }
        let lease = self.table.leases[slot]
        guard self.table.isHeld(slot, by: operation.holderOrEntity) else {
            return StoredOutcome(.held, token: lease.token)
        }
        guard !lease.isRevoking else { return StoredOutcome(.revoking) }
        // This is a session that has ended but still contains leases.
        if !self.table.endingSessions.isEmpty, self.table.sessions[slot]?.isEnding == true {
            return StoredOutcome(.notHeld)
        }
        // The holder has this lease with a time limit of its own, for example since an earlier session.
        if milliseconds == 0, !lease.isInSession { return StoredOutcome(.noSession) }
        self.extensionSlack.record(Double(self.remaining(self.table.endTime(of: slot))) / 1_000)
        self.table.extend(slot, to: self.globalTime.advanced(byMilliseconds: milliseconds).milliseconds)
        return StoredOutcome(.granted, token: lease.token)
    }

    private mutating func claim(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> StoredOutcome {
        guard self.table.count < LeaseLimits.heldLeases else { return StoredOutcome(.tooManyLeases) }
        guard self.lastToken.rawValue < FencingToken.largest else { return StoredOutcome(.tooManyTokens) }
        var end = TenureEnd.time(self.globalTime.advanced(byMilliseconds: operation.item.milliseconds).milliseconds)
        if operation.item.milliseconds == 0 {
            guard let session = self.table.session(of: operation.holderOrEntity, model: group.key.model) else {
                return StoredOutcome(.noSession)
            }
            end = .session(session)
        }
        operation.slot = self.grant(
            operation.key(in: group),
            hash: operation.keyHash,
            to: operation.holder,
            until: end,
            priority: operation.item.priority,
            &events
        )
        return StoredOutcome(.granted, token: self.lastToken.rawValue)
    }

    /// Makes the client a candidate for a lease that is held. Returns `held`, or another outcome if that is not possible.
    private mutating func addCandidate(
        _ operation: CurrentOperation,
        _ group: OperationGroup,
        _ held: StoredOutcome
    ) -> StoredOutcome {
        guard let slot = operation.slot else { return held }
        let (milliseconds, priority) = (operation.item.milliseconds, operation.item.priority)
        let end = milliseconds == 0 ? 0 : self.globalTime.advanced(byMilliseconds: milliseconds).milliseconds
        var candidate = Candidate(holder: operation.holder, end: end, priority: priority)
        if milliseconds == 0 {
            guard let session = self.table.session(of: operation.holderOrEntity, model: group.key.model) else {
                return StoredOutcome(.noSession)
            }
            candidate.session = (session, self.table.leases[session].token)
            candidate.followsSessionName = self.rules == nil
        }
        guard self.add(candidate, for: operation.key(in: group)) else { return StoredOutcome(.tooManyCandidates) }
        let lease = self.table.leases[slot]
        if operation.item.requestsHandover, priority > lease.priority, !lease.isRevoking, !lease.isPinned {
            self.markRevoking(slot)
        }
        return held
    }

    private mutating func revoke(
        _ operation: inout CurrentOperation,
        _ group: OperationGroup,
        _ events: inout [LeaseEvent]
    ) -> StoredOutcome {
        guard let slot = operation.slot else { return StoredOutcome(.notHeld) }
        let lease = self.table.leases[slot]
        if operation.item.holderOrEntity != nil {
            guard self.table.isHeld(slot, by: operation.holderOrEntity) else {
                // A candidate withdraws.
                let key = operation.key(in: group)
                guard let (index, _) = self.table.candidates.find(operation.holder, for: key) else {
                    return StoredOutcome(.notHeld)
                }
                self.table.candidates.remove(at: [index], for: key)
                return StoredOutcome(.revoked)
            }
        } else if !operation.item.isForced, self.table.endTime(of: slot) >= self.globalTime.milliseconds {
            self.markRevoking(slot)
            return StoredOutcome(.revoking)
        } else if lease.isInSession {
            self.changeVersion(ofSession: Int(lease.end))
        }
        operation.slot = self.endTenure(slot, isRevoked: true, &events)
        return StoredOutcome(.revoked)
    }

    // MARK: Results

    /// Returns the result for the client that sent the operation.
    ///
    /// - Parameter omitsHolder: see `OperationResult.completed(with:)`.
    @inline(__always)
    func result(of operation: CurrentOperation, _ decision: Decision, omitsHolder: Bool) -> OperationResult {
        switch decision {
        case .unstored(let result): return result
        case .stored(let outcome):
            if omitsHolder, outcome.kind == .granted, let slot = operation.slot,
                self.table.leases[slot].token == outcome.token, self.table.hasHolderText(slot, operation.holderOrEntity)
            {
                return .granted(self.grant(of: slot, holder: Holder(text: "")))
            }
            let result = self.result(outcome, operation.slot)
            // The state does not store the holder of a grant that has ended. Use the holder that the operation names,
            // because only the holder itself can get the result `granted`.
            guard case .granted(var grant) = result, grant.holder.text.isEmpty else { return result }
            grant.holder = operation.holder
            return .granted(grant)
        }
    }

    private func grant(of slot: Int, holder: Holder) -> Grant {
        Grant(
            holder: holder,
            token: FencingToken(self.table.leases[slot].token),
            remainingMilliseconds: self.remaining(self.table.endTime(of: slot)),
            sessionVersion: self.table.sessionVersion(of: slot)
        )
    }

    /// Converts a stored outcome to a result. A grant in the result contains the current remaining time of the lease.
    /// If the lease has ended in the meantime, the grant has an empty holder and a remaining time of 0.
    func result(_ outcome: StoredOutcome, _ slot: Int?) -> OperationResult {
        let lease = slot.map { self.table.leases[$0] }
        func grant() -> Grant {
            guard let slot, let lease, lease.token == outcome.token else {
                return Grant(holder: "", token: FencingToken(outcome.token), remainingMilliseconds: 0)
            }
            return self.grant(of: slot, holder: self.table.holder(slot))
        }
        switch outcome.kind {
        case .granted: return .granted(grant())
        case .held: return .held(by: grant())
        case .notHeld: return .notHeld
        case .noSession: return .noSession
        case .revoked: return .revoked
        case .revoking:
            guard let slot, let lease, lease.isRevoking else { return .revoked }
            return .revoking(remainingMilliseconds: self.remaining(self.table.endTime(of: slot)))
        case .pinned: return .pinned(true)
        case .unpinned: return .pinned(false)
        case .accountChanged: return .accountChanged
        case .never: return .expired
        case .tooManyLeases: return .refused(OperationResult.Limit.leases)
        case .tooManyCandidates: return .refused(OperationResult.Limit.candidates)
        case .tooManyPins: return .refused(OperationResult.Limit.pins)
        case .tooManyTokens: return .refused(OperationResult.Limit.tokens)
        }
    }
}
