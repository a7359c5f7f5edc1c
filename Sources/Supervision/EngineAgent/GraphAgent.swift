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
    private let process: AgentProcess

    var control: EngineControl { self.configured.control }

    /// Reads the settings, and installs the workers.
    init(
        _ options: RunOptions<Program>,
        address: SocketAddressOption<Program>,
        state: String?,
        in process: AgentProcess
    ) async throws {
        (self.options, self.address, self.process) = (options, address, process)
        // An agent can run without its default socket, for example in a read-only container.
        do { _ = try await address.lock() } catch is ConfigurationError where address.socket == nil {}
        if let state {
            do { try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true) } catch {
                throw ConfigurationError("cannot create \(state): check --state and the permissions")
            }
            try await ProcessLock.acquire(directory: state)
        }
        let metrics = MetricRegistry(prefix: "", helps: AgentProcess.engineMetrics, seriesLimit: 200_000)
        _ = metrics.add { [process = ProcessMetrics()] in process.families }
        let standard: any MetricsFactory = metrics.factory
        let factory = try Program.metricsFactory(standard: standard)
        MetricsSystem.bootstrap(factory)
        let hasReader = options.listen != nil || type(of: factory) != type(of: standard)
        self.configured = try await options.settings.makeEngine(
            process.start(version: Program.version, path: options.settings.path),
            state: state,
            logger: process.logger,
            metrics: hasReader ? factory : nil
        )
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
            metrics: metrics
        )
        pages.recordEvents()
        try await Monitor(pages: pages, address: address, logger: process.logger).start()
    }

    func socketPath() async throws -> String? { try await self.address.lock() }

    func status(_ report: EngineReport) async -> (isReady: Bool, text: String) {
        await self.control.engine.health(report, essential: Program.essentialWorkers)
    }

    func reload() async throws -> String {
        try await self.configured.reload(in: self.process, path: self.options.settings.path)
    }
}

extension Engine {
    /// Whether the essential workers are ready or on standby, and a summary with the first root cause.
    func health(_ report: EngineReport, essential: [String]?) -> (isReady: Bool, text: String) {
        guard report.state == .running else { return (false, "the engine is \(report.state.rawValue)") }
        let installed = report.manifolds.filter { $0.state != .unknown }
        let ready = Set(installed.filter { $0.state == .ready }.map(\.name))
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
