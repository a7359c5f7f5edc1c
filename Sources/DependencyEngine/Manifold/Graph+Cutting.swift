extension Graph {
    /// Returns a copy with only these manifolds and their direct and indirect inputs, for example for a test.
    ///
    /// ```swift
    /// try await withEngine(graph.replacing(.database, with: fake).only("cleaner")) { engine in … }
    /// ```
    ///
    /// All kinds of inputs count, and so do the members of a needed group. A prefix stands for all manifolds under it.
    /// Replace manifolds first, so that the result lacks the inputs that only the old ones needed.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if a name is neither a manifold nor a prefix of this graph.
    public func only(_ names: String...) throws -> Graph {
        let kept = try self.names(withInputsOf: names) { _ in true }
        return self.filter { kept.contains($0.name) }
    }

    /// Returns the manifolds with these names or prefixes, and the inputs that they reach through followed kinds.
    package func names(withInputsOf roots: [String], isFollowed: (InputKind) -> Bool) throws -> Set<String> {
        var matches: [String] = []
        for root in roots {
            let own = self.names.filter { $0 == root || $0.hasPrefix("\(root)/") }
            guard !own.isEmpty else { throw EngineError.unknownManifold(root, among: self.names.sorted()) }
            matches += own
        }
        return self.names(withInputsOfManifolds: matches, isFollowed: isFollowed)
    }

    func names(withInputsOfManifolds roots: [String], isFollowed: (InputKind) -> Bool) -> Set<String> {
        let resolved = self.resolvedManifolds
        let edges = Dictionary(resolved.map { ($0.name, $0.edges) }, uniquingKeysWith: +)
        var members: [String: [String]] = [:]
        for manifold in resolved {
            for edge in manifold.groups { members[edge.group, default: []].append(manifold.name) }
        }
        var (found, work): (Set<String>, [String]) = ([], roots)
        while let name = work.popLast() {
            guard let own = edges[name], found.insert(name).inserted else { continue }
            for edge in own where isFollowed(edge.kind) {
                work += edge.isGroup ? members[edge.name] ?? [] : [edge.name]
            }
        }
        return found
    }
}
