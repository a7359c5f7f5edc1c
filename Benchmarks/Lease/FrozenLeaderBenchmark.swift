import Glibc
import HoldfastClient
import HoldfastLoadReport

/// Measures the time from a freeze of the leader until clients get a new lease. Unlike a crash, a freeze closes no
/// connection, so both the followers and the clients must notice the silence.
struct FrozenLeaderBenchmark {
    let runs: Int
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        let samples = try await LocalCluster.with(self.children) { cluster in
            var samples: [String: [Double]] = [:]
            for run in 0..<self.runs {
                for (name, time) in try await self.sample(run, cluster) {
                    samples[name, default: []].append(time.inMilliseconds)
                }
            }
            return samples
        }
        return samples.sorted { $0.key < $1.key }.map { Figure("frozen-leader.\($0.key)", unit: "ms", $0.value) }
    }

    private func sample(_ run: Int, _ cluster: LocalCluster) async throws -> [String: Duration] {
        let leader = try await cluster.leader()
        let follower = leader % 3 + 1
        var clients: [LeaseClient] = []
        var work: [(name: String, body: @Sendable (Lease) async throws -> Void)] = []
        for (place, id) in [("leader", leader), ("follower", follower)] {
            let (claimer, holder) = (try await Self.connect(to: id, cluster), try await Self.connect(to: id, cluster))
            clients += [claimer, holder]
            work.append(("claim.\(place)", { try await Self.claim($0, with: claimer) }))
            work.append(("with-lease.\(place)", { try await holder.withLease($0) { _ in } }))
        }
        let followerFile = try cluster.clientFile(of: follower)
        work.append(("command.follower", { try await self.runCommand($0, followerFile, cluster) }))
        // A command tries the controllers in a random order. The slowest one has probably begun with the leader.
        for _ in 0..<10 {
            work.append(("command.leader", { try await self.runCommand($0, cluster.clientFile, cluster) }))
        }

        let frozen = ContinuousClock.now
        await cluster.signal(leader, SIGSTOP)
        let times = try await withThrowingTaskGroup(of: (String, Duration).self) { group in
            for (index, (name, body)) in work.enumerated() {
                group.addTask {
                    try await body(Lease("frozen-\(run)-\(index)"))
                    return (name, .now - frozen)
                }
            }
            return try await group.reduce(into: [String: Duration]()) { $0[$1.0] = $1.1 }
        }
        await cluster.signal(leader, SIGCONT)
        for client in clients { await client.close() }
        return times
    }

    /// Returns a client that knows all controllers, and has used the controller `id` for a moment.
    private static func connect(to id: Int, _ cluster: LocalCluster) async throws -> LeaseClient {
        let client = try cluster.client(of: [id])
        for _ in 0..<3 { try await client.withLease("warm-up") { _ in } }
        try await client.update(.load(path: cluster.clientFile))
        return client
    }

    private static func claim(_ lease: Lease, with client: LeaseClient) async throws {
        let result = try await client.claim(lease, holder: "bench", for: .seconds(60))
        guard result.outcome == .applied else { throw BenchmarkError("a claim has the outcome \(result.outcome)") }
    }

    private func runCommand(_ lease: Lease, _ file: String, _ cluster: LocalCluster) async throws {
        let command = [try LocalCluster.program("holdfast"), "lease", "run", lease.name, "--", "true"]
        let log = cluster.file("command.log")
        let child = try await self.children.spawn(command, log: log, environment: ["HOLDFAST_CONFIG": file])
        guard await self.children.status(of: child) == 0 else { throw BenchmarkError("a command failed: see \(log)") }
    }
}
