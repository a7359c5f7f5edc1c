import CoreMetrics
import DependencyEngine
import FoundationEssentials
import Logging
import Prometheus
import Systemd
import Utilities

/// A running `Agent`.
struct GraphAgent<Program: Agent>: Supervised {
    let control: EngineControl
    private let options: RunOptions<Program>
    private let path: Locked<String?>
    private let settings: Setting<Program.Settings>
    /// The names in the latest result of `Agent.graph`.
    private let names: Locked<Set<String>>
    private let socket: String?
    private let process: AgentProcess
    private let update: @Sendable (Program.Settings) async -> [String]

    /// Reads the settings, and installs the workers.
    init(_ options: RunOptions<Program>, socket: String?, state: String?, in process: AgentProcess) async throws {
        self.path = Locked(options.settings.path)
        let file = try options.settings.load()
        process.sink.level = file.logLevel
        process.logger.notice(
            "starting version \(Program.version) with \(options.settings.path ?? "the default settings")",
            metadata: ["event": "agent-started"]
        )
        let metrics = MetricRegistry(prefix: "", helps: AgentProcess.engineMetrics, seriesLimit: 200_000)
        _ = metrics.add { [process = ProcessMetrics()] in process.families }
        MetricsSystem.bootstrap(metrics.factory)
        let engine = Engine(
            configuration: Program.engineConfiguration,
            logger: process.logger,
            metrics: options.listen == nil ? nil : metrics.factory
        )
        let (settings, update) = Setting.make(file.settings)
        var control = EngineControl(engine)
        if let state {
            do { try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true) } catch {
                throw ConfigurationError("cannot create \(state): check --state and the permissions")
            }
            control.faults = await FaultHistory(directory: state, engine: engine, logger: process.logger)
        }
        self.settings = settings
        self.names = Locked(Set(try await engine.install(Program.self, settings: settings).names))
        if let directory = options.settings.plugins {
            let plugins = try await AgentPlugins(
                directory: directory,
                engine: engine,
                faults: control.faults,
                logger: process.logger
            )
            _ = metrics.add {
                [
                    FamilyBuilder(prefix: "", statistics: plugins).gauge(
                        "plugins_rejected",
                        "Plugins that were rejected."
                    ) { $0.rejections.count }
                ]
            }
            control.plugins = plugins
        }
        if let address = options.listen {
            let pages = MonitorPages(
                name: Program.name,
                essentialWorkers: Program.essentialWorkers,
                engine: engine,
                metrics: metrics
            )
            Task(executorPreference: Engine.threads) {
                await Monitor(pages: pages, address: address, logger: process.logger).run()
            }
        }
        (self.control, self.options, self.socket, self.process, self.update) = (
            control, options, socket, process, update
        )
    }

    func socketPath() -> String? {
        do { return try self.socket ?? SocketAddressOption<Program>.makeDefaultPath() } catch {
            self.process.logger.warning("the engine commands are not available: \(error)")
            return nil
        }
    }

    func status(_ report: EngineReport) async -> (isReady: Bool, text: String) {
        await self.control.engine.health(report, essential: Program.essentialWorkers)
    }

    func reload() async throws -> String {
        // A file that has disappeared is an error, and not a return to the defaults.
        let path = self.path.withLock { $0 } ?? self.options.settings.path
        let file = try SettingsFile<Program.Settings>(path: path)
        try await Engine().install(Program.self, settings: Setting.make(file.settings).settings)
        self.path.withLock { $0 = path }
        self.process.sink.level = file.logLevel
        let affected = await self.update(file.settings)
        let (graph, old) = (try Program.graph(self.settings), self.names.withLock { $0 })
        let (added, removed) = (
            Graph(graph.manifolds.filter { !old.contains($0.name) }), old.subtracting(graph.names).sorted()
        )
        try await self.control.engine.install(added)
        for name in removed { try? await self.control.engine.uninstall(name) }
        self.names.withLock { $0 = Set(graph.names) }
        let changes = [("new settings for", affected), ("added", added.names), ("removed", removed)].filter {
            !$1.isEmpty
        }
        return changes.isEmpty
            ? "no worker has new settings" : changes.map { "\($0) \($1.abbreviated())" }.joined(separator: "; ")
    }
}

extension Engine {
    /// Installs an agent's graph. Every problem is a `ConfigurationError`, because a restart cannot help.
    @discardableResult
    func install<Program: Agent>(_: Program.Type, settings: Setting<Program.Settings>) throws(ConfigurationError)
        -> Graph
    {
        if let problem = Program.engineConfiguration.problem {
            throw ConfigurationError("engineConfiguration: \(problem)")
        }
        do {
            let graph = try Program.graph(settings)
            try self.install(graph)
            return graph
        } catch { throw ConfigurationError("\(error)") }
    }

    /// Whether the essential workers are ready or on standby, and a summary with the first root cause.
    func health(_ report: EngineReport, essential: [String]?) -> (isReady: Bool, text: String) {
        guard report.state == .running else { return (false, "the engine is \(report.state.rawValue)") }
        let installed = report.manifolds.filter { $0.state != .unknown }
        let ready = Set(installed.filter { $0.state == .ready || $0.state == .finished }.map(\.name))
        let standby = report.standbyNames
        let missing =
            (essential
            ?? installed.filter { $0.parent == nil && (try? self.isQuarantinable($0.name)) != true }.map(\.name)).first
        { !ready.contains($0) && !standby.contains($0) }
        var text = "\(ready.count) of \(installed.count) workers are ready"
        if !standby.isEmpty { text += ", \(standby.count) on standby" }
        if let name = missing
            ?? installed.first(where: {
                $0.isFailing && !standby.contains($0.name) || $0.abandoned > 0 || $0.state == .parked
            })?.name
        {
            let cause = try? self.why(name).rootCauses.first
            text += "; \(cause?.name ?? name): \(cause?.reason ?? "not installed")"
        }
        return (missing == nil, text)
    }
}

extension EngineReport {
    /// The standbys, and the workers that wait only for them.
    fileprivate var standbyNames: Set<String> {
        var names = Set(self.manifolds.filter { $0.standby == true }.map(\.name))
        var previousCount = 0
        while exchange(&previousCount, with: names.count) < names.count {
            for worker in self.manifolds where worker.state == .waiting {
                let missing = worker.inputs.filter { $0.kind == .required && !$0.available }.map(\.name)
                if !missing.isEmpty, names.isSuperset(of: missing) { names.insert(worker.name) }
            }
        }
        return names
    }
}
