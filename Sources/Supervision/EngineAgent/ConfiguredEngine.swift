import ArgumentParser
package import DependencyEngine
import EnginePlugins
import Glibc
import HoldfastCommandLineSupport
import HoldfastSystemd
import HoldfastUtilities
package import Logging

/// An engine together with an agent's settings and plugins. The commands `run` and `check` use it, in `holdfastd` and in other agents.
package struct ConfiguredEngine<Settings: AgentSettings>: Sendable {

    package var control: EngineControl
    private let graph: ReloadableGraph<Settings>
    private let loaded: Locked<LoadedSettings<Settings>>
    private let setPluginSettings: Watched<PluginSettings>.Setter

    /// Installs the graph and the plugins. Every problem is a `ConfigurationError`, because a restart cannot help.
    package init(
        _ engine: Engine,
        settings: LoadedSettings<Settings>,
        stateDirectory: String?,
        pluginDirectory: String?,
        logger: Logger,
        graph: @escaping @Sendable (Setting<Settings>) throws -> Graph
    ) async throws(ConfigurationError) {
        var control = EngineControl(engine)
        if let stateDirectory {
            control.faults = await FaultHistory(directory: stateDirectory, engine: engine, logger: logger)
        }
        do { self.graph = try await ReloadableGraph(settings.value, in: engine, graph: graph) } catch {
            throw ConfigurationError("\(error)")
        }
        let (plugins, setPlugins) = Watched.make(settings.plugins)
        if let pluginDirectory {
            control.plugins = try await AgentPlugins(
                directory: pluginDirectory,
                engine: engine,
                faults: control.faults,
                logger: logger,
                settings: plugins
            )
        } else if !settings.plugins.plugins.isEmpty {
            throw ConfigurationError(
                "\(settings.plugins.file): \"plugins\" needs a directory of plugins: specify it too"
            )
        }
        (self.control, self.loaded, self.setPluginSettings) = (control, Locked(settings), setPlugins)
    }

    package var settings: LoadedSettings<Settings> { self.loaded.withLock { $0 } }

    /// Reads the settings again, applies them, and describes the result. Changes nothing if it throws.
    ///
    /// - Parameter path: the settings file to read if the agent has run without one. Otherwise it reads the same file as before, which must still exist.
    package func reload(in process: AgentProcess, path: String? = nil) async throws -> String {
        let new = try LoadedSettings<Settings>(agent: process.name, path: self.settings.path ?? path)
        for name in new.secretVariables { unsetenv(name) }
        let (summary, warnings) = try await self.reload(new)
        process.sink.level = new.logLevel
        for warning in warnings { process.logger.warning("\(warning)") }
        return summary
    }

    package func reload(_ given: LoadedSettings<Settings>) async throws -> (summary: String, warnings: [String]) {
        let (old, restartKeys, liveKeys) = (
            self.settings, self.settings.restartKeys + given.restartKeys, given.liveKeys
        )
        var postponed = given.keysChanged(since: old).filter { key in
            restartKeys.contains {
                key.starts(with: $0) || $0.starts(with: key) && Settings.restartKeys.contains($0.dotted)
            }
        }
        let new: LoadedSettings<Settings>
        do { new = try given.keeping(postponed, of: old) } catch {
            throw ConfigurationError(
                "restart the agent, because \(postponed.map(\.dotted).abbreviated()) cannot change while it runs, and \(error)"
            )
        }
        var changed = new.keysChanged(since: old)
        let changes = try await self.graph.reload(new.value)
        let unused = changed.filter {
            !liveKeys.contains(where: $0.starts) && !new.isReflected($0, in: changes, since: old)
        }
        self.loaded.withLock { $0 = new }
        self.setPluginSettings.set(new.plugins)
        if new.plugins.plugins != old.plugins.plugins {
            if self.control.plugins == nil { postponed.append(["plugins"]) } else { changed.append(["plugins"]) }
        }

        func describe(_ lists: (text: String, names: [String])...) -> [String] {
            lists.filter { !$1.isEmpty }.map { "\($0) \($1.abbreviated(to: 64))" }
        }
        let summary = describe(
            ("changed", changed.map(\.dotted)),
            ("added", changes.added),
            ("removed", changes.removed),
            ("restarted", changes.restarted)
        )
        let warnings = describe(
            ("these changes take effect only after a restart of the agent:", postponed.map(\.dotted)),
            (
                "no worker has declared these changed keys with 'needs:', so bounce the workers that use",
                unused.map(\.dotted)
            )
        )
        return (
            summary.isEmpty ? "no setting of the running agent has changed" : summary.joined(separator: "; "), warnings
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
            let settings = try LoadedSettings<Settings>(agent: agent, path: path)
            for warning in settings.warnings { Terminal.printError("warning: \(warning)") }
            if showsValues {
                Terminal.write(settings.table.map { "\($0.key) = \($0.value) (\($0.source))\n" }.joined())
            }
            let control = try await prepare(settings, Logger(label: agent, factory: SwiftLogNoOpLogHandler.init))
                .control
            try control.plugins?.requireAll()
            let required = await control.engine.report().manifolds.flatMap(\.inputs).filter { $0.kind == .required }
                .map(\.name)
            // This is only a warning, because a worker can install others later.
            for name in Set(required + essentialWorkers).sorted()
            where (try? await control.engine.why(name).state) ?? .unknown == .unknown {
                Terminal.printError("warning: no manifold of the graph provides \(name)")
            }
        } catch {
            Terminal.printError(KnownSecrets.hide(in: "\(error)"))
            throw ExitCode(EX_CONFIG)
        }
    }
}
