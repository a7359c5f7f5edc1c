import HoldfastClient
import LoadReport
import MetricsClient

/// Measures three controllers with 600,000 leases: their memory, how long a restarted controller takes until it serves
/// clients, and how long a snapshot can delay a log entry.
struct ManyLeasesBenchmark {
    let children: ChildProcesses
    private static let leases = 600_000
    private static let bulk = 1_000

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            let begun = ContinuousClock.now
            try await Self.callForAll(cluster, concurrent: 8) { try await $0.claim($1, timeout: .seconds(20)) }
            let loadTime = (ContinuousClock.now - begun) / .seconds(1)
            let memory = try await Self.memory(of: cluster)
            let restarts = try await Self.restartFollowers(of: cluster)
            let pauses = try await Self.snapshotPauses(of: cluster)
            // Measure the memory and the restarts again. Now the controllers also have snapshots, and the stored
            // results of many more operations.
            let renewedMemory = try await Self.memory(of: cluster)
            let renewedRestarts = try await Self.restartFollowers(of: cluster)
            return [
                Figure("state.600k-load", unit: "1/s", [Double(Self.leases) / loadTime]),
                Figure("state.600k-memory", unit: "MB", memory),
                Figure("state.600k-snapshot-pause", unit: "ms", pauses),
                Figure("state.600k-restart", unit: "ms", restarts),
                Figure("state.600k-renewed-memory", unit: "MB", renewedMemory),
                Figure("state.600k-renewed-restart", unit: "ms", renewedRestarts),
            ]
        }
    }

    /// The resident memory of each controller, in megabytes.
    private static func memory(of cluster: LocalCluster) async throws -> [Double] {
        try await cluster.usage().values.map { Double($0.residentBytes) / 1e6 }
    }

    /// Restarts the followers one after another, while the other controllers serve clients. Returns how long each
    /// follower took from its start until it granted a claim, in milliseconds.
    private static func restartFollowers(of cluster: LocalCluster) async throws -> [Double] {
        let leader = try await cluster.leader()
        var times: [Double] = []
        for id in 1...3 where id != leader {
            await cluster.stopController(id)
            times.append(try await cluster.timeToFirstGrant(of: id, lease: Lease("restarted-\(id)")).inMilliseconds)
        }
        return times
    }

    /// Extends all leases repeatedly, for at least half a minute and until each controller has written a snapshot. For each controller, returns the
    /// longest time for which a snapshot blocked Raft's event loop, in milliseconds.
    private static func snapshotPauses(of cluster: LocalCluster) async throws -> [Double] {
        let begun = ContinuousClock.now
        while .now < begun + .seconds(300) {
            try await Self.callForAll(cluster, concurrent: 2) { try await $0.extend($1, timeout: .seconds(20)) }
            var pauses: [Double] = []
            for id in 1...3 {
                let metrics = try await cluster.metrics(of: id)
                guard metrics.sum(of: "holdfast_snapshots_total") ?? 0 >= 1 else { break }
                pauses.append((metrics.sum(of: "holdfast_snapshot_pause_max_seconds") ?? 0) * 1_000)
            }
            if pauses.count == 3, .now >= begun + .seconds(30) { return pauses }
        }
        throw BenchmarkError("a controller has written no snapshot after five minutes of extensions")
    }

    /// Calls `operation` for all leases, with a thousand leases in each call. `concurrent` calls run at the same time.
    private static func callForAll(
        _ cluster: LocalCluster,
        concurrent: Int,
        _ operation: @escaping @Sendable (LeaseClient, [ClaimRequest]) async throws -> [LeaseResult]
    ) async throws {
        let clients = try (1...3).map { try cluster.client(of: [$0]) }
        try await withThrowingTaskGroup { group in
            for worker in 0..<concurrent {
                group.addTask {
                    for first in stride(from: worker * Self.bulk, to: Self.leases, by: concurrent * Self.bulk) {
                        try await Self.call(operation, for: first..<first + Self.bulk, through: clients[worker % 3])
                    }
                }
            }
            try await group.waitForAll()
        }
        for client in clients { await client.close() }
    }

    static func call(
        _ operation: (LeaseClient, [ClaimRequest]) async throws -> [LeaseResult],
        for leases: Range<Int>,
        in model: String? = nil,
        through client: LeaseClient
    ) async throws {
        var open = leases.map { number in
            ClaimRequest(
                Lease("many-\(number)", model: model),
                holder: "bench/\(number % Self.bulk)/0",
                for: .seconds(3_600)
            )
        }
        // Repeat the operations that were not applied, because of overload or because the controllers store the maximum number of results.
        // In the second case, an operation needs a new id, and there is space again within 35 s.
        for _ in 0..<200 where !open.isEmpty {
            let results = try await operation(client, open)
            open = zip(open, results).filter { $0.1.outcome != .applied }.map { request, result in
                var request = request
                if result.outcome != .unknown { request.operation = OperationID() }
                return request
            }
            if !open.isEmpty { try await Task.sleep(for: .milliseconds(200), clock: .continuous) }
        }
        guard open.isEmpty else { throw BenchmarkError("\(open.count) leases were not granted") }
    }
}
