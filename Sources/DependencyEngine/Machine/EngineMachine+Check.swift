/// Checks a change of the graph before it is applied. In all these methods, `manifolds` contains the manifolds that the
/// change adds, and `leaving` those that it removes.
extension EngineMachine {
    func check(_ manifolds: [SharedManifold], without leaving: Set<ManifoldID>) throws(EngineError) {
        let indices = try self.checkNames(manifolds, without: leaving)
        for manifold in manifolds {
            guard let problem = manifold.policy.problem ?? manifold.deadlineProblem ?? manifold.optionProblem else {
                continue
            }
            throw .badPolicy(name: manifold.name, site: manifold.site, problem: problem)
        }
        try self.checkTypes(manifolds, indices, without: leaving)
        try self.checkGroups(manifolds, without: leaving)
        try self.checkCycles(manifolds, indices, without: leaving)
    }

    /// Returns the declaration that the manifold `id` will have after the graph change that is being checked. Nil if
    /// the manifold is not installed, or if this change or an earlier one removes it.
    ///
    /// If an earlier change replaces the manifold, this is the new declaration, even if the old worker still runs.
    func futureManifold(_ id: ManifoldID, without leaving: Set<ManifoldID>) -> SharedManifold? {
        // Most changes remove nothing. Checking `isEmpty` first avoids the hashing in `contains`.
        if !leaving.isEmpty && leaving.contains(id) { return nil }
        return self.nodes[id].isBeingRemoved ? self.replacements.pending[id] : self.nodes[id].manifold
    }

    func futureManifold(_ name: String, without leaving: Set<ManifoldID>) -> SharedManifold? {
        self.ids[name].flatMap { self.futureManifold($0, without: leaving) }
    }

    /// Checks that no name is used twice.
    ///
    /// - Returns: For each name, the index of its manifold in `manifolds`.
    private func checkNames(
        _ manifolds: [SharedManifold],
        without leaving: Set<ManifoldID>
    ) throws(EngineError) -> [String: Int] {
        var indices = [String: Int](minimumCapacity: manifolds.count)
        for (index, manifold) in manifolds.enumerated() {
            let name = manifold.name
            let sameName = indices.updateValue(index, forKey: name).map { manifolds[$0] }
            guard let existing = self.futureManifold(name, without: leaving) ?? sameName else { continue }
            let isOfPlugin: Bool =
                manifold.origin != existing.origin
                && [manifold, existing].contains { $0.origin != nil && !$0.isDefinedBySettings }
            throw .duplicate(name: name, site: manifold.site, existing: existing.site, isOfPlugin: isOfPlugin)
        }
        return indices
    }

    /// Checks that each input has the type that its provider declares, and a kind that suits the provider.
    private func checkTypes(
        _ manifolds: [SharedManifold],
        _ indices: [String: Int],
        without leaving: Set<ManifoldID>
    ) throws(EngineError) {
        for manifold in manifolds {
            for edge in manifold.edges where !edge.isGroup {
                if let providerIndex = indices[edge.name] {
                    try Self.check(edge, of: manifold, against: manifolds[providerIndex])
                } else if let provider = self.futureManifold(edge.name, without: leaving) {
                    try Self.check(edge, of: manifold, against: provider)
                }
            }
            for other in self.replacements.pending.users(of: manifold.name, without: leaving) {
                try Self.checkInputs(of: other, against: manifold)
            }
            guard let id = self.ids[manifold.name] else { continue }
            for dependent in self.nodes[id].dependents + self.nodes[id].deferredDependents {
                guard !self.nodes[dependent.manifold].isBeingRemoved,
                    let other = self.futureManifold(dependent.manifold, without: leaving)
                else { continue }
                try Self.checkInputs(of: other, against: manifold)
            }
        }
    }

    private static func checkInputs(of user: SharedManifold, against provider: SharedManifold) throws(EngineError) {
        for edge in user.edges where !edge.isGroup && edge.name == provider.name {
            try self.check(edge, of: user, against: provider)
        }
    }

    private static func check(_ edge: InputEdge, of user: SharedManifold, against provider: SharedManifold)
        throws(EngineError)
    {
        if edge.kind == .after, provider.form == .permit {
            let problem: String =
                "it needs \(provider.name).after, so it would keep running after the end of that leadership"
            let remedy: String = "remove .after, or use .deferred to watch the leadership on every host"
            throw .badPolicy(name: user.name, site: user.site, problem: "\(problem); \(remedy)")
        }
        guard ObjectIdentifier(edge.valueType) != ObjectIdentifier(provider.outputType),
            edge.valueType != NamedInputs.self
        else { return }
        throw .typeMismatch(
            name: provider.name,
            provided: "\(provider.outputType)",
            needed: "\(edge.valueType)",
            by: user.name
        )
    }

    /// Throws an error if two manifolds use a group with different types, or if a member provides a value of another
    /// type than its group.
    private func checkGroups(_ manifolds: [SharedManifold], without leaving: Set<ManifoldID>) throws(EngineError) {
        var known: [String: GroupEdge] = [:]
        for manifold in manifolds {
            for edge in manifold.groups
            where ObjectIdentifier(edge.valueType) != ObjectIdentifier(manifold.outputType) {
                let output = GroupEdge(group: edge.group, valueType: manifold.outputType, site: manifold.site)
                throw Self.groupMismatch(output, of: manifold, other: edge)
            }
            for edge in manifold.groups + manifold.neededGroups {
                guard let other = known[edge.group] ?? self.firstUse(of: edge.group, without: leaving) else {
                    known[edge.group] = edge
                    continue
                }
                if ObjectIdentifier(edge.valueType) != ObjectIdentifier(other.valueType) {
                    throw Self.groupMismatch(edge, of: manifold, other: other)
                }
            }
        }
    }

    private static func groupMismatch(_ edge: GroupEdge, of manifold: SharedManifold, other: GroupEdge) -> EngineError {
        .groupMismatch(
            group: edge.group,
            provided: "\(edge.valueType)",
            at: edge.site,
            by: manifold.name,
            needed: "\(other.valueType)",
            neededAt: other.site
        )
    }

    private func firstUse(of name: String, without leaving: Set<ManifoldID>) -> GroupEdge? {
        let stays = { self.stays($0, without: leaving) }
        let group = self.groupIDs[name].map { self.groups[$0] }
        let user = group?.dependents.first(where: stays) ?? group?.members.first(where: stays)
        let manifold =
            user.flatMap { self.nodes[$0].manifold }
            ?? self.replacements.pending.anyUser(ofGroup: name, without: leaving)
        return manifold.flatMap { ($0.neededGroups + $0.groups).first { $0.group == name } }
    }

    func stays(_ id: ManifoldID, without leaving: Set<ManifoldID>) -> Bool {
        !self.nodes[id].isBeingRemoved && !leaving.contains(id)
    }
}
