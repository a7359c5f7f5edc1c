package import DependencyEngine
import Glibc
import HoldfastCCrash
import HoldfastCommandLine
import HoldfastUtilities
import HoldfastWire
import Logging
import ProcessWorkers

/// Loads the Swift code of plugins from `.so` files. Only `holdfastd` can do that, because it exports the symbols that
/// plugins link against.
package protocol SharedObjectLoader: Sendable {
    /// Returns the main type of a plugin. Throws a `PluginRejection` if another version of the plugin is already
    /// loaded.
    func load(_ file: PluginFile, faults: FaultHistory?) throws -> any EnginePlugin.Type
}

/// Reads a stack, or the plugins of a directory: external programs (see `ProgramFiles`), and shared objects (`NAME.so`)
/// if it has a loader.
///
/// A reload calls `read`, `Contents.declare` and `commit`, in this order and from one task. The properties are
/// thread-safe.
package struct ExternalWorkers: Sendable {
    private let source: PluginSource
    /// Whether to reject program files that other users can change, even if the agent does not run as root.
    private let protectsDeclarations: Bool
    private let faults: FaultHistory?
    private let localRecords: LocalJobRecords
    private let logger: Logger
    private let loader: (any SharedObjectLoader)?
    /// Nil until the first call of `commit`.
    private let installed = Locked<Contents?>(nil)

    init(
        source: PluginSource,
        protectsDeclarations: Bool,
        loader: (any SharedObjectLoader)?,
        faults: FaultHistory?,
        stateDirectory: String? = nil,
        logger: Logger
    ) {
        holdfast_attribute_crashes(nil)
        (self.source, self.protectsDeclarations) = (source, protectsDeclarations)
        (self.loader, self.faults, self.logger) = (loader, faults, logger)
        self.localRecords = LocalJobRecords(directory: stateDirectory)
    }

    var current: Contents {
        self.installed.withLock { $0 } ?? Contents(source: self.source, localRecords: self.localRecords)
    }

    /// The problem and the remedy for each plugin that was rejected at the start or the latest reload.
    package var rejections: [String] { self.current.refused.map(\.reason.asOneLine) }

    /// The rejections, and a line for each shared object whose new version needs a restart.
    var unappliedChanges: [String] {
        let replaced: [String] = self.current.versions.filter(\.value.needsRestart).keys.sorted()
        return self.rejections + replaced.map { PluginRejection(plugin: $0, reason: .needsRestart).description }
    }

    var warnings: [String] { self.current.warnings + self.current.missingParts }

    /// Throws an error with all `rejections`, if there are any.
    package func requireAll() throws(ConfigurationError) {
        try self.current.requireAll()
    }

    package var programs: [ProgramEntry] { self.current.programs }

    /// The programs with the key `schedule`, by name.
    var scheduledJobs: [String: ScheduledJob] { self.programs.reduce(into: [:]) { $0[$1.name] = $1.scheduledJob } }

    /// The programs with the key `essential`, including rejected ones.
    package var essentialWorkers: [String] { self.current.essentialWorkers }

    /// The files that declare programs, and are new or have changed since they were loaded. Blocks to read them again.
    var editedFiles: [String] {
        guard let (directory, names) = try? self.list() else { return [] }
        let (current, loaded) = (names.filter { !self.isSharedObject($0) }, self.current.versions)
        return Set(current + loaded.keys.filter { !self.isSharedObject($0) }).sorted().filter {
            (try? self.programFile($0, in: directory))?.checksum != loaded[$0]?.checksum
        }
    }

    /// Checks the variables of the programs among these workers, and returns their warnings. Blocks.
    func checkVariables(of workers: Set<String>) throws -> [String] {
        let affected = self.programs.filter { $0.variables.keys.contains(where: workers.contains) }.flatMap(\.workers)
        return Set(try affected.filter { workers.contains($0.workerName) }.flatMap { try $0.checkVariables() }).sorted()
    }

    /// Reads all files, and decodes the settings of the shared objects. If a changed file is rejected, its previous
    /// version stays.
    ///
    /// Throws if the directory cannot be used at the start, or if the settings of a running plugin have become invalid.
    func read<Settings>(addingTo settings: inout LoadedSettings<Settings>) throws -> Contents {
        var contents = Contents(source: self.source, localRecords: self.localRecords, previous: self.current.versions)
        do { try self.readFiles(into: &contents) } catch {
            guard self.source.rules == nil, self.installed.withLock({ $0 != nil }) else { throw error }
            contents.versions = contents.previous
            contents.reject(self.source.directory, error)
        }
        for (name, version) in contents.versions.sorted(by: { $0.key < $1.key }) {
            guard let plugin = version.sharedObject else { continue }
            do { try settings.addPlugin(plugin) } catch {
                guard contents.previous[name] == nil else { throw error }
                contents.reject(name, ConfigurationError("plugin \(name) cannot be used: \(error.readableText)"))
            }
        }
        for name in settings.unknownPlugins
        where !contents.refused.contains(where: { $0.name == "\(name.prefix { $0 != "/" }).so" }) {
            contents.warnings.append(
                "the configuration contains settings for a Swift plugin that does not exist: \(name); \(settings.listOfPlugins)"
            )
        }
        return contents
    }

    /// Whether to reject program files that other users can change. For `.so` files, this check always applies.
    private var isProtected: Bool {
        self.source.file == nil ? self.protectsDeclarations || geteuid() == 0 : self.source.protectsFile
    }

    private func isSharedObject(_ name: String) -> Bool { self.loader != nil && name.hasSuffix(".so") }

    private func list() throws -> (directory: PluginDirectory, names: [String]) {
        let directory = try PluginDirectory(path: self.source.directory).resolved(isProtected: self.isProtected)
        let suffixes = (self.loader == nil ? [] : [".so"]) + [ProgramFiles.stackName]
        return (directory, try self.source.file.map { [$0] } ?? directory.list(suffixes: suffixes))
    }

    private func programFile(_ name: String, in directory: PluginDirectory) throws -> PluginFile {
        try PluginFile(name, in: directory, largest: ProgramFiles.largestSize, isProtected: self.isProtected)
    }

    private func readFiles(into contents: inout Contents) throws {
        let (directory, names) = try self.list()
        let variables = Dictionary(self.programs.flatMap(\.variables)) { first, _ in first }
        var envFiles: [String: EnvFile] = [:]
        let ports: [(String, Int, Duration)] = self.programs.flatMap(\.workers).compactMap { worker in
            worker.probedPort.map { (worker.workerName, $0, worker.declaration.stopTimeout) }
        }
        for name in names {
            do {
                if let loader = self.loader, name.hasSuffix(".so") {
                    contents.versions[name] = try self.sharedObject(
                        PluginFile(name, in: directory),
                        loader: loader,
                        replacing: contents.previous[name]
                    )
                    continue
                }
                let file = try self.programFile(name, in: directory)
                let outline = ProgramFiles.outline(file.bytes)
                contents.programNames += outline.map(\.name)
                contents.declaredEssential += outline.filter(\.isEssential).map(\.name)
                var programs = try ProgramFiles.read(file.bytes, path: file.path, directory: self.source.directory)
                for index in programs.indices {
                    programs[index].formerPorts = ports
                    try programs[index].loadVariables(
                        after: variables,
                        areProtected: self.isProtected,
                        files: &envFiles
                    )
                }
                // Programs often share a file of variables, and so its warnings.
                for warning in ProgramFiles.likelyMistakes(in: programs) where !contents.warnings.contains(warning) {
                    contents.warnings.append(warning)
                }
                contents.versions[name] = Version(checksum: file.checksum, programs: programs)
            } catch { contents.reject(name, error) }
        }
        let others = self.source.file == nil ? try? directory.list(suffixes: [".yaml", ".yml"]) : nil
        contents.warnings += ProgramFiles.warnings(aboutIgnored: others ?? [])
        if self.loader == nil, self.source.rules == nil {
            contents.ignored = ((try? directory.list()) ?? []).map {
                .init(name: $0, reason: "only holdfastd loads shared objects: link this plugin into the agent instead")
            }
            contents.warnings += contents.ignored.map { "ignoring \($0.name), because \($0.reason)" }
        }
        contents.warnings += self.source.ignored.map {
            "ignoring \($0), because there is also \(self.source.path): remove one of them"
        }
    }

    /// Records and logs that the engine now runs these plugins.
    func commit(_ contents: Contents) {
        self.installed.withLock { $0 = contents }
        for warning in contents.warnings { self.logger.warning("\(warning)") }
        for refused in contents.refused {
            self.logger.error(
                "\(refused.reason.asOneLine)",
                metadata: ["event": "plugin-rejected", "plugin": "\(refused.name)"]
            )
        }
        for name in Set(contents.versions.keys).union(contents.previous.keys).sorted()
        where contents.versions[name]?.checksum != contents.previous[name]?.checksum {
            let change = contents.versions[name].map { "loaded, with \($0.graph.names.abbreviated())" } ?? "removed"
            self.logger.notice("\(self.source.title(of: name)) was \(change)")
        }
    }

    /// Loads a shared object. If a version of it is already loaded, returns that version, because Swift code cannot be
    /// unloaded.
    private func sharedObject(_ file: PluginFile, loader: any SharedObjectLoader, replacing old: Version?) throws
        -> Version
    {
        if var old, old.checksum == file.checksum {
            old.needsRestart = false
            return old
        }
        do {
            var plugin = LinkedPlugin(
                String(file.name.dropLast(".so".count)),
                try loader.load(file, faults: self.faults)
            )
            plugin.file = file.name
            return Version(checksum: file.checksum, sharedObject: plugin)
        } catch let error as PluginRejection where error.reason == .needsRestart {
            guard var old else { throw error }
            self.logger.warning("\(error.readableText)")
            old.needsRestart = true
            return old
        }
    }
}

extension String {
    /// Joins the lines of this text with semicolons, so that a list of problems fits into one log line or status.
    var asOneLine: String { self.replacing("\n", with: "; ") }
}
