import HeapModule
package import HoldfastConsensus
package import HoldfastUtilities

/// All held leases, all pins, the accounts, the records, and the results of recent operations. Every controller has a
/// copy of this state. Two controllers that have applied the same log entries have the same state, except for the
/// properties that snapshots omit.
///
/// The state changes only when a log entry is applied. It never reads a clock. Copying the state is cheap, and the copy
/// can be read on another thread.
///
/// The folder `Rules` has one file for each group of rules. Begin with `LogEntries.swift`.
package struct LeaseState: Sendable {
    /// The time of the latest log entry.
    package internal(set) var globalTime: GlobalTime = .zero
    /// A reader's estimate of the present global time; see `GlobalClock`. It shortens the remaining times that reads
    /// return, but ends no lease. Log entries ignore and clear it, and snapshots omit it.
    package var estimatedTime: GlobalTime = .zero
    /// The next grant gets the fencing token after this one.
    package internal(set) var lastToken = FencingToken(0)
    /// How far the fencing tokens are ahead of the wall clock, in microseconds; see `Tokens.swift`.
    var tokenOffset: UInt64 = 0
    var table = LeaseTable()
    var results = DeduplicationTable()
    package internal(set) var history = LeaseHistory()
    package internal(set) var accounts = AccountTable()
    var removedModels = RemovedModels()
    var records: RecordTable = .init()
    /// Nil unless the cluster was restored from a backup, or was closed by another one.
    package internal(set) var restoration: Restoration?
    var service = ServiceRecord()
    /// A number that differs between clusters. A client that watches leases gets its cursor as a log index plus this
    /// number. So a cursor from an earlier cluster is not mistaken for a position in this cluster.
    package internal(set) var cursorBase: UInt64 = 0
    /// A secret random number that is mixed into the ids of stored outcomes. Without it, a client could choose an
    /// operation id that collides with an id in another model.
    var salt: UInt64 = 0
    /// Whether pins protect a lease that was granted to a waiting candidate only after the candidate has claimed or
    /// extended it; see `LeaseTable.unconfirmed`. The format version of the log entry that is being applied decides
    /// whether this rule is in effect.
    var grantsNeedConfirmation = false
    /// The formats in which the cluster writes its log entries and snapshots.
    package internal(set) var formats = FormatSet.oldest
    /// The events of the log entry that is being applied. Empty between entries.
    var events: [LeaseEvent] = []
    /// The indexes of the `events` in which a holder has given up its lease without being asked to.
    var releases: Set<Int> = []
    /// Statistics about extensions: how much time was left when a lease was extended, in seconds. Each controller
    /// collects its own values, and snapshots do not contain them.
    package internal(set) var extensionSlack = Distribution(bounds: Distribution.leaseSeconds)
    /// The leases that the latest log entry has revoked, but that their holders keep until the granted time has passed.
    /// For a lease in a session, this lists the session instead. Snapshots omit this property.
    package internal(set) var newlyRevoking: [LeaseKey] = []
    /// The duration to grant for extensions, in percent of the requested duration. It comes from the latest log entry
    /// with operations. Snapshots do not contain it.
    var durationPercent = 100
    /// The values of `lastToken` at the beginning of the current and of the previous second of global time. They are
    /// used to recognize new leases: a lease whose fencing token is larger than `previous` was granted only a moment
    /// ago. Snapshots do not contain these values.
    var tokenBySecond = (current: FencingToken(0), previous: FencingToken(0))

    /// Whether the cluster has switched to log entries of version 10. From then on, tokens follow the clock,
    /// `resolve` tells denials from revokes, and only models without leases can be removed.
    var hasRulesOfVersion10: Bool { self.formats.logEntry >= 10 }

    /// Creates an empty state. All its fencing tokens will be larger than `lastToken`.
    package init(lastToken: FencingToken = FencingToken(0)) { self.lastToken = lastToken }

    /// Sets the numbers that distinguish a new cluster from all others. Call this before the first log entry.
    package mutating func beginCluster(cursorBase: UInt64, salt: UInt64) {
        self.cursorBase = cursorBase
        self.salt = salt
    }

    /// Copies `extensionSlack` from the state that this one replaces. Call this after reading a snapshot, because
    /// snapshots do not contain these statistics.
    package mutating func copyStatistics(from earlier: borrowing LeaseState) {
        self.extensionSlack = earlier.extensionSlack
    }
}

extension Distribution {
    /// Bucket bounds for the remaining time of a lease at the moment when it is extended, in seconds.
    package static let leaseSeconds: [Double] = [
        0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 120, 300,
    ]
}

// MARK: Reading

extension LeaseState {
    package var currentTime: GlobalTime { max(self.globalTime, self.estimatedTime) }

    /// The number of held leases.
    package var count: Int { self.table.count }

    package var heldByNamespace: NamespaceCounts { self.table.countByNamespace }

    /// The number of pins of all leases. Two entities that pin the same lease count as two pins.
    package var pinCount: Int { self.table.pinCount }

    /// The number of candidates for all leases together.
    package var candidateCount: Int { self.table.candidates.count }

    /// The number of operations whose results are stored.
    package var storedResultCount: Int { self.results.count }

    /// Returns the lease with this key, or nil if it is free.
    package func lease(_ key: LeaseKey) -> Lease? {
        guard let slot = self.table.slot(of: key), !self.hasEnded(slot) else { return nil }
        return self.lease(slot)
    }

    /// Whether the lease in `slot` has ended with its session, but is still in the table.
    func hasEnded(_ slot: Int) -> Bool {
        self.table.endedSession(of: slot) != nil && !self.table.leases[slot].isPinned
    }

    /// Whether a model has held or pinned leases.
    package func hasLeases(inModel uuid: String) -> Bool {
        !self.table.groups.pairs(namespace: nil, model: uuid).isEmpty
    }

    /// The number of candidates for a lease.
    package func candidateCount(_ key: LeaseKey) -> Int {
        (self.table.candidates.byLease[key] ?? []).count { self.tenureEnd(of: $0) != nil }
    }

    /// Returns the first candidates for a lease, in the order in which they would get it.
    package func firstCandidates(_ key: LeaseKey, limit: Int) -> [RankedCandidate] {
        var first: [RankedCandidate] = []
        for candidate in self.table.candidates.byLease[key] ?? [] {
            let index = first.lastIndex { $0.priority >= candidate.priority }.map { $0 + 1 } ?? 0
            guard index < limit, self.tenureEnd(of: candidate) != nil else { continue }
            first.insert(RankedCandidate(holder: candidate.holder, priority: candidate.priority), at: index)
            if first.count > limit { first.removeLast() }
        }
        return first
    }

    /// Returns the entities that pin a lease, sorted by their UTF-8 bytes. A free lease can have pins too.
    package func pins(_ key: LeaseKey) -> [String] { self.table.pins[key] ?? [] }

    /// The earliest global time at which a lease can expire, or nil if no lease can expire.
    ///
    /// With thousands of leases, the value can be earlier than this time, but never later.
    package var nextExpiry: GlobalTime? {
        if !self.table.endingSessions.isEmpty { return self.globalTime }
        return self.table.earliestEnd.map { GlobalTime(milliseconds: $0).advanced(byMilliseconds: 1) }
    }

    /// Returns the stored result of an operation. Returns nil if no result is stored, for example because the operation
    /// was not applied or its result has already been removed.
    ///
    /// If a `resolve` has returned that the operation will never be applied, the result is `expired`. If the result is
    /// a grant that has ended, the name of its holder is empty.
    package func storedResult(of id: OperationID, key: LeaseKey) -> OperationResult? {
        self.storedOutcome(of: id, model: key.model).map { self.result($0, self.table.slot(of: key)) }
    }

    /// A hash of the whole state. It is the same on all replicas that have applied the same log entries. Computing it
    /// takes as long as encoding a snapshot.
    package var digest: UInt64 {
        var hash = StableHash()
        self.encodedSnapshot().withUnsafeBytes { hash.combine(bytes: $0) }
        return hash.value
    }

    /// All held leases, sorted by key.
    package var allLeases: [(LeaseKey, Lease)] { self.list(limit: .max) }

    /// Returns up to `limit` held leases, sorted by key. The other arguments select leases by their namespace, their
    /// model and the beginning of their name (`prefix`). With `after`, only leases with a larger key are returned.
    ///
    /// The running time is proportional to the size of the result, plus one binary search for each namespace of the
    /// model. For a long list, call this on a `frozen` copy in another thread, so that this state can apply log entries
    /// in the meantime.
    ///
    /// `search` selects leases whose name or holder contains that text, which can require reading all leases of the
    /// model. This method then calls `shouldStop` regularly, and returns an incomplete list if `shouldStop` returns
    /// true.
    package func list(
        namespace: String? = nil,
        model: String? = nil,
        prefix: String = "",
        search: String = "",
        after: LeaseKey? = nil,
        limit: Int,
        shouldStop: () -> Bool = { false }
    ) -> [(LeaseKey, Lease)] {
        var leases: [(LeaseKey, Lease)] = []
        let search = TextSearch(search)
        var (skipped, isStopped) = (0, false)
        for var first in self.table.groups.pairs(namespace: namespace, model: model)
        where leases.count < limit && !isStopped {
            guard let group = self.table.groups.number(of: first) else { continue }
            first.name = prefix
            self.table.forEach(from: max(first, after ?? first)) { slot in
                let lease = self.table.leases[slot]
                guard lease.group == group,
                    self.table.names.withTexts(at: lease.names, { name, _ in prefix.withBytes(name.hasPrefix) })
                else { return false }
                if let search, !self.table.matches(search, slot) {
                    skipped += 1
                    isStopped = skipped.isMultiple(of: 1_024) && shouldStop()
                    return !isStopped
                }
                let key = self.table.key(slot)
                if key != after, !self.hasEnded(slot) { leases.append((key, self.lease(slot))) }
                return leases.count < limit
            }
        }
        return leases
    }

    func lease(_ slot: Int) -> Lease {
        let lease = self.table.leases[slot]
        return Lease(
            holder: self.table.holder(slot),
            token: FencingToken(lease.token),
            end: GlobalTime(milliseconds: self.table.endTime(of: slot)),
            remainingMilliseconds: self.remaining(self.table.endTime(of: slot)),
            isPinned: lease.isPinned,
            isRevoking: lease.isRevoking,
            sessionVersion: self.table.sessionVersion(of: slot)
        )
    }

    func remaining(_ end: UInt64) -> UInt64 {
        self.currentTime.milliseconds(until: GlobalTime(milliseconds: end))
    }
}

// MARK: Frozen copies

/// A copy of the lease state for another thread. That thread can list the leases or encode a snapshot, while the
/// original state applies log entries.
///
/// The copy does not contain the hash tables for finding a single lease or result. If both states shared these tables,
/// the next change to the original would first have to duplicate them.
package struct FrozenState: Sendable {
    let state: LeaseState

    fileprivate init(_ state: LeaseState) {
        var state = state
        state.table.dropIndexes()
        state.results.dropIndex()
        self.state = state
    }

    /// Returns up to `limit` held leases, sorted by key; see `LeaseState.list`.
    package func list(
        namespace: String? = nil,
        model: String? = nil,
        prefix: String = "",
        search: String = "",
        after: LeaseKey? = nil,
        limit: Int,
        shouldStop: () -> Bool = { false }
    ) -> [(LeaseKey, Lease)] {
        self.state.list(
            namespace: namespace,
            model: model,
            prefix: prefix,
            search: search,
            after: after,
            limit: limit,
            shouldStop: shouldStop
        )
    }

    package var accounts: AccountTable { self.state.accounts }
    package var formats: FormatSet { self.state.formats }
    package var cursorBase: UInt64 { self.state.cursorBase }
    package var globalTime: GlobalTime { self.state.globalTime }
    package var restoration: Restoration? { self.state.restoration }

    /// Returns the entities that pin a lease; see `LeaseState.pins`.
    package func pins(_ key: LeaseKey) -> [String] { self.state.pins(key) }

    /// Returns up to `limit` keys that have pins, in order, whether their leases are held or free. The arguments and
    /// the running time are those of `LeaseState.list`, but `search` applies only to names.
    package func pinnedKeys(
        namespace: String? = nil,
        model: String?,
        prefix: String = "",
        search: String = "",
        after: LeaseKey? = nil,
        limit: Int
    ) -> [LeaseKey] {
        var keys: [LeaseKey] = []
        let pinned = self.state.table.pinnedKeys
        for var first in self.state.table.groups.pairs(namespace: namespace, model: model) where keys.count < limit {
            first.name = prefix
            let start = max(first, after ?? first)
            pinned.forEach(from: pinned.position { $0 < start }) { key in
                guard key.hasSameNamespaceAndModel(as: first), key.name.utf8.starts(with: prefix.utf8) else {
                    return false
                }
                if key != after, search.isEmpty || key.name.utf8.contains(search.utf8) { keys.append(key) }
                return keys.count < limit
            }
        }
        return keys
    }

    /// Encodes the whole state as a snapshot; see `LeaseState.encodedSnapshot`.
    package func encodedSnapshot() -> [UInt8] { self.state.encodedSnapshot() }

    /// A hash of the state without its history, which does not affect who holds a lease.
    package var digest: UInt64 {
        var state = self.state
        state.history = LeaseHistory()
        return state.digest
    }
}

extension LeaseState {
    package var frozen: FrozenState { FrozenState(self) }
}
