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
    /// One version of a plugin.
    private struct Version {
        var report: PluginReport.Loaded
        let graph: Graph
        /// Nil for a shared object.
        var program: ProgramPlugin?

        init(_ file: PluginFile, _ graph: Graph, program: ProgramPlugin? = nil) {
            self.report = .init(name: file.name, manifolds: graph.names, checksum: String(file.checksum, radix: 16))
            self.graph = graph
            self.program = program
        }
    }

    private struct State {
        var installed: [String: Version] = [:]
        var refused: [PluginReport.Refused] = []
        var essentialWorkers: [String] = []
    }

    private let directory: PluginDirectory
    private let engine: Engine
    private let faults: FaultHistory?
    private let logger: Logger
    private let settings: Watched<PluginSettings>
    /// An agent that was not linked for shared objects can still run external programs.
    private let loader: Result<PluginLoader, PluginHostError>
    private let state = Locked(State())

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
        do { _ = try await self.update() } catch { throw ConfigurationError("\(error)") }
    }

    /// The problem and the remedy for each plugin that was rejected at the start or the latest reload.
    public var rejections: [String] { self.state.withLock { $0.refused.map(\.reason) } }

    /// Throws an error with all `rejections`, if there are any.
    public func requireAll() throws(ConfigurationError) {
        if !self.rejections.isEmpty { throw ConfigurationError(self.rejections.joined(separator: "\n")) }
    }

    var report: PluginReport {
        let state = self.state.withLock { $0 }
        var report = PluginReport(directory: self.directory.path)
        report.loaded = state.installed.values.map(\.report).sorted { $0.name < $1.name }
        report.refused = state.refused
        return report
    }

    /// The programs with the key `essential`, including rejected ones.
    var essentialWorkers: [String] { self.state.withLock { $0.essentialWorkers } }

    /// Adds, replaces and removes workers in one step, so that they match the directory. If a changed file is rejected, its workers stay.
    ///
    /// - Returns: the files whose workers were added, replaced or removed.
    @discardableResult
    public func reload() async -> [String] {
        do { return try await self.update() } catch {
            let refused = self.reject(self.directory.path, error)
            self.state.withLock { $0.refused = [refused] }
            return []
        }
    }

    private func update() async throws(PluginDirectoryError) -> [String] {
        let directory = try self.directory.resolved()
        let names = try directory.list(suffixes: [".so", ProgramPlugin.suffix])
        let old = self.state.withLock { $0.installed }
        var new = State(installed: old.filter { names.contains($0.key) })
        let builtIn = await self.engine.report().manifolds.filter { $0.parent == nil && $0.origin == "built in" }
        // Programs come last, because they can need the workers of shared objects.
        for name in names.filter({ $0.hasSuffix(".so") }) + names.filter({ !$0.hasSuffix(".so") }) {
            var owners = Dictionary(builtIn.map { ($0.name, "this program") }) { first, _ in first }
            for (other, version) in new.installed where other != name {
                for worker in version.report.manifolds { owners[worker] = "plugin \(other)" }
            }
            do {
                if let worker = ProgramPlugin.worker(ofFile: name) {
                    let file = try PluginFile(name, in: directory, largest: ProgramPlugin.largestFile)
                    if ProgramPlugin.isEssential(file) { new.essentialWorkers.append(worker) }
                    let program = try ProgramPlugin.read(
                        file,
                        in: self.directory,
                        workers: Set(owners.keys + names.compactMap(ProgramPlugin.worker))
                    )
                    new.installed[name] = Version(
                        file,
                        Graph([program.manifold(worker).origin(name).quarantinable()]),
                        program: program
                    )
                } else {
                    new.installed[name]?.report.needsRestart = false
                    new.installed[name] = try self.sharedObject(
                        PluginFile(name, in: directory),
                        replacing: new.installed[name],
                        owners: owners
                    )
                }
            } catch { new.refused.append(self.reject(name, error)) }
        }
        let changed = await self.install(&new, replacing: old)
        // A version that stays installed also keeps its value of `essential`.
        new.essentialWorkers.removeAll { new.installed[$0 + ProgramPlugin.suffix] != nil }
        new.essentialWorkers += new.installed.values.filter { $0.program?.essential == true }.flatMap(\.graph.names)
            .sorted()
        self.state.withLock { $0 = new }
        for name in (try? directory.list(suffixes: [".json"])) ?? [] where !names.contains(name) {
            guard let file = try? PluginFile(name, in: directory, largest: ProgramPlugin.largestFile),
                ProgramPlugin.hasCommand(file)
            else { continue }
            self.logger.warning("ignoring \(name): to run its command, let its name end with \(ProgramPlugin.suffix)")
        }
        for name in self.settings.current.plugins.keys.sorted() where !names.contains("\(name).so") {
            self.logger.warning("the configuration contains settings for a plugin that does not exist: \(name)")
        }
        return changed
    }

    /// Changes the engine's graph, and returns the changed plugins. If the engine rejects a plugin, restores its old version in `new`.
    private func install(_ new: inout State, replacing old: [String: Version]) async -> [String] {
        var changes = old.mapValues { GraphChange(removing: $0.graph.names) }
        for (name, version) in new.installed {
            let isUnchanged = old[name].map { $0.program?.behaviour == version.program?.behaviour } ?? false
            changes[name] =
                isUnchanged
                ? nil : GraphChange(removing: old[name]?.graph.names ?? [], installing: version.graph.manifolds)
        }
        let errors = await self.engine.applyValid(changes)
        for name in changes.keys.sorted() {
            if let error = errors[name] {
                new.installed[name] = old[name]
                new.refused.append(self.reject(name, PluginRejection(plugin: name, reason: .notInstalled(error))))
            } else if let version = new.installed[name] {
                self.logger.notice("plugin \(name) was loaded, with \(version.graph.names.abbreviated())")
            } else {
                self.logger.notice("plugin \(name) was removed")
            }
        }
        return changes.keys.filter { errors[$0] == nil }.sorted()
    }

    /// Returns the old version if there is one, because Swift code cannot be unloaded.
    private func sharedObject(_ file: PluginFile, replacing old: Version?, owners: [String: String]) throws -> Version {
        if let old, old.report.checksum == String(file.checksum, radix: 16) { return old }
        do {
            return Version(file, try self.load(file, names: owners))
        } catch let error as PluginRejection where error.reason == .needsRestart {
            guard var old else { throw error }
            self.logger.warning("\(error)")
            old.report.needsRestart = true
            return old
        }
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
