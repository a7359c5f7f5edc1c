package import DependencyEngine
import HoldfastController
import HoldfastUtilities
package import HoldfastWire

extension Manifold {
    /// Provides all metrics of this controller as one text, which Prometheus requests from the API server.
    ///
    /// - Parameters:
    ///   - registry: contains the metrics of the engine and of plugins. The worker adds all other metrics.
    ///   - version: the controller's version.
    package static func metrics(registry: MetricRegistry, version: String) -> Manifold {
        Manifold(
            .metrics,
            needs: .operations.deferred,
            .raft.deferred,
            .leaseManager.deferred,
            .leaseTransport.deferred,
            .apiServer.deferred,
            .health.deferred
        ) { operations, raft, leases, transport, api, health in
            MetricsWorker(
                registry: registry,
                sources: MetricSources(
                    version: version,
                    operations: operations,
                    raft: raft,
                    leases: leases,
                    transport: transport,
                    api: api,
                    health: health
                )
            )
        } provides: {
            $0.page
        }
    }
}

/// The workers whose statistics are shown as metrics. While a worker is not running, its metrics have no values.
struct MetricSources: Sendable {
    let version: String
    let operations: Deferred<any OperationHub>
    let raft: Deferred<any RaftService>
    let leases: Deferred<any LeaseService>
    let transport: Deferred<any LeaseTransport>
    let api: Deferred<any APIServer>
    let health: Deferred<Watched<Health>>
    let process = ProcessMetrics()

    var families: [MetricFamily] {
        let build = MetricFamily(
            "holdfast_build",
            .info,
            help: "The version of this controller.",
            samples: [MetricSample(["version": self.version], count: 1)]
        )
        return [build] + self.process.families
            + HealthMetrics.families(self.health.current?.current, raft: self.raft.current?.status)
            + RaftMetrics.families(self.raft.current?.statistics)
            + QueueMetrics.families(self.operations.current)
            + LeaseMetrics.families(self.leases.current?.statistics)
            + TransportMetrics.families(self.transport.current?.statistics)
            + APIMetrics.families(self.api.current?.statistics)
    }
}

/// Adds the statistics of the other workers to the metric registry, for as long as this worker runs.
struct MetricsWorker: Worker {
    private let registry: MetricRegistry
    private let sources: MetricSources
    let page: any MetricsPage

    init(registry: MetricRegistry, sources: MetricSources) {
        self.registry = registry
        self.sources = sources
        self.page = CachedPage(clock: .engine) { registry.text(format: $0) }
    }

    func run(_ context: WorkerContext) async throws {
        let id = self.registry.add { [sources = self.sources] in sources.families }
        defer { self.registry.remove(id) }
        await context.stop.wait()
    }
}

/// The text with all metrics. It is created again only if it is at least 100 ms old, so that frequent requests cost
/// little.
final class CachedPage: MetricsPage {
    private let clock: any UptimeClock
    private let make: @Sendable (MetricsFormat) -> [UInt8]
    private let last = Locked<[MetricsFormat: (bytes: [UInt8], time: Uptime)]>([:])

    init(clock: any UptimeClock, make: @escaping @Sendable (MetricsFormat) -> [UInt8]) {
        self.clock = clock
        self.make = make
    }

    func bytes(_ format: MetricsFormat) -> [UInt8] {
        let now = self.clock.now
        if let last = self.last.withLock({ $0[format] }), now - last.time < .milliseconds(100) {
            return last.bytes
        }
        // Create the text without holding the lock, because this takes long. Two simultaneous requests may therefore
        // both create it.
        let bytes = self.make(format)
        self.last.withLock { $0[format] = (bytes, now) }
        return bytes
    }
}
