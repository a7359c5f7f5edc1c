import HoldfastClient
import LoadReport
import MetricsClient
import Utilities

/// Measures how long after the end of their sessions 20,000 leases have their next holders. 20 clients hold the leases in sessions and are
/// killed at once. Two other clients are candidates for each lease.
struct CandidateBenchmark {
    let children: ChildProcesses
    private static let holders = 20
    private static let leasesPerHolder = 1_000
    private static let duration = Duration.seconds(10)

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            let leases = (0..<Self.holders).map { number in
                (0..<Self.leasesPerHolder).map { Lease("many-\(number)-\($0)") }
            }
            let sessions = Locked<[LeaseSession]>([])
            let holders = try leases.map { _ in try cluster.client(of: [1, 2, 3]) }
            return try await withThrowingTaskGroup { group in
                for (client, leases) in zip(holders, leases) {
                    group.addTask {
                        // This throws an error when the client is closed.
                        try? await client.withSession(holder: "bench", for: Self.duration) { session in
                            try await session.claimAll(leases)
                            sessions.withLock { $0.append(session) }
                            try await Task.sleep(for: .seconds(3_600), clock: .continuous)
                        }
                    }
                }
                let count = Double(Self.holders * Self.leasesPerHolder)
                try await Self.wait(cluster, for: "holdfast_leases", ["namespace": "lease"]) { $0 == count }
                let candidates = try cluster.client(of: [1, 2, 3])
                for holder in ["bench/1", "bench/2"] {
                    for leases in leases { try await Self.wait(for: leases, as: holder, candidates) }
                }
                try await Self.wait(cluster, for: "holdfast_candidates") { $0 == 2 * count }

                for client in holders { await client.close() }
                let end = sessions.withLock { $0.flatMap(\.held).map(\.safeUntil).max() } ?? .now
                try await Self.wait(cluster, for: "holdfast_candidates") { $0 <= count }
                let time = ContinuousClock.now - end
                let held = try await cluster.metrics(of: 1).sum(of: "holdfast_leases", ["namespace": "lease"]) ?? 0
                group.cancelAll()
                await candidates.close()
                return [
                    Figure("session.next-holder", unit: "ms", [time.inMilliseconds]),
                    Figure("session.without-holder", unit: "", [count - held]),
                ]
            }
        }
    }

    /// Makes the client a candidate for leases that others hold.
    private static func wait(for leases: [Lease], as holder: String, _ client: LeaseClient) async throws {
        var open = leases
        while !open.isEmpty {
            let requests = open.map { ClaimRequest($0, holder: holder, for: .seconds(300), priority: 0) }
            // An overloaded cluster accepts only some claims at a time.
            open = try await client.claim(requests).filter { $0.outcome != .held }.map(\.lease)
        }
    }

    private static func wait(
        _ cluster: LocalCluster,
        for name: String,
        _ labels: [String: String] = [:],
        _ condition: (Double) -> Bool
    ) async throws {
        while try await !condition(cluster.metrics(of: 1).sum(of: name, labels) ?? 0) {
            try await Task.sleep(for: .milliseconds(50), clock: .continuous)
        }
    }
}

extension LeaseSession {
    /// Claims the leases, and repeats the claims that the cluster did not accept because of its load.
    func claimAll(_ leases: [Lease]) async throws {
        var count = 0
        while count < leases.count { count = try await self.claim(leases, timeout: .seconds(20)).count }
    }
}
