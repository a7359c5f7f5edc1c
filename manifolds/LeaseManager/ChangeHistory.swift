import DequeModule
import Glibc
import HoldfastController
import HoldfastLeases

/// The latest changes of lease holders that this controller has applied, for each model.
struct ChangeHistory: Sendable {
    private struct Model {
        var changes: Deque<LeaseChange> = []
        var weight = 0
        /// The position after the last change that was dropped to make space. A watch from an earlier position has
        /// missed changes.
        var start = WatchCursor(index: 0, offset: 0)
        var largestCount = 0

        mutating func append(_ change: LeaseChange) {
            self.changes.append(change)
            self.weight += change.weight
            self.largestCount = max(self.largestCount, self.changes.count)
        }

        func firstIndex(after cursor: WatchCursor) -> Int {
            var (low, high) = (0, self.changes.count)
            while low < high {
                let middle = (low + high) / 2
                if self.changes[middle].cursor <= cursor { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    /// How many changes `answer` reads in one call.
    static let scanLimit = 4_096

    /// The maximum number of stored changes. A change with long texts counts as several changes.
    let limit: Int
    private var models: [String: Model] = [:]
    private var weight = 0
    private(set) var count = 0
    /// The position from which this controller has seen all changes. `nil` until `append` is called for the first time.
    private(set) var start: WatchCursor?
    private(set) var end = WatchCursor(index: 0, offset: 0)

    init(limit: Int) { self.limit = limit }

    /// Adds the changes of one log entry. Does nothing if they were added before. For example, Raft reports some log
    /// entries again after its restart.
    ///
    /// - Returns: the new changes, and whether changes before them are missing.
    mutating func append(_ entry: LeaseEvents) -> (changes: [LeaseEvent], gap: Bool) {
        let afterEntry = WatchCursor(index: entry.index + 1, offset: 0)
        var gap = false
        if entry.gap || self.start == nil {
            // Changes before `entry` may be missing, so the history may have to start over. `known` is the position
            // from which no change is missing. If `entry` contains events, it contains all events of its log entry, so
            // `known` is just before that log entry. If `entry` is empty, that log entry's events may be missing too,
            // so `known` is just after it.
            let known = entry.events.isEmpty ? afterEntry : WatchCursor(index: entry.index, offset: 0)
            if self.start == nil || known > self.end {
                gap = self.start != nil
                (self.models, self.weight, self.count) = ([:], 0, 0)
                self.start = known
                self.end = known
            }
        }
        guard afterEntry > self.end else { return ([], gap) }
        self.end = afterEntry
        for offset in entry.events.indices {
            let change = LeaseChange(
                entry.events[offset],
                cursor: WatchCursor(index: entry.index, offset: UInt32(offset) + 1)
            )
            self.weight += change.weight
            self.models[change.key.model, default: Model()].append(change)
        }
        self.count += entry.events.count
        if self.weight > self.limit { self.makeSpace() }
        return (entry.events, gap)
    }

    /// Drops the oldest changes of the models with the most changes, until the history is below its limit. Each model
    /// may keep an equal share of the limit, plus a part of the shares that other models do not use.
    private mutating func makeSpace() {
        var free = self.limit - self.limit / 16
        let names = self.models.sorted { $0.value.weight < $1.value.weight }.map(\.key)
        for (position, name) in names.enumerated() {
            guard var model = self.models.removeValue(forKey: name) else { continue }
            while model.weight > free / (names.count - position), let oldest = model.changes.popFirst() {
                (model.start, model.weight) = (oldest.cursor, model.weight - oldest.weight)
                (self.count, self.weight) = (self.count - 1, self.weight - oldest.weight)
            }
            // Copy the changes into a new deque if they have shrunk by half, because a deque never frees its unused
            // capacity.
            if model.changes.count < model.largestCount / 2 {
                (model.changes, model.largestCount) = (Deque(Array(model.changes)), model.changes.count)
            }
            free -= model.weight
            self.models[name] = model
        }
    }

    /// Returns the changes after `query.after` that match the query, or `nil` if there is nothing to report yet.
    ///
    /// After `scanLimit` changes without a match, the answer has only the cursor at which the caller must continue.
    func answer(_ query: WatchQuery) -> WatchAnswer? {
        guard let start = self.start, let requested = query.after else { return nil }
        let model = self.models[query.model] ?? Model()
        let after = max(requested, start, model.start)
        var found: [LeaseChange] = []
        var index = model.firstIndex(after: after)
        let last = min(index + Self.scanLimit, model.changes.count)
        while index < last, found.count < max(query.limit, 1) {
            if query.matches(model.changes[index]) { found.append(model.changes[index]) }
            index += 1
        }
        let (gap, hasMore) = (requested < after, index < model.changes.count)
        guard gap || hasMore || !found.isEmpty else { return nil }
        return WatchAnswer(
            changes: found,
            cursor: hasMore ? model.changes[index - 1].cursor : max(self.end, after),
            gap: gap
        )
    }
}

extension WatchQuery {
    /// Whether the query selects this change. The caller must already have checked the model.
    fileprivate func matches(_ change: LeaseChange) -> Bool {
        strncmp(change.key.name, self.prefix, self.prefix.utf8.count) == 0 && change.token > self.tokensAbove
            && self.namespace.map { strcmp($0, change.key.namespace) == 0 } ?? true
    }
}

extension LeaseChange {
    fileprivate var weight: Int {
        max((self.key.namespace.utf8.count + self.key.name.utf8.count + self.holder.text.utf8.count) / 64, 1)
    }

    init(_ event: consuming LeaseEvent, cursor: WatchCursor) {
        switch consume event {
        case .claimed(let key, let holder, let token):
            self.init(kind: .claimed, key: key, holder: holder, token: token, cursor: cursor)
        case .expired(let key, let holder, let token):
            self.init(kind: .expired, key: key, holder: holder, token: token, cursor: cursor)
        case .revoked(let key, let holder, let token):
            self.init(kind: .revoked, key: key, holder: holder, token: token, cursor: cursor)
        }
    }
}
