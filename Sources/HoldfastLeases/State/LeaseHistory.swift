/// One uninterrupted period in which one holder had a lease, as shown in the lease's history.
package struct Tenure: Hashable, Sendable {
    package enum End: String, Hashable, Sendable {
        case expired, revoked
    }

    package var holder: Holder
    package var token: FencingToken
    /// When the tenure began, in milliseconds since 1970. Nil if the history does not go back so far.
    package var start: UInt64?
    /// When the tenure ended, in milliseconds since 1970. Nil if the lease is still held.
    package var end: UInt64?
    package var reason: End?
    /// Whether the holder gave the lease up without being asked to. The reason is then `revoked`.
    package var isReleased: Bool

    package init(
        holder: Holder,
        token: FencingToken,
        start: UInt64? = nil,
        end: UInt64? = nil,
        reason: End? = nil,
        isReleased: Bool = false
    ) {
        self.holder = holder
        self.token = token
        self.start = start
        self.end = end
        self.reason = reason
        self.isReleased = isReleased
    }
}

/// The latest changes of all leases. The dates are from the leader's wall clock and only for display.
package struct LeaseHistory: Sendable {
    struct Entry: Hashable, Sendable {
        var event: LeaseEvent
        /// When the event happened, in milliseconds since 1970.
        var date: UInt64
        /// Whether the holder gave up the lease without being asked to.
        var isRelease = false
    }

    private(set) var entries = [Entry]()
    /// How many entries are kept when the history is full and old entries are removed.
    private static let keptEntries = LeaseLimits.historyEntries * 3 / 4

    /// Whether entries of `model` may have been removed to make space. Each model gets an equal share of a full
    /// history, so a model with fewer entries than its share has lost none.
    package func mayLackEntries(of model: String) -> Bool {
        guard self.entries.count > Self.keptEntries else { return false }
        let counts = Dictionary(self.entries.lazy.map { ($0.event.key.model, 1) }, uniquingKeysWith: +)
        return counts[model] ?? 0 >= (Self.keptEntries - 1) / counts.count
    }

    mutating func append(_ event: LeaseEvent, date: UInt64, isRelease: Bool = false) {
        if self.entries.count == LeaseLimits.historyEntries { self.makeSpace() }
        self.entries.append(Entry(event: event, date: date, isRelease: isRelease))
    }

    /// Removes entries until `keptEntries` remain. Each model can keep an equal number of entries. Within a model, this
    /// first keeps the latest tenure of each lease, then the second latest, and so on.
    private mutating func makeSpace() {
        var counts: [UInt64: Int] = [:]
        var models: [String: [(depth: Int, index: Int)]] = [:]
        for index in self.entries.indices.reversed() {
            let key = self.entries[index].event.key
            let hash = key.stableHash
            // Rank each entry by the number of newer tenures of the same lease, so that the latest tenures are kept
            // first. The count is halved, because each tenure has two entries: its start and its end. Sessions get the
            // lowest rank. Each session has a new name, so it would otherwise always count as the latest tenure of its
            // lease.
            models[key.model, default: []].append((key.isSession ? .max : counts[hash, default: 0] / 2, index))
            counts[hash, default: 0] += 1
        }
        let ranked = models.values.flatMap {
            $0.sorted { $0.depth < $1.depth }.enumerated().map { (rank: $0, index: $1.index) }
        }
        let kept = ranked.sorted { ($0.rank, $1.index) < ($1.rank, $0.index) }.prefix(Self.keptEntries)
        self.entries = kept.map(\.index).sorted().map { self.entries[$0] }
    }

    /// When the tenure with this token began, in milliseconds since 1970. Uses a binary search, because the claims are
    /// sorted by their tokens.
    package func start(of token: FencingToken) -> UInt64? {
        var range = self.entries.indices
        search: while !range.isEmpty {
            let middle = range.lowerBound + range.count / 2
            for index in middle..<range.upperBound {
                guard case .claimed(_, _, let found) = self.entries[index].event else { continue }
                if found == token { return self.entries[index].date }
                if found > token { break }
                range = index + 1..<range.upperBound
                continue search
            }
            range = range.lowerBound..<middle
        }
        return nil
    }

    /// The tenures of a lease that began or ended within the history, oldest first.
    ///
    /// - Parameter current: the lease if it is held. It is always part of the result.
    package func tenures(of key: LeaseKey, current: Lease?) -> [Tenure] {
        var tenures: [Tenure] = []
        for entry in self.entries where entry.event.key == key {
            switch entry.event {
            case .claimed(_, let holder, let token):
                tenures.append(Tenure(holder: holder, token: token, start: entry.date))
            case .expired(_, let holder, let token), .revoked(_, let holder, let token):
                if tenures.last?.token != token { tenures.append(Tenure(holder: holder, token: token)) }
                tenures[tenures.count - 1].end = entry.date
                tenures[tenures.count - 1].isReleased = entry.isRelease
                if case .expired = entry.event {
                    tenures[tenures.count - 1].reason = .expired
                } else {
                    tenures[tenures.count - 1].reason = .revoked
                }
            }
        }
        if let current, tenures.last?.token != current.token {
            tenures.append(Tenure(holder: current.holder, token: current.token))
        }
        return tenures
    }
}
