import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// A fake Raft service with a fixed status.
struct FakeRaftService: RaftService {
    var status: RaftStatus
    /// The global time of the lease state that `read` passes to its closure.
    var globalTime = GlobalTime.zero
    var state = LeaseState()

    var statistics: RaftStatistics { RaftStatistics(status: self.status) }
    func statusChanges() -> AsyncStream<RaftStatus> { AsyncStream { $0.finish() } }
    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value {
        var state = self.state
        _ = try? state.apply(entry: LeaseBatch(clock: self.globalTime, operations: []).encoded())
        return try body(state)
    }
    func ping() async {}
    func whenApplied(_ index: UInt64, deadline: Uptime, _ body: @escaping @Sendable (Bool) -> Void) { body(true) }
    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents> {
        AsyncStream { $0.finish() }
    }
    func tickClock() {}

    static func leading(id: UInt64 = 1, globalTime: GlobalTime = .zero) -> FakeRaftService {
        var raft = FakeRaftService(
            status: RaftStatus(
                id: id,
                role: .leader,
                term: 3,
                commitIndex: 12,
                appliedIndex: 11,
                leader: Leader(id: id, address: "127.0.0.1:17070"),
                isServing: true
            ),
            globalTime: globalTime
        )
        raft.status.isCaughtUp = true
        return raft
    }
}

/// A fake engine that records its calls and always returns the same response.
final class FakeEngine: EngineAccess {
    struct Call: Equatable {
        var method: String
        var parameters: String
    }

    private let state = Locked<[Call]>([])
    private let answer: Result<String, EngineAccessError>

    init(_ answer: Result<String, EngineAccessError> = .success(#"{"workers":[]}"#)) { self.answer = answer }

    var calls: [Call] { self.state.withLock { $0 } }

    func call(_ method: String, parameters: [UInt8]) async throws(EngineAccessError) -> [UInt8] {
        let call = Call(method: method, parameters: String(decoding: parameters, as: UTF8.self))
        self.state.withLock { $0.append(call) }
        return Array(try self.answer.get().utf8)
    }
}

/// A fake `OperationHub` (the queue through which lease operations reach Raft) that ignores all operations.
struct FixedOperations: OperationHub {
    var proposeBy: Duration { .zero }
    func submit(_ submissions: [Submission]) {}
    func attach(_ consumer: any OperationConsumer) {}
    func detach(_ consumer: any OperationConsumer) {}
    var count: Int { 0 }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch { SubmissionBatch() }
    var load: OperationLoad { OperationLoad() }
    var statistics: OperationStatistics { OperationStatistics() }
    func rejectAll(_ rejection: Rejection) {}
}
