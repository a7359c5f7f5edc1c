import Glibc
import HoldfastClient
import HoldfastLoadReport
import HoldfastUtilities

/// Counts the sessions that clients lose while single controllers are killed, frozen or disconnected. 100 clients hold
/// 100,000 leases. Requires root.
struct SessionFaultBenchmark {
    let children: ChildProcesses
    private static let clients = 100
    private static let leasesPerClient = 1_000
    private static let rounds = 20

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children, ClusterSettings(hasNetworks: true)) { cluster in
            let ready = Locked(0)
            let lost = Locked(0)
            return try await withThrowingTaskGroup { group in
                for number in 0..<Self.clients {
                    group.addTask {
                        let client = try cluster.client(of: [1, 2, 3])
                        do {
                            try await client.withSession(holder: "bench/\(number)") { session in
                                let leases = (0..<Self.leasesPerClient).map { Lease("many-\(number)-\($0)") }
                                try await session.claimAll(leases)
                                ready.withLock { $0 += 1 }
                                while !Task.isCancelled {
                                    if !session.held.allSatisfy(\.isSafe) { throw BenchmarkError("a lease was lost") }
                                    try await Task.sleep(for: .seconds(1), clock: .continuous)
                                }
                            }
                        } catch {
                            if !Task.isCancelled { lost.withLock { $0 += 1 } }
                        }
                        await client.close()
                    }
                }
                while ready.withLock({ $0 }) < Self.clients {
                    try await Task.sleep(for: .milliseconds(100), clock: .continuous)
                }
                var figures: [Figure] = []
                for (name, fault) in [
                    ("killed", Self.kill), ("frozen", Self.freeze), ("disconnected", Self.disconnect),
                ] {
                    for round in 0..<Self.rounds { try await fault(cluster, 1 + round % 3) }
                    let count = lost.withLock { lost in
                        defer { lost = 0 }
                        return lost
                    }
                    figures.append(Figure("session.lost-\(name)", unit: "", [Double(count)]))
                }
                group.cancelAll()
                try await group.waitForAll()
                return figures
            }
        }
    }

    /// Kills a controller, and starts it again after five seconds.
    private static func kill(_ cluster: LocalCluster, _ id: Int) async throws {
        await cluster.stopController(id, with: SIGKILL)
        try await Task.sleep(for: .seconds(5), clock: .continuous)
        try await cluster.startController(id)
        _ = try await cluster.leader()
    }

    /// Freezes a controller for ten seconds.
    private static func freeze(_ cluster: LocalCluster, _ id: Int) async throws {
        await cluster.signal(id, SIGSTOP)
        try await Task.sleep(for: .seconds(10), clock: .continuous)
        await cluster.signal(id, SIGCONT)
        _ = try await cluster.leader()
    }

    /// Disconnects a controller from all others and from the clients for ten seconds.
    private static func disconnect(_ cluster: LocalCluster, _ id: Int) async throws {
        try await cluster.setConnected(false, id)
        try await Task.sleep(for: .seconds(10), clock: .continuous)
        try await cluster.setConnected(true, id)
        _ = try await cluster.leader()
    }
}

extension LeaseSession {
    /// Claims the leases, and repeats the claims that the cluster did not accept because of its load.
    func claimAll(_ leases: [Lease]) async throws {
        var count = 0
        while count < leases.count { count = try await self.claim(leases, timeout: .seconds(20)).count }
    }
}
