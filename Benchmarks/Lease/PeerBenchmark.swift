import FoundationEssentials
import HoldfastClient
import HoldfastLoadReport
import HoldfastUtilities

/// Measures etcd and Holdfast alternately with the same operations. Both have three servers with durable writes.
/// Holdfast's clients have the role `user`. etcd runs twice: plain, and with TLS and an account.
///
/// `etcd` and `etcdbench` must be on the `PATH`; see `Benchmarks/Scripts/bench-peers`.
struct PeerBenchmark {
    let runs: Int
    let children: ChildProcesses

    private enum Client {
        /// Several tasks repeatedly take and release leases with the client library. Each client has the addresses of
        /// all controllers.
        case library(tasks: Int, leases: Int)
        /// `leaseclaimer` runs with these arguments. It has 16 connections to the leader.
        case generator(String, leases: Int = 10_000, seconds: Int = 3_600)
        /// A shell loop repeats `holdfast lease run job -- true`, which takes and releases a lease each time.
        case command
        /// One client releases a lease while a second client, which is connected to a follower, waits for that lease.
        /// The cluster is otherwise idle.
        case handOver
        /// 10,000 tasks watch 2,000 leases, which change 100 times a second.
        case watchers
    }

    private struct Work {
        var name: String
        /// The operation that the load tool `etcdbench` sends and the number of calls in flight, such as `claim:256`.
        var etcd: String
        var holdfast: Client
        var isLatency = false
    }

    private static let seconds = 4
    private static let works = [
        Work(name: "locks-1", etcd: "lock:1", holdfast: .library(tasks: 1, leases: 1)),
        Work(name: "locks-256", etcd: "lock:256", holdfast: .library(tasks: 256, leases: 256)),
        Work(name: "locks-shared", etcd: "lockshared:8", holdfast: .library(tasks: 8, leases: 1)),
        Work(name: "locks-command", etcd: "lockcommand:1", holdfast: .command),
        Work(name: "hand-over", etcd: "handover:1", holdfast: .handOver, isLatency: true),
        Work(name: "watchers", etcd: "watch:1", holdfast: .watchers, isLatency: true),
        Work(name: "claims", etcd: "claim:256", holdfast: .generator("--mix claim=1 --in-flight 256")),
        Work(name: "extensions", etcd: "extend:256", holdfast: .generator("--mix extend=1 --in-flight 256")),
        Work(name: "bulk", etcd: "batch128:32", holdfast: .generator("--mix extend=1 --in-flight 4096 --bulk 128")),
        Work(name: "one-claim", etcd: "claim:1", holdfast: .generator("--mix claim=1 --in-flight 1"), isLatency: true),
        // This workload measures heartbeats, which keep sessions alive. Holdfast replicates them in batches, so it gets
        // more concurrent requests than etcd, which answers from memory.
        //
        // A session of 16 s needs a heartbeat every 4 s, so 200,000 sessions need 50,000 heartbeats per second. The
        // generator sends as fast as it can. If it exceeds that rate, it sends heartbeats before they are due.
        Work(
            name: "heartbeats",
            etcd: "keepalive:256",
            holdfast: .generator(
                "--mix extend=1 --in-flight 4096 --namespace session --timeout 400ms",
                leases: 200_000,
                seconds: 16
            )
        ),
    ]

    func measure(report: ([Figure]) -> Void) async throws {
        let rows = ProcessInfo.processInfo.environment["ROWS"]?.split(separator: ",").map(String.init)
        for work in Self.works where rows?.contains(work.name) != false {
            var (etcd, secure, holdfast): ([Double], [Double], [Double]) = ([], [], [])
            for _ in 0..<self.runs {
                etcd.append(try await self.measureEtcd(work, isSecure: false))
                secure.append(try await self.measureEtcd(work, isSecure: true))
                holdfast.append(try await self.measureHoldfast(work))
            }
            let unit = work.isLatency ? "ms" : "1/s"
            report([
                Figure("peers.\(work.name)-etcd", unit: unit, etcd), Figure("peers.\(work.name)", unit: unit, holdfast),
                Figure("peers.\(work.name)-ratio", unit: "times", zip(holdfast, etcd).map(/)),
                Figure("peers.\(work.name)-secure-etcd", unit: unit, secure),
                Figure("peers.\(work.name)-secure-ratio", unit: "times", zip(holdfast, secure).map(/)),
            ])
        }
    }

    private func measureEtcd(_ work: Work, isSecure: Bool) async throws -> Double {
        let directory = try await self.children.makeDirectory()
        let command = [
            "/usr/bin/env", "etcdbench", "-dir", "\(directory)/data", "-cells", work.etcd, "-secs", "\(Self.seconds)",
            "-secure=\(isSecure)",
        ]
        let log = "\(directory)/output"
        let status = await self.children.status(of: try await self.children.spawn(command, log: log))
        guard status == 0, let line = try Data(contentsOf: URL(filePath: log)).split(separator: 10).last,
            let result = try? JSONDecoder().decode([String: Double].self, from: line), result["errors"] == 0,
            let value = result[work.isLatency ? "latency_ms" : "ops_per_s"]
        else { throw BenchmarkError("etcdbench failed: see \(log), and use 'make bench ONLY=peers'") }
        await self.children.removeDirectory(directory)
        return value
    }

    private func measureHoldfast(_ work: Work) async throws -> Double {
        let isGenerator = if case .generator = work.holdfast { true } else { false }
        return try await LocalCluster.with(self.children, ClusterSettings(hasDefaultQuotas: !isGenerator)) { cluster in
            switch work.holdfast {
            case .library(let tasks, let leases): try await self.lockCycles(tasks: tasks, leases: leases, on: cluster)
            case .handOver: try await self.handOverTime(on: cluster)
            case .watchers: try await self.watchDelay(on: cluster)
            case .command: try await self.commandRuns(on: cluster)
            case .generator(let flags, let leases, let seconds):
                try await self.generateLoad(
                    "\(flags) --leases \(leases) --claim-time \(seconds)s",
                    isLatency: work.isLatency,
                    on: cluster
                )
            }
        }
    }

    /// Returns how many times per second all tasks together take and release a lease. The first second is not measured,
    /// as in the benchmark of etcd.
    private func lockCycles(tasks: Int, leases: Int, on cluster: LocalCluster) async throws -> Double {
        let clients = try (0..<min(tasks, 16)).map { _ in try LeaseClient(.load(path: cluster.clientFile)) }
        let start = ContinuousClock.now + .seconds(1)
        let measured = start..<start + .seconds(Self.seconds)
        let cycles = try await withThrowingTaskGroup(of: Int.self) { group in
            for task in 0..<tasks {
                group.addTask {
                    var cycles = 0
                    while .now < measured.upperBound {
                        try await clients[task % clients.count].withLease(Lease("lock-\(task % leases)")) { _ in }
                        if measured.contains(.now) { cycles += 1 }
                    }
                    return cycles
                }
            }
            var total = 0
            for try await cycles in group { total += cycles }
            return total
        }
        for client in clients { await client.close() }
        return Double(cycles) / Double(Self.seconds)
    }

    /// Returns the median time from the beginning of a release until the next holder has the lease, in milliseconds.
    private func handOverTime(on cluster: LocalCluster) async throws -> Double {
        let leader = try await cluster.leader()
        let clients = try [leader, leader % 3 + 1].map { try LeaseClient(.load(path: cluster.clientFile(of: $0))) }
        var times: [Double] = []
        for _ in 0..<21 {
            let first = try await clients[0].hold("job")
            async let taken = clients[1].withLease("job") { _ in ContinuousClock.now }
            try await Task.sleep(for: .milliseconds(170))
            let start = ContinuousClock.now
            await first.release()
            times.append((try await taken - start) / .milliseconds(1))
        }
        for client in clients { await client.close() }
        return times.sorted()[times.count / 2]
    }

    /// Returns the 99th percentile of the time from sending a claim until a watcher has the change, in milliseconds.
    private func watchDelay(on cluster: LocalCluster) async throws -> Double {
        let clients = try (0...16).map { _ in try LeaseClient(.load(path: cluster.clientFile)) }
        let (start, cursor, delays) = (ContinuousClock.now, try await clients[16].list().cursor, Locked<[Double]>([]))
        let now = { @Sendable in (.now - start) / .milliseconds(1) }
        await withThrowingTaskGroup(of: Void.self) { group in
            for task in 0..<10_000 {
                group.addTask {
                    try await clients[task / 625].watch(WatchQuery(prefix: "app-\(task % 2_000)/", after: cursor)) {
                        answer in
                        for change in answer.changes {
                            delays.withLock { $0.append(now() - (Double(change.value ?? "") ?? 0)) }
                        }
                    }
                }
            }
            for change in 0..<1_000 {
                try? await Task.sleep(until: start + .seconds(6) + .milliseconds(10 * change))
                group.addTask {
                    var claim = ClaimRequest(
                        Lease("app-\(2 * change)/"),
                        holder: clients[16].configuration.account,
                        for: .seconds(60)
                    )
                    claim.value = "\(now())"
                    _ = try await clients[16].claim([claim])
                }
            }
            try? await Task.sleep(for: .seconds(1))
            group.cancelAll()
        }
        for client in clients { await client.close() }
        let all = delays.withLock { $0.sorted() }
        guard all.count == 5_000 else { throw BenchmarkError("\(all.count) of 5,000 notifications arrived") }
        return percentile(99, of: all)
    }

    /// Returns how many times per second `holdfast lease run job -- true` completes when a shell loop repeats it.
    private func commandRuns(on cluster: LocalCluster) async throws -> Double {
        let (count, start) = (100, ContinuousClock.now)
        let command = [
            "/bin/sh", "-ec", #"for _ in $(seq \#(count)); do "$0" lease run job -- true; done"#,
            try LocalCluster.program("holdfast"),
        ]
        let child = try await self.children.spawn(
            command,
            log: cluster.file("command.log"),
            environment: ["HOLDFAST_CONFIG": cluster.clientFile]
        )
        guard await self.children.status(of: child) == 0 else { throw BenchmarkError("lease run failed") }
        return Double(count) / ((.now - start) / .seconds(1))
    }

    private func generateLoad(_ flags: String, isLatency: Bool, on cluster: LocalCluster) async throws -> Double {
        func run(_ more: String) async throws -> LoadResult {
            let arguments = "\(flags) --fresh-time 1h --connections 16 \(more)"
            let result = try await LoadProcess(
                arguments,
                on: cluster,
                file: cluster.clientFile(of: cluster.leader()),
                self.children
            ).result()
            guard result.lost == 0 else {
                throw BenchmarkError(
                    "\(result.lost) leases have expired during the run: use a faster machine, or select other ROWS"
                )
            }
            return result
        }
        // Run for two additional seconds, because `grantedPerSecond` ignores the first and the last second. The
        // benchmark of etcd also ignores its first second.
        guard isLatency else {
            return try await run("--for \(Self.seconds + 2)s").grantedPerSecond(of: "claim", "extend")
        }
        _ = try await run("--for 1s --prefix warm-up")
        return try await run("--for \(Self.seconds)s").latency(of: "claim").p50
    }
}

extension LoadResult {
    /// The latency of the operations of this kind that were granted.
    func latency(of operation: String) throws -> Latency {
        guard let latency = self.latencies.first(where: { $0.operation == operation && $0.outcome == "granted" }) else {
            throw BenchmarkError("no \(operation) was granted: \(self.failures)")
        }
        return latency
    }
}
