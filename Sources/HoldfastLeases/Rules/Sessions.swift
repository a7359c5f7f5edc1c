// The rules for ending a session. All of its leases end with the session, except pinned ones.

import HeapModule

extension LeaseState {
    mutating func endSession(_ slot: Int, isRevoked: Bool) {
        self.table.beginEnding(slot, isRevoked: isRevoked)
        self.continueEndingSessions()
    }

    /// Ends the leases of sessions that have ended, and then these sessions themselves. Stops when the current log
    /// entry has produced `LeaseLimits.expiriesPerBatch` events. The next entry continues the work, and the remaining
    /// leases already count as free in the meantime.
    mutating func continueEndingSessions() {
        while self.events.count < LeaseLimits.expiriesPerBatch, let session = self.table.endingSessions.min {
            let isRevoked = self.table.sessions[session.slot]?.isRevoked == true
            if let slot = self.table.newestLease(inSession: session.slot) {
                self.leaveEndedSession(slot, isRevoked: isRevoked)
            } else {
                self.table.removeEndedSession()
                self.endTenure(session.slot, isRevoked: isRevoked)
            }
        }
    }

    /// Ends a lease if its session has ended. Call this before an operation, so that the operation finds the lease free
    /// even if `continueEndingSessions` has not reached the lease yet.
    mutating func endTenureIfSessionHasEnded(_ key: LeaseKey) {
        guard !self.table.endingSessions.isEmpty, let slot = self.table.slot(of: key),
            let session = self.table.endedSession(of: slot)
        else { return }
        self.leaveEndedSession(slot, isRevoked: session.isRevoked)
    }

    private mutating func leaveEndedSession(_ slot: Int, isRevoked: Bool) {
        if self.table.leases[slot].isPinned {
            self.table.removeFromSession(slot)
        } else {
            self.endTenure(slot, isRevoked: isRevoked)
        }
    }

    /// Call this when a lease is taken away from its holder. If the lease is in a session, this increases the session's
    /// version. The holder sees the new version when it extends the session, and then checks its leases; see
    /// `SessionRecord.version`.
    mutating func changeSessionVersion(afterLossOf slot: Int) {
        guard let session = self.table.leases[slot].session else { return }
        self.lastToken.rawValue += 1
        self.table.setVersion(self.lastToken.rawValue, ofSession: session)
    }
}
