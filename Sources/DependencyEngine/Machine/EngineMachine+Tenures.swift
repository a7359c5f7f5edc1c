/// Identifies a `Tenure`. No number is used twice.
typealias TenureID = Int

/// The time for which one worker holds a permit, such as a lease. It ends as soon as that worker must stop.
struct Tenure: Sendable {
    /// Stands for a tenure that has ended.
    static let ended: TenureID = 0

    let holder: ManifoldID
    /// The covered jobs. A finished job no longer uses its inputs, so it does not stop with them.
    var jobs: Set<ManifoldID> = []
    /// The names of the manifolds that covered workers have installed.
    var manifolds: Set<String> = []
    /// The prefixes that covered workers have installed or updated.
    var prefixes: Set<String> = []
}

extension EngineMachine {
    /// Records that a worker has got its permit. A job gives up its permit before it is ready, so it covers nothing.
    mutating func beginTenure(of id: ManifoldID) {
        if self.nodes[id].permit.holding == .never { self.nodes[id].permit.holding = .ended }
        guard self.nodes[id].isRunning, !self.nodes[id].isJob else { return }
        self.lastTenure += 1
        self.tenures[self.lastTenure] = Tenure(holder: id)
        self.nodes[id].permit.holding = .during(self.lastTenure)
    }

    /// Records the tenures that cover a new worker: those of the providers whose outputs it receives.
    ///
    /// `installTenures` leaves out those that come through a group. A server that needs all routes would otherwise lose
    /// its tenants at the end of a tenure, only because one route has needed the permit.
    mutating func inheritTenures(of id: ManifoldID) {
        var (all, forInstalls): ([TenureID], [TenureID]) = ([], [])
        for input in self.tenures.isEmpty ? [] : self.nodes[id].inputs where input.isInUse {
            let own = self.nodes[input.provider].permit.ownTenure.map { [$0] } ?? []
            all.appendNew(self.nodes[input.provider].permit.tenures + own)
            if input.group == nil { forInstalls.appendNew(self.nodes[input.provider].permit.installTenures + own) }
        }
        (self.nodes[id].permit.tenures, self.nodes[id].permit.installTenures) = (all, forInstalls)
    }

    /// Ends the tenure of a worker that must stop or has ended, if it has one, and withdraws the results of its jobs.
    mutating func endTenure(of id: ManifoldID) {
        guard case .during(let number) = self.nodes[id].permit.holding else { return }
        self.nodes[id].permit.holding = .ended
        guard let tenure = self.tenures.removeValue(forKey: number) else { return }
        self.leaderChecks.holders[id] = nil
        for job in tenure.jobs.sorted() {
            self.requestStop(job, self.state == .running ? .inputStopped(id) : .shutdown)
            if self.nodes[job].needsRequestForEachRun { self.waitForRequest(job) }
        }
        if !tenure.manifolds.isEmpty || !tenure.prefixes.isEmpty { self.endedTenures.append(tenure) }
    }
}

// MARK: What covered workers install

extension EngineMachine {
    /// Sets the tenures of the prefixes that a plan declares. A prefix keeps its tenures, and also gets those of its
    /// enclosing block and of the caller.
    func cover(_ blocks: [PrefixBlock], in plan: inout GraphPlan) {
        guard !self.tenures.isEmpty else { return }
        for block in blocks {
            var tenures = self.scopes[block.prefix]?.declaration?.tenures ?? []
            tenures.appendNew(block.container.flatMap { plan.scopes[$0]?.tenures } ?? plan.tenures)
            plan.scopes[block.prefix]?.tenures = tenures
        }
    }

    /// Makes a manifold need the holders of these tenures. Its workers are then covered like any other dependent.
    func cover(_ manifold: inout Manifold, with tenures: [TenureID]) {
        manifold.tenures = tenures
        for holder in tenures.compactMap({ self.tenures[$0]?.holder }) {
            let name = self.nodes[holder].name
            let isNeeded = manifold.edges.contains { $0.name == name && $0.kind == .required }
            if !isNeeded { manifold.edges.append(.cover(by: name)) }
        }
    }

    /// Updates what each tenure must remove at its end. Call this before the plan is applied.
    mutating func recordInTenures(_ plan: GraphPlan) {
        guard !self.tenures.isEmpty else { return }
        for old in plan.previous.compactMap({ self.futureManifold($0, without: []) }) {
            for tenure in old.tenures { self.tenures[tenure]?.manifolds.remove(old.name) }
        }
        for old in plan.previousPrefixes.compactMap({ self.scopes[$0]?.declaration }) {
            for tenure in old.tenures { self.tenures[tenure]?.prefixes.remove(old.block.prefix) }
        }
        for new in plan.manifolds { for tenure in new.tenures { self.tenures[tenure]?.manifolds.insert(new.name) } }
        for (prefix, new) in plan.scopes { for tenure in new.tenures { self.tenures[tenure]?.prefixes.insert(prefix) } }
    }

    /// Removes what was installed in the tenures that have just ended. A shutdown removes nothing, so that these
    /// workers stay in the reports like all others.
    mutating func removeInstallsOfEndedTenures() {
        while let tenure = self.endedTenures.popLast() {
            guard self.state == .running else { continue }
            self.forgetDueSchedules()
            let ids = tenure.manifolds.compactMap { self.ids[$0] }.filter {
                self.futureManifold($0, without: []) != nil
            }
            var plan = GraphPlan(previous: Set(ids), previousPrefixes: tenure.prefixes)
            self.addInstallsOfRemovedScopes(to: &plan)
            _ = self.carryOut(plan)
        }
    }
}

extension [TenureID] {
    /// Appends those of `others` that the array does not contain yet.
    mutating func appendNew(_ others: [TenureID]) {
        for other in others where !self.contains(other) { self.append(other) }
    }
}
