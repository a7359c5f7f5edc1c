import CoreMetrics
import DependencyEngine
import EngineAgent
import Glibc
import HoldfastExternalPrograms
import HoldfastLeadership
import HoldfastUtilities
import HoldfastWire
import Logging

/// Turns the files of a stack into the graph of an engine, at the start and at each reload. If one declaration is
/// invalid, all of them are rejected. Thread-safe.
final class Stack: Sendable {
    private struct Contents {
        var files: [StackFile] = []
        var warnings: [String] = []
        /// What the programs need but cannot find on this host.
        var missingParts: [String] = []
    }

    private let source: StackSource
    /// The programs that the user has named on the command line. If it is empty, all programs run except those with the
    /// key `manual`.
    private let selection: [String]
    /// What `graph` has read last. The engine may have rejected it.
    private let declared = Locked(Contents())
    /// What the engine runs.
    private let installed = Locked(Contents())
    /// The status of the program with the key `ends-stack` that has ended first.
    private let endStatus = Locked<Int32?>(nil)

    init(_ source: StackSource, selection: [String] = []) { (self.source, self.selection) = (source, selection) }

    /// Creates an engine, and installs the programs. Call `commit` before the engine runs.
    func makeEngine(
        _ settings: LoadedSettings<NoSettings>,
        state: String? = nil,
        logger: Logger,
        metrics: (any MetricsFactory)? = nil
    ) async throws -> ConfiguredEngine<NoSettings> {
        var configuration = EngineConfiguration().forAgent
        // After a failure, the recorded output of a probe would be mistaken for output of the program itself.
        configuration.recordsRecentLines = false
        let engine = Engine(configuration: configuration, logger: logger, metrics: metrics, wording: StackWording())
        var configured = try await ConfiguredEngine(
            engine,
            settings: settings,
            stateDirectory: state,
            pluginDirectory: nil,
            logger: logger
        ) { _ in
            try self.graph(for: engine)
        }
        configured.control.bounceStartsParkedWorker = true
        configured.control.declarationFiles = { self.report }
        return configured
    }

    /// Records and logs that the engine now runs the files that were read last.
    func commit(logger: Logger) {
        let new = self.declared.withLock { $0 }
        let old = self.installed.withLock { exchange(&$0, with: new) }
        for warning in new.warnings { logger.warning("\(warning)") }
        for file in new.files where !old.files.contains(where: { $0.name == file.name && $0.checksum == file.checksum })
        {
            logger.notice(
                "\(self.source.path(of: file.name)) was loaded, with \(file.programs.map(\.name).abbreviated())"
            )
        }
        for file in old.files where !new.files.contains(where: { $0.name == file.name }) {
            logger.notice("\(self.source.path(of: file.name)) was removed")
        }
    }

    /// The warnings of the command `check`.
    var warnings: [String] { self.declared.withLock { $0.warnings + $0.missingParts } }

    private var programs: [ProgramEntry] { self.installed.withLock { $0.files.flatMap(\.programs) } }

    var essentialPrograms: [String] { self.programs.filter(\.declaration.essential).map(\.name).sorted() }

    /// The status with which a program with the key `ends-stack` has ended the stack, if one has.
    var statusOfEndingProgram: Int32? { self.endStatus.withLock { $0 } }

    /// Whether the user has selected a program whose end stops the stack, such as a test run.
    var awaitsProgram: Bool { self.programs.contains { $0.declaration.endsStack && self.selection.contains($0.name) } }

    /// Lists the files. `needsRestart` says that a file is new or has changed, so this blocks to read them again.
    private var report: PluginReport {
        var report = PluginReport(directory: self.source.directory)
        let files = self.installed.withLock { $0.files }
        let current = self.source.checksums()
        report.loaded = files.map { file in
            .init(
                name: file.name,
                manifolds: file.programs.map(\.name),
                checksum: String(file.checksum, radix: 16),
                needsRestart: current[file.name] != file.checksum
            )
        }
        let added = Set(current.keys).subtracting(files.map(\.name)).sorted()
        report.loaded += added.map { .init(name: $0, manifolds: [], checksum: "", needsRestart: true) }
        return report
    }

    // MARK: The graph

    private func graph(for engine: Engine) throws -> Graph {
        let read = try self.source.read()
        var files = read.files
        // If the user has selected a single job, as in `run migrate`, the agent exits when that job ends.
        for (index, file) in files.enumerated() {
            guard let job = file.programs.firstIndex(where: { $0.declaration.job && self.selection == [$0.name] })
            else { continue }
            files[index].programs[job].declaration.endsStack = true
        }
        let entries = files.flatMap(\.programs)
        if let unknown = self.selection.first(where: { !entries.map(\.name).contains($0) }) {
            throw ConfigurationError(
                "the stack has no program \(unknown): use \(entries.map(\.name).sorted().abbreviated(to: 40))"
            )
        }
        for entry in entries {
            guard let first = entries.first(where: { $0.name == entry.name }), first.path != entry.path else {
                continue
            }
            throw ConfigurationError(
                "\(entry.site()): \(entry.name): \(first.site()) declares the same name: rename one of them"
            )
        }
        let cluster = Graph.programLeases
        let set = ProgramSet(entries, hasCluster: !cluster.names.isEmpty)
        let selected = set.inputs(of: self.selection).union(self.selection)
        let ending = entries.filter { $0.declaration.endsStack && self.selection.contains($0.name) }
        let awaited = set.inputs(of: ending.map(\.name))
        var (graphs, problems) = ([cluster], [String]())
        for file in files {
            do {
                let manifolds = try file.programs.map { entry in
                    try self.manifold(
                        for: entry,
                        in: set,
                        startsOnRequest: selected.isEmpty ? entry.declaration.manual : !selected.contains(entry.name),
                        isAwaited: awaited.contains(entry.name),
                        engine: engine
                    )
                }
                graphs.append(Graph(manifolds).ofPlugin(file.name))
            } catch { problems.append("\(error)") }
        }
        guard problems.isEmpty else { throw ConfigurationError(problems.joined(separator: "\n")) }
        programConsole.withLock { $0 }?.align(entries.map(\.name))
        let contents = Contents(files: files, warnings: read.warnings, missingParts: set.missingParts)
        self.declared.withLock { $0 = contents }
        return Graph(joining: graphs)
    }

    /// - Parameter isAwaited: whether a selected program with `ends-stack` needs this program, as in `run tests`.
    private func manifold(
        for entry: ProgramEntry,
        in set: ProgramSet,
        startsOnRequest: Bool,
        isAwaited: Bool,
        engine: Engine
    )
        throws -> Manifold
    {
        var adapted = entry
        if startsOnRequest { adapted.declaration = entry.declaration.onRequest }
        var manifold = try set.manifold(for: adapted) { [weak engine] status in
            Logger.current.notice("\(entry.name) ended with status \(status)", metadata: ["event": "finished"])
            self.endStatus.withLock { $0 = $0 ?? status }
            engine?.shutdown()
        }
        manifold.startsOnRequest = startsOnRequest
        guard isAwaited, !entry.declaration.endsStack else { return manifold }
        // Without a limit, `run tests` would wait forever for a migration that always fails.
        let attempts = exchange(&manifold.isManualJob, with: false) ? 1 : 3
        return manifold.restart(RestartPolicy(budget: attempts, exhausted: .endEngine(code: 1)))
    }
}
