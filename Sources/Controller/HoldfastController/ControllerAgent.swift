import APIServerManifold
import DataDirectoryManifold
package import DependencyEngine
import EngineAgent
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
import RaftForwarderManifold
import RaftManifold
import Systemd
import Utilities

/// One controller. It consists of an engine with all workers, and their configuration.
package struct ControllerAgent: Sendable {
    package let engine: Engine
    let configuration: Watched<ControllerConfiguration>
    private let setConfiguration: Watched<ControllerConfiguration>.Setter
    private let setPluginSettings: Watched<PluginSettings>.Setter
    let control: EngineControl
    let group: MultiThreadedEventLoopGroup

    /// Installs the manifolds of all workers, and loads the plugins. The workers start when the engine runs.
    ///
    /// - Parameters:
    ///   - recordsFaults: whether to use a `FaultHistory`, which handles the crashes of the whole process.
    ///   - droppedLogLines: returns how many lines the log has dropped, for a metric.
    ///   - group: the event loops of the API server. Raft runs on its own event loop.
    package init(
        configuration: ControllerConfiguration,
        logger: Logger,
        recordsFaults: Bool = false,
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
        let metrics = MetricRegistry(prefix: "holdfast_", helps: AgentProcess.engineMetrics)
        self.engine = Engine(logger: logger, metrics: metrics.factory)
        var control = EngineControl(self.engine)
        control.faultInjection = configuration.faultInjection
        if recordsFaults {
            control.faults = await FaultHistory(
                directory: configuration.dataDirectory,
                engine: self.engine,
                logger: logger
            )
        }
        // The workers are declared before the plugins are loaded, but run only afterwards.
        let (watchedControl, setControl) = Watched.make(control)
        let graph = Self.graph(
            self.configuration,
            droppedLogLines: droppedLogLines,
            control: watchedControl,
            metrics: metrics,
            group: group
        )
        try await self.engine.install(graph)
        let (settings, setSettings) = Watched.make(configuration.pluginSettings)
        self.setPluginSettings = setSettings
        if let directory = configuration.pluginDirectory {
            control.plugins = try await AgentPlugins(
                directory: directory,
                engine: self.engine,
                faults: control.faults,
                logger: logger,
                settings: settings
            )
            if configuration.requiresPlugins { try control.plugins?.requireAll() }
        }
        self.control = control
        setControl.set(control)
    }

    /// Returns the controller's own manifolds, without those of plugins. docs/contributing/architecture.md describes how to add one.
    private static func graph(
        _ watched: Watched<ControllerConfiguration>,
        droppedLogLines: @escaping @Sendable () -> Int,
        control: Watched<EngineControl>,
        metrics: MetricRegistry,
        group: MultiThreadedEventLoopGroup
    ) -> Graph {
        let configuration = watched.current
        var api = APIServerOptions(
            host: configuration.listen.host,
            port: configuration.listen.port,
            group: group,
            engine: EngineControl.Access(control: control),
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
        return Graph {
            Manifold.dataDirectory(path: configuration.dataDirectory)
            Manifold.identity(tls: { watched.current.tls })
            Manifold.peerLinks()
            Manifold.operationHub()
            Manifold.raft(options: raft)
            Manifold.leaderFlag()
            Manifold.globalClockUpdater()
            Manifold.raftForwarder()
            Manifold.constant(.configuration, watched)
            Manifold.slice(.leaseTransportKind, of: .configuration) { $0.leaseTransport }
            Manifold.leaseTransport()
            Manifold.leaseManager()
            Manifold.apiServer(api)
            Manifold.metrics(registry: metrics, version: programVersion)
            Manifold.healthMonitor(droppedLogLines: droppedLogLines) { control.current.plugins?.rejections ?? [] }
            Manifold.overview { await control.current.engine.report() }
            if configuration.pluginDirectory != nil { Manifold.pluginServices(metrics: metrics.factory) }
        }
    }

    /// Applies the settings of `file` that can change while the controller runs. Returns the names of the changed settings
    /// that need a restart of the controller.
    package func reload(_ file: ControllerConfiguration) -> [String] {
        let (configuration, needsRestart) = self.configuration.current.reloaded(from: file)
        self.setConfiguration.set(configuration)
        self.setPluginSettings.set(configuration.pluginSettings)
        return needsRestart
    }

}

extension EngineControl {
    /// Passes the API server's calls to the engine.
    fileprivate struct Access: EngineAccess {
        let control: Watched<EngineControl>

        func call(_ method: String, parameters: [UInt8]) async throws(EngineAccessError) -> [UInt8] {
            do { return try await self.control.current.call(method, parameters: parameters) } catch {
                throw EngineAccessError(code: error.code, message: error.message)
            }
        }
    }
}

extension Input where Self == Resource<Watched<ControllerConfiguration>> {
    /// The current configuration. Some settings can change while the controller runs.
    fileprivate static var configuration: Resource<Watched<ControllerConfiguration>> { .init("configuration") }
}
