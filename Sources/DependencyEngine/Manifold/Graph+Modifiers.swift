extension Graph {
    /// Returns a copy in which every manifold also needs these inputs. The start functions do not receive them.
    ///
    /// ```swift
    /// Reports.graph(settings.reports).needing(.migration, .leadership)
    /// ```
    ///
    /// The names mean the same as in a manifold beside this call, even for a manifold in a nested scope. If the graph
    /// itself provides an input, its provider and what that provider needs do not get it. With a `Manifold.leadership`
    /// among the inputs, the lease covers all other manifolds of the graph.
    public func needing<each I: Input>(_ input: repeat each I) -> Graph {
        self.needing(edges: Manifold.edges(repeat each input))
    }

    /// Returns a copy in which every manifold is `Manifold.quarantinable()`.
    public func quarantinable() -> Graph { self.changing { $0.isQuarantinable = true } }

    /// Returns the graph of a plugin in a scope of its own. A group that it needs, but has no member of, is the group
    /// outside that scope.
    package func asInstance(named name: String) -> Graph {
        let joined: Set<String> = Set(self.resolvedManifolds.flatMap(\.groups).map(\.group))
        return Graph(prefix: name) { self }.changing { manifold in
            for (index, edge) in manifold.edges.enumerated()
            where edge.isGroup && manifold.scope(of: edge) == name && !joined.contains(edge.declaredName) {
                manifold.edges[index].skippedScopes += 1
            }
        }
    }

    package func needing(edges: [InputEdge]) -> Graph {
        // Add the permits first, so that they also cover the providers of the other inputs.
        let permits: [String] = self.resolvedManifolds.filter { $0.form == .permit }.map(\.name)
        let ordered: [InputEdge] =
            edges.filter { permits.contains($0.name) } + edges.filter { !permits.contains($0.name) }
        return ordered.reduce(self) { graph, edge in
            guard edge.isDependency else { return graph.changing { $0.settings += edge.setting.map { [$0] } ?? [] } }
            let resolved: [Manifold] = graph.resolvedManifolds
            let providers: [String] = resolved.filter { manifold in
                edge.isGroup ? manifold.groups.contains { $0.group == edge.name } : manifold.name == edge.name
            }
            .map(\.name)
            let users: [String] = resolved.filter { manifold in
                manifold.edges.contains { ($0.name, $0.kind, $0.isGroup) == (edge.name, edge.kind, edge.isGroup) }
            }
            .map(\.name)
            let skipped: Set<String> = graph.names(withInputsOfManifolds: providers) { $0 != .deferred }.union(users)
            return graph.changing { manifold in
                var edge: InputEdge = edge
                edge.skippedScopes = manifold.prefixes.count
                if !skipped.contains(manifold.name) { manifold.edges.append(edge) }
            }
        }
    }
}
