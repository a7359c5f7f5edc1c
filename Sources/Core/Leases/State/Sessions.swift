import HeapModule

/// The leases that last as long as a session. A session is a lease itself; see `LeaseNamespace.session`.
struct SessionRecord: Sendable {
    /// The leases in the order of their tokens. Some of them may have ended or left the session in the meantime.
    private var tickets: ContiguousArray<LeaseTicket> = []
    /// The number of leases in the session.
    private(set) var count = 0
    /// Changes each time that one of the leases was taken away from its holder, so that the holder can notice it. Versions are
    /// numbers from the sequence of the fencing tokens. So a later session with the same name never has the same version.
    var version: UInt64
    /// Whether the session has ended. Its leases then end too, but perhaps not all of them with the same log entry.
    var isEnding = false
    /// Whether the session has ended because it was revoked.
    var isRevoked = false

    init(version: UInt64) { self.version = version }

    mutating func add(_ slot: Int, token: UInt64, inSession session: Int, _ leases: ChunkedArray<LeaseRecord>) {
        if self.tickets.count > 2 * self.count + 16 {
            self.tickets.removeAll { !Self.isTicket($0, inSession: session, leases) }
        }
        self.tickets.append(LeaseTicket(slot, token: token))
        self.count += 1
    }

    mutating func leaseRemoved() { self.count -= 1 }

    /// Returns the slot of the newest lease in the session, or nil if there is none.
    mutating func newest(inSession session: Int, _ leases: ChunkedArray<LeaseRecord>) -> Int? {
        while let last = self.tickets.last {
            if Self.isTicket(last, inSession: session, leases) { return Int(last.slot) }
            self.tickets.removeLast()
        }
        return nil
    }

    /// Whether the lease of a ticket has neither ended nor left the session.
    private static func isTicket(
        _ ticket: LeaseTicket,
        inSession session: Int,
        _ leases: ChunkedArray<LeaseRecord>
    ) -> Bool {
        let lease = leases[Int(ticket.slot)]
        return ticket.isFor(lease) && lease.isInSession && lease.end == UInt64(session)
    }
}

/// A session that has ended and that may still contain leases. The session with the lowest token comes first.
struct EndingSession: Comparable, Sendable {
    var token: UInt64
    var slot: Int

    static func < (left: EndingSession, right: EndingSession) -> Bool { left.token < right.token }
}

/// A client that gets a lease as soon as the lease is free, unless there is a better candidate.
struct Candidate: Hashable, Sendable {
    var holder: Holder
    /// The global time until which the client is a candidate. It is also the end of the lease that the client gets. 0 if
    /// both last as long as the client's session.
    var end: UInt64
    var priority: UInt8
}

/// The candidates for all leases. Only held leases have candidates.
struct CandidateTable: Sendable {
    /// The candidates for each lease, in the order in which they began to wait.
    private(set) var byLease: [LeaseKey: [Candidate]] = [:]
    /// The number of candidates for all leases.
    private(set) var count = 0

    /// Candidacies of one owner that end together.
    struct Group: Hashable {
        /// See `OwnerCounts.key`.
        let owner: Int
        /// The second of global time in which they end, unless they have a `session`.
        let second: UInt64
        let session: LeaseKey?
    }

    /// The size of each group that counts for quotas. Candidacies stay in `byLease` for some time after their end.
    private(set) var groups: [Group: Int] = [:]
    private(set) var byOwner = OwnerCounts()

    mutating func stopCounting(_ group: Group) {
        self.byOwner.add(-(self.groups.removeValue(forKey: group) ?? 0), to: group.owner)
    }

    private mutating func changeCount(by change: Int, for candidate: Candidate, _ key: LeaseKey) {
        self.count += change
        let session =
            candidate.end == 0
            ? LeaseKey(namespace: LeaseNamespace.session, model: key.model, name: candidate.holder.instance ?? "") : nil
        let group = Group(
            owner: candidate.holder.text.withBytes(OwnerCounts.key),
            second: candidate.end / 1_000,
            session: session
        )
        let size = (self.groups[group] ?? 0) + change
        guard size >= 0 else { return }
        self.groups[group] = size == 0 ? nil : size
        self.byOwner.add(change, to: group.owner)
    }

    /// Adds a candidate. If the holder is a candidate already, it keeps its place in the order. Returns false if there
    /// are too many candidates.
    mutating func add(_ candidate: Candidate, for key: LeaseKey) -> Bool {
        let all = self.byLease[key] ?? []
        if let index = all.firstIndex(where: { $0.holder == candidate.holder }) {
            self.changeCount(by: -1, for: all[index], key)
            self.changeCount(by: 1, for: candidate, key)
            self.byLease[key]?[index] = candidate
            return true
        }
        guard all.count < LeaseLimits.candidatesPerLease, self.count < LeaseLimits.candidates else { return false }
        self.byLease[key, default: []].append(candidate)
        self.changeCount(by: 1, for: candidate, key)
        return true
    }

    /// Removes the candidates for which `shouldRemove` returns true. Returns whether there were any.
    mutating func removeAll(for key: LeaseKey, where shouldRemove: (Candidate) -> Bool) -> Bool {
        guard let old = self.byLease[key] else { return false }
        var new: [Candidate] = []
        for candidate in old {
            if shouldRemove(candidate) { self.changeCount(by: -1, for: candidate, key) } else { new.append(candidate) }
        }
        self.byLease[key] = new.isEmpty ? nil : new
        return new.count < old.count
    }
}
