import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// Linearizable reads that cannot be answered yet. Thread-safe.
///
/// Each read needs a *read index* from the leader. When the local replica has applied the log entry at this index, it
/// can answer the read.
///
/// Only one request for a read index is in flight at a time. It serves all reads that were queued before it was sent.
final class ReadIndexQueue: Sendable {
    /// The maximum number of queued reads.
    private static let limit = 262_144

    struct Read: Sendable {
        var deadline: Uptime
        /// Receives the `RaftService` whose replica can answer the read, or an error. Called exactly once, without
        /// holding a lock.
        var completion: @Sendable (Result<any RaftService, LeaseServiceError>) -> Void

        func fail(_ reason: Rejection.Reason, retryAfterMilliseconds: UInt64? = nil) {
            let rejection = Rejection(reason, retryAfterMilliseconds: retryAfterMilliseconds)
            self.completion(.failure(LeaseServiceError(rejection)))
        }
    }

    /// Reads with a read index. They can be answered when the local replica has applied the log entry at `index`.
    struct IndexedReads: Sendable {
        var index: UInt64
        var reads: [Read]
    }

    private struct State: Sendable {
        var queued: [Read] = []
        /// The reads for which a request for a read index is in flight. `nil` if there is no such request.
        var requested: [Read]?
        var unapplied: [IndexedReads] = []
        var isClosed = false
    }

    private let state = Locked(State())

    /// Queues a read. If that is not possible, passes an error to its completion and returns false.
    func add(_ read: Read) -> Bool {
        let rejection = self.state.withLock { state -> Rejection? in
            if state.isClosed { return Rejection(.stopping) }
            if state.queued.count >= Self.limit { return Rejection(.overloaded, retryAfterMilliseconds: 1_000) }
            state.queued.append(read)
            return nil
        }
        guard let rejection else { return true }
        read.completion(.failure(LeaseServiceError(rejection)))
        return false
    }

    /// Assigns all queued reads to a new request for a read index, which the caller must send. Returns the latest
    /// deadline of these reads, and their number.
    ///
    /// Returns `nil` if another request is in flight or no read is queued.
    func beginRequest() -> (deadline: Uptime, count: Int)? {
        self.state.withLock { state in
            guard state.requested == nil, let deadline = state.queued.map(\.deadline).max() else { return nil }
            defer { state.queued = [] }
            state.requested = state.queued
            return (deadline, state.queued.count)
        }
    }

    /// Ends the request in flight and returns the reads that it served.
    func endRequest() -> [Read] {
        self.state.withLock { state in
            defer { state.requested = nil }
            return state.requested ?? []
        }
    }

    /// Stores reads that must wait until the local replica has applied the log entry at their index. After `close`,
    /// the reads get an error instead.
    func keep(_ reads: IndexedReads) {
        let isKept = self.state.withLock { state in
            if !state.isClosed { state.unapplied.append(reads) }
            return !state.isClosed
        }
        if !isKept { for read in reads.reads { read.fail(.stopping) } }
    }

    func takeUnapplied() -> [IndexedReads] {
        self.state.withLock { state in
            defer { state.unapplied = [] }
            return state.unapplied
        }
    }

    /// Fails the reads that have no read index yet and whose deadline has passed.
    func expire(now: Uptime) {
        let expired = self.state.withLock { state in
            defer {
                state.queued.removeAll { $0.deadline <= now }
                state.requested?.removeAll { $0.deadline <= now }
            }
            return (state.queued + (state.requested ?? [])).filter { $0.deadline <= now }
        }
        for read in expired { read.fail(.tryAgain) }
    }

    /// Ends all reads with an error, and rejects later ones.
    func close() {
        let reads = self.state.withLock { state in
            defer { state = State(isClosed: true) }
            return state.queued + (state.requested ?? []) + state.unapplied.flatMap(\.reads)
        }
        for read in reads { read.fail(.stopping) }
    }
}
