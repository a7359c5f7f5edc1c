package import DependencyEngine
import EngineAgent
package import EnginePlugins
package import Logging
import Utilities

/// Loads the agent's plugins before the engine runs, and stores the result for each of them. Thread-safe.
package struct AgentPlugins: Sendable {
    /// The response to `holdfast engine plugins`.
    package struct Report: Sendable, Encodable {
        package struct Loaded: Sendable, Encodable {
            package var name: String
            package var manifolds: [String]
        }

        package struct Refused: Sendable, Encodable {
            package var name: String
            package var reason: String
        }

        /// The directory from which plugins are loaded. `nil` if none is configured.
        package var directory: String?
        package var loaded: [Loaded] = []
        package var refused: [Refused] = []
    }

    private let state = Locked(Report())

    package init() {}

    package var report: Report { self.state.withLock { $0 } }

    /// Loads all plugins of the configured directory and installs their manifolds.
    ///
    /// Throws an error if the directory cannot be used. If a plugin cannot be loaded, logs the reason, and throws an
    /// error only if `requiresPlugins` is true.
    ///
    /// - Parameters:
    ///   - settings: the settings of the plugins, which can change while the agent runs.
    ///   - graph: the agent's own manifolds. Manifolds of plugins must have other names.
    package func load(
        _ configuration: AgentConfiguration,
        settings: Watched<PluginSettings>,
        into engine: Engine,
        beside graph: Graph,
        logger: Logger
    ) async throws {
        guard let path = configuration.pluginDirectory else { return }
        var report = Report(directory: path)
        var outcome: PluginLoadResult
        do {
            let loader = PluginLoader(host: try .current(), logger: logger, settings: settings)
            outcome = try loader.load(PluginDirectory(path: path), beside: graph)
        } catch {
            throw ConfigurationError("\(error)")
        }
        let unfit = await engine.install(outcome.plugins)
        for rejection in unfit { logger.error("\(rejection)", metadata: ["plugin": "\(rejection.plugin)"]) }
        outcome.rejections += unfit
        report.refused = outcome.rejections.map { Report.Refused(name: $0.plugin, reason: $0.description) }
        let rejected = Set(unfit.map(\.plugin))
        report.loaded = outcome.plugins.filter { !rejected.contains($0.name) }.map {
            Report.Loaded(name: $0.name, manifolds: $0.graph.names)
        }
        self.state.withLock { [report] in $0 = report }
        let names = (report.loaded.map(\.name) + report.refused.map(\.name)).map { $0.dropLast(".so".count) }
        for name in settings.current.plugins.keys.sorted() where !names.contains(name[...]) {
            logger.warning("the configuration contains settings for a plugin that does not exist: \(name)")
        }
        if configuration.requiresPlugins, let rejection = outcome.rejections.first {
            throw ConfigurationError("\(rejection)")
        }
    }
}
