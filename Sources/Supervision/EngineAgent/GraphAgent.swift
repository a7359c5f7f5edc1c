import CoreMetrics
import DependencyEngine
import FoundationEssentials
import HoldfastPrometheus
import HoldfastUtilities
import Logging

/// A running `Agent`.
struct GraphAgent<Program: Agent>: Supervised {
    private let configured: ConfiguredEngine<Program.Settings>
    private let options: RunOptions<Program>
    private let address: SocketAddressOption<Program>
    /// Where the agent's programs are declared. This is determined only once, because a symbolic link in the path can
    /// change.
    private let location: StackLocation?
    private let selection: [String]
    private let process: AgentProcess

    let needsPolling = false

    var control: EngineControl { self.configured.control }

    var reasonToKeepRunning: String? {
        guard Program.runsStack else { return "\(Program.name) does not stop on request: send SIGTERM instead" }
        guard Program.serviceDirectory("RUNTIME_DIRECTORY") != nil else { return nil }
        return "systemd would start this stack again: stop its unit with systemctl, or name the programs to stop"
    }

    /// Reads the settings, and installs the workers.
    init(
        _ options: RunOptions<Program>,
        address: SocketAddressOption<Program>,
        selection: [String],
        state: String?,
        in process: AgentProcess
    ) async throws {
        (self.options, self.address, self.process) = (options, address, process)
        (self.location, self.selection) = (options.settings.stackLocation, selection)
        // Continue without a control socket if the default socket cannot be created, for example in a read-only
        // container. If the user has named a socket, the error is thrown.
        do {
            _ = try await address.lock(self.location, selection: selection)
        } catch is ConfigurationError where address.socket == nil {}
        if let state {
            do { try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true) } catch {
                throw ConfigurationError("cannot create \(state): check --state and the permissions")
            }
            try await ProcessLock.acquire(directory: state)
        }
        let metrics = MetricRegistry(prefix: "", builtIn: AgentProcess.engineMetrics, seriesLimit: 200_000)
        _ = metrics.add { [process = ProcessMetrics()] in process.families }
        let standard: any MetricsFactory = metrics.factory
        let factory = try Program.metricsFactory(standard: standard)
        MetricsSystem.bootstrap(factory)
        let hasReader = options.listen != nil || type(of: factory) != type(of: standard)
        var configured = try await options.settings.makeEngine(
            process.start(version: Program.version, path: options.settings.path),
            selection: selection,
            state: state,
            logger: process.logger,
            metrics: hasReader ? factory : nil
        )
        configured.control.bounceStartsParkedWorker = true
        self.configured = configured
        if let plugins = self.control.plugins {
            _ = metrics.add {
                [
                    FamilyBuilder(prefix: "", statistics: plugins).gauge(
                        "plugins_rejected",
                        "Plugins that were rejected."
                    ) { $0.rejections.count }
                ]
            }
        }
        guard let address = options.listen else { return }
        let pages = MonitorPages(
            name: Program.name,
            essentialWorkers: Program.essentialWorkers,
            engine: self.control.engine,
            metrics: metrics,
            plugins: self.control.plugins
        )
        pages.recordEvents()
        try await Monitor(pages: pages, address: address, logger: process.logger).start()
    }

    func socketPath() async throws -> String? {
        try await self.address.lock(self.location, selection: self.selection)
    }

    func status(_ report: EngineReport) async -> AgentHealth {
        await self.control.engine.runner.health(
            report,
            essential: Program.essentialWorkers,
            plugins: self.control.plugins
        )
    }

    func plannedEnd(after error: EngineError?) -> String? {
        self.control.plugins?.stack?.exitStatus.withLock { $0 }.map { "the stack has ended with status \($0)" }
    }

    func exitStatus(after error: EngineError?) -> Int32 { self.control.plugins?.exitStatus ?? error?.exitStatus ?? 0 }

    func reload() async throws -> String {
        try await self.configured.reload(in: self.process, path: self.options.settings.path)
    }
}
