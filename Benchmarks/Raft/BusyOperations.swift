import HoldfastResources
import LeaseQueue
import Leases
import Utilities

/// Replaces the agent's operation hub, from which the Raft worker takes its operations. During the load, a full batch
/// is always ready, to simulate more load than Raft can process. Thread-safe.
final class BusyOperations: OperationHub {
    private struct State {
        var size = 0
        var next = 0
        var entries = 0
        var applied = 0
        var failed = 0
        var consumer: (any OperationConsumer)?
    }

    private let state = Locked(State())
    /// Returns the replica's global time. The `notAfter` of each new operation is one second later.
    private let now: @Sendable () -> GlobalTime

    init(now: @escaping @Sendable () -> GlobalTime) { self.now = now }

    /// The number of proposed entries, and the numbers of applied and failed operations.
    var counts: (entries: Int, applied: Int, failed: Int) {
        self.state.withLock { ($0.entries, $0.applied, $0.failed) }
    }

    /// Sets the number of operations in each batch, and starts the load. A size of 0 stops the load.
    func load(_ size: Int) {
        let consumer = self.state.withLock { state in
            state.size = size
            return state.consumer
        }
        consumer?.operationsAvailable()
    }

    func submit(_ submissions: [Submission]) {}

    func attach(_ consumer: any OperationConsumer) { self.state.withLock { $0.consumer = consumer } }

    func detach(_ consumer: any OperationConsumer) { self.state.withLock { $0.consumer = nil } }

    func rejectAll(_ rejection: Rejection) {}

    var load: OperationLoad { OperationLoad() }
    var statistics: OperationStatistics { OperationStatistics() }

    /// A backlog, as during an overload.
    var count: Int { self.state.withLock { $0.size > 0 ? 1 << 20 : 0 } }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch {
        let (first, size) = self.state.withLock { state in
            defer {
                state.next += state.size
                state.entries += state.size > 0 ? 1 : 0
            }
            return (state.next, state.size)
        }
        let time = self.now()
        let submissions = (first..<first + size).map { number in
            Submission(operation: .load(number: number, now: time), deadline: now + .seconds(10)) {
                [state] outcome in
                state.withLock { state in
                    if case .applied(.granted?, _) = outcome { state.applied += 1 } else { state.failed += 1 }
                }
            }
        }
        return SubmissionBatch(submissions: submissions)
    }
}

extension LeaseOperation {
    /// Creates a claim of one of ten thousand leases. Each lease always has the same holder. So the first claim grants
    /// the lease, and later claims extend it.
    fileprivate static func load(number: Int, now: GlobalTime) -> LeaseOperation {
        LeaseOperation(
            id: OperationID(high: 2, low: UInt64(number)),
            notAfter: now.advanced(byMilliseconds: 1_000),
            command: .claim(
                LeaseKey(namespace: "benchmark", model: "model", name: "lease-\(number % 10_000)"),
                holder: "holder-\(number % 10_000)",
                milliseconds: 30_000
            )
        )
    }
}
