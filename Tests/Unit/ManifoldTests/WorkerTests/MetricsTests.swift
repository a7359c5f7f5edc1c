import DependencyEngine
import Foundation
import HoldfastController
import HoldfastLeases
import HoldfastMetricsClient
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Logging
import Testing

@testable import HoldfastManifolds

@Suite struct MetricsTests {
    private let sources = MetricSources(
        version: "0.1.0",
        operations: Deferred<any OperationHub>.standalone(FakeOperations()).handle,
        raft: Deferred<any RaftService>.standalone().handle,
        leases: Deferred<any LeaseService>.standalone().handle,
        transport: Deferred<any LeaseTransport>.standalone().handle,
        api: Deferred<any APIServer>.standalone().handle,
        health: Deferred<Watched<Health>>.standalone().handle
    )

    @Test func `docs/cluster/metrics.md lists exactly the metrics that exist`() throws {
        let documented = try Self.documented
        #expect(Set(documented).count == documented.count, "a metric is listed twice")
        let text = String(decoding: Exposition.text(of: self.sources.families), as: UTF8.self)
        // Leave out the metrics that the engine and the metrics registry create, because they are not in `sources`. The
        // next test checks them.
        let bridged = documented.filter { $0.hasPrefix("holdfast_engine_") || $0.contains("metrics_dropped") }
        #expect(try ScrapedMetrics(text).queryNames == Set(documented).subtracting(bridged))
    }

    @Test func `docs/cluster/metrics.md lists exactly the metrics that the engine reports`() async throws {
        let registry = MetricRegistry(prefix: "holdfast_")
        let engine = Engine(
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            metrics: registry.factory
        )
        let sources = self.sources
        try await engine.install([
            Manifold(.metrics) {
                WorkerContext.current?.degraded("so that its metric exists")
                return MetricsWorker(registry: MetricRegistry(prefix: "holdfast_"), sources: sources)
            } provides: {
                $0.page
            },
            Manifold.periodic("periodic", every: .seconds(60)) {
            } lastRun: {
                Date()
            },
        ])
        let running = Task { try await engine.run() }
        try await engine.ready(["metrics", "periodic"])
        engine.shutdown()
        try await running.value
        let reported = try ScrapedMetrics(String(decoding: registry.text(), as: UTF8.self)).queryNames
        let bridged = try Self.documented.filter {
            $0.hasPrefix("holdfast_engine_") || $0.contains("metrics_dropped")
        }
        // Ignore `holdfast_metrics_cut_series`. It does not belong to the engine, because the registry adds it to every
        // page of metrics.
        #expect(reported.subtracting(["holdfast_metrics_cut_series"]) == Set(bridged))
    }

    @Test(arguments: ["alerts.yml", "dashboard.json"])
    func `the alerts and the dashboard use existing series`(file: String) throws {
        let text = String(decoding: Exposition.text(of: self.sources.families), as: UTF8.self)
        let kinds = try ScrapedMetrics(text).kinds
        let asked = try Project.text("Packaging/monitoring/\(file)").matches(of: /(?:holdfast|process)_[a-z_]+/).map {
            String($0.output)
        }
        #expect(Set(asked).count >= 8)
        for name in asked {
            let family = name.replacing(/_(total|bucket|sum|count)$/, with: "")
            switch kinds[name] ?? kinds[family] {
            case .counter: #expect(name == "\(family)_total")
            case .histogram: #expect(name != family, "a histogram has no series \(name)")
            case .gauge: #expect(kinds[name] == .gauge, "\(name)")
            case .info, nil: #expect(try Self.documented.contains(name))
            }
        }
    }

    @Test func `unknown namespaces are counted as other, so that the page does not grow`() throws {
        var statistics = Self.raftStatistics
        for namespace in ["lease", "lease", "singular-controller", "application-leadership", "mine", "other", ""] {
            let key = LeaseKey(namespace: namespace, model: "secret-model", name: "secret-name")
            statistics.heldLeases.add(key)
            statistics.grants.add(key)
            statistics.expiries.add(key)
            statistics.revokes.add(key)
        }
        statistics.pins = 3
        let text = String(decoding: Exposition.text(of: RaftMetrics.families(statistics)), as: UTF8.self)
        let scraped = try ScrapedMetrics(text)
        for name in ["leases", "grants_total", "expiries_total", "revokes_total"].map({ "holdfast_\($0)" }) {
            #expect(scraped.sum(of: name, ["namespace": "lease"]) == 2)
            #expect(scraped.sum(of: name, ["namespace": "singular-controller"]) == 1)
            #expect(scraped.sum(of: name, ["namespace": "application-leadership"]) == 1)
            #expect(scraped.sum(of: name, ["namespace": "other"]) == 3)
            #expect(scraped.series.count { $0.name == name } == 5)
        }
        #expect(scraped.sum(of: "holdfast_pins") == 3)
        #expect(!text.contains("secret") && !text.contains("mine"))
    }

    @Test func `workarounds and the duration of calls have a series for each workaround and method`() throws {
        var statistics = Self.raftStatistics
        statistics.workaroundCounts = ["commit_clamp": 2, "late_votes": 0]
        var calls = APIStatistics()
        var times = Distribution(bounds: Distribution.callSeconds)
        times.record(0.004)
        times.record(60)
        calls.times = [.init(facade: "Lease", version: 1, method: "Claim", seconds: times)]
        let families = RaftMetrics.families(statistics) + APIMetrics.families(calls)
        let scraped = try ScrapedMetrics(String(decoding: Exposition.text(of: families), as: UTF8.self))
        #expect(scraped.sum(of: "holdfast_raft_guard_trips_total", ["guard": "commit_clamp"]) == 2)
        #expect(scraped.sum(of: "holdfast_raft_guard_trips_total", ["guard": "late_votes"]) == 0)
        let claim = ["facade": "Lease", "version": "1", "method": "Claim"]
        func bucket(_ bound: String) -> Double? {
            scraped.sum(of: "holdfast_api_call_seconds_bucket", claim.merging(["le": bound]) { $1 })
        }
        #expect(bucket("0.0025") == 0)
        #expect(bucket("0.005") == 1)
        #expect(bucket("+Inf") == 2)
    }

    private static var raftStatistics: RaftStatistics {
        RaftStatistics(status: FakeRaft(id: 1, leader: 1).status)
    }

    /// The names of all metrics in the tables of `docs/cluster/metrics.md`.
    private static var documented: [String] {
        get throws {
            try Project.text("docs/cluster/metrics.md").split(separator: "\n")
                .compactMap { line in line.hasPrefix("| `") ? line.dropFirst(3).split(separator: "`").first : nil }
                .map(String.init)
        }
    }

    @Test func `metrics of workers that are not running have no series`() throws {
        let text = String(decoding: Exposition.text(of: self.sources.families), as: UTF8.self)
        let scraped = try ScrapedMetrics(text)
        #expect(scraped.kinds["holdfast_raft_term"] == .gauge)
        #expect(scraped.sum(of: "holdfast_raft_term") == nil)
        #expect(scraped.sum(of: "holdfast_build_info", ["version": "0.1.0"]) == 1)
        #expect(scraped.sum(of: "process_resident_memory_bytes") ?? 0 > 1_000_000)
        #expect(scraped.sum(of: "process_cpu_seconds_total") ?? 0 > 0)
        let age = Date.now.timeIntervalSince1970 - (scraped.sum(of: "process_start_time_seconds") ?? 0)
        #expect((0..<36_000).contains(age))
    }

    @Test func `a page is created at most ten times a second`() {
        let clock = VirtualClock()
        let page = CachedPage(clock: clock) { _ in Array("\(clock.now)".utf8) }
        let first = page.bytes(.openMetrics)
        clock.advance(by: .milliseconds(99))
        #expect(page.bytes(.openMetrics) == first)
        clock.advance(by: .milliseconds(1))
        #expect(page.bytes(.openMetrics) != first)
    }
}
