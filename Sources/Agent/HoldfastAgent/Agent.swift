import APIServerManifold
import DataDirectoryManifold
package import DependencyEngine
import EnginePlugins
import Glibc
import GlobalClockUpdaterManifold
import HealthMonitorManifold
import HoldfastResources
import IdentityManifold
import LeaderFlagManifold
import LeaseManagerManifold
import LeaseTransportManifold
package import Logging
import MetricsManifold
import NIOCore
package import NIOPosix
import OperationHubManifold
import OverviewManifold
import PeerLinksManifold
import Prometheus
import RaftManifold
import ServiceLifecycle
import ServiceNotifierManifold
import Systemd
import Utilities

/// One controller. It consists of an engine, which runs all workers, and a Unix socket for commands to the engine.
package struct Agent: Service {
    package let engine: Engine
    private let configuration: Watched<AgentConfiguration>
    private let setConfiguration: Watched<AgentConfiguration>.Setter
    private let setPluginSettings: Watched<PluginSettings>.Setter
    private let setReloadError: Watched<String?>.Setter
    private let socket: EngineSocket
    private let group: MultiThreadedEventLoopGroup

    /// Installs the manifolds of all workers, and loads the plugins. The workers start when `run` is called.
    ///
    /// - Parameters:
    ///   - droppedLogLines: returns how many lines the log has dropped, for a metric.
    ///   - group: the event loops of the API server and the engine socket. Raft runs on its own event loop.
    package init(
        configuration: AgentConfiguration,
        logger: Logger,
        droppedLogLines: @escaping @Sendable () -> Int = { 0 },
        group: MultiThreadedEventLoopGroup = .singleton
    ) async throws {
        guard PassedDescriptor.all.count <= 1, PassedDescriptor.all.allSatisfy(\.isTCPListener) else {
            throw ConfigurationError(
                "the socket unit must have exactly one ListenStream= with a TCP port, and Accept=no"
            )
        }
        (self.configuration, self.setConfiguration) = Watched.make(configuration)
        self.group = group
        let metrics = MetricRegistry(prefix: "holdfast_", helps: Self.engineMetrics)
        self.engine = Engine(logger: logger, metrics: metrics.factory)
        let plugins = AgentPlugins()
        let access = EngineOperator(engine: self.engine, faultInjection: configuration.faultInjection, plugins: plugins)
        self.socket = EngineSocket(path: "\(configuration.dataDirectory)/engine.socket", access: access, logger: logger)
        let (reloadError, setReloadError) = Watched<String?>.make(nil)
        self.setReloadError = setReloadError
        var manifolds = Self.manifolds(
            self.configuration,
            reloadError: reloadError,
            droppedLogLines: droppedLogLines,
            engine: access,
            metrics: metrics,
            group: group
        )
        if configuration.pluginDirectory != nil { manifolds += Manifold.pluginServices(metrics: metrics.factory) }
        let graph = Graph(manifolds)
        try await self.engine.install(graph)
        let (settings, setSettings) = Watched.make(configuration.pluginSettings)
        self.setPluginSettings = setSettings
        try await plugins.load(configuration, settings: settings, into: self.engine, beside: graph, logger: logger)
    }

    /// Returns the agent's own manifolds, without those of plugins. docs/architecture.md describes how to add one.
    private static func manifolds(
        _ watched: Watched<AgentConfiguration>,
        reloadError: Watched<String?>,
        droppedLogLines: @escaping @Sendable () -> Int,
        engine: EngineOperator,
        metrics: MetricRegistry,
        group: MultiThreadedEventLoopGroup
    ) -> [Manifold] {
        let configuration = watched.current
        var api = APIServerOptions(
            host: configuration.listen.host,
            port: configuration.listen.port,
            group: group,
            engine: engine,
            version: programVersion
        )
        api.faultInjection = configuration.faultInjection
        api.limits = configuration.limits
        var openFiles = rlimit()
        if getrlimit(Int32(RLIMIT_NOFILE.rawValue), &openFiles) == 0 {
            api.limits.reserveFiles(of: Int(clamping: openFiles.rlim_cur))
        }
        api.peerListen = configuration.peerListen
        api.metricsListen = configuration.metricsListen
        api.hasPublicMetrics = configuration.hasPublicMetrics
        api.accountsFile = "\(configuration.dataDirectory)/accounts.json"
        api.socket = PassedDescriptor.all.first?.descriptor
        let raft = RaftOptions(
            electionTimeout: .milliseconds(configuration.electionTimeoutMilliseconds),
            heartbeat: .milliseconds(configuration.heartbeatMilliseconds),
            snapshotThreshold: configuration.snapshotThreshold,
            trailingEntries: configuration.trailingEntries,
            batchOperations: configuration.batchOperations,
            batchBytes: configuration.batchBytes,
            appendDelay: .milliseconds(configuration.faultInjectionAppendMilliseconds)
        )
        return [
            .dataDirectory(path: configuration.dataDirectory),
            .identity,
            .peerLinks(),
            .operationHub(),
            .raft(options: raft),
            .leaderFlag(),
            .globalClockUpdater(),
            .leaseReceiver(),
            .constant(.configuration, watched),
            .slice(.leaseTransportKind, of: .configuration) { $0.leaseTransport },
            .leaseTransport(),
            .leaseManager(),
            .apiServer(api),
            .metrics(registry: metrics, version: programVersion),
            .healthMonitor(droppedLogLines: droppedLogLines),
            .overview { await engine.engine.report() },
            .serviceNotifier(apiLoops: [group], reloadError: reloadError),
        ]
    }

    /// Descriptions of the metrics that the engine reports.
    private static let engineMetrics = [
        "engine_starts": "Starts of a worker.",
        "engine_failures": "Failures of a worker.",
        "engine_bounces": "Restarts of a worker without a failure.",
        "engine_abandoned": "Instances of a worker that did not stop in time.",
        "engine_state": "1 for the current state of a worker, 0 for its previous states.",
        "engine_start_seconds": "The time that a worker's start function took.",
        "engine_ready_seconds": "The time from calling a worker's start function until the worker was ready.",
        "engine_stop_seconds": "The time from requesting a worker's stop until it had stopped.",
    ]

    /// Applies the settings of `file` that can change while the agent runs. Returns the names of the changed settings
    /// that need a restart of the agent.
    package func reload(_ file: AgentConfiguration) -> [String] {
        let (configuration, needsRestart) = self.configuration.current.reloaded(from: file)
        self.setConfiguration.set(configuration)
        self.setPluginSettings.set(configuration.pluginSettings)
        self.setReloadError.set(nil)
        return needsRestart
    }

    /// Shows the error in the status of the service until the next successful reload.
    func reloadFailed(_ error: ConfigurationError) { self.setReloadError.set(error.description) }

    /// Runs until the agent is shut down or the task is cancelled. Throws if an error ends the engine before that.
    package func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask {
                // The socket belongs to the agent that has locked the data directory.
                try? await self.engine.ready(["data-directory"])
                await self.socket.run(on: self.group)
            }
            tasks.addTask { await self.notifyServiceManagerOfStop() }
            // End the other tasks only after the engine has stopped, so that the socket can be used until then.
            defer { tasks.cancelAll() }
            try await self.engine.run()
        }
    }

    private func notifyServiceManagerOfStop() async {
        for await event in self.engine.observe() where event.engineState == .draining || event.engineState == .stopping
        {
            ServiceNotifier().notify(.stopping, .status(""))
            return
        }
    }
}

extension Input where Self == Resource<Watched<AgentConfiguration>> {
    /// The current configuration. Some settings can change while the agent runs.
    fileprivate static var configuration: Resource<Watched<AgentConfiguration>> { .init("configuration") }
}
