import HoldfastUtilities

extension Engine {
    /// Adds manifolds. If one of them is not valid, this method throws an error and adds none of them. If the engine is
    /// running, it starts them in dependency order.
    ///
    /// The providers of their inputs can be installed later. A manifold does not start before its required inputs are
    /// ready.
    public func install(_ manifolds: [Manifold]) throws(InstallError) {
        try self.change(removing: [], installing: manifolds)
    }

    /// Adds the manifolds of a graph, like the method that takes an array.
    public func install(_ graph: Graph) throws(InstallError) {
        try self.install(graph.manifolds)
    }

    /// Adds the listed manifolds, like the method that takes an array.
    public func install(@GraphBuilder _ graph: @Sendable () throws -> Graph) throws {
        try self.install(graph())
    }

    /// Removes and adds manifolds in one step, while the engine continues to run.
    ///
    /// The engine first checks the graph that would result from the change. If that graph is not valid, this method
    /// throws an error and changes nothing.
    ///
    /// The workers that received the output of a removed manifold as a required or optional input stop first. If a name
    /// is both removed and installed, the new manifold replaces the old one, and the stopped workers restart
    /// afterwards. A manifold that was parked with `park(_:)` stays parked when it is replaced.
    ///
    /// This method returns before all workers have stopped or started. Use `settled()` or `ready(_:)` to wait for that.
    /// Further changes are possible in the meantime. If a manifold is replaced several times while its old worker is
    /// still stopping, only the last declaration starts.
    public func update(removing removed: [String] = [], installing graph: Graph = Graph()) throws(InstallError) {
        try self.change(removing: removed, installing: graph.manifolds)
    }

    /// Stops a manifold and removes it. The workers that received its output as a required or optional input stop
    /// first. This method returns before the workers have ended.
    ///
    /// - Throws: `EngineError.unknownManifold` if no manifold with this name or path is installed.
    public func uninstall(_ name: String) throws(EngineError) {
        try self.request(.uninstall, name)
    }

    /// Removes the manifold that provides `resource`, like the method that takes a name.
    public func uninstall<Value>(_ resource: Resource<Value>) throws(EngineError) { try self.uninstall(resource.name) }

    /// Restarts a manifold. The workers that received its output as a required or optional input stop first, and
    /// restart too. If the manifold has failed and waits for its next attempt, this attempt begins immediately. A
    /// parked manifold stays parked.
    ///
    /// - Throws: `EngineError.unknownManifold` if no manifold with this name or path is installed.
    public func bounce(_ name: String) throws(EngineError) {
        try self.request(.bounce, name)
    }

    /// Restarts the manifold that provides `resource`, like the method that takes a name.
    public func bounce<Value>(_ resource: Resource<Value>) throws(EngineError) { try self.bounce(resource.name) }

    /// Stops a manifold, and keeps it stopped until `resume(_:)` is called. The workers that received its output as a
    /// required or optional input stop first.
    ///
    /// - Throws: `EngineError.unknownManifold` if no manifold with this name or path is installed.
    public func park(_ name: String) throws(EngineError) {
        try self.request(.park, name)
    }

    /// Parks the manifold that provides `resource`, like the method that takes a name.
    public func park<Value>(_ resource: Resource<Value>) throws(EngineError) { try self.park(resource.name) }

    /// Allows a parked manifold to start again, whether it was parked on request or because of an error. The engine
    /// then treats it as if it had not failed before. Does nothing if the manifold is running.
    ///
    /// - Throws: `EngineError.unknownManifold` if no manifold with this name or path is installed.
    public func resume(_ name: String) throws(EngineError) {
        try self.request(.resume, name)
    }

    /// Resumes the manifold that provides `resource`, like the method that takes a name.
    public func resume<Value>(_ resource: Resource<Value>) throws(EngineError) { try self.resume(resource.name) }

    /// Treats a running manifold as if its worker had thrown `error`. Does nothing if the manifold does not run.
    /// If the worker is already stopping, only a fatal error has an effect.
    ///
    /// The error is classified like an error of the worker (see `Manifold.classifying(_:)`), which may take some time.
    /// If the manifold restarts in the meantime, the new worker is not affected.
    public func fail(_ name: String, _ error: any Error) async throws(EngineError) {
        guard let worker = try self.withManifold(name, { $0.slots[$1].handle }) else { return }
        let failure = await Self.classify(error, worker.manifold.classify)
        await worker.engine.fail(worker, with: failure)
    }

    private func fail(_ worker: WorkerHandle, with failure: MachineFailure) {
        // Compare the handles, because another manifold may now have the same index and generation.
        if self.slots[worker.id].handle === worker { self.process(.fail(worker.id, failure)) }
    }

    /// Removes a manifold like `uninstall(_:)`, and waits until its worker has ended.
    ///
    /// Throws the error with which the worker has ended, or `EngineError.failedStops` if it had to be cancelled or abandoned, or was
    /// already down after a failure. A worker must not call this for itself or its inputs, because it would wait for its own end.
    public func stop(_ name: String) async throws {
        let (worker, lastError) = try self.withManifold(name) {
            ($0.slots[$1].handle, $0.machine.nodes[$1].failures.lastError)
        }
        let wasStarting = worker?.tasks.state.withLock { $0.stage == .startFunction }
        try self.uninstall(name)
        if worker == nil, let lastError { throw EngineError.failedStops([name: lastError]) }
        guard let worker else { return }
        try await worker.engine.wait(for: .ended(worker))
        let (error, isLate) = worker.tasks.state.withLock {
            ($0.error, $0.stage != .ended || $0.isCancelled && wasStarting == false)
        }
        if let error, MachineFailure(error).isError { throw error }
        if isLate { throw EngineError.failedStops([name: "it did not end in time"]) }
    }

    /// Returns what a manifold provides. Nil if it is not ready, or provides another type.
    ///
    /// The worker can stop while the caller uses the value. Workers should declare an input instead.
    public func currentValue<Value>(of resource: Resource<Value>) -> Value? {
        try? self.withManifold(resource.name) {
            $0.machine.nodes[$1].isReady ? $0.slots[$1].output?.value(as: Value.self) : nil
        }
    }

    /// Waits until a manifold is ready, and returns what it provides; see `currentValue(of:)`.
    ///
    /// Throws the errors of `ready(_:within:)`, or `InstallError.typeMismatch`.
    public func value<Value>(of resource: Resource<Value>, within limit: Duration? = nil) async throws -> Value {
        let start = self.clock.elapsed
        while true {
            try await self.ready([resource.name], within: limit.map { $0 - (self.clock.elapsed - start) })
            if let value = self.currentValue(of: resource) { return value }
            if let type = try self.withManifold(resource.name, { $0.machine.nodes[$1].manifold?.outputType }),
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

    /// Sets `parkReason` for all manifolds that are installed later, including nested ones.
    package func parkOnInstall(_ reason: @escaping @Sendable (_ path: String, _ origin: String?) -> String?) {
        self.parkReason = reason
    }

    /// Returns a function that sends a signal to a worker's external program. Nil if no such program runs.
    package func signalSender(of path: String) throws(EngineError) -> (@Sendable (Int32) -> Bool)? {
        try self.withManifold(path) { $0.slots[$1].handle }?.tasks.state.withLock { $0.sendSignal }
    }

    package func isQuarantinable(_ path: String) throws(EngineError) -> Bool {
        try self.withManifold(path) { $0.machine.nodes[$1].manifold?.isQuarantinable == true }
    }

    /// Classifies an error. This does not run on the engine's actor, because `classify` is the user's code and may
    /// block.
    @concurrent private static func classify(
        _ error: any Error,
        _ classify: (@Sendable (any Error) -> Verdict?)?
    ) async -> MachineFailure {
        MachineFailure(error, classify: classify)
    }

    private func request(_ request: OperatorRequest, _ path: String) throws(EngineError) {
        try self.withManifold(path) { $0.process(.request(request, $1)) }
    }

    /// Calls `body` with an installed manifold and its engine, which can be a nested one.
    private func withManifold<Result: Sendable>(
        _ path: String,
        _ body: @Sendable (isolated Engine, ManifoldID) -> Result
    ) throws(EngineError) -> Result {
        let (engine, name, _) = self.resolve(path)
        let result = engine.assumeIsolated { engine -> Result? in
            guard let id = engine.machine.ids[name], engine.machine.nodes[id].manifold != nil else { return nil }
            return body(engine, id)
        }
        guard let result else { throw .unknownManifold(path) }
        return result
    }
}

// MARK: Waiting

extension Engine {
    enum Condition {
        case settled
        /// A shutdown has begun, and the engine no longer waits for workers to finish their current work.
        case drained
        /// All of these manifolds are ready at the same time.
        case ready([String])
        /// The worker has ended or was abandoned.
        case ended(WorkerHandle)
    }

    struct Waiter {
        let condition: Condition
        /// Whether the wait ends with an error as soon as the manifolds can no longer become ready by themselves.
        let failsEarly: Bool
        let continuation: CheckedContinuation<Void, any Error>
        /// The value of `EngineMachine.obstacleCount` at the last search for an obstacle.
        var obstacleCount = -1
    }

    /// Waits until no start function is running, no worker is stopping, and no manifold waits for more changes of its
    /// optional inputs (see `EngineConfiguration.settleWindow`). If `run()` was not called yet, this method first waits
    /// for that call or for a shutdown. Throws `CancellationError` if the current task is cancelled while it waits.
    ///
    /// Some manifolds may still not be ready then: their worker may need more time, or they may be parked, wait for an
    /// input, or wait for the next attempt after a failure. To wait for certain manifolds, use `ready(_:within:)`.
    public func settled() async throws {
        try await self.wait(for: .settled)
    }

    /// Returns when all named manifolds are ready at the same time. Waits for those in nested engines one after the other.
    ///
    /// Throws `EngineError.notReady` with the cause if one of them is not ready after `limit`. Throws the same error
    /// immediately if one of them cannot become ready by itself, for example because a required input is parked,
    /// has finished or is not installed. Throws `EngineError.unknownManifold` if a name is neither installed nor needed,
    /// `EngineError.ended` if the engine ends first, and `CancellationError` if
    /// the current task is cancelled.
    ///
    /// If a test does not advance its manual clock, this method throws `EngineError.notReady` with the text of `why(_:)` instead of hanging. It does so
    /// after 5 s of real time if the cause is a restart delay, and otherwise after `EngineConfiguration.startDeadline`.
    public func ready(_ names: [String], within limit: Duration? = nil) async throws {
        let start = self.clock.elapsed
        let own = names.map { self.split($0).map { self.machine.nodes[$0.parent].name } ?? $0 }
        try await self.wait(for: .ready(own), within: limit, failsEarly: true)
        for (path, parent) in zip(names, own) where path != parent {
            // Descend only one level, because a deeper engine may not have installed its manifolds yet.
            let inner = self.split(path).flatMap { parent, rest in self.nested[parent].map { ($0, rest) } }
            let (engine, name) = inner ?? (self, path)
            try await engine.ready([name], within: limit.map { $0 - (self.clock.elapsed - start) })
        }
    }

    /// Returns when the providers of all given inputs are ready at the same time. Inputs for a `ResourceGroup` are
    /// ignored. Throws the same errors as the method that takes names.
    public func ready<each I: Input>(_ input: repeat each I, within limit: Duration? = nil) async throws {
        var names: [String] = []
        for one in repeat each input { names += one.edges.filter { !$0.isGroup && $0.setting == nil }.map(\.name) }
        try await self.ready(names, within: limit)
    }

    func wait(for condition: Condition, within limit: Duration? = nil, failsEarly: Bool = false) async throws {
        if try self.isMet(condition) { return }
        self.lastWaiter += 1
        let id = self.lastWaiter
        let timer = limit.map { limit in
            self.clock.call(at: self.clock.elapsed + limit) { self.onThread { $0.endWait(id, after: limit) } }
        }
        defer { timer?.cancel() }
        if failsEarly, !self.clock.isReal { self.watchTestClock(for: id, stillFor: .zero) }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                if Task.isCancelled {
                    continuation.resume(throwing: CancellationError())
                } else {
                    let waiter = Waiter(condition: condition, failsEarly: failsEarly, continuation: continuation)
                    self.waiters[id] = waiter
                    if case .settled = condition {} else { self.waitsOnlyForSettled = false }
                    self.wake(waiter, id)
                }
            }
        } onCancel: {
            self.onThread { $0.waiters.removeValue(forKey: id)?.continuation.resume(throwing: CancellationError()) }
        }
    }

    /// Makes `ready` throw if a test has not advanced its manual clock for too long.
    private func watchTestClock(for id: UInt64, stillFor: Duration) {
        let interval = Duration.seconds(5)
        _ = EngineThread.shared.call(after: interval) { [weak self, time = self.clock.elapsed] in
            self?.assumeIsolated { engine in
                guard case .ready(let names)? = engine.waiters[id]?.condition else { return }
                guard engine.clock.elapsed == time else { return engine.watchTestClock(for: id, stillFor: .zero) }
                let isOverdue = stillFor + interval >= engine.machine.configuration.startDeadline
                let missing = names.filter { !engine.isReady($0) }.compactMap { try? engine.why($0) }
                guard let stuck = missing.first(where: { isOverdue || $0.rootCauses.first?.state == .backingOff })
                else {
                    return engine.watchTestClock(for: id, stillFor: stillFor + interval)
                }
                let cause = "the test's clock stands still, so restarts and probes wait for advance(by:)\n\(stuck.text)"
                engine.waiters.removeValue(forKey: id)?.continuation.resume(
                    throwing: EngineError.notReady(manifold: stuck.name, cause: cause)
                )
            }
        }
    }

    /// Called when the time limit of a wait has passed.
    private func endWait(_ id: UInt64, after limit: Duration) {
        guard let waiter = self.waiters.removeValue(forKey: id) else { return }
        var error = EngineError.ended
        if case .ready(let names) = waiter.condition, let name = names.first(where: { !self.isReady($0) }) {
            error = .notReady(manifold: name, cause: "\(self.rootCause(of: name).text) after \(limit)")
        }
        waiter.continuation.resume(throwing: error)
    }

    func isReady(_ name: String) -> Bool {
        self.machine.ids[name].map { self.machine.nodes[$0].isReady } ?? false
    }

    /// Whether the condition is met. Throws an error if the engine has ended and the condition can no longer be met.
    private func isMet(_ condition: Condition) throws(EngineError) -> Bool {
        switch condition {
        // This is the same expression as in `machine.isSettled`. The property is not used, because Swift could copy the
        // whole machine to read it.
        case .settled: return self.machine.state != .idle && self.machine.movingCount == 0
        case .ended(let worker): return self.slots[worker.id].handle !== worker
        case .drained: return self.machine.hasDrained
        case .ready(let names):
            let areReady = names.allSatisfy { self.isReady($0) }
            if !areReady && self.machine.state == .stopped { throw .ended }
            return areReady
        }
    }

    /// Throws an error if a manifold in `names` is not ready and cannot become ready by itself.
    private func checkObstacles(to names: [String]) throws(EngineError) {
        for name in names {
            guard let id = self.machine.ids[name] else { throw .unknownManifold(name) }
            guard let obstacle = self.machine.obstacle(to: id) else { continue }
            throw .notReady(manifold: name, cause: self.rootCause(of: self.machine.nodes[obstacle].name).text)
        }
    }

    /// Resumes the waiting tasks whose condition is met or can no longer be met. Called after each message and each
    /// change of the graph.
    func wakeWaiters() {
        for (id, waiter) in self.waiters { self.wake(waiter, id) }
        if self.waiters.isEmpty { self.waitsOnlyForSettled = true }
    }

    private func wake(_ waiter: Waiter, _ id: UInt64) {
        do throws(EngineError) {
            guard try self.isMet(waiter.condition) else {
                guard waiter.failsEarly, case .ready(let names) = waiter.condition else { return }
                // The search for an obstacle can be slow, so repeat it only if there may be a new one.
                guard waiter.obstacleCount != self.machine.obstacleCount else { return }
                self.waiters[id]?.obstacleCount = self.machine.obstacleCount
                return try self.checkObstacles(to: names)
            }
            waiter.continuation.resume()
        } catch {
            waiter.continuation.resume(throwing: error)
        }
        self.waiters[id] = nil
    }
}
