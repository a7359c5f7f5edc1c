public import DependencyEngine
import HoldfastUtilities

/// An agent's settings, or a part of them such as `settings.http.port`, as the input of a manifold.
///
/// The start function receives the value with which the manifold was declared. If a reload declares it with another value, it restarts,
/// even if it has failed or runs in a nested engine. Thread-safe.
@dynamicMemberLookup
public struct Setting<Value: Equatable & Sendable>: Input {
    private let value: Value
    fileprivate var latest: Locked<Value>?

    /// Creates settings that never change, for example for a test.
    public init(_ value: Value) { self.value = value }

    /// The value with which the graph is declared. For the whole settings, a running worker gets those of the latest reload instead.
    public var current: Value {
        guard let latest = self.latest, !Graph.isBeingDeclared else { return self.value }
        return latest.withLock { $0 }
    }

    /// A part of the value. Reloads do not change it.
    public subscript<Part>(dynamicMember path: KeyPath<Value, Part>) -> Setting<Part> {
        Setting<Part>(self.value[keyPath: path])
    }

    /// Passes the value to the manifold, so that a reload can compare it.
    @_documentation(visibility: internal)
    public var edges: [InputEdge] { [InputEdge(setting: self.value)] }

    /// Returns the value.
    @_documentation(visibility: internal)
    public func received(from values: InputValues) -> Value { self.value }
}

/// Installs a graph that depends on settings, and reloads it as an agent does. Use it to test your reloads.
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
        _ = try await self.reload(settings)
    }

    /// Adds, removes and restarts workers, so that they match the graph for these settings. Does not wait for them.
    ///
    /// Throws if the closure `graph` throws or returns an invalid graph. The workers then stay as they are.
    public func reload(_ settings: Settings) async throws -> GraphChanges {
        try await self.engine.reload(self.declare(settings)) { self.latest.withLock { $0 = settings } }
    }

    private func declare(_ settings: Settings) async throws -> ExpandedGraph {
        var setting = Setting(settings)
        setting.latest = self.latest
        return try await self.engine.expand(Graph.$isBeingDeclared.withValue(true) { try self.graph(setting) })
    }
}
