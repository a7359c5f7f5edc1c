package import DependencyEngine
package import HoldfastResources
import LeaseQueue
import Leases
import Synchronization
import Utilities

extension Manifold {
    /// The queue of operations between the lease manager and Raft. It requires no other worker, so both can depend on
    /// it.
    package static func operationHub(clock: any UptimeClock = .system) -> Manifold {
        Manifold(.operations) {
            OperationHubWorker(clock: clock)
        } provides: {
            $0
        }
    }
}

/// The operation queue, protected by a lock, with a timer that rejects operations after their deadline. Thread-safe.
///
/// Each operation receives exactly one outcome. This type always releases the lock before it sends outcomes, and
/// before it notifies the consumer, which is the Raft worker.
final class OperationHubWorker: Worker, OperationHub {
    private struct State: Sendable {
        var queue: OperationQueue<Submission>
        var consumer: (any OperationConsumer)?
        var isStopped = false
    }

    /// With this many operations in a log entry, its messages and disk writes cost little compared with the operations.
    static let largeBatch = 256

    private let timers: Timers
    private let deadlineTimer: SoonestTimer
    private let state: Locked<State>
    // Copies of values from `state`, so that they can be read without the lock.
    private let count = Atomic<Int>(0)
    private let bytes = Atomic<Int>(0)
    private let mayShedExtensions = Atomic<Bool>(false)
    /// The load after the latest change of the queue. `nil` while the queue is empty, because the load then depends on the time.
    private let lastLoad = Locked<OperationLoad?>(nil)
    /// The limits of a log entry. Both values are zero until `nextBatch` is called for the first time.
    private let operationsPerEntry = Atomic<Int>(0)
    private let bytesPerEntry = Atomic<Int>(0)

    init(clock: any UptimeClock, limits: OperationLimits = OperationLimits()) {
        self.timers = Timers(clock: clock)
        self.deadlineTimer = SoonestTimer(self.timers)
        self.state = .init(State(queue: OperationQueue(limits: limits)))
    }

    /// Runs `body` with the lock held, and then updates the copies that are read without the lock.
    private func change<Result>(_ body: (inout State) -> Result) -> Result {
        self.state.withLock { state in
            defer {
                self.count.store(state.queue.count, ordering: .releasing)
                self.bytes.store(state.queue.bytes, ordering: .relaxed)
                self.mayShedExtensions.store(state.queue.mayShedExtensions, ordering: .relaxed)
                let load = state.queue.isEmpty ? nil : state.queue.load(now: self.timers.clock.now)
                self.lastLoad.withLock { $0 = load }
            }
            return body(&state)
        }
    }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped { await self.timers.run() }
        self.rejectAll(Rejection(.stopping), isStopped: true)
    }

    // MARK: For producers

    func submit(_ submissions: [Submission]) {
        let now = self.timers.clock.now
        let allFit = !self.needsLeaseExpiries(for: submissions)
        func mustSplit(_ submission: Submission) -> Bool {
            submission.isBulk && !(allFit && self.entryHasSpace(for: 4, like: submission))
                && (submission.leaseExpiry == nil || !self.keepsWhole(submission))
        }
        let submissions =
            submissions.indices.contains { submissions[$0].isBulk && mustSplit(submissions[$0]) }
            ? submissions.flatMap { $0.parts { !mustSplit($0) } }.flatMap { mustSplit($0) ? $0.singles : [$0] }
            : submissions
        // Do this before acquiring the lock, because it hashes the names of the leases. This takes longer than adding
        // the operations to the queue.
        let operations = submissions.map {
            $0.isBulk
                ? QueuedOperation(
                    extensions: $0.count,
                    bytes: $0.approximateBytes,
                    leaseExpiry: $0.leaseExpiry,
                    deadline: $0.deadline
                )
                : QueuedOperation($0.operation, leaseExpiry: $0.leaseExpiry, deadline: $0.deadline)
        }
        var rejected: [(index: Int, rejection: Rejection)] = []
        var (dropped, deadline): ([(payload: Submission, rejection: QueueRejection)], Uptime?) = ([], nil)
        let consumer = self.change { state -> (any OperationConsumer)? in
            guard !state.isStopped else {
                rejected = submissions.indices.map { ($0, Rejection(.stopping)) }
                return nil
            }
            let before = state.queue.count
            for index in submissions.indices {
                do throws(QueueRejection) {
                    try state.queue.enqueue(submissions[index], operations[index], now: now)
                } catch {
                    rejected.append((index, Rejection(error)))
                }
            }
            dropped = state.queue.takeRejected()
            deadline = state.queue.nextExpiry
            let after = state.queue.count
            return before == 0 && after > 0 || before < Self.largeBatch && after >= Self.largeBatch
                ? state.consumer : nil
        }
        self.deadlineTimer.arm(deadline) { [weak self] in self?.expire() }
        consumer?.operationsAvailable()
        var batcher = ReplyBatcher()
        for (index, rejection) in rejected { batcher.reply(to: submissions[index]) { .rejected(rejection) } }
        batcher.flush()
        self.reply(to: dropped)
    }

    private func entryHasSpace(for count: Int, like submission: Submission) -> Bool {
        count * submission.count <= self.operationsPerEntry.load(ordering: .relaxed)
            && count * submission.approximateBytes <= self.bytesPerEntry.load(ordering: .relaxed)
    }

    func keepsWhole(_ submission: Submission) -> Bool {
        !self.mayShedExtensions.load(ordering: .relaxed) && self.entryHasSpace(for: 20, like: submission)
    }

    func needsLeaseExpiries(for more: [Submission]) -> Bool {
        if self.mayShedExtensions.load(ordering: .relaxed) { return true }
        let count = more.indices.reduce(self.count.load(ordering: .relaxed)) { $0 + more[$1].count }
        if count > self.operationsPerEntry.load(ordering: .relaxed) { return true }
        let bytes = more.indices.reduce(self.bytes.load(ordering: .relaxed)) { $0 + more[$1].approximateBytes }
        return bytes > self.bytesPerEntry.load(ordering: .relaxed)
    }

    var load: OperationLoad {
        self.lastLoad.withLock { $0 } ?? self.state.withLock { $0.queue.load(now: self.timers.clock.now) }
    }

    var statistics: OperationStatistics { self.state.withLock { $0.queue.statistics } }

    // MARK: For the consumer

    func attach(_ consumer: any OperationConsumer) {
        let hasWork = self.state.withLock { state in
            guard !state.isStopped else { return false }
            state.consumer = consumer
            return !state.queue.isEmpty
        }
        if hasWork { consumer.operationsAvailable() }
    }

    func detach(_ consumer: any OperationConsumer) {
        self.state.withLock { state in
            if state.consumer === consumer { state.consumer = nil }
        }
    }

    var hasLargeBatch: Bool {
        self.count.load(ordering: .relaxed) >= Self.largeBatch && !self.needsLeaseExpiries(for: [])
    }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch {
        self.operationsPerEntry.store(limit, ordering: .relaxed)
        self.bytesPerEntry.store(byteLimit, ordering: .relaxed)
        var batch = SubmissionBatch()
        // Return early without acquiring the lock, because Raft usually calls this while the queue is empty.
        guard self.count.load(ordering: .acquiring) > 0 else { return batch }
        let dropped = self.change { state in
            state.queue.nextBatch(limit: limit, byteLimit: byteLimit, now: now) {
                (submission: consuming Submission, merged) in
                if !merged.isEmpty { submission = submission.merging(merged) }
                batch.submissions.append(submission)
            }
            batch.durationPercent = state.queue.durationPercent
            return state.queue.takeRejected()
        }
        self.reply(to: dropped)
        return batch
    }

    func rejectAll(_ rejection: Rejection) { self.rejectAll(rejection, isStopped: false) }

    private func rejectAll(_ rejection: Rejection, isStopped: Bool) {
        let (removed, dropped) = self.change { state in
            if isStopped {
                state.isStopped = true
                state.consumer = nil
            }
            return (state.queue.removeAll(), state.queue.takeRejected())
        }
        self.reply(to: dropped)
        removed.reply(.rejected(rejection))
    }

    // MARK: Dropped operations

    private func expire() {
        let now = self.timers.clock.now
        let (dropped, hasConsumer, deadline) = self.change { state in
            state.queue.rejectExpired(now: now)
            return (state.queue.takeRejected(), state.consumer != nil, state.queue.nextExpiry)
        }
        self.deadlineTimer.arm(deadline) { [weak self] in self?.expire() }
        // If there is no consumer, the operations have expired because Raft is not running. Another attempt may
        // succeed, so the rejection is `tryAgain`.
        self.reply(to: dropped, expired: hasConsumer ? .deadlineExceeded : .tryAgain)
    }

    /// Replies to submissions that the queue has rejected. Do not call this while holding the lock.
    ///
    /// - Parameter expired: the reason that is sent to submissions whose deadline has passed.
    private func reply(
        to dropped: [(payload: Submission, rejection: QueueRejection)],
        expired: Rejection.Reason = .deadlineExceeded
    ) {
        var batcher = ReplyBatcher()
        for (submission, rejection) in dropped {
            batcher.reply(to: submission) { .rejected(Rejection(rejection, expired: expired)) }
        }
        batcher.flush()
    }
}

extension Submission: QueuedPayload {
    var isCancelled: Bool { self.address.isCancelled }

    func extendsSame(as other: Submission) -> Bool {
        guard let mine = self.operation, let theirs = other.operation else { return false }
        return mine.extendsSame(as: theirs)
    }

    /// Combines this extension with older ones of the same lease by the same holder. The combined submission requests
    /// the longest of their durations, and sends its outcome to the callers of all of them.
    fileprivate func merging(_ older: [Submission]) -> Submission {
        Submission(
            operation: self.operation?.merged(with: older.lazy.compactMap(\.operation)),
            deadline: self.deadline,
            leaseExpiry: self.leaseExpiry,
            address: ReplyAddress([self.address] + older.map(\.address))
        )
    }
}

extension Rejection {
    /// Converts the queue's `QueueRejection` to the `Rejection` that callers receive.
    ///
    /// - Parameter expired: the reason to use if the deadline of the operation has passed.
    fileprivate init(_ rejection: QueueRejection, expired: Reason = .deadlineExceeded) {
        switch rejection.reason {
        case .expired: self.init(expired)
        case .cancelled: self.init(.abandoned)
        case .full, .late, .unfair, .shed, .queuedTooLong:
            self.init(.overloaded, retryAfterMilliseconds: UInt64(rejection.retryAfterMilliseconds))
        }
    }
}
