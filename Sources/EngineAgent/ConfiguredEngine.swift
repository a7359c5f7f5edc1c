import ArgumentParser
package import DependencyEngine
import Glibc
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastSystemd
import HoldfastUtilities
package import Logging
import ProcessWorkers

/// What a reload has done, and which changes are not in effect.
package struct ReloadResult: Sendable {
    package let summary: String
    package let failures: [String]
    package let warnings: [String]
    /// The copies that still run with an older declaration.
    let postponed: [String]
}

/// An engine together with an agent's settings and plugins. The commands `run` and `check` use it, in `holdfastd` and
/// in other agents.
package struct ConfiguredEngine<Settings: AgentSettings>: Sendable {
    package var control: EngineControl
    let graph: @Sendable (Setting<Settings>) throws -> Graph
    private let select: @Sendable (Graph) throws -> Graph
    private let linkedPlugins: [LinkedPlugin]
    private let loaded: Locked<LoadedSettings<Settings>>

    /// Installs the graph and the plugins. Throws every problem as a `ConfigurationError`, because restarting the agent
    /// would not solve it.
    ///
    /// - Parameter select: changes the complete graph before each installation.
    package init(
        _ engine: Engine,
        settings: LoadedSettings<Settings>,
        stateDirectory: String?,
        linkedPlugins: [LinkedPlugin] = [],
        plugins source: PluginSource?,
        loader: (any SharedObjectLoader)? = nil,
        protectsDeclarations: Bool = true,
        logger: Logger,
        select: @escaping @Sendable (Graph) throws -> Graph = { $0 },
        graph: @escaping @Sendable (Setting<Settings>) throws -> Graph
    ) async throws(ConfigurationError) {
        var control = EngineControl(engine)
        if let stateDirectory {
            control.faults = await FaultHistory(
                directory: stateDirectory,
                engine: engine,
                wording: control.wording,
                logger: logger
            )
        }
        control.plugins = source.map {
            ExternalWorkers(
                source: $0,
                protectsDeclarations: protectsDeclarations,
                loader: loader,
                faults: control.faults,
                stateDirectory: stateDirectory,
                logger: logger
            )
        }
        let loaded: Locked<LoadedSettings<Settings>> = .init(settings)
        control.pluginInstances = { loaded.withLock { $0.instances } }
        self.select = select
        (self.control, self.graph, self.linkedPlugins, self.loaded) = (control, graph, linkedPlugins, loaded)
        do {
            var settings = settings
            let plugins = try self.readPlugins(addingTo: &settings)
            _ = try await self.install(settings, plugins)
        } catch { throw ConfigurationError(error.readableText) }
        for warning in self.settings.warnings { logger.warning("\(warning)") }
    }

    /// Reads the plugin directory, and decodes the settings of all plugins.
    private func readPlugins(addingTo settings: inout LoadedSettings<Settings>) throws -> ExternalWorkers.Contents? {
        for plugin in self.linkedPlugins { try settings.addPlugin(plugin) }
        if let plugins = self.control.plugins { return try plugins.read(addingTo: &settings) }
        guard let name = settings.unknownPlugins.first else { return nil }
        throw ConfigurationError(
            "\(settings.path ?? "the settings"): there is no plugin for \"plugins.\(name)\": correct the name; \(settings.listOfPlugins)"
        )
    }

    /// Makes the workers of the agent and of all its plugins match these settings, in one step. Changes nothing if it
    /// throws.
    private func install(_ settings: LoadedSettings<Settings>, _ contents: ExternalWorkers.Contents?) async throws
        -> GraphChanges
    {
        let (engine, loaded, latest) = (self.control.engine, self.loaded, self.latest)
        let own = try Graph {
            try Setting.declare(settings.value, latest: { latest().value }, graph: self.graph)
            for plugin in self.linkedPlugins { try settings.graph(of: plugin, latest: latest) }
        }
        var contents = contents
        try await contents?.declare(beside: own, in: engine) { try settings.graph(of: $0, latest: latest) }
        if let contents { programConsole.withLock { $0 }?.align(contents.graph.names) }
        for name in settings.secretVariables { unsetenv(name) }
        // If no program declares a lease, leave out the worker that connects to the cluster, so that it cannot affect
        // the agent's health.
        let all = try self.select(own.adding { contents?.graph ?? Graph() })
        let cluster = Resource<any ProgramLeases>.programLeases.name
        let changes = try await engine.runner.reload(all.needs(cluster) ? all : all.filter { $0.name != cluster }) {
            loaded.withLock { $0 = settings }
        }
        if let contents { self.control.plugins?.commit(contents) }
        return changes
    }

    package var settings: LoadedSettings<Settings> { self.loaded.withLock { $0 } }

    /// Returns the settings that each `Setting` of this agent reads.
    var latest: @Sendable () -> LoadedSettings<Settings> {
        { [loaded] in TrialSettings.current as? LoadedSettings<Settings> ?? loaded.withLock { $0 } }
    }

    /// Reads the settings again, applies them, and describes the result. Changes nothing if it throws.
    ///
    /// - Parameter path: the settings file to read if the agent has run without a file so far. Otherwise, the agent
    ///   reads the same file as before, which must still exist.
    package func reload(in process: AgentProcess, path: String? = nil) async throws -> ReloadResult {
        let new = try LoadedSettings<Settings>(agent: process.name, path: self.settings.path ?? path)
        let result: ReloadResult = try await self.reload(new)
        process.sink.level = new.logLevel
        for problem in result.failures + result.warnings { process.logger.warning("\(problem)") }
        return result
    }

    package func reload(_ given: LoadedSettings<Settings>) async throws -> ReloadResult {
        var given = given
        let plugins = try self.readPlugins(addingTo: &given)
        try given.checkRemovedInstances(since: self.settings)
        let (old, restartKeys, liveKeys) = (
            self.settings, self.settings.restartKeys + given.restartKeys, given.liveKeys
        )
        let postponed = given.keysChanged(since: old).filter { key in
            restartKeys.contains {
                key.starts(with: $0) || $0.starts(with: key) && Settings.restartKeys.contains($0.dotted)
            }
        }
        let new: LoadedSettings<Settings>
        do { new = try given.keeping(postponed, of: old) } catch {
            throw ConfigurationError(
                "restart the agent, because \(postponed.map(\.dotted).abbreviated()) cannot change while it runs, and \(error.readableText)"
            )
        }
        let changed = new.keysChanged(since: old)
        let changes = try await self.install(new, plugins)
        let unused: [SettingKey] = await self.unusedKeys(among: changed.filter { !liveKeys.contains(where: $0.starts) })
        {
            try given.keeping(postponed + $0, of: old)
        }

        func describe(_ lists: (text: String, names: [String])...) -> [String] {
            lists.filter { !$1.isEmpty }.map { "\($0) \($1.abbreviated(to: 64))" }
        }
        let summary = describe(
            ("changed", changed.filter { !unused.contains($0) }.map(\.dotted)),
            ("added", changes.added),
            ("removed", changes.removed),
            ("restarted", changes.restarted),
            ("replacing in turn", changes.postponed)
        )
        return ReloadResult(
            summary: summary.isEmpty ? "nothing that runs has changed" : summary.joined(separator: "; "),
            failures: describe(
                ("these changes take effect only after a restart of the agent:", postponed.map(\.dotted))
            ),
            warnings: describe(
                (
                    "no worker has declared these changed keys with 'needs:', so restart the workers that use",
                    unused.map(\.dotted)
                )
            ),
            postponed: changes.postponed
        )
    }

    /// Implements the command `check`. `prepare` creates the engine, which does not run.
    package static func check(
        agent: String,
        path: String?,
        showsValues: Bool,
        essentialWorkers: [String] = [],
        prepare: (LoadedSettings<Settings>, Logger) async throws -> Self
    ) async throws {
        do {
            let configured = try await prepare(
                LoadedSettings(agent: agent, path: path),
                Logger(label: agent, factory: SwiftLogNoOpLogHandler.init)
            )
            let (settings, control) = (configured.settings, configured.control)
            for warning in settings.warnings + (control.plugins?.warnings ?? []) {
                Terminal.printError("warning: \(warning)")
            }
            if showsValues {
                for row in settings.table { Terminal.printResult("\(row.key) = \(row.value) (\(row.source))") }
            }
            try control.plugins?.requireAll()
            for line in control.plugins?.programs.flatMap(\.nextTimes) ?? [] { Terminal.printResult(line) }
            let manifolds = await control.engine.report().manifolds
            let required = manifolds.flatMap(\.inputs).filter(\.kind.isRequiredAtStart).map(\.name)
            let installed = manifolds.filter { $0.state != .unknown }.map(\.name)
            // A missing worker causes only a warning, because another worker can still install it later.
            for name in Set(required + essentialWorkers).subtracting(installed).sorted()
            where (try? await control.engine.why(name).state) ?? .unknown == .unknown {
                Terminal.printError("warning: no manifold of the graph provides \(name)")
            }
        } catch {
            for line in KnownSecrets.hide(in: error.readableText).split(separator: "\n") {
                Terminal.printError(String(line))
            }
            throw ExitCode(EX_CONFIG)
        }
    }
}
