/// Which indices of `EngineMachine.nodes` are in use.
struct NameIndex: Sendable {
    /// The indices of all names, ordered by name, for reports. Empty if names were added or released since the last
    /// call of `sortNames()`.
    var sorted: [ManifoldID] = []
    /// The indices in `nodes` that new names can use.
    var free: [ManifoldID] = []
    /// The names that were added since the last call of `takeAddedIDs()`.
    var added: [ManifoldID] = []
    /// The nodes that may no longer be installed or needed. `releaseUnusedNames()` checks them, and frees those that
    /// are unused.
    var removed: [ManifoldID] = []
}

/// The progress of the warnings about names that are needed, but not installed.
struct MissingNames: Sendable {
    /// When the engine must call `warnAboutMissingNames()`. Nil if no name is missing.
    var checkAt: Duration?
    /// The manifolds whose inputs `warnAboutMissingNames()` must check.
    var unchecked: [ManifoldID] = []
    /// The missing names that `warnAboutMissingNames()` has already checked. The value is true if it has reported a
    /// warning.
    var checked: [String: Bool] = [:]
}

extension EngineMachine {
    /// Returns the index of the node with this name. Adds a node if there is none.
    mutating func identify(_ name: String) -> ManifoldID {
        if let id = self.ids[name] { return id }
        let id: ManifoldID
        if let free = self.nameIndex.free.popLast() {
            id = free
            self.nodes[id] = MachineNode(name: name)
        } else {
            id = self.nodes.count
            self.nodes.append(MachineNode(name: name))
        }
        self.ids[name] = id
        self.nameIndex.added.append(id)
        self.nameIndex.sorted = []
        return id
    }

    /// Whether `name` refers to a prefix. If a manifold and a prefix have the same name, the name refers to the
    /// manifold.
    func isPrefix(_ name: String) -> Bool {
        self.scopes[name] != nil && self.ids[name].flatMap { self.nodes[$0].manifold } == nil
    }

    /// The installed manifold with this name, or else all manifolds under this prefix.
    package func manifolds(called name: String) throws(EngineError) -> [ManifoldID] {
        if self.isPrefix(name) { return self.scopes.manifolds(under: name) }
        guard let id = self.ids[name], self.nodes[id].manifold != nil else { throw .unknownManifold(name) }
        return [id]
    }

    /// Returns the ids of the names that were added since the last call, whether they are installed or only needed as
    /// an input. The engine must create a `Slot` for each.
    mutating func takeAddedIDs() -> [ManifoldID] {
        defer { self.nameIndex.added = [] }
        return self.nameIndex.added
    }

    /// Releases the nodes of names that are no longer installed or needed, so that other names can use them.
    ///
    /// Call this only at the beginning of a new message or graph change. Until then, the engine may still be carrying
    /// out the previous actions, which refer to these nodes.
    mutating func releaseUnusedNames() {
        // Release nothing after a fatal error. `fatalErrors` refers to nodes by their index, so these nodes must keep
        // their names until the engine is destroyed.
        guard !self.nameIndex.removed.isEmpty, self.fatalErrors.isEmpty else { return }
        for id in self.nameIndex.removed where self.isUnused(id) {
            self.ids[self.nodes[id].name] = nil
            self.missingNames.checked[self.nodes[id].name] = nil
            self.nodes[id] = MachineNode(name: "")
            self.nameIndex.free.append(id)
            self.nameIndex.sorted = []
            self.history.forget(id)
        }
        self.nameIndex.removed = []
    }

    private func isUnused(_ id: ManifoldID) -> Bool {
        self.ids[self.nodes[id].name] == id
            && self.nodes[id].manifold == nil && self.replacements.pending[id] == nil
            && self.nodes[id].dependents.isEmpty && self.nodes[id].deferredDependents.isEmpty
            && self.nodes[id].userCount == 0 && self.nodes[id].abandoned.count == 0 && !self.repeatedJobs.isDelayed(id)
            && self.nodes[id].loans.count == 0
    }
}

// MARK: Names that are not installed

extension EngineMachine {
    /// The longest time from the installation of a manifold until the engine checks that its providers are installed
    /// too.
    private static let installTime = Duration.seconds(10)

    /// How many names are checked in one step. The search for a similar name can take several milliseconds.
    private static let checksAtOnce = 10

    /// Sets the timer for `warnAboutMissingNames` if the manifold needs a name that is not installed yet.
    mutating func checkForMissingNames(of id: ManifoldID) {
        guard self.state == .running else { return }
        let isMissing =
            self.nodes[id].inputs.contains { self.nodes[$0.provider].manifold == nil }
            || self.nodes[id].manifold?.edges.contains(where: \.isGroup) == true
        guard isMissing else { return }
        self.missingNames.unchecked.append(id)
        if self.missingNames.checkAt == nil { self.missingNames.checkAt = self.now + Self.installTime }
    }

    /// Reports one warning for each name that a manifold needs but that is not installed, with the most similar name
    /// that is installed.
    ///
    /// A manifold can run without its optional and deferred inputs, so these may be missing on purpose. They cause a
    /// warning only if a similar name is installed.
    mutating func warnAboutMissingNames() {
        var searchCount = 0
        while searchCount < Self.checksAtOnce, let id = self.missingNames.unchecked.popLast() {
            for input in self.nodes[id].inputs where self.mustCheckName(input.provider) {
                self.warnAboutMissingName(input.provider)
                searchCount += 1
            }
            for edge in self.nodes[id].manifold?.edges ?? [] where edge.isGroup { self.warnIfEmpty(edge, of: id) }
        }
        self.missingNames.checkAt = self.missingNames.unchecked.isEmpty ? nil : self.now + .seconds(1)
    }

    /// Whether `id` must be passed to `warnAboutMissingName`.
    ///
    /// That method checks the names that a manifold needs as an input, but that are not installed. Each name is
    /// normally checked once. If that check logged no warning, for example because the input was optional, the name is
    /// checked again as soon as a manifold has it as a required input.
    private func mustCheckName(_ id: ManifoldID) -> Bool {
        guard self.nodes[id].manifold == nil, self.nodes[id].isNeeded else { return false }
        guard let hasWarned = self.missingNames.checked[self.nodes[id].name] else { return true }
        return !hasWarned && self.requiringDependent(of: id) != nil
    }

    private func requiringDependent(of id: ManifoldID) -> MachineNode.Dependent? {
        self.nodes[id].dependents.first { self.nodes[$0.manifold].inputs[$0.input].kind.isRequiredAtStart }
    }

    private mutating func warnAboutMissingName(_ id: ManifoldID) {
        let name = self.nodes[id].name
        let requiring = self.requiringDependent(of: id)
        let user = requiring ?? self.nodes[id].dependents.first ?? self.nodes[id].deferredDependents.first
        let similar = self.similarName(to: name, except: user.map { self.nodes[$0.manifold].name })
        self.missingNames.checked[name] = requiring != nil || similar != nil
        guard let user, requiring != nil || similar != nil else { return }
        self.warn(user.manifold, "needs \(name), which is not installed", similar)
    }

    private mutating func warnIfEmpty(_ edge: InputEdge, of user: ManifoldID) {
        let name = edge.name
        guard let group = self.groupIDs[name], self.groups[group].members.isEmpty,
            self.missingNames.checked.updateValue(true, forKey: "group \(name)") == nil
        else { return }
        let outer = self.nodes[user].manifold?.prefix?.enclosingPrefixes.map { "\($0)/\(edge.declaredName)" } ?? []
        let hidden = (outer + [edge.declaredName]).first { other in
            self.groupIDs[other].map { !self.groups[$0].members.isEmpty } ?? false
        }
        if let hidden {
            let remedy =
                "a scope never gets the members of the outer group \(hidden), so let an outer worker collect them"
            return self.report(.warning, user, reason: "needs the group \(name), which has no members; \(remedy)")
        }
        // When searching for a similar group name, consider only manifolds that could join the group, and not those of
        // other tenants.
        let others: [String] =
            if let prefix = self.nodes[user].manifold?.prefix {
                self.scopes.manifolds(under: prefix).flatMap { self.nodes[$0].manifold?.groups ?? [] }.map(
                    \.declaredName
                )
            } else {
                self.groups.filter { !$0.members.isEmpty && $0.name.parentPrefix == name.parentPrefix }.map(\.name)
            }
        guard let similar = Self.mostSimilar(to: edge.declaredName, in: others.filter { $0 != edge.declaredName })
        else { return }
        self.warn(user, "needs the group \(name), which has no members", similar)
    }

    private mutating func warn(_ id: ManifoldID, _ problem: String, _ similar: String?) {
        self.report(.warning, id, reason: problem + (similar.map { "; did you mean \($0)?" } ?? ""))
    }

    /// Returns the installed name that is most similar to `name`, or nil if none is similar.
    func similarName(to name: String, except own: String? = nil) -> String? {
        // Suggest nothing if the graph of the name's prefix has declared exactly this name. The name is then not
        // misspelt. It is missing only because its manifold was uninstalled later.
        if name.parentPrefix.flatMap({ self.scopes[$0]?.declaration })?.names.contains(name) == true { return nil }
        return Self.mostSimilar(
            to: name,
            in: self.nodes.lazy.filter { $0.manifold != nil && $0.name != own }.map(\.name)
        )
    }

    /// Returns the name that needs the fewest changes to become `name`, or nil if none is similar.
    package static func mostSimilar(to name: String, in names: some Sequence<String>) -> String? {
        let letters = Array(name.lowercased().utf8)
        let limit = min(max(2, letters.count / 2), letters.count - 1)
        var best: (name: String, changes: Int)?
        for other in names where abs(other.utf8.count - name.utf8.count) <= limit {
            let changes = Array(other.lowercased().utf8).difference(from: letters).count
            if changes <= limit, changes < best?.changes ?? .max { best = (other, changes) }
        }
        return best?.name
    }
}

// MARK: Manifolds that cannot become ready

extension EngineMachine {
    /// Returns the *obstacle* to `id`: the manifold that keeps `id` from becoming ready, for example because it is
    /// parked or not installed. Only a request such as `resume` or `install` removes an obstacle. Returns nil if `id`
    /// is ready or can become ready without a request.
    func obstacle(to id: ManifoldID) -> ManifoldID? { self.obstacles(to: [id])[id].flatMap { $0 } }

    /// Returns the manifolds in `ids` that may be unable to become ready until a manifold is resumed or installed. This
    /// is faster than calling `obstacle(to:)` for each. But if deferred inputs form a cycle, the result can also
    /// contain manifolds that are not blocked. So confirm each one with `obstacle(to:)`.
    func possiblyBlocked(among ids: [ManifoldID]) -> [ManifoldID] {
        let obstacles = self.obstacles(to: ids)
        return ids.filter { obstacles[$0].flatMap { $0 } != nil }
    }

    private func obstacles(to ids: [ManifoldID]) -> [ManifoldID: ManifoldID?] {
        var known: [ManifoldID: ManifoldID?] = [:]
        var visited: Set<ManifoldID> = []
        // This search has its own stack. For a long chain of inputs, a recursive function could overflow the stack of
        // the thread.
        var work = ids
        while let next = work.last {
            if visited.insert(next).inserted {
                work += self.restartingInputs(of: next).map(\.provider).filter { !visited.contains($0) }
            } else {
                work.removeLast()
                known[next] = .some(self.obstacle(to: next, known))
            }
        }
        return known
    }

    /// Returns the inputs that a manifold waits for before it can become ready. Usually these are its required inputs.
    /// If the manifold has parked itself or failed too often, they are all inputs that would restart it by becoming
    /// ready. See `becomeReady`.
    private func restartingInputs(of id: ManifoldID) -> [MachineNode.Input] {
        if self.nodes[id].isReady { return [] }
        return switch self.nodes[id].hold {
        case .parkedByVerdict: self.nodes[id].inputs.filter { !self.returnsPermit($0.provider, to: id) }
        case .failedTooOften:
            self.nodes[id].inputs.filter { $0.kind != .deferred && !self.returnsPermit($0.provider, to: id) }
        case .backingOff, .parkedOnRequest, nil: self.nodes[id].inputs.filter { $0.kind.isRequiredAtStart }
        }
    }

    /// Returns the manifold that keeps `id` from becoming ready, or nil if there is none. `known` maps each provider of
    /// `id` to the result of this method for that provider. A provider is missing from `known` if it needs `id` in
    /// turn. Deferred inputs allow such a cycle.
    private func obstacle(to id: ManifoldID, _ known: [ManifoldID: ManifoldID?]) -> ManifoldID? {
        if self.nodes[id].isReady { return nil }
        if self.futureManifold(id, without: []) == nil || self.nodes[id].hold == .parkedOnRequest { return id }
        // This manifold will soon be replaced, so its old inputs do not matter. The inputs of the new declaration are
        // checked when that is installed.
        if self.nodes[id].isBeingRemoved { return nil }
        if self.abstention(of: id)?.trouble == .parked { return id }
        func inputObstacle(_ input: MachineNode.Input) -> ManifoldID? {
            guard let obstacle = known[input.provider] else { return input.provider }
            return obstacle
        }
        let inputs = self.restartingInputs(of: id).filter { !self.isSatisfied($0) }
        switch self.nodes[id].hold {
        case .backingOff, .parkedOnRequest, nil: break
        case .parkedByVerdict, .failedTooOften:
            if !inputs.contains(where: { inputObstacle($0) == nil }) { return id }
        }
        let groupsWithHope = Set(inputs.filter { $0.isAlternative && inputObstacle($0) == nil }.map(\.group))
        for input in inputs where input.kind.isRequiredAtStart && !groupsWithHope.contains(input.group) {
            if let obstacle = inputObstacle(input) { return obstacle }
        }
        return nil
    }
}
