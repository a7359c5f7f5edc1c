import LoadReport

/// Measures the processor time for 20,000 leases that are extended every 4 s with single calls, and the latency of claims with and
/// without this load.
struct RenewalBenchmark {
    let minutes: Int
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            func start(_ arguments: String) async throws -> LoadProcess {
                try await LoadProcess(arguments.split(separator: " ").map(String.init), on: cluster, self.children)
            }
            let claims = "--mix claim=1 --rate 20 --for 20s"
            let idle = try await start(claims).result().latency(of: "claim")
            let load = try await start(
                "--mix extend=1 --leases 20000 --claim-time 8s --rate 5000 --for \(self.minutes)m"
            )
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
