package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Synchronization

extension Manifold {
    /// The queue of operations between the lease manager and Raft. It requires no other worker, so both can depend on
    /// it.
    package static func operationHub(stateBytes: Int = LeaseLimits.defaultStateBytes)
        -> Manifold
    {
        Manifold(.operations) { () -> OperationHubWorker in
            var limits = OperationLimits()
            limits.stateBytes = stateBytes
            return OperationHubWorker(clock: .engine, limits: limits)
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

    private let timers: Timers
    private let deadlineTimer: SoonestTimer
    private let state: Locked<State>
    /// A copy of the length of the queue, which Raft can read without the lock.
    private let length = Atomic(0)

    init(clock: any UptimeClock, limits: OperationLimits = OperationLimits()) {
        self.timers = Timers(clock: clock)
        self.deadlineTimer = SoonestTimer(self.timers)
        self.state = .init(State(queue: OperationQueue(limits: limits)))
    }

    /// Runs `body` with the lock held. Then replies to the submissions that the queue has rejected, and sets the timer.
    private func change<Result>(_ body: (inout State) -> Result) -> Result {
        let (result, replies, deadline) = self.state.withLock { state in
            let result = body(&state)
            self.length.store(state.queue.count, ordering: .releasing)
            // If no Raft worker is attached as the consumer, operations have expired only because Raft is not running.
            // Report `tryAgain` in that case, because another attempt may succeed.
            let replies = state.queue.takeReplies(expired: state.consumer == nil ? .tryAgain : .deadlineExceeded)
            return (result, replies, state.queue.nextExpiry)
        }
        self.deadlineTimer.arm(deadline) { [weak self] in self?.expire() }
        replies.flush()
        return result
    }

    private func expire() { self.change { $0.queue.rejectExpired(now: self.timers.clock.now) } }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped { await self.timers.run() }
        self.rejectAll(Rejection(.stopping), isStopped: true)
    }

    // MARK: For producers

    func submit(_ submissions: [Submission]) {
        let (isStopped, consumer) = self.change { state in
            let previous: Uptime? = state.queue.isEmpty ? nil : state.queue.proposeBy
            if !state.isStopped { state.queue.submit(submissions, now: self.timers.clock.now) }
            let isSooner: Bool = !state.queue.isEmpty && previous != state.queue.proposeBy
            return (state.isStopped, isSooner ? state.consumer : nil)
        }
        if isStopped { submissions.reply(.rejected(Rejection(.stopping))) }
        consumer?.operationsAvailable()
    }

    var load: OperationLoad { self.state.withLock { $0.queue.load(now: self.timers.clock.now) } }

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

    var count: Int { self.length.load(ordering: .acquiring) }

    var proposeBy: Uptime { self.state.withLock { $0.queue.proposeBy } }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch {
        self.change { $0.queue.takeBatch(limit: limit, byteLimit: byteLimit, now: now) }
    }

    func rejectAll(_ rejection: Rejection) { self.rejectAll(rejection, isStopped: false) }

    private func rejectAll(_ rejection: Rejection, isStopped: Bool) {
        let removed = self.change { state in
            if isStopped {
                state.isStopped = true
                state.consumer = nil
            }
            return state.queue.removeAll()
        }
        removed.reply(.rejected(rejection))
    }

}
