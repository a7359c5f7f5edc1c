import CoreMetrics
import DependencyEngine
import Logging
import Prometheus
import Systemd
import Utilities

/// A running `Agent`.
struct GraphAgent<Program: Agent>: Supervised {
    let control: EngineControl
    private let options: RunOptions<Program>
    private let path: Locked<String?>
    private let socket: String?
    private let process: AgentProcess
    private let update: @Sendable (Program.Settings) async -> [String]

    /// Reads the settings, and installs the workers.
    init(_ options: RunOptions<Program>, socket: String?, in process: AgentProcess) async throws {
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
        try await engine.install(Program.self, settings: settings)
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
            EngineControl(engine), options, socket, process, update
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
        self.path.withLock { $0 = path }
        self.process.sink.level = file.logLevel
        let affected = await self.update(file.settings)
        return affected.isEmpty ? "no worker has to restart" : "new settings for \(affected.abbreviated())"
    }
}

extension Engine {
    /// Installs an agent's graph. Every problem is a `ConfigurationError`, because a restart cannot help.
    func install<Program: Agent>(_: Program.Type, settings: Setting<Program.Settings>) throws(ConfigurationError) {
        if let problem = Program.engineConfiguration.problem {
            throw ConfigurationError("engineConfiguration: \(problem)")
        }
        do { try self.install(Program.graph(settings)) } catch { throw ConfigurationError("\(error)") }
    }

    /// Whether the essential workers are ready, and a summary with the first root cause.
    func health(_ report: EngineReport, essential: [String]?) -> (isReady: Bool, text: String) {
        guard report.state == .running else { return (false, "the engine is \(report.state.rawValue)") }
        let installed = report.manifolds.filter { $0.state != .unknown }
        let ready = Set(installed.filter { $0.state == .ready || $0.state == .finished }.map(\.name))
        let missing = (essential ?? installed.filter { $0.parent == nil }.map(\.name)).first { !ready.contains($0) }
        var text = "\(ready.count) of \(installed.count) workers are ready"
        if let name = missing ?? installed.first(where: { $0.isFailing || $0.abandoned > 0 })?.name {
            let cause = try? self.why(name).rootCauses.first
            text += "; \(cause?.name ?? name): \(cause?.reason ?? "not installed")"
        }
        return (missing == nil, text)
    }
}
