// A candidate waits for a held lease, and gets it with the log entry that ends the current tenure. A standby is a
// candidate that has named this tenure. Its candidacy can be long, because it is shortened when the tenure ends.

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
                // An older, short candidacy can arrive late. It must not shorten the long candidacy of a standby, which
                // would then lose its position.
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

    /// Returns false if the client is not a candidate.
    mutating func withdrawCandidate(_ holder: Holder, for key: LeaseKey) -> Bool {
        guard let (index, _) = self.table.candidates.find(holder, for: key) else { return false }
        self.table.candidates.remove(at: [index], for: key)
        return true
    }

    /// Revokes a lease for a candidate, if the holder has a lower priority and the lease is not pinned.
    mutating func requestHandover(of slot: Int, priority: UInt8) {
        let lease = self.table.leases[slot]
        if priority > lease.priority, !lease.isRevoking, !lease.isPinned { self.markRevoking(slot) }
    }

    /// Grants a free lease to the candidate with the highest priority. If several candidates have that priority, the
    /// one that has waited longest gets the lease.
    mutating func grantToBestCandidate(_ key: LeaseKey) {
        guard self.table.candidates.count > 0 else { return }
        self.removeEndedCandidacies(for: key)
        // Any number of standbys may have been killed. Together, they can block the lease only until this time.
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

    /// How long the tenure of a candidate would last if it began now: as long as its candidacy. Nil if the candidacy
    /// has ended.
    func tenureEnd(of candidate: Candidate) -> TenureEnd? {
        switch candidate.end {
        case .time(let end): return end > self.globalTime.milliseconds ? .time(end) : nil
        case .session(let slot, let token):
            // A later session with the same name does not continue the candidacy.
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
        // If there are too many for one log entry, all replicas must choose the same ones.
        let hashes = keys.map(\.stableHash)
        let order = keys.indices.sorted { hashes[$0] == hashes[$1] ? keys[$0] < keys[$1] : hashes[$0] < hashes[$1] }
        let smallestCount = self.table.candidates.count - LeaseLimits.expiriesPerBatch
        for index in order where self.table.candidates.count > smallestCount {
            self.removeEndedCandidacies(for: keys[index])
        }
    }
}
