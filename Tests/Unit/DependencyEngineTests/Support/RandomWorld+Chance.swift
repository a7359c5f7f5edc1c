import HoldfastUtilities

@testable import DependencyEngine

/// The random graphs, errors and requests of a `RandomWorld`.
extension RandomWorld {
    /// Declares a random manifold, for example `m3` for the index 3. Except for deferred inputs, it uses only manifolds
    /// with a smaller index. So no cycle can occur.
    mutating func randomDeclaration(_ index: Int) -> Manifold {
        var needs: [String] = []
        var optional: [String] = []
        var deferred: [String] = []
        var after: [String] = []
        for _ in 0..<Int.random(in: 0...3, using: &self.random) {
            let kind = Int.random(in: 0..<10, using: &self.random)
            if kind < 2 {
                deferred.append(Self.name(Int.random(in: 0..<self.size, using: &self.random)))
            } else if index > 0 {
                let earlier = Self.name(Int.random(in: 0..<index, using: &self.random))
                switch kind {
                case 2: after.append(earlier)
                case 3, 4: optional.append(earlier)
                default: needs.append(earlier)
                }
            }
        }
        // Only manifolds in the first half can be members of the group `g`, and only those in the second half can need
        // it. This also prevents cycles.
        let isMember = index < self.size / 2 && self.chance(0.3)
        let isCollector = index >= self.size / 2 && self.chance(0.2)
        let isSignalled = self.chance(0.35)
        var manifold = declare(
            Self.name(index),
            needs: needs,
            optional: optional,
            deferred: deferred,
            after: after,
            collects: isCollector ? ["g"] : [],
            joins: isMember ? ["g"] : [],
            outputType: isMember || self.chance(0.3) ? Void.self : Int.self,
            readiness: isSignalled ? .signalled : .started,
            policy: self.randomPolicy(),
            draining: self.chance(0.1) ? .seconds(2) : nil,
            // Some manifolds are jobs, as `Manifold.job` declares them.
            isJob: isSignalled && self.chance(0.5)
        )
        if !isSignalled, self.chance(0.2) { manifold.form = .periodic }
        manifold.needsEngine = self.chance(0.15)
        // These inputs accept each type of output.
        manifold.edges = manifold.edges.map {
            $0.isGroup ? $0 : InputEdge(name: $0.name, kind: $0.kind, valueType: NamedInputs.self)
        }
        manifold.isOutermost = self.chance(0.04)
        manifold.stopsFirst = self.chance(0.05)
        manifold.settings = [DeclaredSetting(self.random.next())]
        return manifold
    }

    /// Returns the name of the manifold with this index. Every third name has the prefix `tenant/`.
    private static func name(_ index: Int) -> String { index % 3 == 2 ? "tenant/m\(index)" : "m\(index)" }

    /// Changes some declarations and settings, and reloads the graph. If `isComplete` is false, the new graph can lack
    /// any manifold except the first.
    mutating func reload(isComplete: Bool) throws {
        guard self.machine.state == .running else { return }
        var graph: [Manifold] = []
        for index in self.declared.indices {
            if self.chance(0.1) { self.declared[index] = self.randomDeclaration(index) }
            if self.chance(0.15) { self.declared[index].settings = [DeclaredSetting(self.random.next())] }
            if isComplete || index == 0 || self.chance(0.9) { graph.append(self.declared[index]) }
        }
        try self.step { [now] machine in
            let all = machine.nodes.indices.filter { machine.futureManifold($0, without: []) != nil }
            let plan = try machine.plan(Graph(graph), owner: .reloadedGraph, replacing: GraphPlan(previous: Set(all)))
            _ = machine.apply(plan, now: now)
            return machine.takeActions()
        }
    }

    mutating func randomCadence() -> Cadence {
        let lastRun = self.chance(0.3) ? self.now + .seconds(self.random.nextUnit() * 60 - 50) : nil
        return Cadence(
            interval: .seconds(self.chance(0.5) ? 5 : 40),
            jitter: .seconds(self.chance(0.5) ? 0 : 5),
            lastRun: lastRun
        )
    }

    private mutating func randomPolicy() -> RestartPolicy {
        let endsEngine = self.allowsFatalErrors && self.chance(0.3)
        return RestartPolicy(
            budget: self.chance(0.5) ? 3 : endsEngine ? 10 : nil,
            exhausted: endsEngine ? .endEngine(code: 1) : .park
        )
    }

    /// Returns a random error of a worker. Some errors are a `Verdict`, which requests a certain reaction of the
    /// engine.
    mutating func randomError() -> any Error {
        if self.allowsFatalErrors && self.chance(0.1) {
            return Verdict.fatal(Broken())
        }
        switch Int.random(in: 0..<20, using: &self.random) {
        case 0, 1: return Verdict.park("something")
        case 2, 3, 4: return Verdict.bounce("again")
        case 6, 7: return Verdict.retry(after: .seconds(self.random.nextUnit() * 100 - 10), because: Broken())
        default: return Broken()
        }
    }

    /// Returns the failure that the machine receives for `error`. Some errors get a random `Verdict`, as if the
    /// manifold had a closure that classifies its errors.
    mutating func classified(_ error: any Error) -> MachineFailure {
        guard !self.isHealed, self.chance(0.3) else { return MachineFailure(error) }
        let verdict = self.randomError() as? Verdict
        return MachineFailure(error) { _ in verdict }
    }

    /// Sends a random request, for example to bounce or park a manifold, or changes the graph.
    mutating func sendRandomRequest() throws {
        let id = Int.random(in: self.machine.nodes.indices, using: &self.random)
        switch Int.random(in: 0..<10, using: &self.random) {
        case 0: self.send(.request(.bounce, id))
        case 1: try self.reload(isComplete: false)
        case 2: self.send(.request(.park, id))
        case 3, 4: self.send(.request(.resume, id))
        case 5: self.injectFailure(id)
        case 6:
            let name = self.chance(0.3) ? "tenant" : self.machine.nodes[id].name
            if self.chance(0.5) {
                self.send(.request(.bounce, (try? self.machine.manifolds(called: name)) ?? []))
            } else {
                try? self.update(removing: [name], installing: [])
            }
        case 7: try self.reinstall()
        default: try self.change()
        }
    }

    /// Installs all manifolds again that are not installed at the moment.
    mutating func reinstall() throws {
        guard self.machine.state == .running else { return }
        try self.update(removing: [], installing: self.declared.filter { !self.isInstalled($0.name) })
    }

    /// Removes, replaces and adds random manifolds in a single update.
    private mutating func change() throws {
        guard self.machine.state == .running else { return }
        var removed: [String] = []
        var added: [Manifold] = []
        for index in self.declared.indices {
            let isInstalled = self.isInstalled(self.declared[index].name)
            if isInstalled {
                if self.chance(0.7) { continue }
                removed.append(self.declared[index].name)
            }
            if self.chance(0.2) { continue }
            if self.chance(0.5) { self.declared[index] = self.randomDeclaration(index) }
            added.append(self.declared[index])
        }
        try self.update(removing: removed, installing: added.shuffled(using: &self.random))
    }

    private func isInstalled(_ name: String) -> Bool {
        self.machine.ids[name].flatMap { self.machine.futureManifold($0, without: []) } != nil
    }
}
