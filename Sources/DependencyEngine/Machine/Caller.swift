/// The worker that has received an `Engine` through its input `.engine`.
struct Caller: Sendable {
    /// The worker's scope and the enclosing scopes, nearest first, as they were declared when the worker started.
    var scopes: [ScopeDeclaration] = []
    /// The worker's inputs.
    var edges: [InputEdge] = []
    /// The prefixes of the blocks that contain the worker, outermost first.
    var prefixes: [String] = []
    /// The tenures that cover what the caller installs.
    var tenures: [TenureID] = []

    /// The program or test that has created the engine. It works on the top level.
    static let creator = Caller()

    /// Returns the full name of a manifold or prefix that the caller installs.
    func ownName(_ name: String) -> String { self.prefixes.last.map { "\($0)/\(name)" } ?? name }

    /// Returns a copy of a graph that the caller installs, moved into the caller's scope.
    func place(_ graph: Graph) -> Graph {
        guard !self.prefixes.isEmpty else { return graph }
        var graph = graph
        for (index, manifold) in graph.manifolds.enumerated() {
            graph.manifolds[index].name = self.ownName(manifold.name)
            graph.manifolds[index].prefixes = self.prefixes + manifold.prefixes.map(self.ownName)
            graph.manifolds[index].isAddedToScope = manifold.prefixes.isEmpty
        }
        for (index, block) in graph.blocks.enumerated() {
            graph.blocks[index].prefix = self.ownName(block.prefix)
            graph.blocks[index].container = block.container.map(self.ownName)
            if block.container == nil { graph.blocks[index].installer = self.prefixes.last }
        }
        return graph
    }

    /// Whether the caller owns the manifold or prefix with this full name: it is in the caller's scope, or contains the
    /// caller. Without this check, a name that the scope lacks could stop the workers of another tenant.
    func owns(_ name: String) -> Bool {
        guard let prefix = self.prefixes.last else { return true }
        return name.hasPrefix("\(prefix)/") || name == prefix || self.scopes.contains { $0.block.prefix == name }
    }
}

extension EngineMachine {
    /// Describes the worker of a manifold that is starting.
    func caller(_ id: ManifoldID) -> Caller {
        guard let manifold = self.nodes[id].manifold else { return .creator }
        return Caller(
            scopes: self.nameResolver().scopes(from: manifold.prefix),
            edges: manifold.edges.filter { $0.skippedScopes == 0 },
            prefixes: manifold.prefixes,
            tenures: self.nodes[id].permit.installTenures
        )
    }

    /// Returns the full name of the manifold or prefix that a caller means by `name`.
    func fullName(of name: String, for caller: Caller) -> String {
        guard !caller.scopes.isEmpty else { return name }
        if let edge = caller.edges.first(where: { $0.declaredName == name && !$0.isGroup }) { return edge.name }
        // A worker can still be stopping after its scope was removed. Its names then keep their old meaning.
        let scopes = caller.scopes.map { self.scopes[$0.block.prefix]?.declaration ?? $0 }
        return self.nameResolver().fullName(of: name, in: scopes)
    }

    /// Returns the full name for a call that stops workers. Such a call cannot name the prefix of another tenant.
    func fullName(toStop name: String, for caller: Caller) -> String {
        let fullName = self.fullName(of: name, for: caller)
        return self.isPrefix(fullName) && !caller.owns(fullName) ? caller.ownName(name) : fullName
    }

    /// Returns the resolver for the names in calls, which can also name a prefix.
    private func nameResolver() -> NameResolver {
        NameResolver(
            declaration: { self.scopes[$0]?.declaration },
            installedScope: { name in
                let manifold = self.ids[name].flatMap {
                    self.futureManifold($0, without: []) ?? self.nodes[$0].manifold
                }
                return manifold?.prefix ?? (self.scopes[name] == nil ? nil : name)
            }
        )
    }

    /// Throws an error if the caller may no longer change the graph.
    func checkTenures(of caller: Caller) throws(EngineError) {
        guard caller.tenures.contains(where: { self.tenures[$0] == nil }) else { return }
        throw self.acceptsManifolds ? .tenureEnded : .ended
    }
}
