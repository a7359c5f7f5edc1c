/// A client that gets a lease as soon as the lease is free, unless there is a better candidate.
struct Candidate: Sendable {
    let holder: Holder
    /// A hash of `holder`, which makes searches fast.
    let holderHash: Int
    /// The global time until which the client is a candidate. It is also the end of the lease that the client gets. 0 if
    /// both last as long as the client's session.
    let end: UInt64
    let priority: UInt8
    /// Whether the candidacy belongs to the session's name, and so to a later session with that name too. See `ClusterRules`.
    var followsSessionName = true
    /// Whether the candidacy counts against the quota of its owner.
    var isCounted = true
    /// The tenure of the session, if the candidacy has one.
    var session: (slot: Int, token: UInt64) = (.max, 0)

    init(holder: Holder, end: UInt64, priority: UInt8) {
        (self.holder, self.holderHash, self.end, self.priority) = (holder, holder.hashValue, end, priority)
    }
}

/// A candidate, as clients see it.
package struct RankedCandidate: Sendable, Hashable {
    package let holder: Holder
    package let priority: UInt8
}

/// The candidates for all leases. Only held leases have candidates.
struct CandidateTable: Sendable {
    /// The candidates for each lease, in the order in which they began to wait. Some candidacies may have ended.
    private(set) var byLease: [LeaseKey: [Candidate]] = [:]
    /// The number of candidates for all leases.
    private(set) var count = 0
    private(set) var usage = UsageTable()

    func find(_ holder: Holder, for key: LeaseKey) -> (index: Int, candidate: Candidate)? {
        guard let all = self.byLease[key] else { return nil }
        let hash = holder.hashValue
        return all.indices.first { all[$0].holderHash == hash && all[$0].holder == holder }.map { ($0, all[$0]) }
    }

    /// Adds a holder that is not a candidate yet. Returns false if there are too many candidates.
    mutating func append(_ candidate: Candidate, for key: LeaseKey) -> Bool {
        guard self.byLease[key]?.count ?? 0 < LeaseLimits.candidatesPerLease, self.count < LeaseLimits.candidates else {
            return false
        }
        self.byLease[key, default: []].append(candidate)
        self.changeCount(by: 1, for: candidate, key)
        return true
    }

    mutating func update(at index: Int, for key: LeaseKey, _ change: (inout Candidate) -> Void) {
        guard var candidate = self.byLease[key]?[index] else { return }
        self.changeCount(by: -1, for: candidate, key)
        change(&candidate)
        self.changeCount(by: 1, for: candidate, key)
        self.byLease[key]?[index] = candidate
    }

    mutating func remove(at indexes: [Int], for key: LeaseKey) {
        guard !indexes.isEmpty, var all = self.byLease.removeValue(forKey: key) else { return }
        for index in indexes { self.changeCount(by: -1, for: all[index], key) }
        if indexes.count == 1 {
            all.remove(at: indexes[0])
        } else {
            all.removeSubranges(RangeSet(indexes, within: all))
        }
        // Copy a list that has become much shorter, because an array never frees its unused capacity.
        if !all.isEmpty { self.byLease[key] = all.capacity > 4 * all.count ? all.map { $0 } : all }
    }

    private mutating func changeCount(by change: Int, for candidate: Candidate, _ key: LeaseKey) {
        self.count += change
        guard candidate.isCounted else { return }
        let usage = Usage(leases: change, bytes: change * Usage.bytes(of: key, candidate.holder.text))
        candidate.holder.text.withBytes { self.usage.add(usage, for: $0, model: key.model) }
    }
}

extension LeaseState {
    /// Grants a free lease to its best candidate, and returns its slot. Returns nil if there is no candidate.
    mutating func grantToCandidate(_ key: LeaseKey, _ events: inout [LeaseEvent]) -> Int? {
        self.removeEndedCandidacies(for: key)
        let best = self.table.candidates.byLease[key].flatMap { all in
            all.indices.max { all[$0].priority < all[$1].priority }.map { ($0, all[$0]) }
        }
        guard let (index, candidate) = best, let end = self.tenureEnd(of: candidate, for: key) else { return nil }
        self.table.candidates.remove(at: [index], for: key)
        return self.grant(
            key,
            hash: KeyedHash.process(key),
            to: candidate.holder,
            until: end,
            priority: candidate.priority,
            &events
        )
    }

    /// Makes a client a candidate for a held lease. If it is one already, it keeps its place. Returns false if there are too many.
    mutating func add(_ candidate: Candidate, for key: LeaseKey) -> Bool {
        if let (index, old) = self.table.candidates.find(candidate.holder, for: key) {
            if self.rules == nil || self.tenureEnd(of: old, for: key) != nil {
                self.table.candidates.update(at: index, for: key) { $0 = candidate }
                return true
            }
            self.table.candidates.remove(at: [index], for: key)
        }
        if self.table.candidates.append(candidate, for: key) { return true }
        self.removeEndedCandidacies(for: key)
        return self.table.candidates.append(candidate, for: key)
    }

    /// How long the tenure of a candidate would last if it began now. Nil if the candidacy has ended.
    func tenureEnd(of candidate: Candidate, for key: LeaseKey) -> TenureEnd? {
        if candidate.end > 0 { return candidate.end > self.globalTime.milliseconds ? .time(candidate.end) : nil }
        let (slot, token) = candidate.session
        if slot < self.table.leases.count, self.table.leases[slot].token == token {
            return self.table.isOpenSession(slot) ? .session(slot) : nil
        }
        guard candidate.followsSessionName else { return nil }
        return candidate.holder.text.withBytes { self.table.session(of: $0, model: key.model) }.map { .session($0) }
    }

    // MARK: Ended candidacies

    private mutating func removeEndedCandidacies(for key: LeaseKey) {
        let ended = self.table.candidates.byLease[key].map { all in
            all.indices.filter { self.tenureEnd(of: all[$0], for: key) == nil }
        }
        self.table.candidates.remove(at: ended ?? [], for: key)
    }

    /// Removes ended candidacies once in each second of global time. `previous` is the time before the current log entry.
    mutating func removeEndedCandidacies(since previous: GlobalTime) {
        guard previous.milliseconds / 1_000 < self.globalTime.milliseconds / 1_000 else { return }
        guard self.rules != nil else { return self.recountCandidacies(since: previous) }
        let keys = self.table.candidates.byLease.compactMap { key, all in
            all.contains { self.tenureEnd(of: $0, for: key) == nil } ? key : nil
        }
        // If there are too many for one log entry, all replicas must choose the same ones.
        let hashes = keys.map(\.stableHash)
        let order = keys.indices.sorted { hashes[$0] == hashes[$1] ? keys[$0] < keys[$1] : hashes[$0] < hashes[$1] }
        let smallestCount = self.table.candidates.count - LeaseLimits.expiriesPerBatch
        for index in order where self.table.candidates.count > smallestCount {
            self.removeEndedCandidacies(for: keys[index])
        }
    }

    /// Before `ClusterRules` apply, ended candidacies stay until the table is full. This only excludes them from the quotas.
    private mutating func recountCandidacies(since previous: GlobalTime) {
        if self.table.candidates.count >= LeaseLimits.candidates,
            previous.milliseconds / 10_000 != self.globalTime.milliseconds / 10_000
        {
            for key in self.table.candidates.byLease.keys { self.removeEndedCandidacies(for: key) }
        }
        for (key, all) in self.table.candidates.byLease {
            for index in all.indices where all[index].isCounted != (self.tenureEnd(of: all[index], for: key) != nil) {
                self.table.candidates.update(at: index, for: key) { $0.isCounted.toggle() }
            }
        }
    }
}
