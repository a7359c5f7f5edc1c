/// A list of manifolds that an engine can install. A test can replace some of them.
///
/// ```swift
/// let application = Graph {
///     Manifold.configuration
///     Manifold.database
///     for region in regions { Manifold.server(in: region) }
/// }
/// let tested = try application.replacing(.database, with: Database.inMemory)
/// ```
///
/// The engine checks names, types and cycles when it installs the graph. The graph does not have to be complete: other
/// manifolds of the same engine can provide the resources that it needs.
public struct Graph: Sendable, ExpressibleByArrayLiteral {
    /// The manifolds in the order in which they are listed. They do not start in this order, but in the order of their
    /// dependencies.
    public internal(set) var manifolds: [Manifold]
    /// The blocks `Graph(prefix:) { ... }` in this graph, including those without manifolds. Each block comes after the
    /// block that contains it.
    var blocks: [PrefixBlock] = []

    /// Creates a graph of the listed manifolds. Rethrows the error of the closure.
    public init(@GraphBuilder _ manifolds: () throws -> Graph) rethrows {
        self = try manifolds()
    }

    /// Creates a graph of an array of manifolds. The default is an empty graph.
    public init(_ manifolds: [Manifold] = []) {
        self.manifolds = manifolds
        // Recreate the prefix blocks, because the manifolds may have been taken from another graph that has prefixes.
        var seen: Set<String> = []
        for manifold in manifolds {
            for (index, prefix) in manifold.prefixes.enumerated() where seen.insert(prefix).inserted {
                let container = manifold.prefixes[..<index].last
                self.blocks.append(PrefixBlock(prefix: prefix, container: container, site: manifold.site))
            }
        }
    }

    package init(joining graphs: [Graph]) {
        self.manifolds = graphs.flatMap(\.manifolds)
        self.blocks = graphs.flatMap(\.blocks)
    }

    /// Creates a graph of the manifolds in an array literal.
    public init(arrayLiteral manifolds: Manifold...) { self.init(manifolds) }

    /// Creates a scope: a part of a program that can exist many times, such as the workers of one tenant.
    ///
    /// Each manifold gets the name `prefix/name`. The engine looks for the provider of an input in this scope first,
    /// and then in the enclosing scopes. Likewise, a group member joins the group of the nearest scope in which a
    /// manifold needs that group. An engine accepts only one declaration of each prefix.
    ///
    /// - Throws: The error of the closure.
    public init(
        prefix: String,
        fileID: StaticString = #fileID,
        line: UInt = #line,
        @GraphBuilder _ manifolds: () throws -> Graph
    ) rethrows {
        self = try manifolds()
        func prefixed(_ name: String) -> String { "\(prefix)/\(name)" }
        for index in self.manifolds.indices {
            self.manifolds[index].name = prefixed(self.manifolds[index].name)
            self.manifolds[index].prefixes = [prefix] + self.manifolds[index].prefixes.map(prefixed)
        }
        let nested = self.blocks.map {
            PrefixBlock(prefix: prefixed($0.prefix), container: $0.container.map(prefixed) ?? prefix, site: $0.site)
        }
        self.blocks = [PrefixBlock(prefix: prefix, container: nil, site: "\(fileID):\(line)")] + nested
    }

    /// The names of the manifolds, in the order in which they are listed.
    public var names: [String] { self.manifolds.map(\.name) }

    /// The required inputs that no manifold of the graph provides. An engine does not reject such inputs, but keeps
    /// waiting for them. So a test should check that this list is empty.
    public var missingInputs: [String] {
        let installed = Set(self.names)
        let required = self.resolvedManifolds.flatMap(\.edges).filter { $0.kind.isRequiredAtStart }.map(\.name)
        return Set(required).subtracting(installed).sorted()
    }

    /// The manifolds with the full names of their inputs and groups.
    var resolvedManifolds: [Manifold] {
        let scopes = ScopeDeclaration.all(in: self, owner: .runTime)
        return self.manifolds.map(NameResolver(declaration: { scopes[$0] }).resolve)
    }

    /// Returns a copy with more manifolds. Rethrows the error of the closure.
    public func adding(@GraphBuilder _ more: () throws -> Graph) rethrows -> Graph {
        Graph(joining: [self, try more()])
    }

    /// Returns a copy that belongs to a plugin. Its workers can be quarantined.
    package func ofPlugin(_ origin: String) -> Graph {
        var graph = self.quarantinable().changing { $0.origin = origin }
        for index in graph.blocks.indices { graph.blocks[index].origin = origin }
        return graph
    }

    /// Whether a manifold of this graph has the input `name`.
    package func needs(_ name: String) -> Bool { self.manifolds.contains { $0.edges.contains { $0.name == name } } }

    package func filter(_ isIncluded: (Manifold) -> Bool) -> Graph {
        var graph = self
        graph.manifolds = self.manifolds.filter(isIncluded)
        return graph
    }

    package func changing(_ change: (inout Manifold) -> Void) -> Graph {
        var graph = self
        for index in graph.manifolds.indices { change(&graph.manifolds[index]) }
        return graph
    }

    /// Returns a copy in which `manifold` replaces the manifold of the same name. The new manifold also joins the
    /// groups of the old one.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if the graph has no manifold of this name. So a test that misspells
    ///   the name fails, instead of running the real worker.
    public func replacing(_ manifold: Manifold) throws -> Graph {
        var graph = self
        let index = try self.index(of: manifold.name)
        let old = exchange(&graph.manifolds[index], with: manifold)
        graph.manifolds[index].prefixes = old.prefixes
        graph.manifolds[index].groups += old.groups.filter { edge in
            !manifold.groups.contains { $0.group == edge.group }
        }
        return graph
    }

    /// Returns a copy in which a constant value replaces the manifold that provides `resource`.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if the graph has no such manifold.
    public func replacing<Value: Sendable>(
        _ resource: Resource<Value>,
        with value: Value,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) throws -> Graph {
        try self.replacing(.constant(resource, value, fileID: fileID, line: line))
    }

    private func index(of name: String) throws -> Int {
        guard let index = self.manifolds.firstIndex(where: { $0.name == name }) else {
            throw EngineError.unknownManifold(name, among: self.names.sorted())
        }
        return index
    }
}

/// Builds a `Graph` from manifolds, arrays of manifolds and other graphs. `if`, `switch` and `for` are supported.
@resultBuilder
public enum GraphBuilder {
    /// Accepts a manifold.
    public static func buildExpression(_ manifold: Manifold) -> Graph { [manifold] }

    /// Accepts an array of manifolds.
    public static func buildExpression(_ manifolds: [Manifold]) -> Graph { Graph(manifolds) }

    /// Accepts another graph.
    public static func buildExpression(_ graph: Graph) -> Graph { graph }

    /// Combines the manifolds of all statements into one graph.
    public static func buildBlock(_ parts: Graph...) -> Graph { Graph(joining: parts) }

    /// Supports `if` without `else`.
    public static func buildOptional(_ part: Graph?) -> Graph { part ?? [] }

    /// Supports `if` and `switch`.
    public static func buildEither(first part: Graph) -> Graph { part }

    /// Supports `if` and `switch`.
    public static func buildEither(second part: Graph) -> Graph { part }

    /// Supports `for`.
    public static func buildArray(_ parts: [Graph]) -> Graph { Graph(joining: parts) }

    /// Supports `if #available`.
    public static func buildLimitedAvailability(_ part: Graph) -> Graph { part }
}
