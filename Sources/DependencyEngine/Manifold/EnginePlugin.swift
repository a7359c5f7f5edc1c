/// A library that adds workers to an agent. The agent can link it, or load it as a shared object.
///
/// ```swift
/// public enum Plugin: EnginePlugin {
///     public static func graph(_ settings: Setting<NoSettings>) -> Graph {
///         Manifold("greeter") { Greeter() }
///     }
/// }
/// ```
///
/// In a shared object, the type must be called `Plugin`. `docs/agents/plugins.md` is the guide.
public protocol EnginePlugin: SendableMetatype {
    /// The type of the settings, which are under the key `plugins.NAME` of the agent.
    associatedtype Settings: AgentSettings = NoSettings

    /// Declares the workers. The agent calls this again whenever it checks or reloads its settings, so it should be
    /// quick and have no side effects.
    ///
    /// - Throws: Any error that prevents the plugin from declaring its workers.
    @GraphBuilder static func graph(_ settings: Setting<Settings>) throws -> Graph
}
