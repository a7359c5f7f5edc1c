import HoldfastUtilities

/// Installs a graph that depends on settings, and updates its workers when the settings change, as an agent's reload
/// does. Use it in tests, and in programs that are not agents.
///
/// Thread-safe, but call `reload` from only one task at a time.
///
/// The graph belongs to the whole engine, so an engine can have only one, and an agent has its own. To follow other
/// settings, or from a tenant or a covered worker, use `Engine.update(prefix:fileID:line:_:)`.
public struct ReloadableGraph<Settings: Equatable & Sendable>: Sendable {
    private let engine: Engine
    private let graph: @Sendable (Setting<Settings>) throws -> Graph
    private let latest: Locked<Settings>

    /// Installs the graph for the first settings.
    ///
    /// - Throws: The error of the closure `graph`, or `EngineError` if the engine rejects the graph. Its code is
    ///   `nameInUse` if the engine has another such graph, or if the caller is in a scope or is covered.
    public init(_ settings: Settings, in engine: Engine, graph: @escaping @Sendable (Setting<Settings>) throws -> Graph)
        async throws
    {
        (self.engine, self.graph, self.latest) = (engine, graph, Locked(settings))
        let creator = (engine.callingWorker?.log ?? engine.worker).map(ReloadOwner.worker)
        try await self.reload(settings, firstBy: creator ?? .engineCreator)
    }

    /// Adds, removes and restarts workers, so that they match the graph for these settings. Does not wait for them.
    ///
    /// - Throws: The error of the closure `graph`, or `EngineError` if the engine rejects the graph. The workers then
    ///   stay as they are. A covered caller cannot add workers, because they would outlive its tenure.
    @discardableResult
    public func reload(_ settings: Settings) async throws -> GraphChanges {
        try await self.reload(settings, firstBy: nil)
    }

    @discardableResult
    private func reload(_ settings: Settings, firstBy creator: ReloadOwner?) async throws -> GraphChanges {
        let graph = try Setting.declare(settings, latest: { [latest] in latest.withLock { $0 } }, graph: self.graph)
        return try await self.engine.runner.reload(graph, by: self.engine.caller, firstBy: creator) {
            self.latest.withLock { $0 = settings }
        }
    }
}

/// The creator of the graph that an engine's reloads replace.
enum ReloadOwner: Sendable {
    case engineCreator
    case worker(WorkerLog)

    /// Whether this is another worker of the same manifold. Such a worker takes the graph over.
    func succeeds(_ other: ReloadOwner) -> Bool {
        guard case .worker(let new) = self, case .worker(let old) = other else { return false }
        return new.manifold == old.manifold && new !== old
    }
}
