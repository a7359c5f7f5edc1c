import ArgumentParser
public import CoreMetrics
public import DependencyEngine
import HoldfastCommandLine
public import Logging

/// A program that runs a graph of workers as a service, with the commands `run`, `check`, `unit`, `catalog`, `logs` and
/// `engine`.
///
/// Mark the type with `@main`. The agent bootstraps swift-log and swift-metrics, so do not do that yourself. To use
/// other backends, implement `logHandler(label:standard:)` or `metricsFactory(standard:)`. `docs/agents/agents.md` is
/// the guide.
public protocol Agent: SendableMetatype {
    /// The type of the settings.
    associatedtype Settings: AgentSettings = NoSettings

    /// The agent's name. It is used in the journal, and for the systemd unit and its directories.
    static var name: String { get }
    /// The text for `--version` and the log.
    static var version: String { get }
    /// The workers that must be ready before the agent is ready and healthy. Nil means all workers, except those with a
    /// prefix in their name (`PREFIX/NAME`) and those marked with `quarantinable()` or `outermost()`. If that leaves
    /// none, all workers determine the health. With an empty list, no worker does.
    static var essentialWorkers: [String]? { get }
    /// The plugins that are part of this program.
    static var plugins: [LinkedPlugin] { get }
    /// The directory with the files that declare external programs. The option `--plugins` overrides it.
    static var pluginDirectory: String? { get }
    /// The time limits of the engine.
    static var engineConfiguration: EngineConfiguration { get }
    /// Adds metadata to all log lines, such as the id of the current trace.
    static var metadataProvider: Logger.MetadataProvider { get }

    /// Returns the handler for a new logger. `standard` writes to the journal or to standard error.
    ///
    /// Called on any thread. The agent applies `log-level`, hides secrets, and puts all metadata into each event before
    /// the handler receives it.
    static func logHandler(label: String, standard: any LogHandler) -> any LogHandler

    /// Returns the factory for the metrics of the engine and of your code. `standard` serves them under `/metrics`.
    ///
    /// Called once, before `graph`.
    ///
    /// - Throws: Any error that prevents the creation of the factory. The agent then ends.
    static func metricsFactory(standard: any MetricsFactory) throws -> any MetricsFactory

    /// Declares the workers. The agent calls this again whenever it reloads its settings, and compares the new graph
    /// with the previous one.
    ///
    /// - Throws: Any error that prevents the declaration of the workers. The start or the reload of the agent then
    ///   fails.
    @GraphBuilder static func graph(_ settings: Setting<Settings>) throws -> Graph
}

extension Agent {
    /// The name of the type in lower case.
    public static var name: String { "\(Self.self)".lowercased() }
    /// The default is `0.0.0`.
    public static var version: String { "0.0.0" }
    /// The default is nil.
    public static var essentialWorkers: [String]? { nil }
    /// By default, the agent has no plugin directory.
    public static var pluginDirectory: String? { nil }
    /// By default, the agent has no linked plugins.
    public static var plugins: [LinkedPlugin] { [] }
    /// The default configuration.
    public static var engineConfiguration: EngineConfiguration { EngineConfiguration() }
    /// By default, no metadata is added.
    public static var metadataProvider: Logger.MetadataProvider { Logger.MetadataProvider { [:] } }
    /// Returns `standard`.
    public static func logHandler(label: String, standard: any LogHandler) -> any LogHandler { standard }
    /// Returns `standard`.
    public static func metricsFactory(standard: any MetricsFactory) -> any MetricsFactory { standard }

    /// Parses the command line, and runs the selected command.
    @MainActor public static func main() async {
        AgentProcess.silenceDispatch()
        AgentCommand<Self>.exitIfSubcommandIsUnknown()
        await AgentCommand<Self>.main(nil)
    }
}

/// A plugin that is compiled into an agent. The agent quarantines any of its workers that repeatedly crash the process.
/// Reports name the plugin as the origin of these workers.
public struct LinkedPlugin: Sendable {
    let name: String
    let type: any EnginePlugin.Type
    let inputs: [InputEdge]
    /// The file of a shared object.
    var file: String?

    var origin: String { self.file ?? self.name }

    /// Gives a plugin the name that reports show as the origin of its workers. Its settings are under the key
    /// `plugins.NAME`, where an operator can also turn it off, or run it several times.
    ///
    /// Each worker of the plugin also needs the inputs in `needs:`, as with `Graph.needing(_:)`.
    public init<each I: Input>(_ name: String, _ type: any EnginePlugin.Type, needs input: repeat each I) {
        (self.name, self.type, self.inputs) = (name, type, Manifold.edges(repeat each input))
    }
}
