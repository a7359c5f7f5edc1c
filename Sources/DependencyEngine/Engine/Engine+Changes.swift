import HoldfastUtilities
import Logging

// All changes of the graph take two steps. `EngineMachine` first checks the change and returns a `GraphPlan`. Then
// `apply` carries out the whole plan at once.
extension Engine {
    /// Adds the manifolds of a graph. If the engine is running, it starts them in dependency order.
    ///
    /// The providers of their inputs can be installed later. This method does not wait for the workers.
    ///
    /// - Throws: `EngineError` if the graph is not valid, or if one of its names or prefixes is in use. Nothing is
    ///   added then. The same error if the calling worker's tenure has ended, or if its scope was removed.
    public func install(_ graph: Graph) async throws {
        try await self.runner.install(graph, by: self.caller)
    }

    /// Adds a graph that consists of these manifolds.
    ///
    /// - Throws: `EngineError`, like the method that takes a `Graph`.
    public func install(_ manifolds: [Manifold]) async throws { try await self.install(Graph(manifolds)) }

    /// Adds the manifolds that the closure lists.
    ///
    /// - Throws: The error of `graph`, or `EngineError` like the method that takes a `Graph`.
    public func install(@GraphBuilder graph: () throws -> Graph) async throws { try await self.install(graph()) }

    /// Adds a single manifold. This overload is needed for the same reason as that of `update`.
    ///
    /// - Throws: The error of `manifold`, or `EngineError` like the method that takes a `Graph`.
    @_documentation(visibility: internal) @_disfavoredOverload
    public func install(graph manifold: () throws -> Manifold) async throws { try await self.install([manifold()]) }

    /// Installs the manifolds of `graph` under a name prefix, such as `tenants/north`. If the prefix is already
    /// installed, adds, removes and restarts its workers so that they match `graph`. Does not wait for the workers.
    ///
    /// Only names, inputs, settings and options are compared. A worker that has not changed keeps running, and also
    /// keeps its old closures for its later starts. To change a value, pass it in `needs:` as `Setting(value)`.
    ///
    /// Nested prefixes that were installed by other calls stay as they are. If `graph` declares a nested prefix that is
    /// not valid, only that prefix keeps its old workers; see `GraphChanges.rejected`.
    ///
    /// A prefix of the main graph or of a plugin cannot be updated.
    ///
    /// - Throws: `EngineError`, or the error of `graph`. Nothing is changed then.
    @discardableResult
    public func update(
        prefix: String,
        fileID: StaticString = #fileID,
        line: UInt = #line,
        @GraphBuilder _ graph: () throws -> Graph
    ) async throws -> GraphChanges {
        try await self.runner.update(
            prefix,
            to: Graph(prefix: prefix, fileID: fileID, line: line, graph),
            by: self.caller
        )
    }

    /// Updates a prefix that has a single manifold. This overload is needed because Swift 6.3.1 skips the result
    /// builder in a closure with one expression, if the receiver gets its type from a parameter pack whose argument is
    /// written as `.member`.
    ///
    /// - Throws: `EngineError`, or the error of `manifold`. Nothing is changed then.
    @_documentation(visibility: internal) @_disfavoredOverload @discardableResult
    public func update(
        prefix: String,
        fileID: StaticString = #fileID,
        line: UInt = #line,
        _ manifold: () throws -> Manifold
    ) async throws -> GraphChanges {
        try await self.runner.update(
            prefix,
            to: Graph(prefix: prefix, fileID: fileID, line: line) { try manifold() },
            by: self.caller
        )
    }

    /// Removes a manifold, or a prefix with everything that its declaration contains and that its workers have
    /// installed. Waits until their workers have ended.
    ///
    /// The removed workers may have to wait for the caller: it may be one of them, use one of their values in
    /// `withValue`, or stop before them in a shutdown. This method then returns while they still run.
    ///
    /// - Throws: `EngineError` for an unknown name, for a name outside the calling worker's scope, for a prefix of the
    ///   main graph or of a plugin, and after the calling worker's tenure. Its code is `failedStops` if a worker does
    ///   not stop cleanly, or if a loan of its value has to be cancelled. That worker is still removed.
    public func uninstall(_ name: String) async throws { try await self.runner.uninstall(name, through: self) }

    /// The caller of any call that changes the graph. It has the scope and the tenures of the engine's owner. A covered
    /// task can also call the engine of an uncovered helper, so the tenures of its worker and of its loans count too.
    var caller: Caller {
        var caller = self.owner
        if let context = self.callingWorker {
            caller.tenures.appendNew(context.stop.state.state.withLock { $0.installTenures })
        }
        for loan in Loan.enclosing where loan.lender.engine === self.runner {
            caller.tenures.appendNew(loan.installTenures)
        }
        return caller
    }

    /// The worker that runs the current task, if it belongs to this engine.
    var callingWorker: WorkerContext? {
        WorkerContext.current.flatMap { $0.log.engine === self.runner.workerLog ? $0 : nil }
    }
}

extension EngineRunner {
    package func installMainGraph(_ graph: Graph) throws(EngineError) {
        self.apply(try self.machine.plan(installing: graph, owner: .initialGraph))
    }

    fileprivate func install(_ graph: Graph, by caller: Caller) throws(EngineError) {
        self.apply(try self.machine.plan(installing: graph, owner: .runTime, by: caller))
    }

    fileprivate func update(_ prefix: String, to graph: Graph, by caller: Caller) throws(EngineError) -> GraphChanges {
        self.apply(try self.machine.plan(updating: prefix, to: graph, by: caller))
    }

    fileprivate func uninstall(_ name: String, through engine: Engine) async throws {
        let plan = try self.machine.plan(removing: name, by: engine.caller)
        // An earlier update may have removed workers that are still stopping.
        let earlier = plan.previousPrefixes.min().map(self.machine.scopes.manifolds) ?? []
        let ids = plan.previous.union(earlier.filter { self.machine.futureManifold($0, without: []) == nil })
        let workers = ids.compactMap { self.slots[$0].handle }
        // The cancellation of a start function or of a round is a clean stop.
        let mayBeCancelled: [Bool] = workers.map { worker in
            worker.manifold.form == .periodic || worker.tasks.state.withLock { $0.stage == .startFunction }
        }
        self.apply(plan)
        let task = CallingTask(of: engine)
        if self.machine.stops(of: workers.map(\.id), waitFor: self.borrower(task)) { return }
        var problems: [String: String] = [:]
        for (worker, mayBeCancelled) in zip(workers, mayBeCancelled) {
            try await self.wait(for: .ended(worker), checked: CheckedWait(purpose: .end(worker), task: task))
            // The wait ends early if the worker now waits for the caller, for example because a shutdown has begun.
            guard self.slots[worker.id].handle !== worker else { return }
            let (error, isLate, hasCancelledLoans) = worker.tasks.state.withLock {
                ($0.error, $0.activityCount > 0 || $0.isCancelled && !mayBeCancelled, $0.hasCancelledLoans)
            }
            if hasCancelledLoans { problems[worker.log.manifold] = "a call of withValue had to be cancelled" }
            if isLate { problems[worker.log.manifold] = "it did not stop in time" }
            if let failure = error.map({ MachineFailure($0) }), failure.isError {
                problems[worker.log.manifold] = failure.message
            }
        }
        if !problems.isEmpty { throw EngineError.failedStops(problems) }
    }

    /// Replaces the manifolds that the previous reload installed with `graph`, and restarts the workers whose
    /// declarations or settings differ. Changes nothing if it throws.
    ///
    /// - Parameter commit: makes the new settings current. Called after the graph has been checked, and before any of
    ///   its workers starts.
    package func reload(_ graph: Graph, commit: @Sendable () -> Void) throws(EngineError) -> GraphChanges {
        try self.reload(graph, by: .creator, firstBy: nil, commit: commit)
    }

    /// - Parameter creator: set if the call creates a `ReloadableGraph`.
    func reload(_ graph: Graph, by caller: Caller, firstBy creator: ReloadOwner?, commit: @Sendable () -> Void)
        throws(EngineError) -> GraphChanges
    {
        try self.machine.checkTenures(of: caller)
        if let creator {
            guard caller.prefixes.isEmpty, caller.tenures.isEmpty else {
                throw .reloadRefused("a worker in a scope or in a tenure cannot create it")
            }
            guard self.reloadOwner.map(creator.succeeds) != false else { throw .reloadRefused("this engine has one") }
        }
        let plan = try self.machine.plan(reloading: graph)
        if !caller.tenures.isEmpty,
            let new = plan.manifolds.first(where: { !self.machine.replacements.reloadedNames.contains($0.name) })
        {
            throw .reloadRefused("\(new.name) would outlive the caller's tenure")
        }
        self.reloadOwner = creator ?? self.reloadOwner ?? .engineCreator
        commit()
        return self.apply(plan)
    }

    /// Returns a function that says whether the manifolds that were installed at run time have the values that their
    /// settings return at its call.
    package func checkOfInstalledSettings() -> @Sendable () -> Bool {
        let settings: [DeclaredSetting] = self.machine.nodes.indices
            .filter { !self.machine.replacements.reloadedNames.contains(self.machine.nodes[$0].name) }
            .flatMap { self.machine.futureManifold($0, without: [])?.settings ?? [] }
        return { settings.allSatisfy { $0.source == nil || $0.latest == $0 } }
    }

    /// Returns the error with which `reload(_:commit:)` would reject this graph.
    package func problem(reloading graph: Graph) -> EngineError? {
        do { _ = try self.machine.plan(reloading: graph) } catch { return error }
        return nil
    }

    @discardableResult
    func apply(_ plan: GraphPlan) -> GraphChanges {
        self.takeOverLoans()
        self.logCovers(of: plan)
        var changes = self.machine.apply(self.addingSavedParks(to: plan), now: self.clock.elapsed)
        changes.rejected = plan.rejected
        for (prefix, error) in plan.rejected {
            self.warn("was rejected", about: prefix.cut(to: 200), error: "\(error)")
        }
        self.performChange()
        return changes
    }

    /// Logs the prefixes that a plan ties to another tenure, because their later removal can come as a surprise.
    private func logCovers(of plan: GraphPlan) {
        for (prefix, new) in plan.scopes where !new.tenures.isEmpty {
            let known = [self.machine.scopes[prefix]?.declaration, new.block.container.flatMap { plan.scopes[$0] }]
            guard !known.contains(where: { $0?.tenures == new.tenures }) else { continue }
            let holders = new.tenures.compactMap { self.machine.tenures[$0] }.map { self.machine.nodes[$0.holder].name }
            let event = EngineEvent(
                at: self.clock.elapsed,
                kind: .installed,
                manifold: prefix,
                engineState: self.machine.state
            )
            let message = "\(prefix) is covered by \(holders.abbreviated()), and is removed at the end of the tenure"
            self.events.log(LogEntry(event: event, level: .info, message: message))
        }
    }

    /// Returns a copy of the plan in which workers begin as parked if the agent has saved them as parked. This keeps
    /// them stopped after a restart of the agent. It affects only new prefixes and new manifolds.
    private func addingSavedParks(to plan: GraphPlan) -> GraphPlan {
        guard let parkReason = self.parkReason else { return plan }
        var plan = plan
        for (index, shared) in plan.manifolds.enumerated() {
            guard self.machine.ids[shared.name].flatMap({ self.machine.nodes[$0].manifold }) == nil else { continue }
            guard let reason = parkReason(shared.name, shared.origin, shared.isQuarantinable) else { continue }
            var manifold = shared.value
            manifold.parkReason = reason
            plan.manifolds[index] = SharedManifold(manifold)
        }
        let prefixes = Set(plan.scopes.keys).union(
            (plan.scopes.keys + plan.manifolds.map(\.name)).flatMap(\.enclosingPrefixes)
        )
        // A name can be both a manifold and a prefix. A park of that name then applies only to the manifold.
        let manifolds: [SharedManifold] = plan.manifolds
        plan.parkedPrefixes = prefixes.filter { prefix in
            self.machine.scopes[prefix] == nil
                && self.machine.ids[prefix].flatMap { self.machine.nodes[$0].manifold } == nil
                && parkReason("\(prefix)/", nil, false) != nil && !manifolds.contains { $0.name == prefix }
        }
        return plan
    }
}
