extension EngineMachine {

    var acceptsManifolds: Bool { self.state == .idle || self.state == .running }

    /// Applies a change that has been checked. `outdated` contains the manifolds whose settings have changed.
    /// Returns the manifolds that must stop.
    @discardableResult
    mutating func change(
        removing leaving: [ManifoldID],
        installing manifolds: [SharedManifold],
        restarting outdated: [ManifoldID]
    ) -> [ManifoldID] {
        for id in leaving {
            self.nodes[id].isBeingRemoved = true
            self.replacements.pending[id] = nil
            self.replacements.postponed.remove(id)
        }
        let new = manifolds.filter { !self.keepAsReplacement($0) }
        // Find the manifolds whose start is delayed because they wait for one of the `leaving` manifolds. This method
        // starts them at its end. Find them now, because the removal takes a manifold out of its groups, which deletes
        // its links to the manifolds that need these groups.
        let settling = leaving.flatMap { self.settlingDependents(of: $0) }
        // Stop the old manifolds first, so that no new one starts with their output.
        for id in leaving {
            self.endSettling(id)
            self.requestStop(id, self.replacements.pending[id] == nil ? .uninstalled : .replaced)
        }
        for id in outdated { self.requestStop(id, .settingsChanged) }
        self.repeatJobs(needing: leaving + outdated, or: manifolds)
        let stopped = self.stopping.new
        self.orderStops()
        // Remove the manifolds that do not run. The others are removed when their workers have ended.
        for id in leaving where !self.nodes[id].hasInstance { self.removeOrReplace(id) }
        // For a large install, reserve exactly the memory that is needed. An array that grows by itself doubles its
        // capacity, which would waste memory.
        if new.count > self.nodes.count {
            self.nodes.reserveCapacity(self.nodes.count + new.count)
            self.ids.reserveCapacity(self.nodes.count + new.count)
        }
        let added = new.map { self.add($0) }
        for id in leaving + added { self.startIfPossible(id) }
        for id in settling where self.nodes[id].settling.timer != nil { self.continueSettling(id) }
        self.orderStops()
        return stopped
    }

    /// If an old manifold with the same name is being removed, stores the new declaration in `replacements.pending`. It
    /// is installed when the worker of the old manifold has ended, or immediately if the old manifold does not run.
    ///
    /// - Returns: Whether the declaration was stored. If not, the caller must install it.
    private mutating func keepAsReplacement(_ manifold: SharedManifold) -> Bool {
        guard let id = self.ids[manifold.name], self.nodes[id].isBeingRemoved else { return false }
        self.replacements.pending[id] = manifold
        return true
    }

    /// Restarts the jobs that need a changed or new manifold, directly or indirectly. A job does not restart if it has
    /// that dependency only through `Resource.after`, which is required only at the start.
    private mutating func repeatJobs(needing changed: [ManifoldID], or new: [SharedManifold]) {
        guard self.state == .running, self.instanceCount > 0 else { return }
        // A further interchangeable member changes nothing for its dependents.
        let groups = Set(new.filter { !$0.isInterchangeable }.flatMap(\.groups).compactMap { self.groupIDs[$0.group] })
        let changed = changed.filter {
            self.nodes[$0].manifold?.isInterchangeable != true || self.futureManifold($0, without: []) != nil
        }
        let roots = changed + new.compactMap { self.ids[$0.name] } + groups.flatMap { self.groups[$0].dependents }
        let users = self.allUsers(of: roots) { !$0.isAfter }
        for part in Self.connectedParts(of: users) {
            let jobs = part.filter { self.nodes[$0].isJob && !self.nodes[$0].needsRequestForEachRun }
            for id in jobs { self.requestStop(id, .inputRedeclared) }
            let outdated = part.filter { self.nodes[$0].isStopping }
            self.repeatedJobs.delay(jobs, untilEndOf: outdated)
        }
    }

    /// Splits manifolds into independent sets, so that no manifold has an input from another set. For example, the
    /// workers of two tenants can form two such sets.
    static func connectedParts(of users: [ManifoldID: [ManifoldID]]) -> [[ManifoldID]] {
        var neighbours = users
        for (id, own) in users { for user in own { neighbours[user, default: []].append(id) } }
        var parts: [[ManifoldID]] = []
        for first in users.keys.sorted() where neighbours[first] != nil {
            var (part, work) = ([ManifoldID](), [first])
            while let id = work.popLast() {
                guard let next = neighbours.removeValue(forKey: id) else { continue }
                part.append(id)
                work += next
            }
            parts.append(part.sorted())
        }
        return parts
    }

    /// Removes a manifold that does not run. If there is a new declaration with the same name, installs that one.
    mutating func removeOrReplace(_ id: ManifoldID) {
        let wasParked = self.nodes[id].hasOwnPark
        let parkReason = self.parkReasons[id]
        let replacement = self.replacements.pending[id].take()
        if replacement?.form != .periodic { self.forgetSchedule(of: id) }
        self.remove(id)
        guard let replacement else { return }
        self.add(replacement, isReplacement: true)
        // The jobs that need interchangeable members run again after the last one was replaced.
        if self.replacements.postponed.remove(id) != nil,
            !self.replacements.postponed.contains(where: {
                self.nodes[$0].name.parentPrefix == replacement.name.parentPrefix
            })
        {
            self.repeatJobs(needing: [id], or: [])
        }
        // If the old manifold was parked on request, park the new one too, because the request applies to the name.
        guard wasParked else { return }
        self.parkReasons[id] = parkReason
        self.nodes[id].hasOwnPark = true
        self.setHold(id, .parkedOnRequest)
    }

    @discardableResult
    private mutating func add(_ manifold: SharedManifold, isReplacement: Bool = false) -> ManifoldID {
        let id = self.identify(manifold.name)
        self.nodes[id].inputs.reserveCapacity(manifold.edges.count)
        for edge in manifold.edges where !edge.isGroup {
            let provider = self.identify(edge.name)
            self.addInput(MachineNode.Input(provider: provider, kind: edge.kind), to: id)
        }
        self.nodes[id].manifold = manifold
        if manifold.form == .permit { self.leaderChecks.leaderships.insert(id) }
        // A new declaration is a repair, unless each tenure installs it again.
        if self.nodes[id].permit.causedStop, manifold.tenures.isEmpty { self.repair(id) }
        if let prefix = manifold.name.parentPrefix { self.scopes.change(prefix) { $0.members.insert(id) } }
        self.joinGroups(id, manifold, isReplacement: isReplacement)
        self.checkForMissingNames(of: id)
        self.report(.installed, id)
        if let reason = manifold.parkReason {
            self.parkReasons[id] = reason
            self.park(id)
        } else if manifold.startsOnRequest, !isReplacement || !manifold.isRepeatable {
            self.waitForRequest(id)
        }
        if self.scopes.parkedPrefix(above: manifold.name) != nil { self.keepParked(id) }
        return id
    }

    /// Removes the declaration of a manifold that does not run. The node stays if other manifolds have inputs with its
    /// name.
    private mutating func remove(_ id: ManifoldID) {
        self.leaveGroups(id)
        if let prefix = self.nodes[id].name.parentPrefix { self.scopes.change(prefix) { $0.members.remove(id) } }
        self.parkReasons[id] = nil
        self.leaderChecks.leaderships.remove(id)
        self.nameIndex.removed.append(id)
        self.actions.append(.obstacle(id))
        for index in self.nodes[id].inputs.indices.reversed() { self.removeInput(index, of: id) }
        self.report(.uninstalled, id)
        let old = self.nodes[id]
        var bare = MachineNode(name: old.name)
        bare.dependents = old.dependents
        bare.deferredDependents = old.deferredDependents
        bare.userCount = old.userCount
        bare.permit.causedStop = old.permit.causedStop
        bare.loans = old.loans
        // Keep the generation, the counter that identifies each worker of this name. If it began at 0 again, a late
        // message from an old worker could be mistaken for a message from a new worker.
        bare.generation = old.generation
        bare.abandoned = old.abandoned
        // Keep the reason why the worker ended. Its dependents may still be stopping, and their events name this reason
        // as the cause.
        bare.endReason = old.endReason
        bare.stopError = old.stopError
        if let error = old.stopError { self.replacements.failedRemovals[old.name] = error }
        self.changeNode(id) { $0 = bare }
    }
}
