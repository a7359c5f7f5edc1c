@testable import DependencyEngine

/// Checks the order of stops and the results of reloads. It uses plain searches, and not the engine's own algorithms.
extension RandomWorld {
    /// Returns the manifolds that use `id` directly or indirectly. A manifold whose worker keeps running is left out,
    /// and the search does not continue to its users. Manifolds that form a dependency cycle with `id` are also left
    /// out.
    private func users(of id: ManifoldID, in nodes: [MachineNode]) -> Set<ManifoldID> {
        func reachable(_ next: (MachineNode) -> [ManifoldID]) -> Set<ManifoldID> {
            var (found, work) = (Set([id]), [id])
            while let last = work.popLast() { work += next(nodes[last]).filter { found.insert($0).inserted } }
            return found
        }
        return reachable {
            ($0.dependents + $0.deferredDependents).map(\.manifold).filter {
                !self.machine.nodes[$0].isRunning || self.machine.nodes[$0].isFinishedJob
            }
        }.subtracting(
            reachable { $0.inputs.map(\.provider) }
        )
    }

    mutating func noteRequiredOrder() {
        for (key, instance) in self.instances where instance.stopRequests == 0 && !self.machine.nodes[key.id].isRunning
        {
            let earlier = instance.users ?? self.users(of: key.id, in: self.before)
            let users = earlier.intersection(self.users(of: key.id, in: self.machine.nodes))
            self.instances[key]?.users = users
        }
    }

    mutating func loseLease(_ key: Key) {
        self.instances[key]?.hasLostLease = true
        for (other, instance) in self.instances
        where instance.received.contains(where: { $0 == (key.id, key.generation) }) {
            self.loseLease(other)
        }
    }

    func checkOrder(ofStop key: Key, _ instance: Instance) {
        guard !self.machine.shutdown.isForced, self.machine.state != .stopped else { return }
        // At the end of its time, a shutdown gives up the order.
        if self.machine.shutdown.steps.isHurried, self.machine.shutdown.steps.pending.count < 2 { return }
        let last = self.machine.shutdown.last
        if self.machine.shutdown.phase == .stoppingLast, last.contains(key.id),
            self.instances.contains(where: {
                !$1.isAbandoned && !last.contains($0.id) && self.machine.isCurrent($0.id, $0.generation)
            })
        {
            self.violation("\(self.machine.nodes[key.id].name) does not stop last")
        }
        if self.loans[key] != nil { self.violation("\(self.machine.nodes[key.id].name) stops before its loans") }
        for (user, other) in self.instances where !other.isAbandoned && self.machine.isCurrent(user.id, user.generation)
        {
            let hasOutput = other.received.contains { $0 == (key.id, key.generation) }
            let stopsToo = instance.users?.contains(user.id) == true && self.machine.nodes[user.id].isStopping
            // One step can first ask a stopping worker to end, and then begin to stop the last workers. A finished job
            // among those was not stopping at the time of that request, and uses no input.
            let stopsLater =
                last.contains(user.id) && self.before[key.id].isStopping && self.before[user.id].isFinishedJob
            if hasOutput || stopsToo && !stopsLater && instance.wasReady && !instance.hasLostLease {
                self.violation(
                    "\(self.machine.nodes[key.id].name) stops before its user \(self.machine.nodes[user.id].name)"
                )
            }
        }
    }

    /// The versions of the settings that a worker of this manifold would use if it started now. This includes the
    /// versions that its running required inputs use.
    func versions(of id: ManifoldID) -> Set<UInt64> {
        let node = self.machine.nodes[id]
        let inputs = node.inputs.filter { $0.kind == .required }
            .flatMap { self.instances[Key(id: $0.provider, generation: $0.generation)]?.versions ?? [] }
        return Set(inputs + (node.manifold?.settings ?? []).compactMap { $0.value as? UInt64 })
    }

    /// The versions of the settings that this manifold and its required inputs would use in a newly started engine.
    func freshVersions(of name: String) -> Set<UInt64> {
        guard let manifold = self.declared.first(where: { $0.name == name }) else { return [] }
        let inputs = manifold.edges.filter { $0.kind == .required }.flatMap {
            self.freshVersions(of: $0.name)
        }
        return Set(inputs + manifold.settings.compactMap { $0.value as? UInt64 })
    }
}
