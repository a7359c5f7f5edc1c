// These functions begin and end tenures.

extension LeaseState {
    /// How long a tenure lasts.
    enum TenureEnd: Hashable, Sendable {
        /// Until this global time, unless the lease is extended.
        case time(UInt64)
        /// As long as the session in this slot.
        case session(Int)
    }

    /// Returns the end of a tenure that would begin now. With the duration 0, it lasts as long as the holder's session,
    /// and the result is nil if there is no such session.
    func tenureEnd(for holder: Holder, of key: LeaseKey, milliseconds: UInt64) -> TenureEnd? {
        guard milliseconds == 0 else {
            return .time(self.globalTime.advanced(byMilliseconds: milliseconds).milliseconds)
        }
        return self.table.session(of: holder, model: key.model).map(TenureEnd.session)
    }

    /// Grants a free lease, with a fencing token that is larger than all earlier ones.
    mutating func beginTenure(
        _ key: LeaseKey,
        for holder: Holder,
        until end: TenureEnd,
        priority: UInt8,
        isConfirmed: Bool = true
    ) {
        precondition(self.table.slot(of: key) == nil, "a lease has at most one holder")
        self.lastToken.rawValue += 1
        let lease = LeaseTable.NewLease(
            token: self.lastToken.rawValue,
            end: end,
            priority: priority,
            isConfirmed: isConfirmed
        )
        self.table.insert(key, holder: holder, lease)
        self.events.append(.claimed(key, holder: holder, token: self.lastToken))
    }

    /// Ends the tenure in `slot`. If the lease is a session, the leases in it end too. If there are candidates for the
    /// lease, the best one gets it with the same log entry.
    mutating func endTenure(_ slot: Int, isRevoked: Bool) {
        guard self.table.sessions[slot] == nil else { return self.endSession(slot, isRevoked: isRevoked) }
        let (key, holder) = (self.table.key(slot), self.table.holder(slot))
        let token = FencingToken(self.table.leases[slot].token)
        let wasAsked = self.table.leases[self.table.leases[slot].session ?? slot].isRevoking
        if isRevoked, !wasAsked { self.releases.insert(self.events.count) }
        self.table.remove(slot, key)
        self.events.append(
            isRevoked ? .revoked(key, holder: holder, token: token) : .expired(key, holder: holder, token: token)
        )
        self.grantToBestCandidate(key)
    }

    /// Records that a lease was revoked by an operator or for a better candidate. The holder cannot extend it any more,
    /// but keeps it until the granted time has passed.
    mutating func markRevoking(_ slot: Int) {
        self.newlyRevoking.append(self.table.key(self.table.leases[slot].session ?? slot))
        self.changeSessionVersion(afterLossOf: slot)
        self.table.markRevoking(slot)
    }
}
