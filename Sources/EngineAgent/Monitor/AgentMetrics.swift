package import CoreMetrics
package import HoldfastUtilities
import HoldfastWire
package import Logging
import ProcessWorkers

/// The metrics of an agent's process, and the HTTP server that shows them. Create this only once.
package struct AgentMetrics: Sendable {
    /// Descriptions of the metrics that the engine reports, by their labels.
    package static let ofEngine = [
        "engine_starts": "Starts of a worker.",
        "engine_failures": "Failures of a worker.",
        "engine_bounces": "Restarts of a worker without a failure.",
        "engine_abandoned": "Instances of a worker that did not stop in time.",
        "engine_state": "1 for the current state of a worker, 0 for its previous states.",
        "engine_degraded": "1 while a worker is degraded, 0 afterwards.",
        "engine_last_success_timestamp_seconds": "When a periodic worker last succeeded, or 0 if that is unknown.",
        "engine_start_seconds": "The time that a worker's start function took.",
        "engine_ready_seconds": "The time from calling a worker's start function until the worker was ready.",
        "engine_stop_seconds": "The time from requesting a worker's stop until it had stopped.",
    ]

    let registry = MetricRegistry(prefix: "", builtIn: Self.ofEngine, seriesLimit: 200_000)
    /// The factory for the engine. Nil if nothing reads the metrics.
    package let factory: (any MetricsFactory)?
    private let address: HostAndPort?

    /// Bootstraps swift-metrics.
    ///
    /// - Parameters:
    ///   - address: where `serve` listens, or nil for no server.
    ///   - wrap: wraps or replaces the standard factory; see `Agent.metricsFactory(standard:)`.
    package init(listen address: HostAndPort?, wrap: (any MetricsFactory) throws -> any MetricsFactory = { $0 }) throws
    {
        _ = self.registry.add { [process = ProcessMetrics()] in process.families }
        let standard: any MetricsFactory = self.registry.factory
        let factory = try wrap(standard)
        MetricsSystem.bootstrap(factory)
        self.factory = address != nil || type(of: factory) != type(of: standard) ? factory : nil
        self.address = address
    }

    /// Serves the metrics, the health and the page of `agent`, if there is an address.
    package func serve(_ agent: any Supervised, name: String, logger: Logger) async throws {
        guard let address = self.address else { return }
        var pages = MonitorPages(name: name, engine: agent.control.engine, metrics: self.registry) {
            await agent.status($0)
        }
        if let plugins: ExternalWorkers = agent.control.plugins {
            _ = self.registry.add { Self.families(of: plugins.scheduledJobs) }
        }
        pages.lists = { agent.lists($0) }
        pages.recordEvents()
        try await Monitor(pages: pages, address: address, logger: logger).start()
    }

    private static func families(of jobs: [String: ScheduledJob]) -> [MetricFamily] {
        guard !jobs.isEmpty else { return [] }
        let rows: [(labels: [MetricLabel], times: ScheduledJob.Times)] = jobs.sorted { $0.key < $1.key }.map {
            ([MetricLabel("manifold", $0), MetricLabel("record", $1.recordLabel)], $1.times())
        }
        func family(_ name: String, _ help: String, _ time: KeyPath<ScheduledJob.Times, UnixSeconds?>) -> MetricFamily {
            let samples: [MetricSample] = rows.compactMap { row in
                row.times[keyPath: time].map { MetricSample(labels: row.labels, .integer(Int64($0))) }
            }
            return MetricFamily(
                "holdfast_job_\(name)_timestamp_seconds",
                .gauge,
                unit: .seconds,
                help: help,
                samples: samples
            )
        }
        return [
            family("last_success", "The time of a scheduled job's last successful run, or 0.", \.success),
            family("last_failure", "The time of a scheduled job's last run if it has not succeeded, or 0.", \.failure),
            family("next_run", "The first scheduled time of a job that has not begun.", \.next),
        ]
    }
}
