import FoundationEssentials
import Glibc
import HoldfastLoadReport

/// A running `leaseclaimer` process.
struct LoadProcess: Sendable {
    private let child: ChildProcess
    private let children: ChildProcesses
    private let command: [String]
    private let output: String
    private let log: String

    /// Starts `leaseclaimer`, which sends operations to the cluster and measures the memory and processor time of the
    /// controllers. `file` is the path of its client configuration, by default the cluster's `clientFile`. With
    /// `usesOneCore`, `leaseclaimer` runs only on the first core.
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
        // Start `leaseclaimer` in its own session, so that Linux gives it a share of the processors that does not
        // depend on its number of threads; see `ClusterSettings.isDetached`.
        self.command =
            ["/usr/bin/setsid"] + (usesOneCore ? ["/usr/bin/taskset", "--cpu-list", "0"] : []) + [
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

    /// Waits until `leaseclaimer` reports that all its simulated Juju units have connected. The units then begin to
    /// claim leases.
    func waitForUnits() async throws { try await self.wait { self.logText.contains("the units have connected") } }

    /// Ends several `leaseclaimer` processes that simulate Juju units, and returns their results. The processes are
    /// killed only after all have written their results, because closing their connections would disturb a measurement
    /// that is still running.
    static func finishUnits(_ loads: [LoadProcess]) async throws -> [LoadResult] {
        for load in loads { kill(load.child.id, SIGTERM) }
        for load in loads { try await load.wait { FileManager.default.fileExists(atPath: load.output) } }
        var results: [LoadResult] = []
        for load in loads {
            await load.children.end(load.child, with: SIGKILL)
            results.append(try await load.result())
        }
        return results
    }

    private var logText: String {
        FileManager.default.contents(atPath: self.log).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    private var failure: BenchmarkError {
        BenchmarkError("\(self.command.joined(separator: " ")) failed: \(self.logText.suffix(2_000))")
    }

    private func wait(until condition: () -> Bool) async throws {
        let deadline = ContinuousClock.now + .seconds(300)
        while !condition() {
            guard .now < deadline else { throw self.failure }
            try await Task.sleep(for: .milliseconds(100), clock: .continuous)
        }
    }

    /// Waits until `leaseclaimer` has ended, and returns its result.
    func result() async throws -> LoadResult {
        _ = await self.children.status(of: self.child)
        guard let data = FileManager.default.contents(atPath: self.output) else {
            throw self.failure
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
