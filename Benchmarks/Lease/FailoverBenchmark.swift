import Glibc
import HoldfastClient
import HoldfastLoadReport

/// Measures the time from a crash of the leader until one of the other controllers grants a claim.
struct FailoverBenchmark {
    let runs: Int
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        let samples = try await LocalCluster.with(self.children) { cluster in
            var samples: [Double] = []
            for run in 0..<self.runs { samples.append(try await Self.sample(run, cluster).inMilliseconds) }
            return samples
        }
        return [Figure("raft.failover", unit: "ms", samples)]
    }

    private static func sample(_ run: Int, _ cluster: LocalCluster) async throws -> Duration {
        let leader = try await cluster.leader()
        let clients = try (1...3).filter { $0 != leader }.map { try cluster.client(of: [$0]) }
        // Open the connections before the crash.
        for (index, client) in clients.enumerated() {
            _ = try await client.claim(Lease("failover-\(run)-\(index)"), holder: "bench", for: .seconds(60))
        }
        let crashed = ContinuousClock.now
        await cluster.stopController(leader, with: SIGKILL)
        let granted = try await Self.firstGrant(through: clients, prefix: "failover-\(run)")
        for client in clients { await client.close() }
        try await cluster.startController(leader)
        _ = try await cluster.leader()
        return granted - crashed
    }

    /// Claims a new lease through each client every 20 ms, and returns the time of the first grant.
    ///
    /// A single claim is not enough. It could be forwarded to the crashed leader and get lost. It would then be sent
    /// again only after a pause, and the result would include this pause.
    private static func firstGrant(
        through clients: [LeaseClient],
        prefix: String
    ) async throws -> ContinuousClock.Instant {
        let begun = ContinuousClock.now
        return try await withThrowingTaskGroup(of: ContinuousClock.Instant?.self) { claims in
            defer { claims.cancelAll() }
            for attempt in 0..<500 {
                for (index, client) in clients.enumerated() {
                    claims.addTask {
                        try await Task.sleep(until: begun + .milliseconds(20) * attempt, clock: .continuous)
                        let lease = Lease("\(prefix)-\(index)-\(attempt)")
                        let result = try? await client.claim(lease, holder: "bench", for: .seconds(60))
                        return result?.outcome == .applied ? .now : nil
                    }
                }
            }
            while let claim = try await claims.next() { if let granted = claim { return granted } }
            throw BenchmarkError("no claim was granted within 15 s after the crash of the leader")
        }
    }
}
