/// A list of manifolds (declarations of workers) that an engine can install. A test can replace some of them.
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
    public let manifolds: [Manifold]

    /// Creates a graph of the listed manifolds.
    public init(@GraphBuilder _ manifolds: () throws -> Graph) rethrows {
        self = try manifolds()
    }

    /// Creates a graph of an array of manifolds. The default is an empty graph.
    public init(_ manifolds: [Manifold] = []) {
        self.manifolds = manifolds
    }

    /// Creates a graph of the manifolds in an array literal.
    public init(arrayLiteral manifolds: Manifold...) { self.init(manifolds) }

    /// Creates a part of a program that can exist many times, such as the workers of one tenant.
    ///
    /// Each manifold gets the name `prefix/name`. An input refers to this graph's own manifold if it has one of that name, and otherwise to
    /// the one outside. A group belongs to this graph if the graph both needs it and has a member.
    public init(prefix: String, @GraphBuilder _ manifolds: () throws -> Graph) rethrows {
        let manifolds = try manifolds().manifolds
        let names = Set(manifolds.map(\.name))
        let groups = Set(manifolds.flatMap(\.groups).map(\.group)).intersection(
            manifolds.flatMap(\.neededGroups).map(\.group)
        )
        self.manifolds = manifolds.map { original in
            var manifold = original
            manifold.name = "\(prefix)/\(original.name)"
            manifold.prefix = original.prefix.map { "\(prefix)/\($0)" } ?? prefix
            for (index, edge) in original.edges.enumerated() where (edge.isGroup ? groups : names).contains(edge.name) {
                manifold.edges[index].name = "\(prefix)/\(edge.name)"
            }
            for (index, edge) in original.groups.enumerated() where groups.contains(edge.group) {
                manifold.groups[index].group = "\(prefix)/\(edge.group)"
            }
            return manifold
        }
    }

    /// The names of the manifolds, in the order in which they are listed.
    public var names: [String] { self.manifolds.map(\.name) }

    /// The required inputs that no manifold of the graph provides. A test can check that this list is empty, because an
    /// engine only waits for such inputs.
    public var missingInputs: [String] {
        let installed = Set(self.names)
        let required = self.manifolds.flatMap(\.edges).filter { $0.kind == .required }.map(\.name)
        return Set(required).subtracting(installed).sorted()
    }

    /// Returns a copy with more manifolds.
    public func adding(@GraphBuilder _ more: () throws -> Graph) rethrows -> Graph {
        Graph(self.manifolds + (try more()).manifolds)
    }

    /// Returns a copy in which `manifold` replaces the manifold of the same name, also in its groups.
    ///
    /// Throws an error if the graph has no manifold of this name. So a test that misspells the name fails, instead of
    /// running the real worker.
    public func replacing(_ manifold: Manifold) throws(GraphError) -> Graph {
        var manifolds = self.manifolds
        let index = try self.index(of: manifold.name)
        let old = exchange(&manifolds[index], with: manifold)
        manifolds[index].prefix = old.prefix
        for (position, edge) in manifold.edges.enumerated() {
            // Under a prefix, an input refers to the same manifold as in the old declaration.
            let same = old.edges.first { $0.declaredName == edge.name && $0.isGroup == edge.isGroup }
            manifolds[index].edges[position].name = same?.name ?? edge.name
        }
        manifolds[index].groups += old.groups.filter { edge in !manifold.groups.contains { $0.group == edge.group } }
        return Graph(manifolds)
    }

    /// Returns a copy in which a constant value replaces the manifold that provides `resource`. Throws an error if the
    /// graph has no such manifold.
    public func replacing<Value: Sendable>(
        _ resource: Resource<Value>,
        with value: Value,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) throws(GraphError) -> Graph {
        try self.replacing(.constant(resource, value, fileID: fileID, line: line))
    }

    private func index(of name: String) throws(GraphError) -> Int {
        guard let index = self.manifolds.firstIndex(where: { $0.name == name }) else {
            throw .notInGraph(name, among: self.names.sorted())
        }
        return index
    }
}

/// Why a graph could not be changed.
public enum GraphError: Error, Sendable, Hashable, CustomStringConvertible {
    /// No manifold of the graph has this name. `among` lists the names of the graph's manifolds.
    case notInGraph(String, among: [String])

    /// One sentence with the missing name and the existing ones.
    public var description: String {
        switch self {
        case .notInGraph(let name, let names):
            "no manifold of this graph is called \(name); it has "
                + (names.isEmpty ? "none" : names.joined(separator: ", "))
        }
    }
}

/// Builds a `Graph` from manifolds, arrays of manifolds and other graphs. `if`, `switch` and `for` are supported.
@resultBuilder
public enum GraphBuilder {
    /// Accepts a manifold.
    public static func buildExpression(_ manifold: Manifold) -> [Manifold] { [manifold] }

    /// Accepts an array of manifolds.
    public static func buildExpression(_ manifolds: [Manifold]) -> [Manifold] { manifolds }

    /// Accepts another graph.
    public static func buildExpression(_ graph: Graph) -> [Manifold] { graph.manifolds }

    /// Combines the manifolds of all statements into one array.
    public static func buildBlock(_ parts: [Manifold]...) -> [Manifold] { parts.flatMap { $0 } }

    /// Supports `if` without `else`.
    public static func buildOptional(_ part: [Manifold]?) -> [Manifold] { part ?? [] }

    /// Supports `if` and `switch`.
    public static func buildEither(first part: [Manifold]) -> [Manifold] { part }

    /// Supports `if` and `switch`.
    public static func buildEither(second part: [Manifold]) -> [Manifold] { part }

    /// Supports `for`.
    public static func buildArray(_ parts: [[Manifold]]) -> [Manifold] { parts.flatMap { $0 } }

    /// Supports `if #available`.
    public static func buildLimitedAvailability(_ part: [Manifold]) -> [Manifold] { part }

    /// Creates the graph.
    public static func buildFinalResult(_ manifolds: [Manifold]) -> Graph { Graph(manifolds) }
}
