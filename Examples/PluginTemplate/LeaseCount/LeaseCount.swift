import ControllerServices
import CoreMetrics
import DependencyEngine

/// Counts leases at regular intervals, and reports their number as the metric `holdfast_lease_count`.
struct LeaseCount: Worker {
    private let leases: any LeaseAccess
    private let settings: LeaseCountSettings
    private let count: Meter
    private let runs: Counter

    init(leases: any LeaseAccess, metrics: any MetricsFactory, settings: LeaseCountSettings) {
        self.leases = leases
        self.settings = settings
        self.count = Meter(label: "lease_count", factory: metrics)
        self.runs = Counter(label: "lease_count_runs", factory: metrics)
    }

    func run(_ context: WorkerContext) async throws {
        // Remove the metric when this controller is no longer the leader. Otherwise it would keep its last value.
        defer { self.count.destroy() }
        try await context.untilStopped {
            while true {
                self.count.set(try await self.leases.list(prefix: self.settings.prefix).count)
                self.runs.increment()
                try await context.clock.sleep(for: .seconds(self.settings.interval))
            }
        }
    }
}

/// The settings of this plugin in `holdfastd.json`: `"plugins": {"LeaseCount": {"prefix": "shard-", "interval": 10}}`.
struct LeaseCountSettings: AgentSettings {
    /// Only leases whose names begin with this text are counted.
    var prefix = ""
    /// The time between two counts, in seconds.
    var interval = 60

    func validate() throws {
        guard (1...3_600).contains(self.interval) else {
            throw ConfigurationError("interval must be from 1 to 3600 seconds")
        }
    }
}
