import ArgumentParser
public import DependencyEngine

/// A program that runs a graph of workers as a service, with the commands `run`, `check`, `unit`, `catalog`, `logs` and `engine`.
///
/// Mark the type with `@main`. The agent bootstraps swift-log and swift-metrics, so do not do that yourself. `docs/agents/agents.md` is the guide.
public protocol Agent: SendableMetatype {
    /// The type of the settings.
    associatedtype Settings: AgentSettings = NoSettings

    /// The name in the journal, and of the unit and its directories.
    static var name: String { get }
    /// The text for `--version` and the log.
    static var version: String { get }
    /// The workers that must be ready before the agent is ready and healthy. Nil means all except nested and quarantinable ones.
    static var essentialWorkers: [String]? { get }
    /// The time limits of the engine.
    static var engineConfiguration: EngineConfiguration { get }

    /// Declares the workers. Each reload calls this again, and compares the result.
    @GraphBuilder static func graph(_ settings: Setting<Settings>) throws -> Graph
}

extension Agent {
    /// The name of the type in lower case.
    public static var name: String { "\(Self.self)".lowercased() }
    /// `0.0.0`.
    public static var version: String { "0.0.0" }
    /// Nil.
    public static var essentialWorkers: [String]? { nil }
    /// The default configuration.
    public static var engineConfiguration: EngineConfiguration { EngineConfiguration() }

    /// Runs the command in the program's arguments.
    @MainActor public static func main() async {
        AgentProcess.silenceDispatch()
        await AgentCommand<Self>.main(nil)
    }
}
