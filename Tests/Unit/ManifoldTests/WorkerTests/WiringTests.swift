import DependencyEngine
import DependencyEngineTesting
import HoldfastController
import HoldfastPeerTesting
import HoldfastTestSupport
import Logging
import Testing

@testable import HoldfastManifolds

/// Runs several manifolds of the agent in an engine, to test that they work together. Simple workers provide their
/// other inputs.
@Suite(.timeLimit(.minutes(10))) struct WiringTests {
    private struct Fault: Error {}

    private struct Idle<Output: Sendable>: Worker {
        let output: Output

        func run(_ context: WorkerContext) async throws { await context.stop.wait() }
    }

    private static func idle<Output: Sendable>(_ resource: Resource<Output>, _ output: Output) -> Manifold {
        Manifold(resource) {
            Idle(output: output)
        } provides: {
            $0.output
        }
    }

    private static var tested: [Manifold] {
        [
            .operationHub(), .peerLinks(), .leaderFlag(), .globalClockUpdater(), .raftForwarder(), .leaseManager(),
            .leaseTransport(),
        ]
    }

    @Test("the workers follow the clock of their engine")
    func clock() async throws {
        let (clock, raft) = (ManualClock(), FakeRaft(id: 1, leader: 1))
        let engine = Engine(logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, clock: clock)
        try await engine.install([Self.idle(.raft, raft as any RaftService), .leaderFlag(), .globalClockUpdater()])
        let running = Task { try await engine.run() }
        try await eventually("the global clock updater sleeps on the clock of the test") { clock.sleepers == 1 }
        engine.shutdown()
        try await running.value
    }

    @Test("each worker recovers after a failure, and the API server keeps running")
    func failures() async throws {
        let cluster = try await TestControllers(count: 3)
        let raft = FakeRaft(id: 1, leader: 1)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let engine = Engine(logger: logger)
        let immediately = RestartPolicy(firstDelay: .zero, jitter: 0)
        try await engine.install(
            [
                Self.idle(.identity, cluster.identities[0]),
                Self.idle(.raft, raft as any RaftService),
                Self.idle(.leaseTransportKind, LeaseTransportKind.pubsub),
                Self.idle(.apiServer, cluster.servers[0] as any APIServer),
            ] + Self.tested.map { $0.restart(immediately) }
        )
        let running = Task { try await engine.run() }
        let names = Self.tested.map(\.name)
        try await engine.ready(names + ["apiserver"])
        for name in names {
            try await engine.fail(name, Fault())
            try await engine.runner.settled()
            try await engine.ready(names)
        }
        let apiServer = try #require(await engine.report().manifolds.first { $0.name == "apiserver" })
        #expect(apiServer.generation == 1)
        // The global clock updater runs only on the leader. So it stops when another controller becomes the leader, and
        // starts again when this controller leads again.
        raft.lead(by: 2, term: 2)
        try await eventually("the global clock updater stops on a follower") {
            await engine.report()["global-clock-updater"]?.state == .waiting
        }
        #expect(await engine.report()["lease-transport"]?.state == .ready)
        raft.lead(by: 1, term: 3)
        try await engine.ready(names)
        engine.shutdown()
        try await running.value
        await cluster.close()
    }
}
