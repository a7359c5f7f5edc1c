/// The members of a `ResourceGroup`, and the manifolds that need the group.
///
/// Each dependent has one input for each member. These inputs are added and removed when members or dependents are
/// installed or uninstalled. They are optional, unless the dependent requires any one member, such as a copy of a
/// program.
struct MachineGroup: Sendable {
    let name: String
    var members: Set<ManifoldID> = []
    var dependents: Set<ManifoldID> = []
}

extension EngineMachine {
    /// Registers a new manifold with its resource groups: both the groups that it is a member of, and the groups that
    /// it needs. Each manifold that needs a group gets one input for each member of that group.
    mutating func joinGroups(_ id: ManifoldID, _ manifold: SharedManifold, isReplacement: Bool) {
        for edge in manifold.groups {
            let group = self.identifyGroup(edge.group)
            self.groups[group].members.insert(id)
            for user in self.groups[group].dependents.sorted() {
                self.connect(id, to: user, group, isMissed: !isReplacement && self.missesNewMembers(user))
            }
        }
        for edge in manifold.edges where edge.isGroup {
            let group = self.identifyGroup(edge.name)
            self.groups[group].dependents.insert(id)
            for member in self.groups[group].members.sorted() where member != id { self.connect(member, to: id, group) }
        }
    }

    /// Whether a manifold's next start need not wait for a member that arrives now. It waits if it has never run, or if
    /// the change that adds the member also restarts it.
    private func missesNewMembers(_ id: ManifoldID) -> Bool {
        self.nodes[id].isRunning || self.nodes[id].startCount > 0 && self.nodes[id].changeBegan != self.now
    }

    /// Removes a manifold from all its groups. Call this only while the manifold does not run.
    mutating func leaveGroups(_ id: ManifoldID) {
        guard let manifold = self.nodes[id].manifold else { return }
        for edge in manifold.edges where edge.isGroup {
            let group = self.identifyGroup(edge.name)
            self.groups[group].dependents.remove(id)
            self.releaseIfUnused(group)
        }
        for edge in manifold.groups {
            let group = self.identifyGroup(edge.group)
            self.groups[group].members.remove(id)
            for user in self.groups[group].dependents.sorted() {
                // If the worker of `user` still uses the member's output, keep the input for now. `removeFormerMembers`
                // removes it when that worker has ended.
                guard let input = self.input(of: user, from: id, group), !self.nodes[user].inputs[input].isInUse else {
                    continue
                }
                self.removeInput(input, of: user)
            }
            self.releaseIfUnused(group)
        }
    }

    /// Deletes the group if it has neither members nor dependents, so that another group can use its index.
    private mutating func releaseIfUnused(_ group: Int) {
        guard self.groups[group].members.isEmpty, self.groups[group].dependents.isEmpty else { return }
        self.groupIDs[self.groups[group].name] = nil
        self.missingNames.checked["group \(self.groups[group].name)"] = nil
        self.groups[group] = MachineGroup(name: "")
        self.freeGroups.append(group)
    }

    private mutating func identifyGroup(_ name: String) -> Int {
        if let id = self.groupIDs[name] { return id }
        let id = self.freeGroups.popLast() ?? self.groups.count
        let group = MachineGroup(name: name)
        if id == self.groups.count { self.groups.append(group) } else { self.groups[id] = group }
        self.groupIDs[name] = id
        return id
    }

    private func input(of user: ManifoldID, from member: ManifoldID, _ group: Int) -> Int? {
        self.nodes[member].dependents.first { $0.manifold == user && self.nodes[user].inputs[$0.input].group == group }?
            .input
    }

    private mutating func connect(_ member: ManifoldID, to user: ManifoldID, _ group: Int, isMissed: Bool = false) {
        // Do not add the input if `user` already has it. This happens if the member is replaced while the worker of
        // `user` still uses the member's old output, because `leaveGroups` keeps inputs that are in use.
        guard self.input(of: user, from: member, group) == nil else { return }
        let kind = self.nodes[user].manifold?.edges.first { $0.isGroup && $0.name == self.groups[group].name }?.kind
        self.addInput(
            MachineNode.Input(provider: member, kind: kind ?? .optional, group: group, isMissed: isMissed),
            to: user
        )
    }

    /// Whether the provider of an input is ready, or another member that can stand in for it.
    func isSatisfied(_ input: MachineNode.Input) -> Bool {
        if self.nodes[input.provider].isReady { return true }
        guard input.isAlternative, let group = input.group else { return false }
        return self.groups[group].members.contains { self.nodes[$0].isReady }
    }

    /// Whether a manifold requires a member of a group that has none.
    func requiresEmptyGroup(_ id: ManifoldID) -> Bool {
        self.nodes[id].manifold?.edges.contains { edge in
            edge.isGroup && edge.kind != .optional
                && self.groupIDs[edge.name].map { self.groups[$0].members.isEmpty } != false
        } == true
    }

    /// Removes the inputs of `id` that came from a resource group, if their provider has since left that group.
    /// `leaveGroups` could not remove these inputs earlier, because the worker of `id` still used them.
    mutating func removeFormerMembers(_ id: ManifoldID) {
        for index in self.nodes[id].inputs.indices.reversed() {
            // The inputs from groups are at the end of the array, so stop at the first input that does not come from a
            // group.
            guard let group = self.nodes[id].inputs[index].group else { return }
            let (name, provider) = (self.groups[group].name, self.nodes[id].inputs[index].provider)
            let isMember = self.nodes[provider].manifold?.groups.contains { $0.group == name } ?? false
            if !isMember { self.removeInput(index, of: id) }
        }
    }
}
