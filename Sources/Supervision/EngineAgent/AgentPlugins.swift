package import ArgumentParser
package import DependencyEngine
import EnginePlugins
import FoundationEssentials
import Glibc
import HoldfastAPIMessages
import HoldfastCCrash
import HoldfastJSON
import HoldfastUtilities
import Logging

/// Reads the plugins of a directory: shared objects (`NAME.so`) and external programs (see `ProgramFiles`).
///
/// A reload calls `read`, `Contents.declare` and `commit`, in this order and from one task. The properties are thread-safe.
package struct AgentPlugins: Sendable {
    private let directory: PluginDirectory
    let stack: Stack?
    /// Whether other users must not be able to change the declarations of programs, even if the agent is not root.
    private let protectsDeclarations: Bool
    private let faults: FaultHistory?
    private let logger: Logger
    /// An agent that was not linked for shared objects can still run external programs.
    private let loader: Result<PluginLoader, PluginHostError>
    /// Nil until the first call of `commit`.
    private let installed = Locked<Contents?>(nil)

    init(directory: String, stack: Stack?, protectsDeclarations: Bool, faults: FaultHistory?, logger: Logger) {
        holdfast_attribute_crashes(nil)
        self.directory = PluginDirectory(
            path: directory.hasPrefix("/") ? directory : "\(FileManager.default.currentDirectoryPath)/\(directory)"
        )
        (self.stack, self.protectsDeclarations) = (stack, protectsDeclarations)
        (self.faults, self.logger) = (faults, logger)
        self.loader = Result(catching: PluginHost.current).map { PluginLoader(host: $0, logger: logger) }
    }

    private var current: Contents { self.installed.withLock { $0 } ?? Contents() }

    /// The problem and the remedy for each plugin that was rejected at the start or the latest reload.
    package var rejections: [String] { self.current.refused.map(\.reason) }

    var warnings: [String] { self.current.warnings + self.current.missingParts }

    /// The status for the agent's exit, if a program with `ends-stack` determines it.
    var exitStatus: Int32? {
        // Tests that were interrupted have not passed.
        let wasInterrupted = self.current.versions.values.flatMap(\.programs).contains {
            $0.declaration.endsStack && self.stack?.selection.contains($0.name) == true
        }
        return self.stack?.exitStatus.withLock { $0 } ?? (wasInterrupted ? EXIT_FAILURE : nil)
    }

    /// Throws an error with all `rejections`, if there are any.
    package func requireAll() throws(ConfigurationError) {
        if !self.rejections.isEmpty { throw ConfigurationError(self.rejections.joined(separator: "\n")) }
    }

    var report: PluginReport {
        let current = self.current
        var report = PluginReport(directory: self.directory.path)
        report.loaded = current.versions.sorted { $0.key < $1.key }.map { name, version in
            var loaded = PluginReport.Loaded(
                name: name,
                manifolds: version.graph.names,
                checksum: String(version.checksum, radix: 16)
            )
            loaded.needsRestart = version.needsRestart
            return loaded
        }
        report.refused = current.refused
        return report
    }

    /// The programs with the key `essential`, including rejected ones.
    var essentialWorkers: [String] { self.current.essentialWorkers }

    /// Reads all files, and decodes the settings of the shared objects. If a changed file is rejected, its previous version stays.
    ///
    /// Throws if the directory cannot be used at the start, or if the settings of a running plugin have become invalid.
    func read<Settings>(addingTo settings: inout LoadedSettings<Settings>) throws -> Contents {
        var contents = Contents(stack: self.stack, previous: self.current.versions)
        do { try self.readFiles(into: &contents) } catch {
            guard self.installed.withLock({ $0 != nil }) else { throw error }
            contents.versions = contents.previous
            contents.reject(self.directory.path, error)
        }
        for (name, version) in contents.versions.sorted(by: { $0.key < $1.key }) {
            guard let plugin = version.sharedObject else { continue }
            do { try settings.addPlugin(plugin.name, plugin.type) } catch {
                guard contents.previous[name] == nil else { throw error }
                contents.reject(name, ConfigurationError("plugin \(name) cannot be used: \(error)"))
            }
        }
        for name in settings.unknownPlugins where !contents.refused.contains(where: { $0.name == "\(name).so" }) {
            contents.warnings.append("the configuration contains settings for a plugin that does not exist: \(name)")
        }
        return contents
    }

    private func readFiles(into contents: inout Contents) throws {
        // Shared objects are always protected.
        let isProtected = self.stack?.file == nil && (self.protectsDeclarations || geteuid() == 0)
        let directory = try self.directory.resolved(isProtected: isProtected)
        func read(_ name: String) throws -> PluginFile {
            try PluginFile(name, in: directory, largest: ProgramFiles.largestSize(of: name), isProtected: isProtected)
        }
        let names = try self.stack?.file.map { [$0] } ?? directory.list(suffixes: [".so"] + ProgramFiles.suffixes)
        for name in names {
            do {
                if name.hasSuffix(".so"), self.stack?.file == nil {
                    contents.versions[name] = try self.sharedObject(
                        PluginFile(name, in: directory),
                        replacing: contents.previous[name]
                    )
                    continue
                }
                let file = try read(name)
                if let worker = ProgramFiles.worker(ofFile: name) {
                    contents.programNames.append(worker)
                    if ProgramFiles.value(of: .essential, in: file)?.bool == true {
                        contents.declaredEssential.append(worker)
                    }
                }
                var programs = try ProgramFiles.read(file.bytes, path: file.path, directory: self.directory.path)
                // `run migrate` has nothing left to do after that job.
                if let index = programs.firstIndex(where: { $0.declaration.job && self.stack?.selection == [$0.name] })
                {
                    programs[index].declaration.endsStack = true
                }
                contents.warnings += ProgramFiles.likelyMistakes(in: programs)
                contents.programNames += programs.map(\.name)
                contents.versions[name] = Version(checksum: file.checksum, programs: programs)
            } catch { contents.reject(name, error) }
        }
        for name in (try? directory.list(suffixes: [".json", ".yaml", ".yml"])) ?? []
        where !names.contains(name) && self.stack?.file == nil {
            let isJSON = name.hasSuffix(".json")
            guard isJSON ? (try? ProgramFiles.value(of: .command, in: read(name))) != nil : name.contains("holdfast")
            else { continue }
            contents.warnings.append(
                "ignoring \(name): to run its command, let its name end with \(isJSON ? ProgramFiles.jsonSuffix : ProgramFiles.stackName)"
            )
        }
        guard self.stack != nil, contents.refused.isEmpty,
            contents.versions.values.allSatisfy({ $0.programs.isEmpty && $0.sharedObject == nil })
        else { return }
        let problem =
            "the stack has no programs: add a line such as 'web: ./server' to \(directory.path)/\(self.stack?.file ?? ProgramFiles.stackName)"
        throw ConfigurationError(([problem] + contents.warnings).joined(separator: "; "))
    }

    /// Records and logs that the engine now runs these plugins.
    func commit(_ contents: Contents) {
        self.installed.withLock { $0 = contents }
        for warning in contents.warnings { self.logger.warning("\(warning)") }
        for refused in contents.refused {
            self.logger.error("\(refused.reason)", metadata: ["event": "plugin-rejected", "plugin": "\(refused.name)"])
        }
        for name in Set(contents.versions.keys).union(contents.previous.keys).sorted()
        where contents.versions[name]?.checksum != contents.previous[name]?.checksum {
            let change = contents.versions[name].map { "loaded, with \($0.graph.names.abbreviated())" } ?? "removed"
            self.logger.notice("\(self.stack?.file == nil ? "plugin " : "")\(name) was \(change)")
        }
    }

    /// Returns the old version if there is one, because Swift code cannot be unloaded.
    private func sharedObject(_ file: PluginFile, replacing old: Version?) throws -> Version {
        if var old, old.checksum == file.checksum {
            old.needsRestart = false
            return old
        }
        do {
            let plugin = LinkedPlugin(String(file.name.dropLast(".so".count)), try self.load(file))
            return Version(checksum: file.checksum, sharedObject: plugin)
        } catch let error as PluginRejection where error.reason == .needsRestart {
            guard var old else { throw error }
            self.logger.warning("\(error)")
            old.needsRestart = true
            return old
        }
    }

    private func load(_ file: PluginFile) throws -> any EnginePlugin.Type {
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
        return try loader.load(file)
    }
}

/// The hidden command `plugin-stamp`, which `Scripts/plugin-sdk` calls.
package struct PluginStampCommand: ParsableCommand {
    /// The name and the help.
    package static let configuration = CommandConfiguration(
        commandName: "plugin-stamp",
        abstract: "Print the stamp that Swift plugins for this program must have.",
        shouldDisplay: false
    )

    /// Creates the command.
    package init() {}

    /// Prints the stamp, or throws a `PluginHostError`.
    package func run() throws { print(try PluginHost.current().stamp.text) }
}
