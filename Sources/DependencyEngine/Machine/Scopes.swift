/// Describes one block `Graph(prefix:) { ... }`, which declares manifolds under a common name prefix.
struct PrefixBlock: Sendable {
    /// The full prefix, such as `tenants/north`.
    var prefix: String
    /// The prefix of the block that contains this one. Nil for an outermost block, even if `prefix` has a slash.
    var container: String?
    let site: String
    /// The file name of the plugin that declares the block, or nil if it was compiled into the program.
    var origin: String?
    /// The prefixes above `prefix` that were declared side by side with this block, such as `acme` for `acme/eu`. They
    /// are not enclosing scopes.
    var neighbours: [String] = []
    /// The scope whose worker has installed the block. The block is removed with that scope.
    var installer: String?
}

/// Determines which calls may replace or remove a prefix.
enum ScopeOwner: Sendable {
    /// The graph with which the engine was created. Its prefixes cannot be replaced or removed.
    case initialGraph
    /// The graph of an agent and its plugins, or a `ReloadableGraph`. Only a reload changes its prefixes.
    case reloadedGraph
    /// Any caller may update or remove the prefix.
    case runTime
}

/// The names that a block `Graph(prefix:) { ... }` has declared. The engine uses them to resolve the names of inputs.
/// They stay the same if individual manifolds of the block are uninstalled.
struct ScopeDeclaration: Sendable {
    var block: PrefixBlock
    let owner: ScopeOwner
    /// The full names of the manifolds in the block, including those in nested blocks.
    var names: Set<String> = []
    /// The groups that the block's own manifolds need, without the prefix.
    var groups: Set<String> = []
    /// The tenures at whose end the prefix is removed.
    var tenures: [TenureID] = []

    static func all(in graph: Graph, owner: ScopeOwner) -> [String: ScopeDeclaration] {
        var scopes: [String: ScopeDeclaration] = [:]
        for block in graph.blocks { scopes[block.prefix] = ScopeDeclaration(block: block, owner: owner) }
        for block in graph.blocks where block.container == nil {
            let neighbours = block.prefix.enclosingPrefixes.filter { prefix in
                scopes[prefix].map { $0.block.origin == block.origin } ?? false
            }
            scopes[block.prefix]?.block.neighbours += neighbours
        }
        for manifold in graph.manifolds {
            for prefix in manifold.prefixes { scopes[prefix]?.names.insert(manifold.name) }
            for edge in manifold.edges where edge.isGroup {
                if let own = manifold.scope(of: edge) { scopes[own]?.groups.insert(edge.declaredName) }
            }
        }
        return scopes
    }

    /// The error for another declaration that wants to use this prefix.
    var conflict: EngineError { self.conflict(isOfPlugin: false) }

    func conflict(isOfPlugin: Bool) -> EngineError {
        let owner =
            self.block.origin.map { "by the plugin \($0)" }
            ?? (self.owner == .runTime ? "at run time" : "by the main graph")
        return .prefixInUse(self.block.prefix, declaration: "\(owner) (\(self.block.site))", isOfPlugin: isOfPlugin)
    }
}

/// Finds the full names of inputs, of groups, and of the names in a worker's calls. Each name gets the prefix of the
/// nearest scope that has it. A name that no scope has stays unchanged.
struct NameResolver {
    let declaration: (_ prefix: String) -> ScopeDeclaration?
    /// Returns the scope of the manifold with this full name, or nil if no manifold has that name. This finds the
    /// manifolds that were installed in a scope after its declaration.
    var installedScope: (_ name: String) -> String? = { _ in nil }
    /// Whether a manifold that was added to a scope after its declaration needs the group with this full name.
    var isAddedGroup: (_ name: String) -> Bool = { _ in false }

    /// Returns the scope with this prefix and its enclosing scopes, nearest first.
    func scopes(from prefix: String?) -> [ScopeDeclaration] {
        var (scopes, next) = ([ScopeDeclaration](), prefix)
        while let current = next {
            let isNeighbour = scopes.contains { $0.block.neighbours.contains(current) }
            let scope = isNeighbour ? nil : self.declaration(current)
            if let scope { scopes.append(scope) }
            // Continue with the block that encloses this one in the source code, which is not always the parent prefix.
            next = scope?.block.container ?? current.parentPrefix
        }
        return scopes
    }

    func fullName(of name: String, in scopes: [ScopeDeclaration]) -> String {
        for scope in scopes {
            let fullName = "\(scope.block.prefix)/\(name)"
            if scope.names.contains(fullName) { return fullName }
            let enclosing = self.scopes(from: self.installedScope(fullName))
            if enclosing.contains(where: { $0.block.prefix == scope.block.prefix }) { return fullName }
        }
        return name
    }

    private func fullName(ofGroup name: String, in scopes: [ScopeDeclaration]) -> String {
        for scope in scopes {
            let fullName = "\(scope.block.prefix)/\(name)"
            if scope.groups.contains(name) || self.isAddedGroup(fullName) { return fullName }
        }
        return name
    }

    /// Returns a copy in which the names of inputs and groups include their prefixes.
    func resolve(_ declared: Manifold) -> Manifold {
        guard let prefix = declared.prefix else { return declared }
        let scopes = self.scopes(from: prefix)
        var manifold = declared
        for (index, edge) in declared.edges.enumerated() {
            let own: String? = declared.scope(of: edge)
            manifold.edges[index].name =
                edge.isGroup
                ? own.map { "\($0)/\(edge.declaredName)" } ?? edge.declaredName
                : self.fullName(of: edge.declaredName, in: own == prefix ? scopes : self.scopes(from: own))
        }
        for (index, edge) in declared.groups.enumerated() {
            manifold.groups[index].group = self.fullName(ofGroup: edge.declaredName, in: scopes)
        }
        return manifold
    }
}

/// The tree of an engine's prefixes.
///
/// It also contains prefixes without a declaration, such as `tenants` if only `tenants/north` is declared. These can be
/// parked too.
struct Scopes: Sendable {
    struct Scope: Sendable {
        var declaration: ScopeDeclaration?
        var isParked = false
        /// The installed manifolds whose names have no further slash after the prefix.
        var members: Set<ManifoldID> = []
        fileprivate var children: Set<String> = []

        fileprivate var isUnused: Bool {
            self.declaration == nil && !self.isParked && self.members.isEmpty && self.children.isEmpty
        }
    }

    private(set) var all: [String: Scope] = [:]

    subscript(prefix: String) -> Scope? { self.all[prefix] }

    /// Changes a scope. Adds it to the tree if it is new, and removes it if it is no longer used.
    mutating func change(_ prefix: String, _ body: (inout Scope) -> Void) {
        let existed = self.all[prefix] != nil
        body(&self.all[prefix, default: Scope()])
        let exists = self.all[prefix]?.isUnused == false
        if !exists { self.all[prefix] = nil }
        guard exists != existed, let parent = prefix.parentPrefix else { return }
        self.change(parent) { if exists { $0.children.insert(prefix) } else { $0.children.remove(prefix) } }
    }

    /// The prefix and all prefixes under it, each after its parent.
    func subtree(_ prefix: String) -> [String] {
        [prefix] + (self.all[prefix]?.children ?? []).flatMap(self.subtree)
    }

    func manifolds(under prefix: String) -> [ManifoldID] {
        self.subtree(prefix).flatMap { self.all[$0]?.members ?? [] }.sorted()
    }

    /// Returns `prefix`, and the prefixes that were declared inside its block. Prefixes under it that were installed by
    /// other calls are left out.
    func declared(with prefix: String) -> Set<String> {
        var prefixes = Set([prefix])
        for nested in self.subtree(prefix) {
            if let container = self.all[nested]?.declaration?.block.container, prefixes.contains(container) {
                prefixes.insert(nested)
            }
        }
        return prefixes
    }

    /// The nearest parked prefix that contains the manifold or prefix with this name.
    func parkedPrefix(above name: String) -> String? { name.enclosingPrefixes.first { self.all[$0]?.isParked == true } }

    /// Removes the declarations of these prefixes, and marks the prefixes as no longer parked. A prefix stays parked if
    /// it contains another prefix that was installed separately and is still declared.
    mutating func removeDeclarations(_ prefixes: Set<String>) {
        for prefix in prefixes { self.change(prefix) { $0.declaration = nil } }
        for prefix in prefixes where self.all[prefix]?.isParked == true {
            if self.subtree(prefix).allSatisfy({ self.all[$0]?.declaration == nil }) {
                self.change(prefix) { $0.isParked = false }
            }
        }
    }
}

extension String {
    /// The part before the last slash. Nil if there is no slash.
    var parentPrefix: String? { self.utf8.lastIndex(of: UInt8(ascii: "/")).map { String(self[..<$0]) } }

    /// All prefixes of this name, nearest first. For `a/b/c`, these are `a/b` and `a`.
    package var enclosingPrefixes: [String] { Array(sequence(first: self, next: \.parentPrefix).dropFirst()) }
}
