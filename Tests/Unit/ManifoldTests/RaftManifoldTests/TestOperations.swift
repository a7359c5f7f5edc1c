import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import NIOCore
import NIOPosix

/// An `OperationHub` (the queue through which lease operations reach Raft) that accepts any number of operations.
final class TestOperations: OperationHub {
    var proposeBy: Duration { .zero }
    private struct State {
        var queue: [Submission] = []
        var consumer: (any OperationConsumer)?
    }

    private let state = Locked(State())

    var hasConsumer: Bool { self.state.withLock { $0.consumer != nil } }

    func submit(_ submissions: [Submission]) {
        let consumer = self.state.withLock { state in
            let wasEmpty = state.queue.isEmpty
            state.queue += submissions
            return wasEmpty ? state.consumer : nil
        }
        consumer?.operationsAvailable()
    }

    func attach(_ consumer: any OperationConsumer) {
        let isEmpty = self.state.withLock { state in
            state.consumer = consumer
            return state.queue.isEmpty
        }
        if !isEmpty { consumer.operationsAvailable() }
    }

    func detach(_ consumer: any OperationConsumer) {
        self.state.withLock { if $0.consumer === consumer { $0.consumer = nil } }
    }

    var count: Int { self.state.withLock { $0.queue.count } }
    var load: OperationLoad { OperationLoad() }
    var statistics: OperationStatistics { OperationStatistics() }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch {
        self.state.withLock { state in
            defer { state.queue.removeFirst(min(limit, state.queue.count)) }
            return SubmissionBatch(submissions: Array(state.queue.prefix(limit)))
        }
    }

    func rejectAll(_ rejection: Rejection) {
        let all = self.state.withLock { state in
            defer { state.queue = [] }
            return state.queue
        }
        all.reply(.rejected(rejection))
    }

    /// Submits `operation`, or a read if it is `nil`, and waits for the outcome. Returns `unknown` after 5 seconds, so
    /// that the caller can retry.
    func perform(_ operation: LeaseOperation?) async -> OperationOutcome {
        let (answers, answer) = AsyncStream.makeStream(of: OperationOutcome.self, bufferingPolicy: .bufferingOldest(1))
        self.submit([Submission(operation: operation, deadline: .sinceBoot() + .seconds(30)) { answer.yield($0) }])
        let deadline = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: .seconds(5)) {
            answer.yield(.unknown(Rejection(.deadlineExceeded)))
        }
        defer { deadline.cancel() }
        for await outcome in answers { return outcome }
        return .unknown(Rejection(.stopping))
    }
}
