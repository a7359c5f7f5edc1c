public import ArgumentParser
public import DependencyEngine
public import EnginePlugins
import FoundationEssentials
import HoldfastAPIMessages
import HoldfastCCrash
import HoldfastUtilities
public import Logging

/// Installs the plugins of a directory in an engine: shared objects (`NAME.so`) and external programs (`NAME.program.json`).
///
/// Thread-safe, but call `reload()` from only one task at a time. `docs/agents/plugins.md` is the guide.
public struct AgentPlugins: Sendable {
    private let directory: PluginDirectory
    private let engine: Engine
    private let faults: FaultHistory?
    private let logger: Logger
    private let settings: Watched<PluginSettings>
    /// An agent that was not linked for shared objects can still run external programs.
    private let loader: Result<PluginLoader, PluginHostError>
    private let state: Locked<PluginReport>

    /// Installs the plugins next to the engine's own manifolds. Throws only if the directory cannot be used; see `rejections`.
    public init(
        directory: String,
        engine: Engine,
        faults: FaultHistory?,
        logger: Logger,
        settings: Watched<PluginSettings> = Watched.make(PluginSettings()).watched
    ) async throws(ConfigurationError) {
        holdfast_attribute_crashes(nil)
        self.directory = PluginDirectory(
            path: directory.hasPrefix("/") ? directory : "\(FileManager.default.currentDirectoryPath)/\(directory)"
        )
        (self.engine, self.faults, self.logger, self.settings) = (engine, faults, logger, settings)
        self.loader = Result(catching: PluginHost.current).map {
            PluginLoader(host: $0, logger: logger, settings: settings)
        }
        self.state = Locked(PluginReport(directory: directory))
        do { try await self.update() } catch { throw ConfigurationError("\(error)") }
    }

    /// The problem and the remedy for each plugin that was rejected at the start or the latest reload.
    public var rejections: [String] { self.report.refused.map(\.reason) }

    /// Throws an error with all `rejections`, if there are any.
    public func requireAll() throws(ConfigurationError) {
        if !self.rejections.isEmpty { throw ConfigurationError(self.rejections.joined(separator: "\n")) }
    }

    var report: PluginReport { self.state.withLock { $0 } }

    /// Adds, replaces and removes workers, so that they match the directory. If a changed file is rejected, its workers stay.
    public func reload() async {
        do { try await self.update() } catch {
            let refused = self.reject(self.directory.path, error)
            self.state.withLock { $0.refused = [refused] }
        }
    }

    private func update() async throws(PluginDirectoryError) {
        let directory = try self.directory.resolved()
        let names = try directory.list(suffixes: [".so", ProgramPlugin.suffix])
        let old = self.report.loaded
        for plugin in old where !names.contains(plugin.name) {
            for worker in plugin.manifolds { try? await self.engine.uninstall(worker) }
            self.logger.notice("plugin \(plugin.name) was removed")
        }
        var report = PluginReport(directory: self.directory.path)
        // Programs come last, because they can need the workers of shared objects.
        for name in names.filter({ $0.hasSuffix(".so") }) + names.filter({ !$0.hasSuffix(".so") }) {
            var loaded = old.first { $0.name == name }
            loaded?.needsRestart = false
            do { loaded = try await self.install(name, in: directory, replacing: loaded, files: names) } catch let error
                as PluginRejection where error.reason == .needsRestart && loaded != nil
            {
                loaded?.needsRestart = true
                self.logger.warning("\(error)")
            } catch { report.refused.append(self.reject(name, error)) }
            if let loaded { report.loaded.append(loaded) }
        }
        self.state.withLock { $0 = report }
        for name in self.settings.current.plugins.keys.sorted() where !names.contains("\(name).so") {
            self.logger.warning("the configuration contains settings for a plugin that does not exist: \(name)")
        }
    }

    private func install(
        _ name: String,
        in directory: PluginDirectory,
        replacing old: PluginReport.Loaded?,
        files: [String]
    )
        async throws -> PluginReport.Loaded
    {
        let isProgram = name.hasSuffix(ProgramPlugin.suffix)
        let file = try PluginFile(
            name,
            in: directory,
            largest: isProgram ? ProgramPlugin.largestFile : PluginLoader.largestFile
        )
        let checksum = String(file.checksum, radix: 16)
        if let old, old.checksum == checksum, !isProgram { return old }
        // Leave out the workers of removed plugins, which may still be stopping.
        var owners: [String: String] = [:]
        for worker in await self.engine.report().manifolds where worker.parent == nil && worker.origin != name {
            if worker.origin == "built in" { owners[worker.name] = "this program" }
            if let origin = worker.origin, files.contains(origin) { owners[worker.name] = "plugin \(origin)" }
        }
        let graph =
            try isProgram
            ? Graph([
                ProgramPlugin.manifold(
                    file,
                    in: self.directory,
                    workers: Set(owners.keys + files.compactMap(ProgramPlugin.worker)).sorted()
                )
            ]) : self.load(file, names: owners)
        // An unchanged program was still checked, because the permissions of its files may have changed.
        if let old, old.checksum == checksum { return old }
        do { try await self.engine.update(removing: old?.manifolds ?? [], installing: graph) } catch {
            throw PluginRejection(plugin: name, reason: .notInstalled(error))
        }
        self.logger.notice("plugin \(name) was loaded, with \(graph.names.abbreviated())")
        return PluginReport.Loaded(name: name, manifolds: graph.names, checksum: checksum)
    }

    private func load(_ file: PluginFile, names: [String: String]) throws -> Graph {
        let loader = try self.loader.mapError {
            ConfigurationError("plugin \(file.name) cannot be loaded, because \($0)")
        }.get()
        if !loader.hasLoaded(file.name) {
            self.faults?.update { [version = file.checksum] in $0.setVersion(version, of: file.name) }
        }
        if let reason = self.faults?.current.quarantineReason(of: file.name, plugin: file.name) {
            throw ConfigurationError(
                "plugin \(file.name) was \(reason) outside its workers: replace the file with a corrected one"
            )
        }
        return try loader.load(file, names: names).graph
    }

    private func reject(_ name: String, _ error: any Error) -> PluginReport.Refused {
        self.logger.error("\(error)", metadata: ["event": "plugin-rejected", "plugin": "\(name)"])
        return PluginReport.Refused(name: name, reason: "\(error)")
    }
}

/// The hidden command `plugin-stamp`, which `Scripts/plugin-sdk` calls.
public struct PluginStampCommand: ParsableCommand {
    /// The name and the help.
    public static let configuration = CommandConfiguration(
        commandName: "plugin-stamp",
        abstract: "Print the stamp that Swift plugins for this program must have.",
        shouldDisplay: false
    )

    /// Creates the command.
    public init() {}

    /// Prints the stamp, or throws a `PluginHostError`.
    public func run() throws { print(try PluginHost.current().stamp.text) }
}
