// The rules for candidates. A candidate gets the lease in the same log entry that ends the current holder's tenure.
//
// A standby is a candidate whose request has named the current holder's fencing token. Its candidacy is shortened when
// that holder's tenure ends. So a standby can ask for a long candidacy, and still blocks the lease only briefly if it
// was killed.

extension LeaseState {
    /// Makes a client a candidate for a held lease. A client that already is a candidate keeps its position. Returns
    /// nil on success, and otherwise the reason for the rejection.
    mutating func addCandidate(
        _ holder: Holder,
        for key: LeaseKey,
        milliseconds: UInt64,
        priority: UInt8,
        isStandby: Bool
    )
        -> StoredOutcome.Kind?
    {
        guard let end = self.tenureEnd(for: holder, of: key, milliseconds: milliseconds) else { return .noSession }
        let limit: Candidate.End =
            switch end {
            case .time(let time): .time(time)
            case .session(let slot): .session(slot: slot, token: self.table.leases[slot].token)
            }
        var candidate = Candidate(holder: holder, end: limit, priority: priority, isStandby: isStandby)
        if let (index, old) = self.table.candidates.find(holder, for: key) {
            if self.tenureEnd(of: old) != nil {
                // If the client is already a standby, keep the later end of its candidacy. The new request may be an
                // older one with a short duration that has arrived late. If it shortened the candidacy, the candidacy
                // would end early, and the client would lose its position in the queue.
                if old.isStandby, case .time(let oldEnd) = old.end, case .time(let newEnd) = limit, newEnd < oldEnd {
                    (candidate.end, candidate.isStandby) = (old.end, true)
                }
                self.table.candidates.replace(at: index, for: key, with: candidate)
                return nil
            }
            self.table.candidates.remove(at: [index], for: key)
        }
        if self.table.candidates.append(candidate, for: key) { return nil }
        self.removeEndedCandidacies(for: key)
        return self.table.candidates.append(candidate, for: key) ? nil : .tooManyCandidates
    }

    /// Removes `holder` from the candidates for a lease. Returns false if it was not a candidate.
    mutating func withdrawCandidate(_ holder: Holder, for key: LeaseKey) -> Bool {
        guard let (index, _) = self.table.candidates.find(holder, for: key) else { return false }
        self.table.candidates.remove(at: [index], for: key)
        return true
    }

    /// Revokes the lease in `slot`, so that a candidate with this `priority` can get it. Does nothing if the lease is
    /// pinned, or if its holder has the same or a higher priority.
    mutating func requestHandover(of slot: Int, priority: UInt8) {
        let lease = self.table.leases[slot]
        if priority > lease.priority, !lease.isRevoking, !lease.isPinned { self.markRevoking(slot) }
    }

    /// Grants a free lease to the candidate with the highest priority. If several candidates have that priority, the
    /// one that has waited longest gets the lease.
    mutating func grantToBestCandidate(_ key: LeaseKey) {
        guard self.table.candidates.count > 0 else { return }
        self.removeEndedCandidacies(for: key)
        // Shorten the candidacies of all standbys, so that they all end by the same time. Otherwise several standbys
        // whose processes were killed could get the lease one after another, and block it for a long time.
        let latestEnd = self.globalTime.advanced(byMilliseconds: LeaseLimits.standbyGrantMilliseconds)
        self.table.candidates.shortenStandbys(of: key, to: latestEnd.milliseconds)
        let best = self.table.candidates.byLease[key]?.enumerated().max { $0.element.priority < $1.element.priority }
        guard let (index, candidate) = best, let end = self.tenureEnd(of: candidate) else { return }
        self.table.candidates.remove(at: [index], for: key)
        self.beginTenure(
            key,
            for: candidate.holder,
            until: end,
            priority: candidate.priority,
            isConfirmed: !self.grantsNeedConfirmation
        )
    }

    /// Returns when the lease would end if the candidate got it now, which is when its candidacy ends. Returns nil if
    /// the candidacy has already ended.
    func tenureEnd(of candidate: Candidate) -> TenureEnd? {
        switch candidate.end {
        case .time(let end): return end > self.currentTime.milliseconds ? .time(end) : nil
        case .session(let slot, let token):
            // Compare the fencing token, because the slot may now contain a later session. The candidacy ends with its
            // original session, even if the later one has the same name.
            let exists = slot < self.table.leases.count && self.table.leases[slot].token == token
            return exists && self.table.isOpenSession(slot) ? .session(slot) : nil
        }
    }

    // MARK: Ended candidacies

    private mutating func removeEndedCandidacies(for key: LeaseKey) {
        let ended = self.table.candidates.byLease[key].map { all in
            all.indices.filter { self.tenureEnd(of: all[$0]) == nil }
        }
        self.table.candidates.remove(at: ended ?? [], for: key)
    }

    /// Removes the ended candidacies of all leases. This is called once in each second of global time.
    mutating func removeEndedCandidacies() {
        let keys = self.table.candidates.byLease.compactMap { key, all in
            all.contains { self.tenureEnd(of: $0) == nil } ? key : nil
        }
        // One log entry removes only a limited number of candidacies. Sort the keys, so that all replicas remove the
        // same ones.
        let hashes = keys.map(\.stableHash)
        let order = keys.indices.sorted { hashes[$0] == hashes[$1] ? keys[$0] < keys[$1] : hashes[$0] < hashes[$1] }
        let smallestCount = self.table.candidates.count - LeaseLimits.expiriesPerBatch
        for index in order where self.table.candidates.count > smallestCount {
            self.removeEndedCandidacies(for: keys[index])
        }
    }
}
