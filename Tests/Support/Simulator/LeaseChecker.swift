import HoldfastLeases

/// Checks guarantees 1 to 4 of `docs/leases/guarantees.md`. It checks each log entry once, when the first controller
/// applies the entry.
///
/// It keeps its own list of leases, with the holder and the end of each lease. It does not predict the results of
/// operations, but checks whether each result is allowed.
struct LeaseChecker {
    struct HeldLease {
        var holder: Holder
        var token: FencingToken
        /// The latest expiry time that was granted to the holder. If the lease belongs to a session, the session's
        /// expiry time applies instead.
        var end: GlobalTime
        var isRevoking = false
        /// The session to which this lease belongs. A session is itself a lease, and extending it extends all leases in
        /// it.
        var session: LeaseKey?
        var priority: UInt8 = 0
        /// False if the lease was granted to a waiting client, and that client has not confirmed it yet by claiming or
        /// extending it. An unconfirmed lease expires even if it is pinned.
        var isConfirmed = true
    }

    /// A client that waits for a lease.
    private struct Candidate {
        var holder: Holder
        /// When the client stops waiting for the lease, or nil if it waits as long as its session lasts.
        var end: GlobalTime?
        var priority: UInt8
        /// The fencing token of the client's session at the time when the client began to wait for the lease.
        var sessionToken: FencingToken?
        var isStandby: Bool
    }

    private(set) var globalTime = GlobalTime.zero
    /// The least by which global time has been ahead of the fastest clock, in milliseconds.
    private var smallestLead = Double.infinity
    private(set) var held: [LeaseKey: HeldLease] = [:]
    private var pins: [LeaseKey: Set<String>] = [:]
    /// The candidates for each lease, in the order in which they began to wait.
    private var candidates: [LeaseKey: [Candidate]] = [:]
    /// The sessions that were revoked. The leases in them may end before their expiry time.
    private var revokedSessions: Set<LeaseKey> = []
    private var lastToken = FencingToken(0)
    /// The first result of each operation. Results that `LeaseState` does not store are not included.
    private var results: [OperationID: OperationResult] = [:]
    /// The claims and extensions that were denied under the rules of version 10.
    private var denials: Set<OperationID> = []
    /// The operations that were reported as never applied. They must not be applied later.
    private(set) var neverApplied: Set<OperationID> = []
    /// The operations that `LeaseState` itself reported as never applied. The log is allowed to contain copies of them,
    /// because `LeaseState` ignores these copies.
    private(set) var neverAppliedByState: Set<OperationID> = []
    /// The value of `LeaseBatch.durationPercent` in the current log entry. Extensions are granted for this percentage
    /// of the requested duration.
    private var durationPercent: UInt64 = 100
    /// The fencing tokens of leases that were revoked by the holder or by force. These leases can end before their
    /// expiry time.
    private var revokedEarly: Set<FencingToken> = []
    /// The newest `LeaseBatch.version` so far.
    private var entryVersion: UInt8 = 0
    /// When a restored cluster may begin to grant leases.
    var grantsBegin = GlobalTime.zero
    private(set) var accounts = AccountChecker()
    var holders = ActiveHolders()
    private(set) var totals = SimulationTotals()

    // MARK: Comparing with LeaseState

    /// Throws unless a `LeaseState` contains exactly the leases in `held`.
    func compare(_ leases: [(LeaseKey, Lease)]) throws(Violation) {
        guard leases.count == self.held.count else {
            throw Violation("\(leases.count) leases are held instead of \(self.held.count)")
        }
        for (key, lease) in leases { try self.compare(key, lease) }
    }

    func compare(_ key: LeaseKey, _ lease: Lease?) throws(Violation) {
        let held = self.held[key]
        guard held?.holder == lease?.holder, held?.token == lease?.token else {
            throw Violation(
                "guarantee 1: \(key) is held by \(lease?.holder ?? "no client") instead of \(held?.holder ?? "no client")"
            )
        }
        guard held.map(self.end) == lease?.end else {
            throw Violation("guarantee 3: \(key) ends at another time than granted: an operation was not applied once")
        }
    }

    // MARK: Clients

    /// Records that a client has received the outcome that its operation was never applied.
    ///
    /// - Parameter byState: true if `LeaseState` has returned this outcome. False if every attempt was rejected without
    ///   adding the operation to a log.
    mutating func reportedNever(_ id: OperationID, byState: Bool) throws(Violation) {
        guard self.results[id] == nil else {
            throw Violation("operation \(id.low) was reported as not applied, but it was")
        }
        self.neverApplied.insert(id)
        if byState { self.neverAppliedByState.insert(id) }
    }

    /// Records that a client acts as the holder of a lease until the virtual time `until`. Throws if the client does
    /// not hold the lease.
    ///
    /// Does nothing if `until` has already passed, or if the lease was revoked by force or by the holder itself.
    mutating func hold(_ key: LeaseKey, _ grant: Grant, until: UInt64, now: UInt64) throws(Violation) {
        guard until > now, !self.revokedEarly.contains(grant.token) else { return }
        guard let lease = self.held[key], lease.holder == grant.holder, lease.token == grant.token else {
            throw Violation(
                "guarantee 2: \(grant.holder) acts on \(key) until \(until), but \(self.held[key]?.holder ?? "no client") "
                    + "holds it at \(now)"
            )
        }
        self.holders.add(key, grant.holder, until: until)
    }

    // MARK: Entries

    /// Checks an entry when the first controller applies it, at the virtual time `now`.
    mutating func applied(
        _ batch: LeaseBatch,
        _ output: SimulatedLeaseMachine.Output,
        now: UInt64
    ) throws(Violation) {
        guard output.results.count == batch.operations.count else {
            throw Violation("a batch of \(batch.operations.count) operations had \(output.results.count) results")
        }
        try self.checkSpeed(of: batch)
        self.totals[.endedOldTokens] += self.accounts.advance(from: self.globalTime, to: batch.clock)
        self.entryVersion = max(self.entryVersion, batch.version)
        self.globalTime = max(self.globalTime, batch.clock)
        self.durationPercent = UInt64(batch.durationPercent)
        guard output.globalTime == self.globalTime else {
            throw Violation("global time is \(output.globalTime) after a batch instead of \(self.globalTime)")
        }
        var events = output.events[...]
        try self.takeEnds(&events, isExpiry: true, now: now)
        for (key, lease) in self.held where self.end(of: lease) < self.globalTime {
            guard lease.isRevoking || self.isPinned(key) || lease.session.map(self.isPinned) == true else {
                throw Violation("\(key) of \(lease.holder) should have expired at \(self.end(of: lease).milliseconds)")
            }
        }
        for (operation, result) in zip(batch.operations, output.results) {
            try self.applied(operation, result, &events, now: now)
        }
        if let event = events.first { throw Violation("unexpected event: \(event)") }
    }

    /// Throws if global time has run faster than the fastest clock since any earlier entry. The date of a simulated
    /// entry is the virtual time of its proposal.
    private mutating func checkSpeed(of batch: LeaseBatch) throws(Violation) {
        let lead = Double(batch.clock.milliseconds) - 1.005 * Double(batch.date)
        // Allow for clocks that are rounded to milliseconds.
        guard lead <= self.smallestLead + 3 else {
            throw Violation("guarantee 2: global time has gained \(Int(lead - self.smallestLead)) ms on real time")
        }
        self.smallestLead = min(self.smallestLead, lead)
    }

    private func isPinned(_ key: LeaseKey) -> Bool {
        self.pins[key]?.isEmpty == false && self.held[key]?.isConfirmed != false
    }

    private func end(of lease: HeldLease) -> GlobalTime { lease.session.flatMap { self.held[$0]?.end } ?? lease.end }

    /// Checks and removes events from the front of `events`, as long as each one ends a lease whose session was
    /// revoked. Also checks that each such lease then goes to the right waiting client.
    ///
    /// - Parameter isExpiry: whether to also remove the events of leases that have expired. Leases expire at the
    ///   beginning of a log entry, before its operations.
    private mutating func takeEnds(
        _ events: inout ArraySlice<LeaseEvent>,
        isExpiry: Bool,
        now: UInt64
    ) throws(Violation) {
        while let event = events.first, let lease = self.held[event.key] {
            let wasRevoked = lease.session.map(self.revokedSessions.contains) ?? false
            guard wasRevoked || isExpiry && self.isExpiry(event, of: lease) else { return }
            events.removeFirst()
            if wasRevoked {
                self.holders.removeAll(event.key)
                self.revokedEarly.insert(lease.token)
            }
            try self.expired(event, now: now)
            try self.takeGrant(of: event.key, &events, now: now)
        }
    }

    /// Whether the event can mean that `lease` has expired.
    private func isExpiry(_ event: LeaseEvent, of lease: HeldLease) -> Bool {
        guard self.globalTime > self.end(of: lease) else { return false }
        return switch event {
        case .claimed: false
        case .expired: true
        case .revoked: lease.isRevoking || lease.session.flatMap { self.held[$0]?.isRevoking } == true
        }
    }

    private func isValid(_ candidate: Candidate, _ key: LeaseKey) -> Bool {
        if let end = candidate.end { return end > self.globalTime }
        guard let session = self.session(of: candidate.holder, key) else { return false }
        return self.held[session]?.token == candidate.sessionToken
    }

    /// Checks that a lease that has ended is granted to the best of the waiting clients, if there are any.
    private mutating func takeGrant(
        of key: LeaseKey,
        _ events: inout ArraySlice<LeaseEvent>,
        now: UInt64
    ) throws(Violation) {
        var valid = (self.candidates[key] ?? []).filter { self.isValid($0, key) }
        for index in valid.indices where valid[index].isStandby {
            valid[index].end = valid[index].end.map { min($0, self.globalTime.advanced(byMilliseconds: 4_000)) }
            valid[index].isStandby = false
        }
        let highest = valid.map(\.priority).max()
        guard let best = valid.first(where: { $0.priority == highest }) else {
            self.candidates[key] = nil
            return
        }
        self.candidates[key] = valid.filter { $0.holder != best.holder }
        guard case .claimed(key, best.holder, let token)? = events.popFirst() else {
            throw Violation("\(key) was not granted to \(best.holder), which waited for it")
        }
        self.totals[.grantsToCandidates] += 1
        let session = best.end == nil ? self.session(of: best.holder, key) : nil
        let lease = HeldLease(
            holder: best.holder,
            token: token,
            end: best.end ?? .zero,
            session: session,
            priority: best.priority,
            isConfirmed: false
        )
        try self.granted(key, lease, now: now)
    }

    private mutating func granted(_ key: LeaseKey, _ lease: HeldLease, now: UInt64) throws(Violation) {
        guard lease.token > self.lastToken else {
            throw Violation("guarantee 1: token \(lease.token) after \(self.lastToken)")
        }
        self.lastToken = lease.token
        self.totals[.grants] += 1
        try self.holders.ended(key, now: now, except: lease.holder)
        self.held[key] = lease
    }

    /// Returns the key of the holder's session, which is the lease that is named after the holder's instance id.
    /// Returns nil if there is no such session, or if it is being revoked.
    private func session(of holder: Holder, _ key: LeaseKey) -> LeaseKey? {
        let session = LeaseKey(namespace: LeaseNamespace.session, model: key.model, name: holder.instance ?? "")
        guard let lease = self.held[session], !lease.isRevoking, !self.revokedSessions.contains(session) else {
            return nil
        }
        return session
    }

    /// Separates a lease from its session. The lease keeps its current expiry time.
    private mutating func removeFromSession(_ key: LeaseKey) {
        guard var lease = self.held[key] else { return }
        lease.end = self.end(of: lease)
        lease.session = nil
        self.held[key] = lease
    }

    /// Checks that all leases of a session that has ended have ended too, except pinned leases, which continue without
    /// a session.
    private mutating func sessionEnded(_ session: LeaseKey) throws(Violation) {
        self.totals[.sessionEnds] += 1
        for (key, lease) in self.held where lease.session == session {
            guard self.isPinned(key) else { throw Violation("\(key) is still held after the end of \(session)") }
            self.removeFromSession(key)
        }
        self.revokedSessions.remove(session)
    }

    private mutating func expired(_ event: LeaseEvent, now: UInt64) throws(Violation) {
        guard let lease = self.held[event.key] else { return }
        switch event {
        case .expired(let key, lease.holder, lease.token):
            guard !self.isPinned(key) else { throw Violation("guarantee 4: \(key) is pinned and has expired") }
            self.totals[.expiries] += 1
            if self.pins[key]?.isEmpty == false { self.totals[.unconfirmedExpiries] += 1 }
        case .revoked(_, lease.holder, lease.token): self.totals[.revokes] += 1
        default: throw Violation("\(event), but \(lease.holder) held it with token \(lease.token)")
        }
        try self.holders.ended(event.key, now: now)
        if event.key.isSession { try self.sessionEnded(event.key) }
        self.held[event.key] = nil
    }

    private mutating func applied(
        _ operation: LeaseOperation,
        _ result: OperationResult,
        _ events: inout ArraySlice<LeaseEvent>,
        now: UInt64
    ) throws(Violation) {
        let id = operation.id
        let isForgotten = result == .resolved(.forgotten)
        if self.neverApplied.contains(id), result != .expired, !isForgotten {
            throw Violation("guarantee 3: operation \(id.low) was reported as never applied, but was applied")
        }
        if case .invalid(let reason) = result { throw Violation("a valid operation was rejected: \(reason)") }
        if case .resolve(_, let id, let notAfter) = operation.command {
            return try self.resolved(id, notAfter: notAfter, by: operation, result)
        }
        if let first = self.results[id] {
            self.totals[.repeated] += 1
            return try self.repeated(operation, first, result)
        }
        if result == .expired || isForgotten {
            guard operation.notAfter < self.globalTime || self.neverAppliedByState.contains(id) else {
                throw Violation("operation \(id.low) expired too early")
            }
            return
        }
        guard operation.notAfter >= self.globalTime else { throw Violation("operation \(id.low) was applied too late") }
        if self.results[id] == nil, !self.neverAppliedByState.contains(id) { self.results[id] = result }
        if case .closed = result { self.denials.insert(id) }
        if case .revoking = result, operation.kind.requestsLease, self.entryVersion >= 10 { self.denials.insert(id) }
        if let token = operation.token, let key = operation.command.key, token != self.held[key]?.token {
            guard result == .notHeld else {
                throw Violation("an operation for another tenure had the result \(result)")
            }
            return
        }
        switch operation.command {
        case .claim(let key, let holder, let milliseconds):
            try self.claimed(key, holder, milliseconds, result, isClaim: true, &events, now: now)
        case .candidate(let key, let holder, let milliseconds, let priority, let requestsHandover):
            try self.claimed(key, holder, milliseconds, result, isClaim: true, priority: priority, &events, now: now)
            guard case .held = result, let lease = self.held[key] else { break }
            let end = milliseconds == 0 ? nil : self.globalTime.advanced(byMilliseconds: milliseconds)
            let token = self.session(of: holder, key).flatMap { self.held[$0]?.token }
            var candidate = Candidate(
                holder: holder,
                end: end,
                priority: priority,
                sessionToken: token,
                isStandby: operation.token != nil
            )
            if candidate.isStandby { self.totals[.standbyClaims] += 1 }
            self.candidates[key] = self.candidates[key]?.filter { $0.holder != holder || self.isValid($0, key) }
            if let index = self.candidates[key]?.firstIndex(where: { $0.holder == holder }) {
                if let old = self.candidates[key]?[index], old.isStandby, let oldEnd = old.end, let end, end < oldEnd {
                    (candidate.end, candidate.isStandby) = (oldEnd, true)
                }
                self.candidates[key]?[index] = candidate
            } else {
                self.candidates[key, default: []].append(candidate)
            }
            if requestsHandover, priority > lease.priority, !lease.isRevoking, !self.isPinned(key) {
                self.totals[.handovers] += 1
                self.removeFromSession(key)
                self.held[key]?.isRevoking = true
            }
        case .extend(let key, let holder, let milliseconds):
            let longer = key.isSession ? milliseconds : milliseconds * self.durationPercent / 100
            try self.claimed(key, holder, longer, result, isClaim: false, &events, now: now)
        case .revoke(let key, let holder, let force):
            try self.revoked(key, holder, force: force, result, &events, now: now)
        case .pin(let key, let entity):
            guard result == .pinned(true) else { throw Violation("guarantee 4: a pin had the result \(result)") }
            self.pins[key, default: []].insert(entity)
        case .unpin(let key, let entity):
            if let entity { self.pins[key]?.remove(entity) } else { self.pins[key] = nil }
            let isPinned = self.pins[key]?.isEmpty == false
            guard result == .pinned(isPinned) else { throw Violation("guarantee 4: an unpin had the result \(result)") }
        case .changeAccount(let name, _, let version):
            try self.accounts.rotated(name, until: nil, basedOn: version, result)
        case .rotateToken(let name, _, _, let milliseconds, let version):
            let end = self.globalTime.advanced(byMilliseconds: milliseconds)
            try self.accounts.rotated(name, until: end, basedOn: version, result)
            self.totals[.rotations] += 1
        case .changeRestoration(let change): self.changedRestoration(change)
        case .resolve, .changeModel, .replaceRecord: break
        }
    }

    private mutating func resolved(
        _ id: OperationID,
        notAfter: GlobalTime,
        by operation: LeaseOperation,
        _ result: OperationResult
    ) throws(Violation) {
        switch result {
        case .expired:
            guard operation.notAfter < self.globalTime else { throw Violation("a resolve expired too early") }
        case .resolved(.never):
            guard self.results[id] == nil else {
                throw Violation("guarantee 3: operation \(id.low) was applied, and resolved to never")
            }
            self.neverApplied.insert(id)
            self.neverAppliedByState.insert(id)
            self.totals[.resolvedNever] += 1
        case .resolved(.applied(let again)), .resolved(.denied(let again)):
            guard (result == .resolved(.denied(again))) == self.denials.contains(id) else {
                throw Violation("guarantee 3: a denial and a revoke are confused in the resolve of operation \(id.low)")
            }
            guard let first = self.results[id] else {
                throw Violation("guarantee 3: operation \(id.low) was not applied, and resolved to \(again)")
            }
            guard Self.isSame(first, again) else {
                throw Violation("operation \(id.low) had the result \(first), and resolved to \(again)")
            }
            self.totals[.resolvedApplied] += 1
        case .resolved(.forgotten):
            let end = notAfter.advanced(byMilliseconds: LeaseLimits.resolveWindowMilliseconds)
            guard self.globalTime > end else { throw Violation("operation \(id.low) was forgotten too early") }
        default: throw Violation("a resolve had the result \(result)")
        }
    }

    /// Whether a repeated operation has the same result as the first time. Values that depend on the current lease can
    /// be different, for example the remaining time.
    private static func isSame(_ first: OperationResult, _ again: OperationResult) -> Bool {
        switch (first, again) {
        case (.granted(let old), .granted(let new)), (.held(let old), .held(let new)):
            old.token == new.token
                && (old.holder == new.holder || (new.holder.text.isEmpty && new.remainingMilliseconds == 0))
        case (.revoking, .revoking), (.revoking, .revoked), (.closed, .closed): true
        default: first == again
        }
    }

    /// Throws unless a repeated operation has the same result as the first time. After the operation's deadline
    /// `notAfter`, the result can also be `expired` or `forgotten`.
    ///
    /// This does not check whether the operation has changed the state a second time. Other checks do that, for example
    /// `compare`.
    private func repeated(
        _ operation: LeaseOperation,
        _ first: OperationResult,
        _ again: OperationResult
    ) throws(Violation) {
        let isLate = operation.notAfter < self.globalTime && (again == .expired || again == .resolved(.forgotten))
        guard isLate || Self.isSame(first, again) else {
            throw Violation("operation \(operation.id.low) had the result \(first), and \(again) when repeated")
        }
    }

    // MARK: Commands

    private mutating func changedRestoration(_ change: Restoration.Change) {
        if case .close = change {
            (self.grantsBegin, self.candidates) = (.distantFuture, [:])
            self.totals[.closings] += 1
        }
        guard case .open(let wait, _) = change, self.globalTime < self.grantsBegin else { return }
        self.grantsBegin = self.globalTime.advanced(byMilliseconds: wait)
    }

    private mutating func claimed(
        _ key: LeaseKey,
        _ holder: Holder,
        _ milliseconds: UInt64,
        _ result: OperationResult,
        isClaim: Bool,
        priority: UInt8 = 0,
        _ events: inout ArraySlice<LeaseEvent>,
        now: UInt64
    ) throws(Violation) {
        let lease = self.held[key]
        switch result {
        case .closed:
            guard self.globalTime < self.grantsBegin else { throw Violation("an open cluster has refused \(holder)") }
            self.totals[.claimsWhileClosed] += 1
        case .granted(let grant):
            guard self.globalTime >= self.grantsBegin else {
                throw Violation("guarantee 1: a closed cluster has granted \(key)")
            }
            let end = self.globalTime.advanced(byMilliseconds: milliseconds)
            // The grant must last for the requested time, unless the lease is in a session. Extending such a lease has
            // no effect, because it lasts as long as its session.
            guard grant.holder == holder, grant.remainingMilliseconds >= milliseconds || lease?.session != nil else {
                throw Violation("\(holder) requested \(key) for \(milliseconds) ms and was granted \(grant)")
            }
            if var lease {
                guard lease.holder == holder, lease.token == grant.token else {
                    throw Violation("guarantee 1: \(key) granted to \(holder) while \(lease.holder) holds it")
                }
                lease.end = max(lease.end, end)
                lease.isConfirmed = true
                self.held[key] = lease
                return
            }
            guard isClaim, events.popFirst() == .claimed(key, holder: holder, token: grant.token) else {
                throw Violation("\(key) was granted to \(holder) without a claim")
            }
            let session = milliseconds == 0 ? self.session(of: holder, key) : nil
            guard milliseconds > 0 || session != nil else { throw Violation("\(holder) has no session") }
            let new = HeldLease(holder: holder, token: grant.token, end: end, session: session, priority: priority)
            try self.granted(key, new, now: now)
        case .held(let grant):
            guard let lease, lease.holder != holder, lease.holder == grant.holder, lease.token == grant.token else {
                throw Violation("\(key) was not granted to \(holder) because of \(grant), which is not current")
            }
        case .notHeld:
            guard !isClaim, lease == nil else { throw Violation("\(key) is held, but the result says it is not") }
        case .noSession:
            let isOutside = lease?.holder == holder && lease?.session == nil
            guard milliseconds == 0, isOutside || self.session(of: holder, key) == nil else {
                throw Violation("\(holder) has a session, but the result says it has none")
            }
        case .revoking:
            guard let lease, lease.isRevoking, lease.holder == holder else {
                throw Violation("\(key) is not being revoked")
            }
        case .revoked, .pinned, .accountChanged, .expired, .invalid, .refused, .resolved, .heldBeforeRestore:
            throw Violation("a claim of \(holder) had the result \(result)")
        }
    }

    private mutating func revoked(
        _ key: LeaseKey,
        _ holder: Holder?,
        force: Bool,
        _ result: OperationResult,
        _ events: inout ArraySlice<LeaseEvent>,
        now: UInt64
    ) throws(Violation) {
        if result == .revoked, let holder, holder != self.held[key]?.holder {
            guard let index = self.candidates[key]?.firstIndex(where: { $0.holder == holder }) else {
                throw Violation("\(key) was revoked, but it was not held by \(holder)")
            }
            self.candidates[key]?.remove(at: index)
            return
        }
        if result == .revoked, key.isSession {
            self.revokedSessions.insert(key)
            try self.takeEnds(&events, isExpiry: false, now: now)
        }
        let lease = self.held[key]
        switch result {
        case .revoked:
            guard let lease, events.popFirst() == .revoked(key, holder: lease.holder, token: lease.token) else {
                throw Violation("\(key) was revoked, but it was not held by \(holder ?? "any client")")
            }
            if holder == nil, !force {
                guard self.globalTime > self.end(of: lease) else {
                    throw Violation("guarantee 2: an operator's revoke of \(key) did not wait")
                }
                try self.holders.ended(key, now: now)
            } else {
                self.holders.removeAll(key)
                self.revokedEarly.insert(lease.token)
            }
            if key.isSession { try self.sessionEnded(key) }
            self.held[key] = nil
            self.totals[.revokes] += 1
            try self.takeGrant(of: key, &events, now: now)
        case .revoking:
            guard lease != nil, holder == nil, !force else {
                throw Violation("a revoke of \(key) waits without reason")
            }
            self.removeFromSession(key)
            self.held[key]?.isRevoking = true
        case .notHeld:
            guard lease == nil || (holder != nil && holder != lease?.holder) else {
                throw Violation("\(key) is held, but the result says it is not")
            }
        case .granted, .held, .noSession, .pinned, .accountChanged, .expired, .invalid, .refused, .resolved, .closed,
            .heldBeforeRestore:
            throw Violation("a revoke had the result \(result)")
        }
    }
}

/// Checks that at most one holder acts on each lease at the same time. Clients that claim under the same holder
/// identity count as one holder.
///
/// Each client decides with its own clock how long it acts as the holder.
struct ActiveHolders {
    /// For each lease and holder, the virtual time at which the last client stops acting as this holder.
    private var ends: [LeaseKey: [Holder: UInt64]] = [:]

    mutating func add(_ key: LeaseKey, _ holder: Holder, until end: UInt64) {
        self.ends[key, default: [:]][holder] = max(end, self.ends[key]?[holder] ?? 0)
    }

    /// Records that `holder` no longer acts on the lease. Called when a client with this name begins to revoke the
    /// lease.
    mutating func remove(_ key: LeaseKey, _ holder: Holder) { self.ends[key]?[holder] = nil }

    /// Removes the holders of a lease that was revoked early, by its holder or by force.
    mutating func removeAll(_ key: LeaseKey) { self.ends[key] = nil }

    /// Records that a lease has ended, or that it was granted to `newHolder`. Throws if a client still acts as a holder
    /// other than `newHolder`.
    mutating func ended(_ key: LeaseKey, now: UInt64, except newHolder: Holder? = nil) throws(Violation) {
        if let (holder, end) = self.ends[key]?.first(where: { $0.value > now && $0.key != newHolder }) {
            throw Violation(
                "guarantee 2: \(key) ended at \(now)\(newHolder.map { " and was granted to \($0)" } ?? ""), but \(holder) acts on "
                    + "it until \(end)"
            )
        }
        self.ends[key] = nil
    }
}
