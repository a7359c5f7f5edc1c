// A tenure is one uninterrupted holding of a lease. These functions start and end tenures.

import HeapModule

extension LeaseState {
    /// How long a tenure lasts.
    enum TenureEnd: Hashable, Sendable {
        /// Until this global time, unless the lease is extended.
        case time(UInt64)
        /// As long as the session in this slot.
        case session(Int)
    }

    /// Grants a free lease. `hash` is the `KeyedHash` of its key. Returns the slot of the lease.
    mutating func grant(
        _ key: LeaseKey,
        hash: UInt64,
        to holder: Holder,
        until end: TenureEnd,
        priority: UInt8,
        _ events: inout [LeaseEvent]
    ) -> Int {
        self.lastToken.rawValue += 1
        let record = LeaseTable.NewLease(token: self.lastToken.rawValue, end: end, priority: priority)
        let slot = key.name.withBytes { name in
            holder.text.withBytes { self.table.insert(name, in: key, hash: hash, holder: $0, record) }
        }
        events.append(.claimed(key, holder: holder, token: self.lastToken))
        return slot
    }

    /// Ends the tenure in `slot`. If the lease is a session, the leases in it end too. If there are candidates for the
    /// lease, the best one gets it.
    ///
    /// - Returns: the slot of the next tenure, or nil if the lease is free now.
    @discardableResult
    mutating func endTenure(_ slot: Int, isRevoked: Bool, _ events: inout [LeaseEvent]) -> Int? {
        if self.table.sessions[slot] != nil {
            self.table.beginEnding(slot, isRevoked: isRevoked)
            self.endSessions(&events)
            return nil
        }
        let (key, holder) = (self.table.key(slot), self.table.holder(slot))
        let token = FencingToken(self.table.leases[slot].token)
        self.table.remove(slot)
        events.append(
            isRevoked ? .revoked(key, holder: holder, token: token) : .expired(key, holder: holder, token: token)
        )
        return self.table.candidates.count == 0 ? nil : self.grantToCandidate(key, &events)
    }

    /// Ends the leases of sessions that have ended, and then these sessions themselves. Stops when there are
    /// `LeaseLimits.expiriesPerBatch` events, and continues with the next log entry.
    ///
    /// Until then, `endIfSessionHasEnded` treats the other leases as free.
    mutating func endSessions(_ events: inout [LeaseEvent]) {
        while events.count < LeaseLimits.expiriesPerBatch, let session = self.table.endingSessions.min {
            let isRevoked = self.table.sessions[session.slot]?.isRevoked == true
            if let slot = self.table.newestLease(inSession: session.slot) {
                if self.table.leases[slot].isPinned {
                    self.table.removeFromSession(slot)
                } else {
                    self.endTenure(slot, isRevoked: isRevoked, &events)
                }
            } else {
                self.table.removeEndedSession()
                self.endTenure(session.slot, isRevoked: isRevoked, &events)
            }
        }
    }

    /// Ends the tenure in `slot` if it belongs to a session that has ended. Returns the slot of the lease's current
    /// tenure, or nil if the lease is free.
    mutating func endIfSessionHasEnded(_ slot: Int, _ events: inout [LeaseEvent]) -> Int? {
        guard let session = self.table.endedSession(of: slot) else { return slot }
        guard self.table.leases[slot].isPinned else {
            return self.endTenure(slot, isRevoked: session.isRevoked, &events)
        }
        self.table.removeFromSession(slot)
        return slot
    }

    /// Records that a lease was revoked by an operator or for a better candidate. The holder keeps it until the granted time
    /// has passed.
    mutating func markRevoking(_ slot: Int) {
        let lease = self.table.leases[slot]
        self.newlyRevoking.append(self.table.key(lease.isInSession ? Int(lease.end) : slot))
        if lease.isInSession { self.changeVersion(ofSession: Int(lease.end)) }
        self.table.markRevoking(slot)
    }

    /// Call this when a lease was taken away from the holder of a session; see `SessionRecord.version`.
    mutating func changeVersion(ofSession slot: Int) {
        self.lastToken.rawValue += 1
        self.table.setVersion(self.lastToken.rawValue, ofSession: slot)
    }
}
