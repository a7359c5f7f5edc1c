import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

extension LeaseManagerWorker {
    func check(_ keys: [LeaseKey], timeout: Duration) async throws -> [LeaseRecord?] {
        let raft = try await self.currentReplica(timeout: timeout)
        // Acquire the lock separately for each lease. Counting the candidates of all leases under one lock would delay
        // Raft.
        return keys.map { key in
            raft.read { state in
                guard let lease = state.lease(key) else {
                    return state.pins(key).isEmpty ? nil : LeaseRecord(pinned: key)
                }
                var record = LeaseRecord(key, lease)
                record.candidates = state.candidateCount(key)
                if keys.count <= 64 {
                    record.firstCandidates = state.firstCandidates(key, limit: 10)
                    record.start = state.history.start(of: lease.token)
                }
                return record
            }
        }
    }

    func history(_ key: LeaseKey, timeout: Duration) async throws -> [Tenure] {
        let (history, lease) = try await self.currentReplica(timeout: timeout).read { ($0.history, $0.lease(key)) }
        return history.tenures(of: key, current: lease)
    }

    func list(_ query: LeaseQuery, timeout: Duration) async throws -> [LeaseRecord] {
        let deadline = self.now + min(timeout, Outbox.longestTimeout)
        // Read a copy of the lease state, which is cheap to create. Raft could not apply log entries while the original
        // state is being read.
        let state = try await self.currentReplica(timeout: timeout).read { $0.frozen }
        let (namespace, model, prefix, after) = (query.namespace, query.model, query.prefix, query.after)
        let held = state.list(
            namespace: namespace,
            model: model,
            prefix: prefix,
            search: query.search,
            after: after,
            limit: query.limit,
            shouldStop: { (try? self.checkNeeded(until: deadline)) == nil }
        )
        .map { LeaseRecord($0.0, $0.1) }
        try self.checkNeeded(until: deadline)
        let pinned = state.pinnedKeys(
            namespace: namespace,
            model: model,
            prefix: prefix,
            search: query.search,
            after: after,
            limit: query.limit
        )
        guard !pinned.isEmpty else { return held }
        let free = Set(pinned).subtracting(held.map(\.key)).map(LeaseRecord.init(pinned:))
        return Array((held + free).sorted { $0.key < $1.key }.prefix(query.limit))
    }

    /// Waits until the local replica is up to date. Throws if the task was cancelled or the time-out has passed by
    /// then, so that the caller does not compute an answer that the client no longer needs.
    func currentReplica(timeout: Duration) async throws -> any RaftService {
        try Task.checkCancellation()
        let deadline = self.now + min(max(timeout, .zero), Outbox.longestTimeout)
        let raft = try await withCheckedThrowingContinuation { continuation in
            self.whenCurrent(deadline: deadline) { continuation.resume(with: $0) }
        }
        try self.checkNeeded(until: deadline)
        return raft
    }

    /// Throws if the task was cancelled or the deadline has passed.
    private func checkNeeded(until deadline: Uptime) throws {
        try Task.checkCancellation()
        guard self.now <= deadline else { throw LeaseServiceError(Rejection(.deadlineExceeded)) }
    }

    /// Waits until the local replica contains all changes that were complete when this method was called. Then passes
    /// the `RaftService`, which gives access to the replica, to `completion`.
    ///
    /// - Parameter completion: called exactly once, from any thread. Receives an error if the read fails, for example
    ///   because the replica is not up to date at the deadline.
    func whenCurrent(
        deadline: Uptime,
        _ completion: @escaping @Sendable (Result<any RaftService, LeaseServiceError>) -> Void
    ) {
        if self.reads.add(.init(deadline: deadline, completion: completion)) { self.requestReadIndex() }
    }

    private func requestReadIndex() {
        guard let (deadline, count) = self.reads.beginRequest() else { return }
        self.outbox.count { statistics in
            statistics.readIndexRequests += 1
            statistics.linearizableReads += UInt64(count)
        }
        let call = LeaseCall(operations: [], timeout: deadline - self.now) { _, outcomes in
            let reads = self.reads.endRequest()
            self.requestReadIndex()
            switch outcomes.first {
            case .applied(_, let index):
                self.finish(.init(index: index, reads: reads))
            case .rejected(let rejection), .unknown(let rejection):
                for read in reads { read.completion(.failure(LeaseServiceError(rejection))) }
            case nil: for read in reads { read.fail(.tryAgain) }
            }
        }
        self.outbox.add(call)
    }

    /// Completes reads when the local replica has applied the log entry at `indexed.index`. Reads whose deadline has
    /// passed get an error.
    private func finish(_ indexed: ReadIndexQueue.IndexedReads) {
        let now = self.now
        var remaining = indexed
        remaining.reads.removeAll { $0.deadline <= now }
        for read in indexed.reads where read.deadline <= now { read.fail(.tryAgain) }
        guard let deadline = remaining.reads.map(\.deadline).min() else { return }
        guard let raft = self.raft.current else { return self.reads.keep(remaining) }
        raft.whenApplied(indexed.index, deadline: deadline) { [remaining] isApplied in
            // `isApplied` is false if Raft has stopped, or if the earliest deadline of these reads has passed. The
            // other reads may still have time, so put all reads back into the queue. `retryIndexedReads` later fails
            // the expired reads, and retries the others.
            guard isApplied else { return self.reads.keep(remaining) }
            notify(remaining.reads.count) { for read in remaining.reads { read.completion(.success(raft)) } }
        }
    }

    /// Tries again to complete reads for which the local replica had not applied enough log entries.
    func retryIndexedReads() {
        for indexed in self.reads.takeUnapplied() { self.finish(indexed) }
    }
}

extension LeaseRecord {
    fileprivate init(pinned key: LeaseKey) { self.init(key: key, grant: nil, isPinned: true) }

    fileprivate init(_ key: LeaseKey, _ lease: Lease) {
        self.init(key: key, grant: lease.grant, isPinned: lease.isPinned)
        self.isRevoking = lease.isRevoking
    }
}
