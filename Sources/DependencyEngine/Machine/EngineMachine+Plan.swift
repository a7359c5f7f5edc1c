/// A change of the graph that has been checked. Each installation, update, removal and reload is such a change.
struct GraphPlan {
    /// The new declarations, with the full names of their inputs and groups.
    var manifolds: [SharedManifold] = []
    var scopes: [String: ScopeDeclaration] = [:]
    /// The manifolds and prefixes that the change removes, unless it declares them again.
    var previous: Set<ManifoldID> = []
    var previousPrefixes: Set<String> = []
    /// The tenures that cover the worker that has requested the change.
    var tenures: [TenureID] = []
    /// Whether the change replaces the graph of the previous reload.
    var isReload = false
    /// The prefixes that must be parked before their workers start.
    var parkedPrefixes: [String] = []
    /// The nested prefixes that keep their old workers, because their new declarations are not valid.
    var rejected: [String: EngineError] = [:]
}

/// The `plan` methods check a change of the graph, and determine which manifolds it replaces. They change nothing;
/// `apply` carries out the plan.
extension EngineMachine {
    func plan(installing graph: Graph, owner: ScopeOwner, by caller: Caller = .creator) throws(EngineError)
        -> GraphPlan
    {
        try self.plan(caller.place(graph), owner: owner, replacing: self.emptyPlan(for: caller))
    }

    func plan(reloading graph: Graph) throws(EngineError) -> GraphPlan {
        let previous = self.replacements.reloadedNames.compactMap { self.ids[$0] }
        let prefixes = self.scopes.all.filter { $0.value.declaration?.owner == .reloadedGraph }.keys
        let removal = GraphPlan(previous: Set(previous), previousPrefixes: Set(prefixes), isReload: true)
        return try self.plan(graph, owner: .reloadedGraph, replacing: removal)
    }

    /// Plans the removal of one manifold, or of a prefix that was installed at run time.
    func plan(removing given: String, by caller: Caller = .creator) throws(EngineError) -> GraphPlan {
        try self.checkTenures(of: caller)
        let name = self.fullName(of: given, for: caller)
        guard caller.owns(name) else { throw .unknownManifold(caller.ownName(given)) }
        // `name` can be both a manifold and a prefix that was installed at run time, such as a tenant. In that case,
        // remove the prefix and not the manifold.
        let isTenant = self.scopes[name]?.declaration?.owner == .runTime
        if !isTenant, let id = self.ids[name], self.futureManifold(id, without: []) != nil {
            return GraphPlan(previous: [id])
        }
        guard self.scopes[name]?.declaration != nil else { throw .unknownManifold(name) }
        var plan = try self.plan(removingPrefix: name)
        self.addInstallsOfRemovedScopes(to: &plan)
        return plan
    }

    /// Plans the update of a prefix that was installed at run time. `graph` is the new declaration of the prefix. A
    /// nested prefix whose new declaration is not valid keeps its old workers.
    func plan(updating given: String, to declared: Graph, by caller: Caller = .creator) throws(EngineError)
        -> GraphPlan
    {
        let prefix = caller.ownName(given)
        let tenures = try self.emptyPlan(for: caller).tenures
        var (graph, removal) = (caller.place(declared), try self.plan(removingPrefix: prefix))
        if let old = self.scopes[prefix]?.declaration?.block {
            (graph.blocks[0].container, graph.blocks[0].neighbours) = (old.container, old.neighbours)
            graph.blocks[0].installer = old.installer
            // A caller that only repeats the declaration does not tie the prefix to its own tenures.
            if !tenures.isEmpty, let plan = try? self.plan(graph, owner: .runTime, replacing: removal),
                self.changesNothing(plan)
            {
                return plan
            }
        }
        removal.tenures = tenures
        if let plan = try? self.plan(graph, owner: .runTime, replacing: removal) { return plan }

        let (outer, tenants) = graph.splittingNestedBlocks()
        _ = try self.plan(outer, owner: .runTime, replacing: removal)
        for (name, tenant) in tenants {
            do { _ = try self.plan(Graph(joining: [outer, tenant]), owner: .runTime, replacing: removal) } catch {
                removal.rejected[name] = error
            }
        }
        for name in removal.rejected.keys where removal.previousPrefixes.contains(name) {
            let kept = try self.plan(removingPrefix: name)
            removal.previous.subtract(kept.previous)
            removal.previousPrefixes.subtract(kept.previousPrefixes)
        }
        let valid = tenants.filter { removal.rejected[$0.key] == nil }.sorted { $0.key < $1.key }.map(\.value)
        // Build the declaration of the outer prefix from the whole graph, so that it also lists the names under the
        // rejected nested prefixes. If such a name were not listed, an input with that name would refer to a manifold
        // outside the outer prefix.
        removal.scopes[prefix] = ScopeDeclaration.all(in: graph, owner: .runTime)[prefix]
        return try self.plan(Graph(joining: [outer] + valid), owner: .runTime, replacing: removal)
    }

    private func plan(removingPrefix prefix: String) throws(EngineError) -> GraphPlan {
        guard let declaration = self.scopes[prefix]?.declaration else { return GraphPlan() }
        guard declaration.owner == .runTime else { throw declaration.conflict }
        return self.removal(ofBlock: prefix)
    }

    /// Returns the plan that removes what the block with this prefix has declared.
    private func removal(ofBlock prefix: String) -> GraphPlan {
        let prefixes = self.scopes.declared(with: prefix)
        let ids = self.scopes.manifolds(under: prefix).filter {
            guard let manifold = self.futureManifold($0, without: []), !manifold.isAddedToScope else { return false }
            return manifold.prefix.map(prefixes.contains) == true
        }
        return GraphPlan(previous: Set(ids), previousPrefixes: prefixes)
    }

    /// Makes a plan also remove the manifolds and prefixes that the workers of its removed scopes have installed.
    func addInstallsOfRemovedScopes(to plan: inout GraphPlan) {
        var removed = Array(plan.previousPrefixes.subtracting(plan.scopes.keys))
        while let prefix = removed.popLast() {
            for id in self.scopes.manifolds(under: prefix) {
                let manifold = self.futureManifold(id, without: [])
                if manifold?.isAddedToScope == true, manifold?.prefix == prefix { plan.previous.insert(id) }
            }
            for nested in self.scopes.subtree(prefix) where self.scopes[nested]?.declaration?.block.installer == prefix
            {
                let removal = self.removal(ofBlock: nested)
                removed += removal.previousPrefixes.subtracting(plan.previousPrefixes)
                plan.previous.formUnion(removal.previous)
                plan.previousPrefixes.formUnion(removal.previousPrefixes)
            }
        }
    }

    /// Returns the plan with which an installation or an update begins. Throws an error if the caller's tenure has
    /// ended, or if its scope was removed.
    private func emptyPlan(for caller: Caller) throws(EngineError) -> GraphPlan {
        try self.checkTenures(of: caller)
        if let prefix = caller.prefixes.last, self.scopes[prefix]?.declaration == nil { throw .removedScope(prefix) }
        return GraphPlan(tenures: caller.tenures)
    }

    /// Returns a checked plan that installs `graph`. `removal` lists the manifolds and prefixes that `graph` replaces.
    func plan(_ graph: Graph, owner: ScopeOwner, replacing removal: GraphPlan) throws(EngineError) -> GraphPlan {
        guard self.acceptsManifolds else { throw .ended }
        var plan = removal
        plan.scopes.merge(ScopeDeclaration.all(in: graph, owner: owner)) { given, _ in given }
        self.addInstallsOfRemovedScopes(to: &plan)
        try self.checkPrefixes(of: graph, owner: owner, in: plan)
        self.cover(graph.blocks, in: &plan)
        let resolver = self.nameResolver(for: graph, after: plan)
        plan.manifolds = graph.manifolds.map { declared in
            var manifold = resolver.resolve(declared)
            self.cover(&manifold, with: declared.prefix.flatMap { plan.scopes[$0]?.tenures } ?? plan.tenures)
            // Use the latest values of the settings, because a worker may have declared this graph with a `Setting`
            // from before the latest reload.
            if !plan.isReload { manifold.settings = manifold.settings.map(\.latest) }
            return SharedManifold(manifold)
        }
        try self.check(plan.manifolds, without: plan.previous)
        return plan
    }

    private func nameResolver(for graph: Graph, after plan: GraphPlan) -> NameResolver {
        let added = graph.manifolds.filter(\.isAddedToScope)
        let addedScopes = Dictionary(added.map { ($0.name, $0.prefix) }) { first, _ in first }
        let addedGroups = Set(
            added.flatMap { manifold in manifold.neededGroups.map { "\(manifold.prefix ?? "")/\($0.group)" } }
        )
        return NameResolver(
            declaration: { self.declaration(of: $0, after: plan) },
            installedScope: { addedScopes[$0] ?? self.futureManifold($0, without: plan.previous)?.prefix },
            isAddedGroup: { name in
                let users = self.groupIDs[name].map { self.groups[$0].dependents } ?? []
                return addedGroups.contains(name)
                    || users.contains { self.futureManifold($0, without: plan.previous)?.isAddedToScope == true }
            }
        )
    }

    private func declaration(of prefix: String, after plan: GraphPlan) -> ScopeDeclaration? {
        plan.scopes[prefix] ?? (plan.previousPrefixes.contains(prefix) ? nil : self.scopes[prefix]?.declaration)
    }

    /// Checks that all names are valid, and that each prefix has only one declaration.
    ///
    /// A manifold that is called `north/mailer`, but is declared outside `Graph(prefix: "north")`, counts as a second
    /// declaration of `north`. Its name suggests that it belongs to that graph, but its inputs would refer to manifolds
    /// outside it.
    private func checkPrefixes(of graph: Graph, owner: ScopeOwner, in plan: GraphPlan) throws(EngineError) {
        var seen: [String: PrefixBlock] = [:]
        for block in graph.blocks {
            let prefix = block.prefix
            try Self.checkName(prefix, site: block.site)
            if prefix.split(separator: "/", omittingEmptySubsequences: false).contains("") {
                throw .badName(prefix, site: block.site, remedy: "each slash in a prefix must stand between two names")
            }
            if let first = seen.updateValue(block, forKey: prefix) {
                throw ScopeDeclaration(block: first, owner: owner).conflict(isOfPlugin: first.origin != block.origin)
            }
            guard let scope = self.scopes[prefix], !plan.previousPrefixes.contains(prefix) else { continue }
            if let first = scope.declaration { throw first.conflict }
            if let other = scope.members.sorted().lazy.compactMap({ self.futureManifold($0, without: plan.previous) })
                .first
            {
                throw .prefixInUse(prefix, declaration: "by the name \(other.name) (\(other.site))")
            }
        }
        for manifold in graph.manifolds {
            try Self.checkName(manifold.name, site: manifold.site)
            for prefix in manifold.name.enclosingPrefixes.prefix(while: { $0 != manifold.prefix }) {
                if let first = self.declaration(of: prefix, after: plan) { throw first.conflict }
            }
        }
    }

    private static func checkName(_ name: String, site: String) throws(EngineError) {
        let isPrintable = name.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F }
        guard !name.isEmpty, name.utf8.count <= 200, isPrintable else {
            throw .badName(String(name.prefix(200)), site: site)
        }
    }
}

extension Graph {
    /// Splits a graph that was created with `Graph(prefix:)`. `outer` contains the manifolds that are declared directly
    /// in it. `nested` contains one graph for each directly nested prefix.
    fileprivate func splittingNestedBlocks() -> (outer: Graph, nested: [String: Graph]) {
        var (outer, nested) = (Graph(), [String: Graph]())
        outer.blocks = [self.blocks[0]]
        var keys: [String: String] = [:]
        for block in self.blocks.dropFirst() {
            let key = block.container.flatMap { keys[$0] } ?? block.prefix
            keys[block.prefix] = key
            nested[key, default: Graph()].blocks.append(block)
        }
        for manifold in self.manifolds {
            if let key = manifold.prefix.flatMap({ keys[$0] }) {
                nested[key, default: Graph()].manifolds.append(manifold)
            } else {
                outer.manifolds.append(manifold)
            }
        }
        return (outer, nested)
    }
}
