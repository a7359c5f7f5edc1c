/// A client that gets a lease as soon as the lease is free, unless there is a better candidate.
struct Candidate: Sendable {
    /// When the candidacy ends. If the candidate gets the lease, this also becomes the end of the lease.
    enum End: Sendable {
        case time(UInt64)
        /// The candidacy ends with the session in `slot`. The fencing token distinguishes that session from a later one
        /// in the same slot.
        case session(slot: Int, token: UInt64)
    }

    /// Snapshots store `isStandby` in this bit of the priority's byte.
    static let standbyBit: UInt8 = 0x80

    let holder: Holder
    /// A hash of `holder`, which makes searches fast.
    let holderHash: Int
    var end: End
    let priority: UInt8
    /// Whether the candidacy is shortened when the lease's current holder loses or releases it; see
    /// `LeaseCommand.candidate`.
    var isStandby: Bool

    init(holder: Holder, end: End, priority: UInt8, isStandby: Bool) {
        self.holder = holder
        self.holderHash = holder.hashValue
        self.end = end
        self.priority = priority
        self.isStandby = isStandby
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

    mutating func replace(at index: Int, for key: LeaseKey, with candidate: Candidate) {
        guard let old = self.byLease[key]?[index] else { return }
        self.changeCount(by: -1, for: old, key)
        self.changeCount(by: 1, for: candidate, key)
        self.byLease[key]?[index] = candidate
    }

    /// Turns the standbys for a lease into ordinary candidates, and shortens their candidacies so that they end by
    /// `time`.
    mutating func shortenStandbys(of key: LeaseKey, to time: UInt64) {
        guard var all = self.byLease.removeValue(forKey: key) else { return }
        for index in all.indices where all[index].isStandby {
            all[index].isStandby = false
            if case .time(let end) = all[index].end { all[index].end = .time(min(end, time)) }
        }
        self.byLease[key] = all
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
        let usage = Usage(leases: change, bytes: change * Usage.bytes(of: key, candidate.holder.text))
        self.usage.add(usage, for: candidate.holder.text, model: key.model)
    }
}
