import DependencyEngine
import HoldfastUtilities
import HoldfastWire
import Logging

/// A running `Agent`.
struct GraphAgent<Program: Agent>: Supervised {
    private let configured: ConfiguredEngine<Program.Settings>
    private let settings: SettingsOption<Program>
    private let address: SocketAddressOption<Program>
    private let selection: Selection
    private let process: AgentProcess

    let needsPolling = false

    var control: EngineControl { self.configured.control }

    /// Reads the settings, and installs the workers.
    init(
        _ options: RunOptions<Program>,
        names: SelectionArgument<UnitOption<Program>>,
        address: SocketAddressOption<Program>,
        state: String?,
        in process: AgentProcess
    ) async throws {
        (self.settings, self.address, self.process) = (options.settings, address, process)
        self.selection = Selection(names.names)
        try await address.lockIfPossible { try await address.lock(remedy: names.remedyBesideAgent) }
        if let state { try await ProcessLock.acquire(stateDirectory: state) }
        let metrics = try AgentMetrics(listen: options.listen.address, wrap: Program.metricsFactory(standard:))
        var configured = try await options.settings.makeEngine(
            process.start(version: Program.version, path: options.settings.path),
            state: state,
            shutdown: options.shutdown,
            selection: self.selection,
            logger: process.logger,
            metrics: metrics.factory
        )
        configured.control.bounceStartsParkedWorker = true
        self.configured = configured
        if let plugins = self.control.plugins {
            _ = metrics.registry.add {
                [
                    FamilyBuilder(prefix: "", statistics: plugins).gauge(
                        "plugins_rejected",
                        "Plugins that were rejected."
                    ) { $0.rejections.count }
                ]
            }
        }
        try await metrics.serve(self, name: Program.name, logger: process.logger)
        self.selection.awaitJob(in: self.control.engine, logger: process.logger)
    }

    func socketPath() async throws -> String? { try await self.address.lock() }

    func status(_ report: EngineReport) async -> AgentHealth {
        let programs = self.control.plugins?.essentialWorkers ?? []
        let rules = HealthRules(essential: Program.essentialWorkers, essentialPrograms: programs)
        return await self.control.engine.runner.health(report, rules)
    }

    func exitStatus(after error: EngineError?) -> Int32 { self.selection.exitStatus(after: error) }

    func reload() async throws -> ReloadResult {
        try await self.configured.reload(in: self.process, path: self.settings.path)
    }
}
