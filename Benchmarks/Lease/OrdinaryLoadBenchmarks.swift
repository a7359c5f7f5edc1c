import HoldfastClient
import LoadReport
import MetricsClient

/// Measures the processor time for 20,000 leases that are extended every 4 s with single calls, and the latency of claims with and
/// without this load.
struct RenewalBenchmark {
    let minutes: Int
    let children: ChildProcesses

    static let rateFlags = "--mix extend=1 --rate 5000"
    static let leaseFlags = "--leases 20000 --claim-time 8s"

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            func start(_ arguments: String) async throws -> LoadProcess {
                try await LoadProcess(arguments, on: cluster, self.children)
            }
            let claims = "--mix claim=1 --rate 20 --for 50s"
            let idle = try await start(claims).result().latency(of: "claim")
            let load = try await start("\(Self.rateFlags) \(Self.leaseFlags) --for \(self.minutes)m")
            // Give the load generator time to claim its 20,000 leases before the measured claims begin.
            try await Task.sleep(for: .seconds(5))
            let busy = try await start(claims).result().latency(of: "claim")
            let result = try await load.result()
            return [
                Figure("renewals.cores", unit: "cores", [result.controllerSeconds / Double(60 * self.minutes)]),
                Figure("renewals.granted", unit: "1/s", [result.grantedPerSecond(of: "extend")]),
                Figure("renewals.late", unit: "", [Double(result.failedExtends + result.lost)]),
                Figure("renewals.extension-p99", unit: "ms", [try result.latency(of: "extend").p99]),
                Figure("renewals.claim-p50-idle", unit: "ms", [idle.p50]),
                Figure("renewals.claim-p50", unit: "ms", [busy.p50]),
                Figure("renewals.claim-p99-idle", unit: "ms", [idle.p99]),
                Figure("renewals.claim-p99", unit: "ms", [busy.p99]),
            ]
        }
    }
}

/// Compares claims under the load of `RenewalBenchmark` with claims on an idle cluster. It alternates between the two, because the
/// machine's speed varies from minute to minute.
///
/// For comparison, it also sends claims to a second cluster (`control`) while the first one is busy. The second cluster has no other load.
/// If its claims slow down too, the probable cause is that both clusters share the cores and the disk.
struct BusyClaimBenchmark {
    let runs: Int
    let children: ChildProcesses

    private typealias Latencies = (idle: LoadResult.Latency, busy: LoadResult.Latency, control: LoadResult.Latency)

    func measure() async throws -> [Figure] {
        var results: [Latencies] = []
        for run in 0..<self.runs {
            let latencies = try await LocalCluster.with(self.children) { cluster in
                try await LocalCluster.with(self.children) { control in
                    try await self.measure(cluster, control: control, isBusyFirst: run % 2 == 1)
                }
            }
            results.append(latencies)
        }
        return [("p50", \LoadResult.Latency.p50), ("p99", \.p99)].flatMap { name, percentile in
            let idle = results.map { $0.idle[keyPath: percentile] }
            let busy = results.map { $0.busy[keyPath: percentile] }
            let control = results.map { $0.control[keyPath: percentile] }
            return [
                Figure("busy-claims.\(name)", unit: "ms", busy),
                Figure("busy-claims.\(name)-idle", unit: "ms", idle),
                Figure("busy-claims.\(name)-idle-ratio", unit: "times", zip(busy, idle).map(/)),
                Figure("busy-claims.\(name)-control", unit: "ms", control),
                Figure("busy-claims.\(name)-control-ratio", unit: "times", zip(busy, control).map(/)),
            ]
        }
    }

    /// Measures claims three times: on the idle `cluster`, on `control` while `cluster` is busy, and on the busy `cluster`.
    /// `isBusyFirst` reverses this order.
    private func measure(_ cluster: LocalCluster, control: LocalCluster, isBusyFirst: Bool) async throws -> Latencies {
        // Warm up both clusters. Their first writes are slower, because their files are still growing.
        for new in [cluster, control] { _ = try await self.claims(on: new, flags: "--in-flight 1 --for 3s") }
        let idle = isBusyFirst ? nil : try await self.claims(on: cluster)
        let loadSeconds = 25
        let extensions = "\(RenewalBenchmark.rateFlags) \(RenewalBenchmark.leaseFlags) --for \(loadSeconds)s"
        let loadEnd = ContinuousClock.now + .seconds(loadSeconds)
        let load = try await LoadProcess(extensions, on: cluster, self.children)
        // Give the load generator time to claim its leases.
        try await Task.sleep(for: .seconds(5))
        let first = try await self.claims(on: isBusyFirst ? cluster : control)
        let second = try await self.claims(on: isBusyFirst ? control : cluster)
        guard .now < loadEnd else {
            throw BenchmarkError("the load ended before the claims: stop other programs and try again")
        }
        let result = try await load.result()
        guard result.grantedPerSecond(of: "extend") > 4_500, result.failedExtends + result.lost == 0 else {
            throw BenchmarkError("the cluster granted too few extensions: stop other programs and try again")
        }
        if let idle { return (idle: idle, busy: second, control: first) }
        // Wait until the leases have expired.
        try await Task.sleep(for: .seconds(9))
        return (idle: try await self.claims(on: cluster), busy: first, control: second)
    }

    private func claims(on cluster: LocalCluster, flags: String = "--rate 50 --for 8s") async throws
        -> LoadResult.Latency
    {
        let load = try await LoadProcess("--mix claim=1 --fresh-time 1h \(flags)", on: cluster, self.children)
        return try await load.result().latency(of: "claim")
    }
}

/// Measures the processor time for leases that the client library holds, with one call for each extension. Thirty clients hold 25,000 leases
/// of 10 s, so they send 5,000 extensions a second.
struct HoldingBenchmark {
    let minutes: Int
    let children: ChildProcesses

    private static let leases = 25_000

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            let clients = try (0..<30).map { try cluster.client(of: [$0 % 3 + 1]) }
            let idle = try await self.claimLatencies("idle", clients)
            let held = try await self.hold(on: clients)
            let (start, before) = (ContinuousClock.now, try await self.totals(cluster))
            let busy = try await self.claimLatencies("busy", clients)
            try await Task.sleep(until: start + .seconds(60 * self.minutes))
            let (after, seconds) = (try await self.totals(cluster), (ContinuousClock.now - start) / .seconds(1))
            return [
                Figure("holding.cores", unit: "cores", [(after.cpuSeconds - before.cpuSeconds) / seconds]),
                Figure("holding.granted", unit: "1/s", [(after.extensions - before.extensions) / seconds]),
                Figure("holding.lost", unit: "", [Double(held.count { !$0.isSafe })]),
                Figure("holding.claim-idle", unit: "ms", idle), Figure("holding.claim", unit: "ms", busy),
            ]
        }
    }

    /// Claims the leases at a steady rate, so that their extensions are spread evenly.
    private func hold(on clients: [LeaseClient]) async throws -> [HeldLease] {
        try await withThrowingTaskGroup(of: HeldLease.self) { group in
            let start = ContinuousClock.now
            for number in 0..<Self.leases {
                try await Task.sleep(until: start + .seconds(20) * number / Self.leases)
                let client = clients[number % clients.count]
                group.addTask { try await client.hold(Lease("held-\(number)"), as: Contender(for: .seconds(10))) }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
    }

    /// Sends claims on the same connections as the extensions, and returns their latencies in milliseconds.
    private func claimLatencies(_ name: String, _ clients: [LeaseClient]) async throws -> [Double] {
        var latencies: [Double] = []
        for number in 0..<400 {
            try await Task.sleep(for: .milliseconds(50))
            let request = ClaimRequest(Lease("\(name)-\(number)"), holder: "bench", for: .seconds(3_600))
            let time = try await ContinuousClock().measure {
                _ = try await clients[number % clients.count].claim([request])
            }
            latencies.append(time.inMilliseconds)
        }
        return latencies
    }

    private func totals(_ cluster: LocalCluster) async throws -> (cpuSeconds: Double, extensions: Double) {
        var extensions = 0.0
        for id in 1...3 {
            let labels = ["operation": "extend", "result": "applied"]
            extensions += try await cluster.metrics(of: id).sum(of: "holdfast_operations_total", labels) ?? 0
        }
        return (try await cluster.usage().values.reduce(0) { $0 + $1.cpuSeconds }, extensions)
    }
}

/// Measures the memory of a TLS connection that has claimed a lease and is idle since then.
struct ConnectionBenchmark {
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children, ClusterSettings(controllers: 1)) { cluster in
            func memory(connections: Int) async throws -> Double {
                let arguments = [
                    "--leases", "\(connections)", "--contenders", "1", "--claim-time", "10m", "--for", "4s",
                ]
                let result = try await LoadProcess(arguments, on: cluster, self.children).result()
                let load = result.processes.first(where: \.isSelf)?.pid
                return Double(
                    result.seconds.flatMap(\.processes).filter { $0.pid != load }.map(\.residentBytes).max() ?? 0
                )
            }
            let (few, many) = (try await memory(connections: 100), try await memory(connections: 4_100))
            return [Figure("agent.connection-memory", unit: "kB", [(many - few) / 4_000 / 1_000])]
        }
    }
}
