import CoreMetrics
import DependencyEngine
import EngineAgent
import Glibc
import HoldfastLeadership
import HoldfastUtilities
import Logging

/// Decides which programs of a stack start, and when the stack ends. Thread-safe.
struct Stack: FileSetRules {
    private let engine: Engine
    /// The programs that the user has named on the command line. If it is empty, all programs run except those with the
    /// key `manual`.
    private let selection: [String]
    /// The status of the program with the key `ends-stack` that has ended first.
    private let endStatus = Locked<Int32?>(nil)

    init(
        selection: [String] = [],
        shutdown: ShutdownOption? = nil,
        logger: Logger,
        metrics: (any MetricsFactory)? = nil
    ) {
        let configuration = EngineConfiguration().forAgent(shutdown)
        self.engine = Engine(configuration: configuration, logger: logger, metrics: metrics, wording: StackWording())
        self.selection = selection
    }

    /// Reads the files, and installs their programs.
    func load(_ source: PluginSource, settings: LoadedSettings<NoSettings>, state: String? = nil, logger: Logger)
        async throws -> ConfiguredEngine<NoSettings>
    {
        var source = source
        source.rules = self
        source.protectsFile = StackOptions.isService && geteuid() == 0
        var configured = try await ConfiguredEngine(
            self.engine,
            settings: settings,
            stateDirectory: state,
            plugins: source,
            protectsDeclarations: false,
            logger: logger
        ) { _ in Graph.programLeases }
        configured.control.bounceStartsParkedWorker = true
        return configured
    }

    /// The status with which a program with the key `ends-stack` has ended the stack, if one has.
    var statusOfEndingProgram: Int32? { self.endStatus.withLock { $0 } }

    /// Whether the user has selected this program, and its end stops the stack. That also applies to a single job, as
    /// in `run migrate`.
    func awaits(_ entry: ProgramEntry) -> Bool {
        entry.declaration.endsStack && self.selection.contains(entry.name)
            || entry.declaration.job && self.selection == [entry.name]
    }

    func check(_ programs: ProgramSet) throws {
        let byName = Dictionary(programs.entries.map { ($0.name, $0) }) { first, _ in first }
        if let unknown = self.selection.first(where: { byName[$0] == nil }) {
            throw ConfigurationError(
                "the stack has no program \(unknown): use \(byName.keys.sorted().abbreviated(to: 40))"
            )
        }
        for entry in programs.entries {
            guard let first = byName[entry.name], first.path != entry.path else { continue }
            throw ConfigurationError(
                "\(entry.site()): \(entry.name): \(first.site()) declares the same name: rename one of them"
            )
        }
    }

    func remedyForEmptySet(file: String) -> String {
        "the stack has no programs: add a line such as 'web: ./server' to \(file)"
    }

    func manifold(for entry: ProgramEntry, in programs: ProgramSet) throws -> Manifold {
        let selected = programs.inputs(of: self.selection).union(self.selection)
        let startsOnRequest = selected.isEmpty ? entry.declaration.manual : !selected.contains(entry.name)
        var adapted = entry
        if self.awaits(entry) { (adapted.declaration.endsStack, adapted.declaration.schedule) = (true, nil) }
        if startsOnRequest { adapted.declaration = entry.declaration.onRequest }
        var manifold = try programs.manifold(for: adapted) { status in
            Logger.current.notice("\(entry.name) exited with status \(status)", metadata: ["event": "finished"])
            self.endStatus.withLock { $0 = $0 ?? status }
            self.engine.shutdown()
        }
        manifold.startsOnRequest = startsOnRequest
        guard selected.contains(entry.name), !adapted.declaration.endsStack,
            programs.inputs(of: programs.entries.filter(self.awaits).map(\.name)).contains(entry.name)
        else { return manifold }
        let wasManualJob = !exchange(&manifold.isRepeatable, with: true)
        return wasManualJob ? manifold.limitedForAwaitedJob(attempts: 1) : manifold.limitedForAwaitedJob()
    }
}
