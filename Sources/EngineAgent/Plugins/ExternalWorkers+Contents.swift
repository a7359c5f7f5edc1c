import DependencyEngine
import HoldfastUtilities
import HoldfastWire
import ProcessWorkers

extension ExternalWorkers {
    /// The contents of one plugin file, as the agent has read them at its start or at a reload.
    struct Version: Sendable {
        let checksum: UInt64
        var sharedObject: LinkedPlugin?
        var programs: [ProgramEntry] = []
        /// The manifolds of this plugin. Empty until `Contents.declare` is called.
        var graph = Graph()
        var needsRestart = false
    }

    /// The plugins that run after a start or a reload, by the names of their files.
    struct Contents: Sendable {
        let source: PluginSource
        let localRecords: LocalJobRecords
        /// The version of each plugin that was running before this reload.
        var previous: [String: Version] = [:]
        var versions: [String: Version] = [:]
        var refused: [PluginReport.Refused] = []
        /// The shared objects that this agent cannot load.
        var ignored: [PluginReport.Refused] = []
        var warnings: [String] = []
        /// What the programs need but cannot find on this host. Only the command `check` shows this list.
        var missingParts: [String] = []
        /// All programs in the files, including rejected ones.
        var programNames: [String] = []
        /// The programs with the key `essential`, even if their file is rejected.
        var declaredEssential: [String] = []

        var graph: Graph { Self.graph(of: self.versions) }

        var programs: [ProgramEntry] { self.versions.sorted { $0.key < $1.key }.flatMap(\.value.programs) }

        var essentialWorkers: [String] {
            let programs = self.programs
            // If a changed file is rejected, the previous version of its programs keeps running. For these programs,
            // use the previous value of `essential`.
            return Set(self.declaredEssential).subtracting(programs.map(\.name)).sorted()
                + programs.filter(\.declaration.essential).map(\.name).sorted()
        }

        private static func graph(of versions: [String: Version]) -> Graph {
            Graph(joining: versions.sorted { $0.key < $1.key }.map(\.value.graph))
        }

        mutating func reject(_ name: String, _ error: any Error) {
            self.versions[name] = self.previous[name]
            let reason = (error as? PluginRejection).map { "\(self.source.title(of: name)) \($0.problem)" }
            self.refused.append(.init(name: name, reason: reason ?? error.readableText))
            self.refused.sort { $0.name < $1.name }
        }

        /// Declares the workers, and rejects the plugins that conflict with the agent's `own` workers or with each
        /// other.
        mutating func declare(
            beside own: Graph,
            in engine: Engine,
            graph: (LinkedPlugin) throws -> Graph
        ) async throws {
            let hasCluster = own.names.contains(Resource<any ProgramLeases>.programLeases.name)
            if let rules = self.source.rules { return try self.declare(rules, hasCluster: hasCluster, in: engine) }
            for (name, version) in self.versions {
                guard let plugin = version.sharedObject else { continue }
                do { self.versions[name]?.graph = try graph(plugin) } catch {
                    // If a version of the plugin already runs, make the whole reload fail. Rejecting only this plugin
                    // would leave its old workers running with the new settings.
                    guard self.previous[name] == nil else { throw error }
                    self.reject(name, PluginRejection(plugin: name, reason: .entryFailed(error.readableText)))
                }
            }
            // Declare the external programs last, because they can depend on the workers of Swift plugins (`.so`
            // files).
            let others = own.names + self.graph.names + self.programNames
            let programs: ProgramSet = .init(
                self.programs,
                otherWorkers: others,
                hasCluster: hasCluster,
                raftLeadership: self.source.raftLeadership
            )
            self.declare(programs) { entry, set in
                try entry.refuseScheduleInPlugin()
                guard entry.declaration.manual || entry.declaration.endsStack else {
                    return try set.manifold(for: entry)
                }
                throw entry.error(
                    entry.declaration.manual ? .manual : .endsStack,
                    "has no effect in a plugin: remove it"
                )
            }
            let refusedBefore: [String] = self.refused.map(\.name)
            await self.rejectConflicts { versions in
                await engine.runner.problem(reloading: own.adding { Self.graph(of: versions) })
            }
            // As above, a shared object that runs must not keep its old workers with the new settings.
            let new: [PluginReport.Refused] = self.refused.filter { !refusedBefore.contains($0.name) }
            if let running = new.first(where: { self.previous[$0.name]?.sharedObject != nil }) {
                throw ConfigurationError(running.reason)
            }
        }

        private mutating func declare(_ rules: any FileSetRules, hasCluster: Bool, in engine: Engine) throws {
            try self.requireAll()
            guard !self.programs.isEmpty else {
                let file = self.source.path(of: self.source.file ?? ProgramFiles.stackName)
                let problem = rules.remedyForEmptySet(file: file)
                throw ConfigurationError(([problem] + self.warnings).joined(separator: "; "))
            }
            let set = ProgramSet(self.programs, hasCluster: hasCluster)
            try rules.check(set)
            let previous: [ProgramEntry] = self.previous.values.flatMap(\.programs).filter { $0.scheduledJob != nil }
            for (file, version) in self.versions {
                for case (let index, var entry) in version.programs.enumerated() {
                    let old: ScheduledJob? = previous.first { $0.name == entry.name }?.scheduledJob
                    try entry.loadJob(in: set, after: old, local: self.localRecords, engine: engine)
                    self.versions[file]?.programs[index] = entry
                }
            }
            self.declare(set, with: rules.manifold)
            try self.requireAll()
        }

        private mutating func declare(_ set: ProgramSet, with manifold: (ProgramEntry, ProgramSet) throws -> Manifold) {
            for (name, version) in self.versions where version.sharedObject == nil {
                do {
                    self.versions[name]?.graph = Graph(
                        try version.programs.flatMap(\.workers).map { try manifold($0, set) }
                    ).ofPlugin(
                        name
                    )
                } catch { self.reject(name, error) }
            }
            self.missingParts = set.missingParts
        }

        /// Throws an error with one line for each problem, if a file was rejected.
        func requireAll() throws(ConfigurationError) {
            if !self.refused.isEmpty { throw ConfigurationError(self.refused.map(\.reason).joined(separator: "\n")) }
        }

        /// Accepts as many new or changed plugins as possible, and rejects the rest. `problem` checks a set of plugins,
        /// and returns an error if they conflict.
        private mutating func rejectConflicts(_ problem: ([String: Version]) async -> EngineError?) async {
            guard await problem(self.versions) != nil else { return }
            var accepted = self.previous.filter { self.versions[$0.key] != nil }
            var remaining = self.versions
            var errors: [String: EngineError] = [:]
            // Accepting one plugin can resolve the conflict of another, so repeat until a pass accepts no further
            // plugin.
            var previousCount = 0
            while exchange(&previousCount, with: remaining.count) != remaining.count {
                for (name, version) in remaining.sorted(by: { $0.key < $1.key }) {
                    errors[name] = await problem(accepted.merging([name: version]) { $1 })
                    if errors[name] == nil { accepted[name] = remaining.removeValue(forKey: name) }
                }
            }
            for (name, error) in errors {
                self.reject(name, PluginRejection(plugin: name, reason: .notInstalled(error)))
            }
        }
    }
}
