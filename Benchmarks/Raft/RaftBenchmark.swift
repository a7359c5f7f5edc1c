import ClusterIdentity
import DependencyEngine
import HoldfastResources
import Leases
import Logging
import PeerLink
import RaftManifold
import Utilities

/// Measures the throughput of Raft alone, with one and with three controllers in this process. Each batch has 1, 100 or
/// 1,000 operations, and the next batch is always ready. Writes to the log are durable.
struct RaftBenchmark {
    let runs: Int
    private static let sizes = [1, 100, 1_000]

    func measure() async throws -> [Figure] {
        var figures: [Figure] = []
        for controllers in [1, 3] as [UInt64] {
            for size in Self.sizes {
                var samples: [Double] = []
                for _ in 0..<self.runs { samples.append(try await Self.operations(controllers, size: size)) }
                figures.append(Figure("raft.commit-\(controllers)x\(size)", unit: "op/s", samples))
            }
        }
        return figures
    }

    /// Starts a cluster with `count` controllers, and returns how many operations per second it applies. `size` is the
    /// number of operations in each batch. The measurement takes two seconds.
    private static func operations(_ count: UInt64, size: Int) async throws -> Double {
        let cluster = try await RaftCluster.start(count)
        let leader = try await cluster.leader()
        leader.operations.load(size)
        try await Task.sleep(for: .milliseconds(500))
        let before = leader.operations.counts
        let begun = ContinuousClock.now
        try await Task.sleep(for: .seconds(2))
        let after = leader.operations.counts
        let time = ContinuousClock.now - begun
        leader.operations.load(0)
        await cluster.stop()
        guard after.failed == before.failed else {
            throw BenchmarkError("\(after.failed - before.failed) operations of \(after.applied) failed")
        }
        return Double(after.applied - before.applied) / time.inMilliseconds * 1_000
    }
}

/// One or more controllers that run only the Raft worker, and none of the agent's other workers.
struct RaftCluster: Sendable {
    /// A controller, together with the object that provides its operations.
    struct Controller: Sendable {
        let id: UInt64
        let raft: any RaftService
        let operations: BusyOperations
        let directory: BenchmarkDirectory
        let stop: @Sendable () -> Void
        let task: Task<Void, any Error>
    }

    let controllers: [Controller]
    private let peers: LoopbackPeers

    static func start(_ count: UInt64, options: RaftOptions = RaftOptions()) async throws -> RaftCluster {
        let ids = Array(1...count)
        let identities = try ClusterBootstrap(
            controllers: ids.map { ClusterController(id: $0, address: "127.0.0.1:\(20_000 + $0)") }
        ).identities()
        let peers = try await LoopbackPeers(identities)
        var controllers: [Controller] = []
        for (identity, links) in zip(identities, peers.links) {
            controllers.append(try await self.run(identity, links, options))
        }
        return RaftCluster(controllers: controllers, peers: peers)
    }

    private static func run(
        _ identity: ControllerIdentity,
        _ links: PeerLinks,
        _ options: RaftOptions
    ) async throws -> Controller {
        let directory = try BenchmarkDirectory()
        let data = DataDirectory(path: directory.path)
        try RaftLogFile.create(in: data, cluster: identity.cluster, snapshot: LeaseState().encodedSnapshot())
        let service = Locked<(any RaftService)?>(nil)
        let operations = BusyOperations { service.withLock { $0 }?.globalTime ?? .zero }
        let worker = try await RaftWorker.open(
            directory: data,
            identity: identity,
            operations: operations,
            peerLinks: links,
            options: options
        )
        service.withLock { $0 = worker.service }
        let (signal, _, stop) = StopSignal.standalone()
        let context = WorkerContext.standalone(
            manifold: "raft",
            logger: Logger(label: "raft") { _ in SwiftLogNoOpLogHandler() },
            stop: signal,
            ready: {},
            finishedDraining: {}
        )
        let task = Task { try await worker.run(context) }
        return Controller(
            id: identity.id,
            raft: worker.service,
            operations: operations,
            directory: directory,
            stop: stop,
            task: task
        )
    }

    /// Waits until one of the controllers is the leader, and returns it.
    func leader() async throws -> Controller {
        for _ in 0..<1_000 {
            if let leader = self.controllers.first(where: { $0.raft.status.isServing }) { return leader }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw BenchmarkError("no controller leads")
    }

    func stop() async {
        for controller in self.controllers { controller.stop() }
        for controller in self.controllers { _ = await controller.task.result }
        await self.peers.close()
        for controller in self.controllers { controller.directory.remove() }
    }
}
