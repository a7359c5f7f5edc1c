public import DependencyEngine

// These methods make the picture of a large graph readable. Call `graph(_:)` on their result.
extension EngineReport {
    /// Returns a copy without redundant required inputs. For example, if A requires B and C, and B requires C, the copy
    /// omits A's input C.
    public func withoutImpliedEdges() -> EngineReport {
        let graph = RequiredInputs(self)
        var report = self
        for index in self.manifolds.indices {
            let implied = Set(graph.implied(of: index).map { self.manifolds[$0].name })
            report.manifolds[index].inputs.removeAll { $0.kind == .required && implied.contains($0.name) }
        }
        return report
    }

    /// Returns a copy in which the manifolds under each prefix are folded into a single entry. The prefix that you pass
    /// as `open`, and the prefixes that contain it, are not folded.
    ///
    /// An entry shows the state of the first folded manifold that is failing. If none is failing, it shows the first
    /// that is not ready.
    public func foldingPrefixes(except open: String? = nil) -> EngineReport {
        var entryNames: [String: String] = [:]
        for manifold in self.manifolds {
            let parts = manifold.prefix?.split(separator: "/") ?? []
            entryNames[manifold.name] = parts.indices.map { parts[...$0].joined(separator: "/") + "/" }
                .first { !"\(open ?? "")/".hasPrefix($0) }
        }
        var report = self
        report.manifolds = Dictionary(grouping: self.manifolds) { entryNames[$0.name] ?? $0.name }.map {
            name,
            members in
            var entry = members.first(where: \.isFailing) ?? members.first { $0.state != .ready } ?? members[0]
            if entry.name != name { entry.reason = entry.reason.map { "\(entry.name): \($0)" } }
            entry.name = name
            entry.inputs = []
            var seen = Set([name])
            for var input in members.flatMap(\.inputs) {
                input.name = entryNames[input.name] ?? input.name
                if seen.insert(input.name).inserted { entry.inputs.append(input) }
            }
            return entry
        }.sorted { $0.name < $1.name }
        return report
    }

    /// Returns a copy that omits each manifold in `names` if it is ready and has not failed recently.
    package func hidingHealthy(_ names: Set<String>) -> EngineReport {
        self.keeping { !names.contains($0.name) || $0.state != .ready || $0.lastError != nil || $0.abandoned > 0 }
    }

    /// Returns a copy with one manifold or prefix, everything that it needs, and everything that needs it. Deferred
    /// inputs are followed for only one step.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if the report has no such manifold.
    public func focusing(on name: String) throws -> EngineReport {
        let focus = self[name].map { [$0] } ?? self.manifolds.filter { $0.name.hasPrefix("\(name)/") }
        guard !focus.isEmpty else { throw EngineError.unknownManifold(name) }
        let own = Set(focus.map(\.name))
        let providers = self.edges { $0.inputs.filter { $0.kind != .deferred }.map(\.name) }
        var users: [String: [String]] = [:]
        for (user, names) in providers { for provider in names { users[provider, default: []].append(user) } }
        let related = Self.reachable(from: Array(own), along: providers).union(
            Self.reachable(from: Array(own), along: users)
        )
        .union(own).union(focus.flatMap(\.inputs).map(\.name))
        return self.keeping { related.contains($0.name) || $0.inputs.contains { own.contains($0.name) } }
    }

    /// Returns a copy with the provider of `resource`, everything that it needs, and everything that needs it.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func focusing<Value>(on resource: Resource<Value>) throws -> EngineReport {
        try self.focusing(on: resource.name)
    }

    private func keeping(_ isKept: (ManifoldReport) -> Bool) -> EngineReport {
        var report = self
        report.manifolds = self.manifolds.filter(isKept)
        let names = Set(report.manifolds.map(\.name))
        for index in report.manifolds.indices { report.manifolds[index].inputs.removeAll { !names.contains($0.name) } }
        return report
    }

    private func edges(_ targets: (ManifoldReport) -> [String]) -> [String: [String]] {
        Dictionary(self.manifolds.map { ($0.name, targets($0)) }, uniquingKeysWith: +)
    }

    /// Returns the names that can be reached from `start` by following one or more edges.
    private static func reachable(from start: [String], along edges: [String: [String]]) -> Set<String> {
        var (found, work) = (Set<String>(), start)
        while let next = work.popLast() { work += (edges[next] ?? []).filter { found.insert($0).inserted } }
        return found
    }
}
