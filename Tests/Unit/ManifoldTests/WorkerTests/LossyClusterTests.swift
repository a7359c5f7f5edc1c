import DependencyEngine
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastController
@testable import HoldfastManifolds

/// Applies all queued operations immediately, like the leader of a cluster with one controller.
private final class ApplyingConsumer: OperationConsumer {
    private let operations: any OperationHub
    private let raft: FakeRaft
    private let clock: VirtualClock

    init(operations: any OperationHub, raft: FakeRaft, clock: VirtualClock) {
        self.operations = operations
        self.raft = raft
        self.clock = clock
    }

    func operationsAvailable() {
        while case let batch = self.operations.nextBatch(limit: 16, byteLimit: 1 << 20, now: self.clock.now)
            .submissions,
            !batch.isEmpty
        {
            let results = self.raft.apply(batch.compactMap(\.operation))
            let index = self.raft.status.appliedIndex
            var next = results.makeIterator()
            for submission in batch {
                submission.reply(.applied(submission.operation == nil ? nil : next.next(), index: index))
            }
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct LossyClusterTests {
    @Test(
        "guarantee 3: if messages are lost, each operation is still applied once, and the caller receives its result",
        arguments: [1, 2, 3, 4, 5, 6, 7, 8] as [UInt64]
    )
    func lossy(_ seed: UInt64) async throws {
        let clock = VirtualClock()
        let leader = FakeRaft(id: 1, leader: 1)
        let follower = FakeRaft(id: 2, leader: 1)
        // Each message is lost with a probability of 30 %.
        let random = Locked(SeededGenerator(seed: seed))
        let route = TestRoute { random.withLock { $0.nextUnit() < 0.3 } }
        let operations = OperationHubWorker(clock: clock)
        operations.attach(ApplyingConsumer(operations: operations, raft: leader, clock: clock))
        let receiver = RaftForwarder(routes: [route.leader], raft: leader, operations: operations, clock: clock)
        let transport = LeaseTransportWorker(kind: .pubsub, route: route.follower, clock: clock)
        let manager = LeaseManagerWorker(
            operations: FakeOperations(),
            transport: Deferred<any LeaseTransport>.standalone(transport).handle,
            raft: Deferred<any RaftService>.standalone(follower).handle,
            clock: clock
        )
        let workers = [
            RunningWorker(operations), RunningWorker(receiver), RunningWorker(transport), RunningWorker(manager),
        ]
        try await eventually { route.isComplete }

        // Claim and revoke the same lease alternately. If one of these operations were applied twice, a later one would
        // have an unexpected result.
        let calls = Task {
            var outcomes: [OperationOutcome] = []
            for round in 0..<20 as Range<UInt64> {
                let command: LeaseCommand =
                    round % 2 == 0 ? claim("db") : .revoke(key("db"), holder: "a", force: false)
                outcomes += await manager.perform([operation(command, id: round, notAfter: 0)], timeout: .seconds(60)).1
            }
            return outcomes
        }
        let isDone = Locked(false)
        let passing = Task {
            while !isDone.withLock({ $0 }), !Task.isCancelled {
                if let next = clock.nextWake, next > clock.now { clock.advance(by: .milliseconds(10)) }
                for _ in 0..<20 { await Task.yield() }
            }
        }
        let outcomes = await calls.value
        isDone.withLock { $0 = true }
        await passing.value

        var lastToken: FencingToken?
        for (round, outcome) in outcomes.enumerated() {
            guard case .applied(let result?, _) = outcome else {
                Issue.record("seed \(seed), round \(round): \(outcome)")
                continue
            }
            if round % 2 == 0 {
                guard case .granted(let grant) = result else {
                    Issue.record("seed \(seed), round \(round): \(result)")
                    continue
                }
                #expect(lastToken.map { $0 < grant.token } ?? true, "seed \(seed), round \(round)")
                lastToken = grant.token
            } else {
                #expect(result == .revoked, "seed \(seed), round \(round)")
            }
        }
        for worker in workers { try await worker.stop() }
    }
}
