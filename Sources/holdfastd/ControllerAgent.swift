import DependencyEngine
package import EngineAgent
import Glibc
import HoldfastController
import HoldfastLeases
import HoldfastManifolds
import HoldfastSystemd
import HoldfastUtilities
import HoldfastWire
package import Logging
import NIOCore
import NIOPosix

/// One controller. It consists of an engine with all workers, and their configuration.
package typealias ControllerAgent = ConfiguredEngine<ControllerConfiguration>

extension ControllerAgent {
    /// Installs the manifolds of all workers, and loads the plugins. The workers start when the engine runs.
    ///
    /// - Parameters:
    ///   - recordsFaults: whether to record crashes of the whole process in a `FaultHistory` in the data directory.
    ///   - droppedLogLines: returns how many lines the log has dropped, for a metric.
    package init(
        settings: LoadedSettings<ControllerConfiguration>,
        logger: Logger,
        recordsFaults: Bool = false,
        droppedLogLines: @escaping @Sendable () -> Int = { 0 }
    ) async throws {
        guard PassedDescriptor.all.count <= 1, PassedDescriptor.all.allSatisfy(\.isTCPListener) else {
            throw ConfigurationError(
                "the socket unit must have exactly one ListenStream= with a TCP port, and Accept=no"
            )
        }
        let configuration = settings.value
        let metrics = MetricRegistry(prefix: "holdfast_", builtIn: AgentMetrics.ofEngine)
        var engineConfiguration: EngineConfiguration = .init()
        engineConfiguration.endsAfterAbandoning = true
        let engine = Engine(configuration: engineConfiguration, logger: logger, metrics: metrics.factory)
        // The workers need an `EngineControl`, but the final one exists only after the plugins are loaded. So give the
        // workers a placeholder. `setControl` replaces the placeholder below, before any worker runs.
        let (control, setControl) = Watched.make(EngineControl(engine))
        let lastIdentity = LastIdentity()
        try await self.init(
            engine,
            settings: settings,
            stateDirectory: recordsFaults ? configuration.dataDirectory : nil,
            plugins: configuration.pluginDirectory.map {
                PluginSource(directory: $0.path, raftLeadership: "leadership")
            },
            loader: SharedObjects(logger: logger),
            logger: logger
        ) { settings in
            Self.graph(
                settings,
                lastIdentity: lastIdentity,
                droppedLogLines: droppedLogLines,
                control: control,
                metrics: metrics
            )
        }
        if configuration.requiresPlugins { try self.control.plugins?.requireAll() }
        self.control.faultInjection = configuration.faultInjection
        self.control.savesOnlyQuarantinable = true
        self.control.observers = ["health-monitor", "metrics"]
        setControl.set(self.control)
    }

    /// Returns the controller's own manifolds, without those of plugins. CONTRIBUTING.md describes how to add one.
    private static func graph(
        _ settings: Setting<ControllerConfiguration>,
        lastIdentity: LastIdentity,
        droppedLogLines: @escaping @Sendable () -> Int,
        control: Watched<EngineControl>,
        metrics: MetricRegistry
    ) -> Graph {
        let configuration = settings.current
        var api = APIServerOptions(
            host: configuration.listen.host,
            port: configuration.listen.port,
            group: MultiThreadedEventLoopGroup.singleton,
            engine: EngineControl.Access(control: control),
            version: programVersion
        )
        api.faultInjection = configuration.faultInjection
        api.limits = configuration.apiLimits
        var openFiles = rlimit()
        if getrlimit(Int32(RLIMIT_NOFILE.rawValue), &openFiles) == 0 {
            api.limits.reserveFiles(of: Int(clamping: openFiles.rlim_cur))
        }
        api.peerListen = configuration.peerListen
        api.metricsListen = configuration.metricsListen
        api.hasPublicMetrics = configuration.hasPublicMetrics
        api.monitoredLeases = { settings.current.monitoredLeases }
        api.accountsFile = "\(configuration.dataDirectory)/accounts.json"
        api.socket = PassedDescriptor.all.first?.descriptor
        var raft = RaftOptions(
            electionTimeout: .milliseconds(configuration.raft.electionTimeoutMilliseconds),
            heartbeat: configuration.raft.heartbeat,
            snapshotThreshold: configuration.raft.snapshotThreshold,
            trailingEntries: configuration.raft.trailingEntries,
            batchOperations: configuration.batchOperations,
            batchBytes: configuration.batchBytes,
            appendDelay: .milliseconds(configuration.faultInjectionAppendMilliseconds)
        )
        raft.servesAlone = configuration.controllers.count <= 1
        raft.stateLimitBytes = api.limits.stateBytes
        if configuration.faultInjection { raft.firstTime = .startOfTests }
        return Graph {
            Manifold.dataDirectory(path: configuration.dataDirectory)
            Manifold.identity(last: lastIdentity, tls: { settings.current.tls })
            Manifold.peerLinks()
            Manifold.operationHub(stateBytes: api.limits.stateBytes)
            Manifold.raft(options: raft)
            Manifold.leaderFlag()
            Manifold.globalClockUpdater()
            Manifold.raftForwarder()
            Manifold.computed(.leaseTransportKind, needs: settings.leaseTransport) { $0 }
            Manifold.leaseTransport()
            Manifold.leaseManager()
            Manifold.succession()
            Manifold.apiServer(api)
            Manifold.metrics(registry: metrics, version: programVersion)
            Manifold.healthMonitor(
                dataDirectory: configuration.dataDirectory,
                engine: { control.current.engine },
                droppedLogLines: droppedLogLines,
                rejectedPlugins: { control.current.plugins?.rejections ?? [] }
            )
            Manifold.clusterReports { await control.current.engine.report() }
            if configuration.pluginDirectory != nil { Manifold.pluginServices(metrics: metrics.factory) }
        }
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
