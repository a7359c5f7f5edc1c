import FoundationEssentials
import LoadReport

/// A running `leaseclaimer` process.
struct LoadProcess: Sendable {
    private let child: ChildProcess
    private let children: ChildProcesses
    private let command: [String]
    private let output: String
    private let log: String

    /// Starts `leaseclaimer`, which sends operations to the cluster. It also measures the memory and processor time of
    /// the controllers. `file` replaces the cluster's `clientFile`. With `usesOneCore`, it runs only on the first core.
    init(
        _ arguments: [String],
        label: String = "",
        on cluster: LocalCluster,
        file: String? = nil,
        usesOneCore: Bool = false,
        _ children: ChildProcesses
    ) async throws {
        let name = UUID().uuidString.lowercased()
        self.children = children
        self.output = cluster.file("\(name).json")
        self.log = cluster.file("\(name).log")
        let pids = await cluster.processIDs.map(String.init).joined(separator: ",")
        self.command =
            (usesOneCore ? ["/usr/bin/taskset", "--cpu-list", "0"] : []) + [
                try LocalCluster.program("leaseclaimer"), "run", "--output", self.output, "--label", label,
            ]
            + ["--watch-pids", pids] + arguments
        let environment = ["HOLDFAST_CONFIG": file ?? cluster.clientFile]
        self.child = try await children.spawn(self.command, log: self.log, environment: environment)
    }

    /// Starts `leaseclaimer` with arguments that are separated by spaces.
    init(_ arguments: String, on cluster: LocalCluster, file: String? = nil, _ children: ChildProcesses) async throws {
        try await self.init(arguments.split(separator: " ").map(String.init), on: cluster, file: file, children)
    }

    /// Waits until `leaseclaimer` has ended, and returns its result.
    func result() async throws -> LoadResult {
        _ = await self.children.status(of: self.child)
        guard let data = FileManager.default.contents(atPath: self.output) else {
            let log = FileManager.default.contents(atPath: self.log).map { String(decoding: $0, as: UTF8.self) } ?? ""
            throw BenchmarkError("\(self.command.joined(separator: " ")) failed: \(log.suffix(2_000))")
        }
        return try LoadResult(json: data)
    }
}

extension LoadResult {
    /// Returns the mean number of granted operations per second. The first `start` seconds and the last second of the
    /// run are ignored.
    func grantedPerSecond(of operations: String..., after start: Double = 1) -> Double {
        let seconds = self.seconds.dropLast().filter { $0.at > start }
        let granted = seconds.reduce(0) { sum, second in
            operations.reduce(sum) { $0 + (second.classes[$1]?.granted ?? 0) }
        }
        return Double(granted) / Double(max(seconds.count, 1))
    }
}

/// Measures how many extensions per second a cluster can process, with 1 and with 100 operations in each call.
///
/// `leaseclaimer` tries to send more operations than the cluster can process. But it limits the number of unanswered
/// operations, so that the cluster does not reject any.
struct ExtendBenchmark {
    let runs: Int
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        var figures: [Figure] = []
        for (suffix, settings) in [
            ("", ClusterSettings()), ("-pubsub", ClusterSettings(transport: .pubsub)),
            ("-alone", ClusterSettings(controllers: 1)),
        ] {
            for (name, isBulk) in [("lease.extends-single", false), ("lease.extends-bulk", true)] {
                let samples = try await LocalCluster.with(self.children, settings) { cluster in
                    var samples: [Double] = []
                    for _ in 0..<self.runs {
                        let load = try await LoadProcess(Self.arguments(isBulk: isBulk), on: cluster, self.children)
                        samples.append(try await load.result().grantedPerSecond(of: "extend"))
                    }
                    return samples
                }
                figures.append(Figure(name + suffix, unit: "1/s", samples))
            }
        }
        return figures
    }

    private static func arguments(isBulk: Bool) -> [String] {
        [
            "--mix", "extend=1", "--leases", "20000", "--claim-time", "60s", "--arrivals", "constant",
            "--connections", "12", "--for", "5s", "--rate", isBulk ? "400000" : "40000",
            "--outstanding", isBulk ? "6400" : "512", "--bulk", isBulk ? "100" : "1",
        ]
    }
}

/// Measures the processor time that the controllers need to apply an operation, and to reject one because of overload.
///
/// Writes to the log are slowed down, so that the cluster can grant at most 1,600 claims per second. The benchmark
/// first sends 400 claims per second, which is few enough to grant them all. This shows the cost of applying a claim.
///
/// Then it sends 5,000 claims per second, and after that 15,000. Both are too many, so the cluster grants the same
/// number each time and rejects the rest. The additional processor time is the cost of the additional rejections.
struct RejectionBenchmark {
    let runs: Int
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        let settings = ClusterSettings(appendMilliseconds: 20, batchOperations: 32)
        return try await LocalCluster.with(self.children, settings) { cluster in
            func load(rate: Int) async throws -> LoadResult {
                let arguments = [
                    "--mix", "claim=1", "--rate", "\(rate)", "--for", "8s", "--connections", "96", "--arrivals",
                    "constant", "--timeout", "2s", "--fresh-time", "2s",
                ]
                return try await LoadProcess(arguments, on: cluster, self.children).result()
            }
            var applied: [Double] = []
            var rejected: [Double] = []
            for _ in 0..<min(self.runs, 3) {
                let (light, heavy, heavier) = (
                    try await load(rate: 400), try await load(rate: 5_000), try await load(rate: 15_000)
                )
                applied.append(light.controllerSeconds / Double(max(light.sum(\.granted), 1)) * 1e6)
                let rejections = heavier.sum { $0.rejections + $0.denied } - heavy.sum { $0.rejections + $0.denied }
                let seconds = heavier.controllerSeconds - heavy.controllerSeconds
                rejected.append(seconds / Double(max(rejections, 1)) * 1e6)
            }
            return [
                Figure("lease.applied-cost", unit: "µs", applied), Figure("lease.refusal-cost", unit: "µs", rejected),
            ]
        }
    }
}

extension LoadResult {
    /// The total processor time of all controllers during the run, in seconds.
    var controllerSeconds: Double {
        self.processes.filter { !$0.isSelf }.reduce(0) { $0 + $1.cpuSeconds }
    }

    fileprivate func sum(_ count: (ClassCounts) -> Int) -> Int { self.classes.values.reduce(0) { $0 + count($1) } }
}
