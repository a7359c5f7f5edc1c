import HoldfastUtilities

/// Installs a graph that depends on settings, and reloads it as an agent does. Use it in tests, and in programs that are not agents.
///
/// Thread-safe, but call `reload` from only one task at a time. An engine can have one such graph.
public struct ReloadableGraph<Settings: Equatable & Sendable>: Sendable {
    private let engine: Engine
    private let graph: @Sendable (Setting<Settings>) throws -> Graph
    private let latest: Locked<Settings>

    /// Installs the graph for the first settings. Throws the errors of `graph` and of `Engine.install`.
    public init(_ settings: Settings, in engine: Engine, graph: @escaping @Sendable (Setting<Settings>) throws -> Graph)
        async throws
    {
        (self.engine, self.graph, self.latest) = (engine, graph, Locked(settings))
        try await self.reload(settings)
    }

    /// Adds, removes and restarts workers, so that they match the graph for these settings. Does not wait for them.
    ///
    /// Throws if the closure `graph` throws or returns an invalid graph. The workers then stay as they are.
    @discardableResult
    public func reload(_ settings: Settings) async throws -> GraphChanges {
        let graph = try Setting.declare(settings, latest: { [latest] in latest.withLock { $0 } }, graph: self.graph)
        return try await self.engine.reload(graph) { self.latest.withLock { $0 = settings } }
    }
}

extension Engine {
    /// Adds, removes and restarts the workers under a prefix, so that they match `graph`. Does not wait for them.
    ///
    /// This follows the rules of a reload, so workers with the same inputs and settings keep running. The names in `graph` get the prefix, as in
    /// `Graph.init(prefix:_:)`. Throws the errors of `graph` and `InstallError`, and then changes nothing. Has no effect during a shutdown.
    @discardableResult
    public nonisolated func update(prefix: String, @GraphBuilder _ graph: () throws -> Graph) async throws
        -> GraphChanges
    {
        try await self.reload(Graph(prefix: prefix, graph), under: prefix)
    }

    private func reload(_ graph: Graph, under prefix: String) throws(InstallError) -> GraphChanges {
        guard self.machine.acceptsManifolds else { return GraphChanges() }
        return try self.reload(graph, replacing: self.machine.manifolds(under: prefix)) {}
    }

    /// Replaces the graph of the previous call, and restarts the workers whose declarations differ. Changes nothing if it throws.
    ///
    /// - Parameter commit: called after the graph has been checked, and before any of its workers starts.
    package func reload(_ graph: Graph, commit: @Sendable () -> Void) throws(InstallError) -> GraphChanges {
        let changes = try self.reload(graph, replacing: self.declaredIDs, commit: commit)
        self.declaredNames = graph.names
        return changes
    }

    /// Returns the error with which `reload(_:commit:)` would reject this graph.
    package func problem(reloading graph: Graph) -> InstallError? {
        do { try self.machine.check(graph.manifolds.map(SharedManifold.init), without: Set(self.declaredIDs)) } catch {
            return error
        }
        return nil
    }

    private var declaredIDs: [ManifoldID] { self.declaredNames.compactMap { self.machine.ids[$0] } }

    private func reload(_ graph: Graph, replacing previous: [ManifoldID], commit: () -> Void) throws(InstallError)
        -> GraphChanges
    {
        let changes = try self.machine.reload(
            self.withParks(graph.manifolds),
            replacing: previous,
            now: self.clock.elapsed
        )
        commit()
        self.performChange()
        return changes
    }
}
