/// What the latest changes of the graph have left to do, or to report.
struct Replacements: Sendable {
    /// The installed manifolds that the latest reload has declared. The next reload replaces only these manifolds.
    var reloadedNames: Set<String> = []
    var pending = PendingReplacements()
    /// The interchangeable members that were ready when a reload changed them. Each gets its pending replacement when
    /// it next stops, so that the caller can restart them in turn.
    var postponed: Set<ManifoldID> = []
    /// Why workers that the latest change of the graph has removed did not stop cleanly, by their names.
    var failedRemovals: [String: String] = [:]
}

/// What a reload or an update has done. Each list is sorted.
public struct GraphChanges: Sendable {
    /// The workers that are new.
    public var added: [String] = []
    /// The workers that are no longer declared.
    public var removed: [String] = []
    /// The workers whose declaration has changed, and those that had to stop with them.
    public var restarted: [String] = []
    /// The nested prefixes whose new declarations are not valid, each with its error. The update has left their workers
    /// unchanged, and has logged a warning for each.
    public var rejected: [String: EngineError] = [:]
    /// The workers that keep running with an older declaration; see `Replacements.postponed`.
    package var postponed: [String] = []
}

extension EngineMachine {
    /// Changes the graph in one step, and restarts only the workers whose declarations differ.
    ///
    /// If the change is a reload, the new settings must already be current, because this method reads their latest
    /// values.
    mutating func apply(_ plan: GraphPlan, now: Duration) -> GraphChanges {
        self.now = max(self.now, now)
        self.releaseUnusedNames()
        self.replacements.failedRemovals = [:]
        let changes = self.carryOut(plan)
        self.removeInstallsOfEndedTenures()
        return changes
    }

    mutating func carryOut(_ plan: GraphPlan) -> GraphChanges {
        self.recordInTenures(plan)
        for (prefix, declaration) in plan.scopes { self.scopes.change(prefix) { $0.declaration = declaration } }
        self.scopes.removeDeclarations(plan.previousPrefixes.subtracting(plan.scopes.keys))
        for prefix in plan.parkedPrefixes { self.scopes.change(prefix) { $0.isParked = true } }
        guard plan.isReload else {
            for id in plan.previous { self.replacements.reloadedNames.remove(self.nodes[id].name) }
            return self.replace(plan.previous, with: plan.manifolds, keepsClosures: true)
        }
        self.replacements.reloadedNames = Set(plan.manifolds.map(\.name))
        var (previous, manifolds) = (plan.previous, plan.manifolds)
        // A reload also updates the settings of the manifolds that were installed at run time.
        for id in self.nodes.indices {
            guard var manifold = self.futureManifold(id, without: plan.previous)?.value,
                manifold.settings.contains(where: { $0.source != nil })
            else { continue }
            manifold.settings = manifold.settings.map(\.latest)
            previous.insert(id)
            manifolds.append(SharedManifold(manifold))
        }
        return self.replace(previous, with: manifolds, keepsClosures: false)
    }

    /// - Parameter keepsClosures: Whether a manifold that has not changed keeps its old closures. A reload replaces
    ///   them, because it warns about each changed setting that no worker needs, and advises a restart of its users.
    private mutating func replace(_ previous: Set<ManifoldID>, with manifolds: [SharedManifold], keepsClosures: Bool)
        -> GraphChanges
    {
        var (leaving, changes) = (previous, GraphChanges())
        var (installed, replaced, outdated): ([SharedManifold], [ManifoldID], [ManifoldID]) = ([], [], [])
        var switched: [(id: ManifoldID, startsOnRequest: Bool)] = []
        for manifold in manifolds {
            let id = self.ids[manifold.name].flatMap { leaving.remove($0) }
            let old = id.flatMap { self.futureManifold($0, without: []) }
            if let id, manifold.startsOnRequest != old?.startsOnRequest {
                switched.append((id, manifold.startsOnRequest))
            }
            let isCompatible: Bool = old.map { manifold.value.isCompatible(with: $0.value) } ?? false
            let isSame: Bool = isCompatible && manifold.settings == old?.settings
            if let id, !isSame, manifold.isInterchangeable, old?.isInterchangeable == true, self.nodes[id].isReady {
                self.replacements.postponed.insert(id)
                self.nodes[id].isBeingRemoved = true
                self.redeclare(id, as: manifold)
            } else if let id, let old, isCompatible {
                if !isSame, manifold.isRepeatable { outdated.append(id) }
                self.redeclare(id, as: isSame && keepsClosures ? manifold.withClosures(of: old) : manifold)
            } else {
                installed.append(manifold)
                if let id { replaced.append(id) } else { changes.added.append(manifold.name) }
            }
        }
        // A changed job that needs such copies runs once, after the last one was replaced.
        let later: [ManifoldID: [ManifoldID]] = self.allUsers(of: Array(self.replacements.postponed)) { !$0.isAfter }
        outdated.removeAll { later[$0] != nil && self.nodes[$0].isFinishedJob }
        for case (let id, true) in switched { self.waitForRequest(id) }
        let parked = self.stopping.new
        let stopped = self.change(removing: leaving.sorted() + replaced, installing: installed, restarting: outdated)
        let changed = (outdated + replaced).filter { self.nodes[$0].hold != .parkedOnRequest }
        let restarted = Set(changed + stopped.dropFirst(parked.count)).subtracting(leaving)
        for case (let id, false) in switched where self.isWaitingForRequest(id) { self.resume(id) }
        // Let changed manifolds start even if they had failed, because the new declaration may have removed the cause.
        for id in changed { self.resume(id) }

        changes.added.sort()
        changes.removed = leaving.map { self.nodes[$0].name }.sorted()
        changes.restarted = restarted.map { self.nodes[$0].name }.sorted()
        changes.postponed = self.replacements.postponed.filter { self.nodes[$0].isRunning }.map { self.nodes[$0].name }
            .sorted()
        return changes
    }

    /// Whether a plan only repeats what is installed.
    func changesNothing(_ plan: GraphPlan) -> Bool {
        plan.previousPrefixes == Set(plan.scopes.keys) && plan.previous.count == plan.manifolds.count
            && plan.manifolds.allSatisfy { new in
                guard let old = self.futureManifold(new.name, without: []) else { return false }
                return new.value.isCompatible(with: old.value) && new.settings == old.settings
                    && new.startsOnRequest == old.startsOnRequest
            }
    }

    /// Sets the declaration for the next start, without stopping the worker. Unless the manifold is being removed, the
    /// new declaration must have the same inputs and groups as the old one.
    private mutating func redeclare(_ id: ManifoldID, as manifold: SharedManifold) {
        if self.nodes[id].isBeingRemoved {
            self.replacements.pending[id] = manifold
        } else {
            self.nodes[id].manifold = manifold
        }
    }
}

extension Manifold {
    /// The inputs ordered by name, for comparisons. Their declared order is ignored, because it can come from a
    /// dictionary.
    private var sortedEdges: [InputEdge] { self.edges.sorted { $0.name < $1.name } }

    /// Whether a worker that was started from the declaration `other` can keep running when this declaration replaces
    /// it. The caller must compare the settings separately.
    fileprivate func isCompatible(with other: Manifold) -> Bool {
        let hasSameInputs = self.sortedEdges.elementsEqual(other.sortedEdges) {
            ($0.name, $0.kind, $0.isGroup) == ($1.name, $1.kind, $1.isGroup)
        }
        guard hasSameInputs, self.isDefinedBySettings && other.isDefinedBySettings || self.site == other.site,
            self.outputType == other.outputType, self.form == other.form,
            self.groups.map(\.group) == other.groups.map(\.group)
        else { return false }
        return (self.readiness, self.liveness, self.deadlines) == (other.readiness, other.liveness, other.deadlines)
    }
}

extension Graph {
    /// Whether the graphs differ in nothing but the order of their manifolds, and their closures.
    package func declaresSame(as other: Graph) -> Bool {
        let others: [String: Manifold] = Dictionary(other.manifolds.map { ($0.name, $0) }) { first, _ in first }
        return self.manifolds.count == other.manifolds.count
            && Set(self.blocks.map(\.prefix)) == Set(other.blocks.map(\.prefix))
            && self.manifolds.allSatisfy { new in
                guard let old = others[new.name], new.isCompatible(with: old) else { return false }
                return (new.settings, new.policy, new.startDeadline, new.isQuarantinable, new.isOutermost)
                    == (old.settings, old.policy, old.startDeadline, old.isQuarantinable, old.isOutermost)
            }
    }
}

extension SharedManifold {
    /// Returns a copy with the closures of `old`. The start function finds its settings by their sources, so those are
    /// copied too.
    fileprivate func withClosures(of old: SharedManifold) -> SharedManifold {
        var copy = self.value
        (copy.start, copy.classify, copy.settings) = (old.start, old.classify, old.settings)
        return SharedManifold(copy)
    }
}
