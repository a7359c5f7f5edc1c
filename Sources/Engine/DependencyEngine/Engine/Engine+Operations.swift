import HoldfastUtilities

extension Engine {
    /// Adds manifolds. If one of them is not valid, this method throws an error and adds none of them. If the engine is
    /// running, it starts them in dependency order.
    ///
    /// The providers of their inputs can be installed later. A manifold does not start before its required inputs are
    /// ready.
    public func install(_ manifolds: [Manifold]) throws(InstallError) {
        try self.update(installing: Graph(manifolds))
    }

    /// Adds the manifolds of a graph, like the method that takes an array.
    public func install(_ graph: Graph) throws(InstallError) {
        try self.install(graph.manifolds)
    }

    /// Removes and adds manifolds in one step, while the engine continues to run.
    ///
    /// The engine first checks the graph that would result from the change. If that graph is not valid, this method
    /// throws an error and changes nothing.
    ///
    /// The workers that received the output of a removed manifold as a required or optional input stop first. If a name
    /// is both removed and installed, the new manifold replaces the old one, and the stopped workers restart
    /// afterwards. A manifold that was parked with `park(_:)` stays parked when it is replaced. A job runs again if it needs
    /// one of the changed manifolds. A prefix in `removed` stands for all manifolds under it.
    ///
    /// This method returns before all workers have stopped or started. Use `ready(_:)` to wait for that.
    /// Further changes are possible in the meantime. If a manifold is replaced several times while its old worker is
    /// still stopping, only the last declaration starts.
    public func update(removing removed: [String] = [], installing graph: Graph = Graph()) throws(InstallError) {
        try self.machine.update(removing: removed, installing: self.withParks(graph.manifolds), now: self.clock.elapsed)
        self.performChange()
    }

    /// Removes a manifold, or all manifolds under a prefix, and waits until their workers have ended.
    ///
    /// Throws `InstallError.notInstalled` for an unknown name. If a worker does not stop cleanly, it is still removed, and this method throws
    /// `EngineError.failedStops`. A worker must not call this for itself or its inputs, because it would wait for its own end.
    public func uninstall(_ name: String) async throws {
        let workers = self.machine.manifolds(called: name).compactMap { self.slots[$0].handle }
        let wereStarting = workers.map { $0.tasks.state.withLock { $0.stage == .startFunction } }
        try self.update(removing: [name])
        var problems: [String: String] = [:]
        for (worker, wasStarting) in zip(workers, wereStarting) {
            try await self.wait(for: .ended(worker))
            let (error, isLate) = worker.tasks.state.withLock {
                ($0.error, $0.stage != .ended || $0.isCancelled && !wasStarting)
            }
            if isLate { problems[worker.log.manifold] = "it did not end in time" }
            if let failure = error.map({ MachineFailure($0) }), failure.isError {
                problems[worker.log.manifold] = failure.message
            }
        }
        if !problems.isEmpty { throw EngineError.failedStops(problems) }
    }

    /// Restarts a manifold. The workers that received its output as a required or optional input stop first, and
    /// restart too. If the manifold has failed and waits for its next attempt, this attempt begins immediately. A
    /// parked manifold stays parked.
    ///
    /// - Throws: `EngineError.unknownManifold` if `name` is neither a manifold nor a prefix, which stands for all manifolds under it.
    public func bounce(_ name: String) throws(EngineError) {
        try self.request(.bounce, name)
    }

    /// Restarts the manifold that provides `resource`, like the method that takes a name.
    public func bounce<Value>(_ resource: Resource<Value>) throws(EngineError) { try self.bounce(resource.name) }

    /// Stops a manifold, and keeps it stopped until `resume(_:)` is called. The workers that received its output as a
    /// required or optional input stop first.
    ///
    /// - Throws: `EngineError.unknownManifold` if `name` is neither a manifold nor a prefix, which stands for all manifolds under it.
    public func park(_ name: String) throws(EngineError) {
        try self.request(.park, name)
    }

    /// Allows a parked manifold to start again, whether it was parked on request or because of an error. The engine
    /// then treats it as if it had not failed before. Does nothing if the manifold is running.
    ///
    /// - Throws: `EngineError.unknownManifold` if `name` is neither a manifold nor a prefix, which stands for all manifolds under it.
    public func resume(_ name: String) throws(EngineError) {
        try self.request(.resume, name)
    }

    /// Treats a running manifold as if its worker had thrown `error`. Does nothing if the manifold does not run.
    /// If the worker is already stopping, only a fatal error has an effect.
    ///
    /// The error is classified like an error of the worker (see `Manifold.classifying(_:)`), which may take some time.
    /// If the manifold restarts in the meantime, the new worker is not affected.
    public func fail(_ name: String, _ error: any Error) async throws(EngineError) {
        guard let worker = try self.slots[self.id(of: name)].handle else { return }
        let failure = await Self.classify(error, worker.manifold.classify)
        // Compare the handles, because another manifold may now have the same index and generation.
        if self.slots[worker.id].handle === worker { self.process(.fail(worker.id, failure)) }
    }

    /// Returns what a manifold provides. Nil if it is not ready, or provides another type.
    ///
    /// The worker can stop while the caller uses the value. Workers should declare an input instead.
    public func currentValue<Value>(of resource: Resource<Value>) -> Value? {
        guard let id = self.machine.ids[resource.name], self.machine.nodes[id].isReady else { return nil }
        return self.slots[id].output?.value(as: Value.self)
    }

    /// Waits until a manifold is ready, and returns what it provides; see `currentValue(of:)`.
    ///
    /// Throws the errors of `ready(_:within:)`, or `InstallError.typeMismatch`.
    public func value<Value>(of resource: Resource<Value>, within limit: Duration? = nil) async throws -> Value {
        let start = self.clock.elapsed
        while true {
            try await self.ready([resource.name], within: limit.map { $0 - (self.clock.elapsed - start) })
            if let value = self.currentValue(of: resource) { return value }
            if let type = try self.machine.nodes[self.id(of: resource.name)].manifold?.outputType,
                type != Value.self
            {
                throw InstallError.typeMismatch(
                    name: resource.name,
                    provided: "\(type)",
                    needed: "\(Value.self)",
                    by: "the caller"
                )
            }
        }
    }

    /// Sets `parkReason` for all manifolds that are installed later.
    package func parkOnInstall(_ reason: @escaping @Sendable (_ name: String, _ origin: String?) -> String?) {
        self.parkReason = reason
    }

    /// Returns a function that sends a signal to a worker's external program. Nil if no such program runs.
    package func signalSender(of name: String) throws(EngineError) -> (@Sendable (Int32) -> Bool)? {
        try self.slots[self.id(of: name)].handle?.tasks.state.withLock { $0.sendSignal }
    }

    package func isQuarantinable(_ name: String) throws(EngineError) -> Bool {
        try self.machine.nodes[self.id(of: name)].manifold?.isQuarantinable == true
    }

    /// Classifies an error. This does not run on the engine's actor, because `classify` is the user's code and may
    /// block.
    @concurrent private static func classify(
        _ error: any Error,
        _ classify: (@Sendable (any Error) -> Verdict?)?
    ) async -> MachineFailure {
        MachineFailure(error, classify: classify)
    }

    private func request(_ request: OperatorRequest, _ name: String) throws(EngineError) {
        let ids = self.machine.manifolds(called: name)
        guard !ids.isEmpty else { throw .unknownManifold(name) }
        self.process(.request(request, ids))
    }

    private func id(of name: String) throws(EngineError) -> ManifoldID {
        guard let id = self.machine.ids[name], self.machine.nodes[id].manifold != nil else {
            throw .unknownManifold(name)
        }
        return id
    }

    /// The manifolds under `name` if that is a prefix, and otherwise `name` itself.
    package func names(matching name: String) -> [String] {
        let names = self.machine.manifolds(called: name).filter { self.machine.futureManifold($0, without: []) != nil }
            .map { self.machine.nodes[$0].name }
        return names.isEmpty ? [name] : names
    }
}
