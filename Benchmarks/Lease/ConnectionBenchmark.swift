import HoldfastClient
import HoldfastLoadReport
import HoldfastMetricsClient

/// Measures the memory of a TLS connection that has claimed a lease and is idle since then.
struct ConnectionBenchmark {
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children, ClusterSettings(controllers: 1)) { cluster in
            func memory(connections: Int) async throws -> Double {
                let arguments = [
                    "--leases", "\(connections)", "--contenders", "1", "--claim-time", "10m", "--for", "4s",
                    "--connections", "per-contender", "--ramp-up", "1s",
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
