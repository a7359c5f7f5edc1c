import DependencyEngine
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import Testing

@testable import HoldfastManifolds

/// Runs the API server's manifold in a real engine, with fake workers as its inputs.
@Suite(.timeLimit(.minutes(1))) struct EngineTests {
    private struct Fault: Error {}

    private struct Idle<Output: Sendable>: Worker {
        let output: Output

        func run(_ context: WorkerContext) async throws { await context.stop.wait() }
    }

    private static let atOnce = RestartPolicy(firstDelay: .zero, jitter: 0)

    private static func fake<Output: Sendable>(_ resource: Resource<Output>, _ output: Output) -> Manifold {
        Manifold(resource) {
            Idle(output: output)
        } provides: {
            $0.output
        }
        .restart(Self.atOnce)
    }

    /// Fake manifolds for most inputs of the API server. They need each other as in the agent, except that `raft` does
    /// not need `peer-links`.
    private static func inputManifolds(_ agent: TestServices) -> [Manifold] {
        [
            Self.fake(.dataDirectory, DataDirectory(path: "/nowhere")),
            Manifold(.identity, needs: .dataDirectory) { _ in
                // Create a new identity object for each start. The real manifold does the same, because it loads the
                // identity from files.
                Idle(output: try agent.bootstrap.identities()[0])
            } provides: {
                $0.output
            }
            .restart(Self.atOnce),
            Self.fake(.operations, FixedOperations()),
            Manifold(.leaseManager, needs: .operations) { _ in
                Idle<any LeaseService>(output: FakeLeases())
            } provides: {
                $0.output
            }
            .restart(Self.atOnce),
            Manifold(.raft, needs: .dataDirectory, .identity, .operations) { _, _, _ in
                Idle<any RaftService>(output: FakeRaftService.leading())
            } provides: {
                $0.output
            }
            .restart(Self.atOnce),
        ]
    }

    private static let inputNames = ["data-directory", "identity", "operation-hub", "lease-manager", "raft"]

    private func connect(_ agent: TestServices, port: Int) async throws -> RPCClient {
        let client = try await RPCClient.connect(
            host: "127.0.0.1",
            port: port,
            tls: agent.identities[1].peerTLS,
            group: MultiThreadedEventLoopGroup.singleton
        )
        _ = try await client.logIn(agent.token)
        return client
    }

    @Test("connections stay open when an input fails, and a failed API server restarts on the same port")
    func failures() async throws {
        let agent = try TestServices()
        let port = try reservePort()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var options = APIServerOptions(
            host: "127.0.0.1",
            port: port,
            group: MultiThreadedEventLoopGroup.singleton,
            engine: FakeEngine(),
            version: "0.1.0"
        )
        options.grace = .milliseconds(100)
        let engine = Engine(logger: logger)
        try await engine.install(
            Self.inputManifolds(agent) + [Manifold.apiServer(options).restart(Self.atOnce)]
        )
        let running = Task { try await engine.run() }
        try await engine.ready(["apiserver"] + Self.inputNames)

        let client = try await self.connect(agent, port: port)
        let generation = await engine.report()["apiserver"]?.generation
        for input in Self.inputNames {
            try await engine.fail(input, Fault())
            let answer = try await client.lease(
                "Claim",
                ["leases": [["lease": "db", "holder": "a", "duration-ms": 30_000]], "timeout-ms": 60_000]
            )
            #expect(answer["results"]?.array?.first?["outcome"] == "applied")
            try await engine.ready(["apiserver"] + Self.inputNames)
            let report = await engine.report()
            #expect(report[input]?.failureCount == 1)
            #expect(report["apiserver"]?.generation == generation)
            #expect(client.isOpen)
            let another = try await self.connect(agent, port: port)
            await another.close()
        }

        try await engine.fail("apiserver", Fault())
        try await client.closeFuture.get()
        try await engine.runner.settled()
        try await engine.ready(["apiserver"])
        let next = try await self.connect(agent, port: port)
        let status = try await next.call(facade: "Cluster", version: 1, method: "Status")
        #expect(status["role"] == "leader")
        engine.shutdown()
        try await running.value
        try await next.closeFuture.get()
    }

    @Test("the API server is parked, with the identity reported as missing, until an identity is provided")
    func withoutIdentity() async throws {
        let agent = try TestServices()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let options = APIServerOptions(
            host: "127.0.0.1",
            port: 0,
            group: MultiThreadedEventLoopGroup.singleton,
            engine: FakeEngine(),
            version: "0.1.0"
        )
        let engine = Engine(logger: logger)
        try await engine.install([.apiServer(options)])
        let running = Task { try await engine.run() }
        try await engine.runner.settled()
        #expect(try await engine.why("apiserver").reason == "waits for identity")
        try await engine.install([Self.fake(.identity, agent.identity)])
        try await engine.ready(["apiserver"])
        #expect(await engine.report()["apiserver"]?.failureCount == 0)
        engine.shutdown()
        try await running.value
    }

    @Test("all inputs of the API server are optional or deferred")
    func edges() async throws {
        let options = APIServerOptions(
            host: "127.0.0.1",
            port: 0,
            group: MultiThreadedEventLoopGroup.singleton,
            engine: FakeEngine(),
            version: "0.1.0"
        )
        let edges = Manifold.apiServer(options).edges
        let kinds = Dictionary(uniqueKeysWithValues: edges.map { ($0.name, "\($0.kind)") })
        #expect(
            kinds == [
                "identity": "after", "lease-manager": "deferred", "raft": "deferred", "metrics": "deferred",
                "cluster-reports": "deferred", "health-monitor": "deferred",
                "operation-hub": "deferred",
            ]
        )
    }
}
