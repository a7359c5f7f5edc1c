import HoldfastController
import HoldfastLeases
import HoldfastPeerTesting

@testable import HoldfastManifolds

/// Controllers in one process that are connected by real sockets with TLS.
struct TestCluster: Sendable {
    let controllers: [TestController]

    /// Creates and starts `count` controllers with the ids 1, 2 and so on.
    static func start(_ count: UInt64, options: RaftOptions = RaftOptions()) async throws -> TestCluster {
        let controllers = try await TestControllers(count: Int(count))
        let cluster = TestCluster(
            controllers: try controllers.identities.indices.map {
                try TestController(controllers, $0, options: options)
            }
        )
        for controller in cluster.controllers { try await controller.start() }
        return cluster
    }

    func close() async throws {
        for controller in self.controllers { try await controller.close() }
    }

    /// Waits until a controller serves as the leader, and returns it.
    func leader(except excluded: UInt64? = nil) async throws -> TestController {
        try await withThrowingTaskGroup(of: TestController?.self) { group in
            for controller in self.controllers where controller.id != excluded {
                group.addTask {
                    _ = try? await controller.wait { $0.isServing }
                    return controller.raft.status.isServing ? controller : nil
                }
            }
            defer { group.cancelAll() }
            while let controller = try await group.next() {
                if let controller { return controller }
            }
            throw Stopped()
        }
    }

    /// Submits `command` to the leader, and repeats this until it is applied. The operation keeps its id, so it is not
    /// applied twice.
    @discardableResult
    func apply(_ command: LeaseCommand) async throws -> (result: OperationResult?, index: UInt64) {
        let id = OperationID(high: .random(in: .min ... .max), low: .random(in: .min ... .max))
        while true {
            let leader = try await self.leader()
            let now = leader.raft.globalTime
            let operation = LeaseOperation(
                id: id,
                notAfter: now.advanced(byMilliseconds: 30_000),
                command: command
            )
            if case .applied(let result, let index) = await leader.operations.perform(operation) {
                return (result, index)
            }
        }
    }

    /// Claims `name` for `holder`. Returns the new grant, or the grant of the current holder.
    func claim(_ name: String, _ holder: Holder = "a", milliseconds: UInt64 = 60_000) async throws -> Grant? {
        let (result, _) = try await self.apply(.claim(key(name), holder: holder, milliseconds: milliseconds))
        if case .granted(let grant) = result { return grant }
        if case .held(let grant) = result { return grant }
        return nil
    }
}
