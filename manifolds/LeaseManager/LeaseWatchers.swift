import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// The clients that watch for changes of holders, and the history of changes. Thread-safe.
///
/// When a change occurs, a waiting watch receives only the cursor just before that change. The watch's own task then
/// reads the changes, so large answers do not delay other accounts.
final class LeaseWatchers: Sendable {
    typealias Completion = @Sendable (Result<WatchAnswer, LeaseServiceError>) -> Void

    private struct Watch: Sendable {
        var query: WatchQuery
        var completion: Completion

        /// The key of the `PrefixTree` that stores this watch. There is one tree for each model and namespace. A watch
        /// of all namespaces uses the empty namespace.
        var group: LeaseKey { LeaseKey(namespace: self.query.namespace ?? "", model: self.query.model, name: "") }

        func wake(at cursor: WatchCursor?) {
            guard let cursor = [self.query.after, cursor].compactMap({ $0 }).max() else {
                // No log entry has reached the history yet, so there is no cursor to return to the client.
                return self.completion(.failure(LeaseServiceError(Rejection(.tryAgain))))
            }
            self.completion(.success(WatchAnswer(changes: [], cursor: cursor, gap: false)))
        }
    }

    private struct State: Sendable {
        var history: ChangeHistory
        var lastID: UInt64 = 0
        var watches: [UInt64: Watch] = [:]
        var trees: [LeaseKey: PrefixTree] = [:]
        var isClosed = false

        var end: WatchCursor? { self.history.start == nil ? nil : self.history.end }

        mutating func updateTree(_ group: LeaseKey, along text: String, _ change: (inout Set<UInt64>) -> Void) {
            guard let index = self.trees.index(forKey: group) else { return }
            self.trees.values[index].update(along: ArraySlice(text.utf8), change)
            if self.trees.values[index].isEmpty { self.trees.remove(at: index) }
        }

        mutating func removeWatches(of key: LeaseKey) -> [Watch] {
            var ids: [UInt64] = []
            for namespace in ["", key.namespace] {
                self.updateTree(LeaseKey(namespace: namespace, model: key.model, name: ""), along: key.name) {
                    ids += exchange(&$0, with: [])
                }
            }
            return ids.compactMap { self.watches.removeValue(forKey: $0) }
        }

        mutating func removeAll() -> [Watch] {
            self.trees = [:]
            return Array(exchange(&self.watches, with: [:]).values)
        }
    }

    private let limit: Int
    private let state = Locked(State(history: ChangeHistory(limit: 65_536)))

    /// - Parameter limit: the maximum number of waiting watches.
    init(limit: Int = WaitQueue.limit) { self.limit = limit }

    var count: Int { self.state.withLock { $0.watches.count } }

    func report(to statistics: inout LeaseStatistics) {
        (statistics.watchers, statistics.storedChanges) = self.state.withLock { ($0.watches.count, $0.history.count) }
    }

    /// Adds a watch and returns its id.
    ///
    /// If the history already contains an answer, or if the watch is rejected, calls `completion` immediately and
    /// returns `nil`.
    func add(_ query: WatchQuery, _ completion: @escaping Completion) -> UInt64? {
        let (id, answer) = self.state.withLock { state -> (UInt64?, Result<WatchAnswer, LeaseServiceError>?) in
            guard !state.isClosed else { return (nil, .failure(LeaseServiceError(Rejection(.stopping)))) }
            if let answer = state.history.answer(query) { return (nil, .success(answer)) }
            guard state.watches.count < self.limit else {
                return (nil, .failure(LeaseServiceError(Rejection(.overloaded, retryAfterMilliseconds: 5_000))))
            }
            let (id, watch) = (state.lastID + 1, Watch(query: query, completion: completion))
            (state.lastID, state.watches[id]) = (id, watch)
            state.trees[watch.group, default: PrefixTree()].insert(id, prefix: ArraySlice(query.prefix.utf8))
            return (id, nil)
        }
        if let answer { completion(answer) }
        return id
    }

    /// Ends a watch that has timed out or was cancelled before any change. The watch receives an answer with only the
    /// current cursor.
    func end(_ id: UInt64) {
        let (watch, end) = self.state.withLock { state in
            let watch = state.watches.removeValue(forKey: id)
            if let watch { state.updateTree(watch.group, along: watch.query.prefix) { $0.remove(id) } }
            return (watch, state.end)
        }
        watch?.wake(at: end)
    }

    /// Adds the changes of one log entry to the history, and wakes the watches that they concern.
    func receive(_ entry: LeaseEvents) {
        let woken = self.state.withLock { state -> [(Watch, WatchCursor?)] in
            let end = state.end
            let (changes, gap) = state.history.append(entry)
            guard !state.watches.isEmpty else { return [] }
            guard end != nil, !gap else {
                return state.removeAll().map { ($0, end ?? $0.query.after ?? state.history.start) }
            }
            return changes.enumerated().flatMap { offset, change in
                state.removeWatches(of: change.key).map {
                    ($0, WatchCursor(index: entry.index, offset: UInt32(offset)))
                }
            }
        }
        notify(woken.count) { for (watch, cursor) in woken { watch.wake(at: cursor) } }
    }

    /// Sends an error to all watching clients. With the reason `stopping`, also rejects later watches.
    func endAll(because reason: Rejection.Reason) {
        let watches = self.state.withLock { state in
            if reason == .stopping { state.isClosed = true }
            return state.removeAll()
        }
        for watch in watches { watch.completion(.failure(LeaseServiceError(Rejection(reason)))) }
    }
}
