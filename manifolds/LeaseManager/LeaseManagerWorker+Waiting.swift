import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Synchronization

extension LeaseManagerWorker {
    /// The maximum number of leases that are looked up at once. Raft cannot apply log entries during a lookup, so each
    /// lookup must be short.
    private static let lookupLimit = 512

    // MARK: Waiting for a lease

    func whenFree(
        _ key: LeaseKey,
        or condition: WaitCondition,
        timeout: Duration?,
        cancellation: CancellationToken?,
        _ completion: @escaping @Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void
    ) {
        // Add the waiter before looking up the lease. Otherwise a release between these two steps would not be noticed.
        guard
            let number = self.waiters.add(
                key,
                condition: condition,
                timeout: timeout,
                cancellation: cancellation,
                completion
            )
        else { return }
        self.eventRequests.add(1, ordering: .sequentiallyConsistent)
        // If the local replica shows that the wait is over (the lease is free, or the condition is met), ask the leader
        // to confirm that, because the replica may be out of date. If the wait is not over, do nothing: a later lease
        // event wakes the client.
        let current = self.raft.current?.read { $0.lease(key) }
        if current.map({ condition.isMet(by: $0, of: key) }) ?? true { self.askLeaderWhetherFree(key, for: number) }
    }

    /// Asks the leader who holds a lease. Then wakes the waiting clients if the lease is free or meets their condition;
    /// see `WaitQueue`.
    ///
    /// - Parameter number: the only client to wake. `nil` means all clients that wait at the time of this call. For
    ///   clients that begin to wait later, the answer may be too old.
    func askLeaderWhetherFree(_ key: LeaseKey, for number: UInt64? = nil) {
        let numbers = number.map { $0...$0 } ?? 0...self.waiters.lastNumber
        self.whenCurrent(deadline: self.now + Outbox.longestTimeout) { result in
            guard case .success(let raft) = result else { return self.waiters.addUnconfirmed(key) }
            self.waiters.update([(key, raft.read { $0.lease(key) })], numbers: numbers)
        }
    }

    /// Follows the changes of lease holders that the local replica applies. Wakes clients that wait for a lease that is
    /// now free, and sends the changes to clients that watch for them.
    func followEvents(of raft: any RaftService) async {
        // Subscribe before the first lookup, so that no event is missed.
        let events = raft.events { entry in
            // Handle a small entry on Raft's event loop, which saves a change of threads. With many clients, the locks
            // of `waiters` and `watchers` can be held for long, so even asking them for their counts could block.
            let clients: UInt64 =
                self.eventRequests.load(ordering: .sequentiallyConsistent)
                &- self.endedRequests.load(ordering: .sequentiallyConsistent)
            let isSmall: Bool = entry.events.count + entry.revoking.count <= (clients == 0 ? 256 : 16)
            guard isSmall, !entry.gap, clients <= 16_384 else { return false }
            self.receive(entry, from: raft)
            return true
        }
        self.wakeWaiters(of: self.waiters.keys, from: raft)
        for await entry in events { self.receive(entry, from: raft) }
    }

    private func receive(_ entry: LeaseEvents, from raft: any RaftService) {
        self.watchers.receive(entry)
        guard self.waiters.count > 0 else { return }
        let keys =
            entry.gap
            ? self.waiters.keys : self.waiters.awaited(of: Self.keys(changedBy: entry.events).union(entry.revoking))
        self.wakeWaiters(of: keys, from: raft)
    }

    /// Returns the keys of the leases that the events have changed. For a revoked lease, also returns the key of its
    /// holder's session, because revoking a lease can change the version of that session.
    private static func keys(changedBy events: [LeaseEvent]) -> Set<LeaseKey> {
        var keys = Set(events.map(\.key))
        for case .revoked(let key, let holder, _) in events {
            guard let instance = holder.instance else { continue }
            keys.insert(LeaseKey(namespace: LeaseNamespace.session, model: key.model, name: instance))
        }
        return keys
    }

    /// Looks up leases in the local replica, and wakes the waiting clients whose lease is now free or meets their
    /// condition.
    func wakeWaiters(of keys: [LeaseKey], from raft: any RaftService) {
        for start in stride(from: 0, to: keys.count, by: Self.lookupLimit) {
            let some = keys[start..<min(start + Self.lookupLimit, keys.count)]
            self.waiters.update(raft.read { state in some.map { ($0, state.lease($0)) } })
        }
    }

    // MARK: Watching changes of holders

    func watch(_ query: WatchQuery, timeout: Duration) async throws -> WatchAnswer {
        let deadline = self.now + min(max(timeout, .zero), Outbox.longestTimeout)
        var query = query
        if let after = query.after, try await self.isFromAnotherCluster(after, timeout: max(timeout, .seconds(1))) {
            // The cursor comes from another cluster. Watch from position zero instead, so that the answer tells the
            // client that it has missed changes.
            query.after = WatchCursor(index: 0, offset: 0)
        }
        while true {
            let answer = try await self.nextAnswer(query, deadline: deadline)
            try Task.checkCancellation()
            if answer.gap || !answer.changes.isEmpty { return answer }
            guard self.now < deadline else {
                // The watch has timed out without changes. If this controller cannot reach a leader, it receives no
                // changes at all. Throw in that case, so that the client switches to another controller.
                if self.outbox.route == nil { throw LeaseServiceError(Rejection(.tryAgain)) }
                return answer
            }
            query.after = answer.cursor
        }
    }

    /// Whether a cursor lies beyond the end of this cluster's log, and so must come from another cluster. If the local
    /// replica has not reached the cursor, catches up with the leader before deciding.
    private func isFromAnotherCluster(_ cursor: WatchCursor, timeout: Duration) async throws -> Bool {
        if let reached = self.raft.current?.status.cursor, cursor <= reached { return false }
        let raft = try await self.currentReplica(timeout: timeout)
        let base = raft.read { $0.cursorBase }
        guard cursor.index > base else { return false }
        // Test whether the log entry at the cursor has been applied. Use `whenApplied` for this, because `raft.status`
        // can lag behind the read that has just completed. But a stopped Raft worker always answers false. So after
        // false, also compare the cursor with `raft.status`, which is exact once the worker has stopped.
        return await withCheckedContinuation { continuation in
            raft.whenApplied(cursor.index - base - 1, deadline: self.now) {
                continuation.resume(returning: !$0 && cursor > raft.status.cursor)
            }
        }
    }

    /// Returns the next stored changes that match the query, or waits for a change until the deadline. If the answer
    /// has no changes, the caller continues from the answer's cursor.
    private func nextAnswer(_ query: WatchQuery, deadline: Uptime) async throws -> WatchAnswer {
        self.eventRequests.add(1, ordering: .sequentiallyConsistent)
        let answer = FirstResult<WatchAnswer>()
        guard let id = self.watchers.add(query, { answer.complete($0.mapError { $0 }) }) else {
            let found = try await answer.value()
            // Let other accounts use the thread during a long search.
            if found.changes.isEmpty { await Task.yield() }
            return found
        }
        let timer = self.timers.schedule(at: deadline) { self.watchers.end(id) }
        defer { self.timers.cancel(timer) }
        return try await withTaskCancellationHandler {
            try await answer.value()
        } onCancel: {
            answer.complete(.failure(CancellationError()))
            self.watchers.end(id)
        }
    }
}
