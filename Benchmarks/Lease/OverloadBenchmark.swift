import Glibc
import HoldfastLoadReport

/// Overloads a cluster. At first, `leaseclaimer` sends half as many operations as the cluster can process. Then it
/// sends ten times as many as the cluster can process. After that, it sends the same number as at first.
struct Overload: Sendable {
    let children: ChildProcesses
    var transport = ClusterSettings.Transport.api
    /// Whether the leader crashes in the middle of the overload.
    var killsLeader = false
    /// Whether to use short phases, to test the benchmark itself.
    var isQuick = false
    /// The number of operations in each call. If it is 1, the cluster's writes to the log are slowed down, because this
    /// machine cannot send enough single operations to overload a fast cluster.
    var bulk = 1

    func measure(label: String) async throws -> OverloadResult {
        var settings =
            self.bulk > 1
            ? ClusterSettings(isDetached: true)
            : ClusterSettings(appendMilliseconds: 20, batchOperations: 32, isDetached: true)
        settings.transport = self.transport
        return try await LocalCluster.with(self.children, settings) { cluster in
            // Restrict `leaseclaimer` to one core if each call has many operations. In that case, processor time is
            // what limits the cluster's capacity. An unrestricted `leaseclaimer` would take processor time from the
            // controllers during the overload, and so lower the capacity.
            let usesOneCore = self.bulk > 1
            let probe = try await LoadProcess(
                self.capacityArguments,
                label: "capacity",
                on: cluster,
                usesOneCore: usesOneCore,
                self.children
            ).result()
            let capacity = probe.grantedPerSecond(of: "claim", "extend", after: 2)
            guard capacity > 10 else { throw BenchmarkError("the cluster granted \(capacity) operations per second") }
            let (before, during, after) = self.isQuick ? (4, 6, 5) : (10, 30, 20)
            let (light, heavy) = (Int(capacity / 2), Int(capacity * 10))
            // Choose the number of leases so that, even at the low rate before and after the overload, each lease is
            // extended about every seven seconds. That is long before it expires.
            let leases = max(Int(capacity / 2 * 0.3 * 7), 16 * self.bulk)
            let load = try await LoadProcess(
                self.commonArguments(leases: leases) + [
                    "--schedule", "\(before)s:\(light),\(during)s:\(heavy),\(after)s:\(light)", "--outstanding",
                    "60000",
                ],
                label: label,
                on: cluster,
                usesOneCore: usesOneCore,
                self.children
            )
            // Use the administrator's configuration, because `critical` operations claim leases in the controllers' own
            // namespace. Only agents and administrators may do that.
            let critical = try await LoadProcess(
                "--mix critical=1 --rate 10 --for \(before + during + after)s",
                on: cluster,
                file: cluster.administratorFile,
                self.children
            )
            let middle = Double(before) + Double(during) / 2
            if self.killsLeader {
                let leader = try await cluster.leader()
                try await Task.sleep(for: .seconds(middle), clock: .continuous)
                await cluster.stopController(leader, with: SIGKILL)
            }
            return OverloadResult(
                capacity: capacity,
                start: Double(before),
                end: Double(before + during),
                crash: self.killsLeader ? middle : nil,
                rejectedCritical: try await critical.result().seconds.reduce(0) { $0 + $1.sum(\.rejections) },
                result: try await load.result()
            )
        }
    }

    /// The arguments for a run of `leaseclaimer` that measures the capacity of the cluster. It tries to send more
    /// operations than the cluster can process, but limits the number of unanswered operations.
    private var capacityArguments: [String] {
        let rate = self.bulk > 1 ? 200_000 : 4_000
        return self.commonArguments(leases: rate / 10) + [
            "--rate", "\(rate)", "--for", self.isQuick ? "5s" : "10s",
            "--outstanding", "\(self.bulk > 1 ? 64 * self.bulk : 96)",
        ]
    }

    private func commonArguments(leases: Int) -> [String] {
        [
            "--mix", "claim=70,extend=30", "--leases", "\(leases)", "--claim-time", "30s",
            "--connections", "96", "--bulk", "\(self.bulk)", "--timeout", "3s", "--fresh-time", "5s",
        ]
    }
}

/// The measurements before, during and after an overload, which lasts from `start` to `end`. These times are in seconds
/// from the start of the run.
struct OverloadResult: Sendable {
    /// The capacity of the cluster, in operations per second.
    let capacity: Double
    let start: Double
    let end: Double
    /// When the leader crashed, in seconds from the start of the run, or `nil` if it did not crash.
    let crash: Double?
    let rejectedCritical: Int
    let result: LoadResult

    struct Phase: Sendable {
        var name: String
        /// Granted operations per second, for `claim` and for `extend`.
        var granted: [String: Double]
        /// Operations per second that were sent.
        var sent: Double
        /// The worst latency of granted operations in this phase, in milliseconds. For each second, one 99th percentile
        /// is computed for claims and one for extensions. This is the highest of those percentiles.
        var p99: Double
        /// The latency of rejections, in milliseconds. A 99th percentile is computed for each second and each kind of
        /// operation. These are the median and the highest of them. `nil` if nothing was rejected.
        var rejectionP99: (median: Double, worst: Double)?
        var lost: Int
        var controllers: Usage
        var load: Usage

        var totalGranted: Double { self.granted.values.reduce(0, +) }
    }

    /// The memory and processor time that all controllers used together, or that all `leaseclaimer` processes used
    /// together.
    struct Usage: Sendable {
        /// The highest memory usage during the phase.
        var bytes: Int
        /// The mean processor time, in percent of one core.
        var cpuPercent: Double
    }

    var phases: [Phase] {
        [
            self.phase("before", from: 1, to: self.start), self.phase("overload", from: self.start + 1, to: self.end),
            self.phase("after", from: self.end + 1, to: .infinity),
        ].compactMap(\.self)
    }

    private func phase(_ name: String, from start: Double, to end: Double) -> Phase? {
        let seconds = self.result.seconds.filter { $0.at > start && $0.at <= end }
        guard !seconds.isEmpty else { return nil }
        func mean(_ value: (LoadResult.Second) -> Double) -> Double {
            seconds.reduce(0) { $0 + value($1) } / Double(seconds.count)
        }
        let loads = Set(self.result.processes.filter(\.isSelf).map(\.pid))
        func usage(isLoad: Bool) -> Usage {
            let samples = seconds.map { $0.processes.filter { loads.contains($0.pid) == isLoad } }
            return Usage(
                bytes: samples.map { $0.reduce(0) { $0 + $1.residentBytes } }.max() ?? 0,
                cpuPercent: samples.joined().reduce(0) { $0 + $1.cpuPercent } / Double(seconds.count)
            )
        }
        let rejections = seconds.flatMap { $0.classes.values.compactMap(\.rejectionP99) }.sorted()
        return Phase(
            name: name,
            granted: ["claim", "extend"].reduce(into: [:]) { granted, name in
                granted[name] = mean { Double($0.classes[name]?.granted ?? 0) }
            },
            sent: mean { Double($0.sum(\.started)) },
            p99: seconds.compactMap(\.p99).max() ?? 0,
            rejectionP99: rejections.last.map { (rejections[rejections.count / 2], $0) },
            lost: seconds.reduce(0) { $0 + $1.lost },
            controllers: usage(isLoad: false),
            load: usage(isLoad: true)
        )
    }

    private var overload: Phase? { self.phases.first { $0.name == "overload" } }

    /// How many operations per second were sent during the overload, divided by the capacity of the cluster. This can
    /// be less than the intended 10, because `leaseclaimer` also needs processor time.
    var factor: Double { (self.overload?.sent ?? 0) / self.capacity }

    /// How many operations per second were granted during the overload, in percent of the capacity of the cluster.
    var grantedPercent: Double { 100 * (self.overload?.totalGranted ?? 0) / self.capacity }

    /// The time from the end of the overload to the first second in which all operations are granted and the latency is
    /// at most twice as high as before the overload. `nil` if no such second was found.
    var recoverySeconds: Double? {
        let before = self.result.seconds.filter { $0.at > 1 && $0.at <= self.start }.compactMap(\.p99).sorted()
        guard !before.isEmpty else { return nil }
        let limit = 2 * before[before.count / 2]
        let after = self.result.seconds.filter { $0.at > self.end }
        return after.first { $0.notGranted == 0 && ($0.p99 ?? .infinity) <= limit }.map { $0.at - self.end }
    }

    /// The time that the cluster needed to recover from the crash of its leader. The cluster has recovered when its
    /// grants per second reach 95 % of their median between the start of the overload and the crash. `nil` if there was
    /// no crash, or if the overload ended before the recovery.
    var crashRecoverySeconds: Double? {
        guard let crash = self.crash else { return nil }
        let overload = self.result.seconds.filter { $0.at > self.start + 1 && $0.at <= self.end }
        let before = overload.filter { $0.at <= crash }.map { $0.sum(\.granted) }.sorted()
        guard !before.isEmpty else { return nil }
        let limit = 0.95 * Double(before[before.count / 2])
        return overload.first { $0.at > crash + 1 && Double($0.sum(\.granted)) >= limit }.map { $0.at - crash }
    }
}

extension LoadResult.Second {
    fileprivate func sum(_ value: (LoadResult.ClassCounts) -> Int) -> Int {
        self.classes.values.reduce(0) { $0 + value($1) }
    }

    fileprivate var notGranted: Int { self.sum { $0.rejections + $0.unknown + $0.notSent } }

    /// The 99th percentile of the latency of claims or that of extensions, whichever is higher.
    fileprivate var p99: Double? { ["claim", "extend"].compactMap { self.classes[$0]?.p99 }.max() }
}

struct OverloadBenchmark {
    let children: ChildProcesses

    func measure() async throws -> [Figure] {
        let steady = try await Overload(children: self.children).measure(label: "overload")
        let killed = try await Overload(children: self.children, killsLeader: true).measure(label: "leader killed")
        let bulk = try await Overload(children: self.children, bulk: 100).measure(label: "bulk")
        return Self.figures(steady, "overload") + Self.figures(killed, "overload-killed")
            + Self.figures(bulk, "overload-bulk")
    }

    private static func figures(_ result: OverloadResult, _ name: String) -> [Figure] {
        var figures = [
            Figure("\(name).capacity", unit: "1/s", [result.capacity]),
            Figure("\(name).factor", unit: "times", [result.factor]),
            Figure("\(name).goodput-share", unit: "%", [result.grantedPercent]),
            Figure("\(name).critical-rejected", unit: "", [Double(result.rejectedCritical)]),
        ]
        for phase in result.phases {
            let cpuPercent = phase.controllers.cpuPercent + phase.load.cpuPercent
            figures += [
                Figure("\(name).goodput-\(phase.name)", unit: "1/s", [phase.totalGranted]),
                Figure("\(name).p99-\(phase.name)", unit: "ms", [phase.p99]),
                Figure("\(name).memory-\(phase.name)", unit: "MB", [Double(phase.controllers.bytes) / 1e6]),
                Figure("\(name).cpu-\(phase.name)", unit: "%", [cpuPercent]),
                Figure("\(name).lost-\(phase.name)", unit: "leases", [Double(phase.lost)]),
            ]
            if let p99 = phase.rejectionP99 {
                figures.append(Figure("\(name).refusal-p99-\(phase.name)", unit: "ms", [p99.worst]))
                figures.append(Figure("\(name).refusal-p99-median-\(phase.name)", unit: "ms", [p99.median]))
            }
        }
        if let p99 = result.result.latencies.filter({ $0.outcome == "refused" }).map(\.p99).max() {
            figures.append(Figure("\(name).refusal-p99-whole-run", unit: "ms", [p99]))
        }
        if let seconds = result.recoverySeconds { figures.append(Figure("\(name).recovery", unit: "s", [seconds])) }
        if let seconds = result.crashRecoverySeconds {
            figures.append(Figure("\(name).goodput-back", unit: "s", [seconds]))
        }
        return figures
    }
}
