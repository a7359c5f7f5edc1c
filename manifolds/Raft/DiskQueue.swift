import HoldfastConsensus
import HoldfastController
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Performs writes and reads of the Raft log on a separate thread, in order. Use it only on Raft's event loop.
///
/// Log entries that are queued while the disk is busy are usually written together, in one transaction.
final class DiskQueue {
    /// The result of one job.
    enum Completion: Sendable {
        case saved
        case written(WriteTicket)
        /// A Raft message for another controller, now filled with the data that was read from the disk.
        case loaded(Message, for: ServerID)
        case failed(String)
    }

    private enum Job: Sendable {
        case save(Term, ServerID?)
        case write([LogWrite], upTo: WriteTicket)
        case load(Message, for: ServerID)

        func perform(on store: any LogStore) throws -> Completion {
            switch self {
            case .save(let term, let vote):
                try store.saveTermAndVote(term, vote)
                return .saved
            case .write(let writes, let ticket):
                try store.write(writes)
                return .written(ticket)
            case .load(.installSnapshot(var install), let peer):
                guard let stored = try store.loadSnapshot(), stored.index == install.snapshot.index else {
                    throw RaftError(description: "the snapshot at \(install.snapshot.index) is not stored")
                }
                install.snapshot = stored
                return .loaded(.installSnapshot(install), for: peer)
            case .load(let message, let peer):
                guard case .appendEntries(var append) = message else {
                    return .loaded(message, for: peer)
                }
                let first = append.previousIndex + 1
                let stored = try store.loadEntries(first..<first + LogIndex(append.count))
                guard stored.map(\.term) == append.entries.map(\.term) else {
                    throw RaftError(description: "the entries from \(first) on are not stored")
                }
                append.fill(with: stored)
                return .loaded(.appendEntries(append), for: peer)
            }
        }

        /// Adds a write of log entries to this job. Returns false if this job is of another kind.
        ///
        /// Replaces this job by an empty one before it changes `writes`. The array then has only one owner, so `append`
        /// does not copy it. Copies would be slow, because thousands of writes can be queued while the disk does not
        /// respond.
        mutating func join(_ write: LogWrite, _ ticket: WriteTicket) -> Bool {
            guard case .write(var writes, _) = self else { return false }
            self = .write([], upTo: ticket)
            writes.append(write)
            self = .write(writes, upTo: ticket)
            return true
        }
    }

    private let store: any LogStore
    private let pool: NIOThreadPool
    private let eventLoop: any EventLoop
    private var queued: CircularBuffer<Job> = []
    private var isBusy = false
    private var hasFailed = false
    private var idle: [EventLoopPromise<Void>] = []
    /// Called on the event loop after each job, with the result and the time that the disk needed. The time is zero
    /// if the write failed.
    var completed: ((Completion, Duration) -> Void)?

    init(store: any LogStore, pool: NIOThreadPool, eventLoop: any EventLoop) {
        self.store = store
        self.pool = pool
        self.eventLoop = eventLoop
    }

    func save(_ term: Term, _ vote: ServerID?) { self.enqueue(.save(term, vote)) }

    func write(_ write: LogWrite, _ ticket: WriteTicket) {
        guard !self.queued.isEmpty else { return self.enqueue(.write([write], upTo: ticket)) }
        let isJoined = self.queued.modify(self.queued.index(before: self.queued.endIndex)) { $0.join(write, ticket) }
        if !isJoined { self.enqueue(.write([write], upTo: ticket)) }
    }

    /// Reads the log entries or the snapshot that an outgoing message still lacks. The read runs after all queued
    /// writes.
    func loadData(of message: Message, for peer: ServerID) { self.enqueue(.load(message, for: peer)) }

    /// Calls `body` on any thread when the write in progress has ended. Does not wait for queued writes.
    func afterCurrentWrite(_ body: @escaping @Sendable () -> Void) { self.pool.submit { _ in body() } }

    /// Closes the log after all queued writes have succeeded or failed. The future completes when the log is closed.
    func close() -> EventLoopFuture<Void> {
        let promise = self.eventLoop.makePromise(of: Void.self)
        self.idle.append(promise)
        self.finishIfIdle()
        let (pool, store, loop) = (self.pool, self.store, self.eventLoop)
        return promise.futureResult.flatMap { pool.runIfActive(eventLoop: loop) { try store.close() } }
    }

    private func enqueue(_ job: Job) {
        guard !self.hasFailed else { return }
        self.queued.append(job)
        self.startNext()
    }

    private func startNext() {
        guard !self.isBusy, let job = self.queued.popFirst() else { return self.finishIfIdle() }
        self.isBusy = true
        let (store, queue) = (self.store, NIOLoopBound(self, eventLoop: self.eventLoop))
        self.pool.submit { state in
            let begun = Uptime.sinceBoot()
            let result = Result {
                guard case .active = state else { throw CancellationError() }
                return (try job.perform(on: store), Uptime.sinceBoot() - begun)
            }
            queue.eventLoop.execute { queue.value.ended(result) }
        }
    }

    private func ended(_ result: Result<(Completion, Duration), any Error>) {
        self.isBusy = false
        switch result {
        case .success(let (completion, time)): self.completed?(completion, time)
        case .failure(let error):
            // After a failed write, the contents of the disk are unknown. Drop the queued writes, because they depend
            // on the failed one.
            self.hasFailed = true
            self.queued.removeAll()
            self.completed?(.failed("\(error)"), .zero)
        }
        self.startNext()
    }

    private func finishIfIdle() {
        guard !self.isBusy, self.queued.isEmpty else { return }
        let idle = self.idle
        self.idle.removeAll()
        for promise in idle { promise.succeed() }
    }
}
