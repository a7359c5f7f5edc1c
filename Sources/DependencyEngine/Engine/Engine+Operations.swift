import HoldfastUtilities

extension Engine {
    /// Restarts a manifold. The workers that received its output as a required or optional input stop first, and
    /// restart too. If the manifold has failed and waits for its next attempt, this attempt begins immediately. A
    /// parked manifold stays parked.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if `name` is neither a manifold nor a prefix. A prefix stands for
    ///   all manifolds under it.
    public func bounce(_ name: String) async throws {
        try await self.runner.request(.bounce, [name], by: self.caller)
    }

    /// Stops a manifold, and keeps it stopped until `resume(_:)` is called. The workers that received its output as a
    /// required or optional input stop first. If `name` is a prefix, all workers under it are parked, including workers
    /// that are added later.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if `name` is neither a manifold nor a prefix.
    public func park(_ name: String) async throws {
        try await self.runner.request(.park, [name], by: self.caller)
    }

    /// Allows a parked manifold to start again, whether it was parked on request or because of an error. The engine
    /// then treats it as if it had not failed before. Does nothing if the manifold is running.
    ///
    /// If `name` is a prefix that was parked as a whole, manifolds under it that were also parked individually stay
    /// parked. If `name` is a prefix that is not parked, this method resumes each manifold under it.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if `name` is neither a manifold nor a prefix, and `.parkedPrefix`
    ///   if it is under a parked prefix.
    public func resume(_ name: String) async throws {
        try await self.runner.request(.resume, [name], by: self.caller)
    }

    /// Treats a running manifold as if its worker had thrown `error`. Does nothing if the manifold does not run.
    /// If the worker is already stopping, only a fatal error has an effect.
    ///
    /// The error is classified like an error of the worker (see `Manifold.classifying(_:)`), which may take some time.
    /// If the manifold restarts in the meantime, the new worker is not affected. A prefix stands for all manifolds
    /// under it.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if `name` is neither a manifold nor a prefix.
    public func fail(_ name: String, _ error: any Error) async throws {
        try await self.runner.fail(name, error, by: self.caller)
    }

    /// Applies a request to all these manifolds and prefixes, or to none if it throws.
    package func request(_ request: OperatorRequest, names: [String]) async throws {
        try await self.runner.request(request, names, by: self.caller)
    }
}

/// Returns why a manifold begins as parked, or nil if it may start. The name of a prefix ends with a slash.
package typealias SavedParkReason = @Sendable (_ name: String, _ origin: String?, _ isQuarantinable: Bool) -> String?

extension EngineRunner {
    fileprivate func fail(_ name: String, _ error: any Error, by caller: Caller) async throws(EngineError) {
        for worker in try self.workers(called: self.machine.fullName(toStop: name, for: caller)) {
            let failure = await Self.classify(error, worker.manifold.classify)
            // Check that the same worker still runs. Compare the handles, because during the `await`, another manifold
            // may have got the same index and generation.
            if self.slots[worker.id].handle === worker { self.process(.fail(worker.id, failure)) }
        }
    }

    /// Sets the function that decides whether a newly installed manifold or prefix begins as parked; see `parkReason`.
    package func parkOnInstall(_ reason: @escaping SavedParkReason) { self.parkReason = reason }

    /// Returns a function for each external program that runs under this name or prefix. Each function sends a signal
    /// to its program.
    package func signalSenders(of name: String) throws(EngineError) -> [@Sendable (Int32) -> Bool] {
        try self.workers(called: name).compactMap { $0.tasks.state.withLock { $0.sendSignal } }
    }

    package func isQuarantinable(_ name: String) -> Bool {
        self.machine.ids[name].flatMap { self.machine.nodes[$0].manifold }?.isQuarantinable == true
    }

    package func isOutermost(_ name: String) -> Bool {
        self.machine.ids[name].flatMap { self.machine.nodes[$0].manifold }?.isOutermost == true
    }

    /// Returns the names that `request` adds to, or removes from, the agent's saved list of parked workers and
    /// prefixes. Throws the error that the request itself would throw.
    ///
    /// - Parameter onlyQuarantinable: whether the list has only workers that were declared as `quarantinable()`, and
    ///   prefixes that contain such a worker.
    package func savedParks(changedBy request: OperatorRequest, names: [String], onlyQuarantinable: Bool)
        throws(EngineError) -> [String]
    {
        var saved: [String] = []
        for name in names {
            let workers = self.names(matching: name).filter { !onlyQuarantinable || self.isQuarantinable($0) }
            switch try self.machine.message(for: request, name: name) {
            case .parkPrefix where onlyQuarantinable && workers.isEmpty: break
            case .parkPrefix, .resumePrefix: saved.append("\(name)/")
            default: saved += workers.filter { request == .park || self.machine.scopes.parkedPrefix(above: $0) == nil }
            }
        }
        return saved
    }

    /// Returns the workers that a request for these names and prefixes affects. Throws the error that the request
    /// itself would throw.
    package func workers(for request: OperatorRequest, names: [String]) throws(EngineError) -> [String] {
        for name in names { _ = try self.machine.message(for: request, name: name) }
        var seen: Set<String> = []
        return names.flatMap { self.names(matching: $0).sorted() }.filter { seen.insert($0).inserted }
    }

    /// Returns the workers that start again after a request: the named ones, and those that cannot run without them.
    package func workers(startedBy request: OperatorRequest, names: [String]) throws(EngineError) -> Set<String> {
        let nodes = self.machine.nodes
        var named: [ManifoldID] = []
        for name in names { named += try self.machine.manifolds(called: name) }
        if request != .bounce {
            named.removeAll { nodes[$0].isRunning && !(nodes[$0].needsRequestForEachRun && nodes[$0].isReady) }
        }
        let users = self.machine.allUsers(of: named) {
            !nodes[$0.manifold].isFinishedJob && !nodes[$0.manifold].inputs[$0.input].isHandle
        }
        return Set(users.keys.map { nodes[$0].name })
    }

    /// Keeps the jobs that need a request among these workers from running later, unless they have begun. Returns their
    /// names.
    @discardableResult
    package func withdrawRequests(for names: [String]) -> [String] {
        let ids: [ManifoldID] = self.machine.pendingJobs(among: names.compactMap { self.machine.ids[$0] })
        if !ids.isEmpty { self.process(.withdraw(ids)) }
        return ids.map { self.machine.nodes[$0].name }
    }

    /// Classifies an error. This does not run on the engine's actor, because `classify` is the user's code and may
    /// block.
    @concurrent private static func classify(
        _ error: any Error,
        _ classify: (@Sendable (any Error) -> Verdict?)?
    ) async -> MachineFailure {
        MachineFailure(error, classify: classify)
    }

    fileprivate func request(_ request: OperatorRequest, _ names: [String], by caller: Caller) throws(EngineError) {
        var messages: [EngineMessage] = []
        for name in names {
            messages.append(
                try self.machine.message(for: request, name: self.machine.fullName(toStop: name, for: caller))
            )
        }
        for message in messages { self.process(message) }
    }

    private func workers(called name: String) throws(EngineError) -> [WorkerHandle] {
        try self.machine.manifolds(called: name).compactMap { self.slots[$0].handle }
    }

    /// The interchangeable members of the group with this name, ordered by their numbers. Empty for any other name.
    package func interchangeableMembers(of name: String) -> [String] {
        let members = self.machine.groupIDs[name].map { self.machine.groups[$0].members } ?? []
        return members.compactMap { self.machine.futureManifold($0, without: []) }.filter(\.isInterchangeable).map(
            \.name
        )
        .sorted { ($0.utf8.count, $0) < ($1.utf8.count, $1) }
    }

    /// The manifolds under `name` if that is a prefix, and otherwise `name` itself.
    package func names(matching name: String) -> [String] {
        guard self.machine.isPrefix(name) else { return [name] }
        let names = self.machine.scopes.manifolds(under: name).compactMap {
            self.machine.futureManifold($0, without: [])?.name
        }
        // A prefix that is being removed has no manifolds left. Return the name of the prefix in that case. With an
        // empty list, `ready` would have nothing to wait for, and would report the prefix as ready.
        return names.isEmpty && self.machine.scopes[name]?.declaration == nil ? [name] : names
    }
}
