import DequeModule
import HoldfastResources
import Leases
import Utilities

/// The latest changes of lease holders that this controller has applied, in order.
struct ChangeHistory: Sendable {
    /// The maximum number of stored changes. Fewer are stored if their names and holders have more than 64 bytes on average.
    let limit: Int
    private var textBytes = 0
    private(set) var changes: Deque<LeaseChange> = []
    /// The position at which the history begins. `changes` contains all changes after `start` and before `end`. `nil`
    /// until `append` is called for the first time.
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
            // Changes before `entry` may be missing, so the history may have to begin again at the position `known`. If
            // `entry` contains events, these are all events of its log entry, so the history can begin before the log
            // entry. Otherwise, events of this log entry may be missing too, so the history must begin after it.
            let known = entry.events.isEmpty ? afterEntry : WatchCursor(index: entry.index, offset: 0)
            if self.start == nil || known > self.end {
                gap = self.start != nil
                self.changes = []
                self.textBytes = 0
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
            self.textBytes += change.textBytes
            self.changes.append(consume change)
        }
        while self.changes.count > self.limit || self.textBytes > 64 * self.limit {
            let oldest = self.changes.removeFirst()
            self.textBytes -= oldest.textBytes
            self.start = oldest.cursor
        }
        return (entry.events, gap)
    }

    /// Returns the changes after `query.after` that match the query. If changes after `query.after` may be missing,
    /// `gap` is true in the answer. Returns `nil` if there is nothing to report yet.
    func answer(_ query: WatchQuery) -> WatchAnswer? {
        guard let start = self.start, let requested = query.after else { return nil }
        let after = max(requested, start)
        var found: [LeaseChange] = []
        var index = self.firstIndex(after: after)
        while index < self.changes.count, found.count < max(query.limit, 1) {
            if query.matches(self.changes[index]) { found.append(self.changes[index]) }
            index += 1
        }
        let gap = requested < start
        guard gap || !found.isEmpty else { return nil }
        let cursor = index < self.changes.count ? self.changes[index - 1].cursor : max(self.end, after)
        return WatchAnswer(changes: found, cursor: cursor, gap: gap)
    }

    private func firstIndex(after cursor: WatchCursor) -> Int {
        var (low, high) = (0, self.changes.count)
        while low < high {
            let middle = (low + high) / 2
            if self.changes[middle].cursor <= cursor { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

/// The clients that watch for changes of holders, and the history of changes. Thread-safe.
final class LeaseWatchers: Sendable {
    /// The maximum number of clients that watch for changes at the same time.
    static let limit = 65_536
    /// The maximum number of changes in one answer.
    private static let answerLimit = 4_096

    typealias Completion = @Sendable (Result<WatchAnswer, LeaseServiceError>) -> Void

    private struct Watch: Sendable {
        var query: WatchQuery
        var completion: Completion
    }

    private struct State: Sendable {
        var history: ChangeHistory
        var lastID: UInt64 = 0
        /// The watches, grouped by model and then by id. So each change is compared only with the watches of its own
        /// model.
        var watches: [String: [UInt64: Watch]] = [:]
        var count = 0
        var isClosed = false

        mutating func remove(_ id: UInt64, model: String) -> Watch? {
            guard let watch = self.watches[model]?.removeValue(forKey: id) else { return nil }
            if self.watches[model]?.isEmpty == true { self.watches[model] = nil }
            self.count -= 1
            return watch
        }
    }

    private let state: Locked<State>

    /// Creates an empty history without watches.
    ///
    /// - Parameter historyLimit: the maximum number of stored changes. If a client asks for older changes, the answer
    ///   says that changes are missing.
    init(historyLimit: Int = 65_536) {
        self.state = .init(State(history: ChangeHistory(limit: historyLimit)))
    }

    var count: Int { self.state.withLock { $0.count } }

    func report(to statistics: inout LeaseStatistics) {
        self.state.withLock { state in
            statistics.watchers = state.count
            statistics.storedChanges = state.history.changes.count
        }
    }

    /// Adds a watch and returns its id.
    ///
    /// If the history already contains an answer, or if the watch is rejected, calls `completion` immediately and
    /// returns `nil`.
    func add(_ query: WatchQuery, _ completion: @escaping Completion) -> UInt64? {
        var query = query
        query.limit = min(max(query.limit, 1), Self.answerLimit)
        let (id, answer) = self.state.withLock {
            state -> (UInt64?, Result<WatchAnswer, LeaseServiceError>?) in
            guard !state.isClosed else { return (nil, .failure(LeaseServiceError(Rejection(.stopping)))) }
            if let answer = state.history.answer(query) { return (nil, .success(answer)) }
            guard state.count < Self.limit else {
                return (nil, .failure(LeaseServiceError(Rejection(.overloaded, retryAfterMilliseconds: 5_000))))
            }
            // `answer` has found no match in the stored history, so the watch needs only changes after the end of the
            // history.
            let end = state.history.end
            if state.history.start != nil { query.after = max(query.after ?? end, end) }
            state.lastID += 1
            state.count += 1
            state.watches[query.model, default: [:]][state.lastID] = Watch(query: query, completion: completion)
            return (state.lastID, nil)
        }
        if let answer { completion(answer) }
        return id
    }

    /// Ends a watch for which there were no changes. After a time-out, the client receives the position from which its
    /// next watch can continue. If this position is unknown or the client has disconnected, the result is an error.
    func end(_ id: UInt64, model: String, isTimeout: Bool) {
        let (watch, end) = self.state.withLock { state in
            (state.remove(id, model: model), state.history.start.map { _ in state.history.end })
        }
        guard let watch else { return }
        guard isTimeout else { return watch.completion(.failure(.abandoned)) }
        guard let cursor = [watch.query.after, end].compactMap({ $0 }).max() else {
            // The history has not begun yet, so the current position is unknown.
            return watch.completion(.failure(LeaseServiceError(Rejection(.tryAgain))))
        }
        watch.completion(.success(WatchAnswer(changes: [], cursor: cursor, gap: false)))
    }

    /// Adds the changes of one log entry to the history, and sends them to the clients that watch for them.
    func receive(_ entry: LeaseEvents) {
        let answers = self.state.withLock { state -> [(Completion, WatchAnswer)] in
            let isFirst = state.history.start == nil
            let (changes, gap) = state.history.append(entry)
            guard state.count > 0 else { return [] }
            let models = gap || isFirst ? Set(state.watches.keys) : Set(changes.map(\.key.model))
            return models.flatMap { Self.takeAnswers(for: $0, from: &state) }
        }
        for (completion, answer) in answers { completion(.success(answer)) }
    }

    private static func takeAnswers(for model: String, from state: inout State) -> [(Completion, WatchAnswer)] {
        var answers: [(Completion, WatchAnswer)] = []
        for (id, watch) in state.watches[model] ?? [:] {
            var query = watch.query
            // A watch without a position was added before the history began. Let it begin at the start of the history,
            // so that it misses no change.
            if query.after == nil { query.after = state.history.start }
            if let answer = state.history.answer(query) {
                _ = state.remove(id, model: model)
                answers.append((watch.completion, answer))
            } else {
                state.watches[model]?[id]?.query.after = query.after.map { max($0, state.history.end) }
            }
        }
        return answers
    }

    /// Sends an error to all watching clients. With the reason `stopping`, also rejects later ones.
    func endAll(because reason: Rejection.Reason) {
        let watches = self.state.withLock { state in
            if reason == .stopping { state.isClosed = true }
            state.count = 0
            defer { state.watches = [:] }
            return state.watches.values.flatMap(\.values)
        }
        for watch in watches { watch.completion(.failure(LeaseServiceError(Rejection(reason)))) }
    }
}

extension WatchQuery {
    func matches(_ change: LeaseChange) -> Bool {
        change.key.model.utf8.elementsEqual(self.model.utf8)
            && self.namespace.map { $0.utf8.elementsEqual(change.key.namespace.utf8) } ?? true
            && change.key.name.utf8.starts(with: self.prefix.utf8)
    }
}

extension LeaseChange {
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

extension LeaseChange {
    fileprivate var textBytes: Int { self.key.name.utf8.count + self.holder.text.utf8.count }
}
