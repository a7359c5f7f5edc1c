import HoldfastUtilities

/// Installs a graph that depends on settings, and updates its workers when the settings change, as an agent's reload
/// does. Use it in tests, and in programs that are not agents.
///
/// Thread-safe, but call `reload` from only one task at a time. An engine can have one such graph.
public struct ReloadableGraph<Settings: Equatable & Sendable>: Sendable {
    private let engine: Engine
    private let graph: @Sendable (Setting<Settings>) throws -> Graph
    private let latest: Locked<Settings>

    /// Installs the graph for the first settings.
    ///
    /// - Throws: The error of the closure `graph`, or `EngineError` if the engine rejects the graph.
    public init(_ settings: Settings, in engine: Engine, graph: @escaping @Sendable (Setting<Settings>) throws -> Graph)
        async throws
    {
        (self.engine, self.graph, self.latest) = (engine, graph, Locked(settings))
        try await self.reload(settings)
    }

    /// Adds, removes and restarts workers, so that they match the graph for these settings. Does not wait for them.
    ///
    /// - Throws: The error of the closure `graph`, or `EngineError` if the engine rejects the graph. The workers then
    ///   stay as they are.
    @discardableResult
    public func reload(_ settings: Settings) async throws -> GraphChanges {
        let graph = try Setting.declare(settings, latest: { [latest] in latest.withLock { $0 } }, graph: self.graph)
        return try await self.engine.runner.reload(graph) { self.latest.withLock { $0 = settings } }
    }
}
