extension LeaseState {
    /// Describes the first invariant of the state that is violated, or returns nil. This reads the whole state, so only
    /// tests and the simulator call it.
    package var violatedInvariant: String? {
        var tokens: Set<UInt64> = []
        var violations: [String] = []
        func require(_ condition: Bool, _ rule: @autoclosure () -> String) {
            if !condition { violations.append(rule()) }
        }
        self.table.leases.forEach { slot, lease in
            guard lease.token != 0 else { return }
            let key = self.table.key(slot)
            require(self.table.slot(of: key) == slot, "\(key) has one tenure, which its key finds")
            require(tokens.insert(lease.token).inserted, "the token of \(key) is unique")
            require(lease.token <= self.lastToken.rawValue, "the next token is larger than that of \(key)")
            let isProtected = self.table.pins[key] != nil && !self.table.unconfirmed.contains(slot)
            require(lease.isPinned == isProtected, "\(key) is pinned exactly if it has pins and is confirmed")
            require(lease.isQueued || !lease.canEnd || self.table.isEndingSession(slot), "\(key) can expire")
            guard let session = lease.session else { return }
            require(self.table.sessions[session] != nil && !lease.isRevoking, "\(key) belongs to a session that exists")
        }
        require(tokens.count == self.count, "the count of leases is right")
        require(self.table.pins.values.reduce(0) { $0 + $1.count } == self.pinCount, "the count of pins is right")
        for (key, candidates) in self.table.candidates.byLease {
            require(self.table.slot(of: key) != nil, "\(key) has candidates only while it is held")
            require(Set(candidates.map(\.holder)).count == candidates.count, "\(key) lists each candidate once")
        }
        return violations.min()
    }
}
