/// Gives the values of workers to code that has not declared them as inputs.
extension Engine {
    /// Returns what a manifold provides. Nil if it is not ready, or provides another type.
    ///
    /// The worker can stop while the caller uses the value. To prevent that, declare an input or use
    /// `withValue(of:within:_:)`.
    public func currentValue<Value>(of resource: Resource<Value>) async -> Value? {
        await self.runner.currentValue(of: self.resolve(resource))
    }

    /// Waits until a manifold is ready, and returns what it provides; see `currentValue(of:)`.
    ///
    /// - Throws: The errors of `ready(_:within:)`, or `InstallError.typeMismatch`. During a shutdown,
    ///   `EngineError.ended` instead of waiting.
    public func value<Value>(of resource: Resource<Value>, within limit: Duration? = nil) async throws -> Value {
        try await self.runner.value(of: self.resolve(resource), within: limit)
    }

    /// Calls `body` with what a manifold provides, and keeps its worker from stopping until `body` returns.
    ///
    /// ```swift
    /// try await engine.withValue(of: .database.under("tenants/north"), within: .seconds(5)) { try await $0.query() }
    /// ```
    ///
    /// Use this method if you cannot declare the value as an input, for example in a server that passes each request to
    /// the worker of another tenant. If the worker must stop, the engine waits for `body` no longer than the `graceful`
    /// time of `Manifold.stopping(graceful:cancelled:)`. `body` runs with the caller's isolation.
    ///
    /// `limit` applies to the wait until the manifold is ready.
    ///
    /// - Throws: The errors of `value(of:within:)` and of `body`.
    public func withValue<Value, Result>(
        of resource: Resource<Value>,
        within limit: Duration? = nil,
        _ body: (Value) async throws -> Result
    ) async throws -> Result {
        try await self.runner.withValue(of: self.resolve(resource), within: limit, body)
    }

    private func resolve<Value>(_ resource: Resource<Value>) async -> Resource<Value> {
        Resource(await self.fullName(of: resource.name))
    }
}

extension EngineRunner {
    /// The workers whose values the current task uses in `withValue`.
    @TaskLocal static var borrowed: [WorkerHandle] = []

    fileprivate func currentValue<Value>(of resource: Resource<Value>) -> Value? {
        guard let id = self.machine.ids[resource.name], self.machine.nodes[id].isReady else { return nil }
        return self.slots[id].output?.value(as: Value.self)
    }

    fileprivate func value<Value>(of resource: Resource<Value>, within limit: Duration?) async throws -> Value {
        try await self.waitForValue(of: resource, within: limit) { value, _ in value }
    }

    fileprivate nonisolated func withValue<Value, Result>(
        of resource: Resource<Value>,
        within limit: Duration?,
        _ body: (Value) async throws -> Result
    ) async throws -> Result {
        if !Self.borrowed.isEmpty, let value = await self.valueKeptByCaller(resource) { return try await body(value) }
        let (value, worker) = try await self.borrow(resource, within: limit)
        defer { self.endBorrow(of: worker.id, log: worker.log) }
        return try await Self.$borrowed.withValue(Self.borrowed + [worker]) { try await body(value) }
    }

    /// Returns the value for a nested call of `withValue` if the value's worker is stopping, but cannot end until an
    /// outer `withValue` of the same task returns. Returns nil in all other cases. The nested call must use this old
    /// value, because waiting for the worker's restart would deadlock.
    private func valueKeptByCaller<Value>(_ resource: Resource<Value>) -> Value? {
        guard let id = self.machine.ids[resource.name], self.machine.nodes[id].isStopping, self.slots[id].isPublished
        else { return nil }
        let isKept = Self.borrowed.contains {
            self.slots[$0.id].handle === $0 && self.machine.stops([id], onlyAfter: $0.id)
        }
        return isKept ? self.slots[id].output?.value(as: Value.self) : nil
    }

    private func borrow<Value>(_ resource: Resource<Value>, within limit: Duration?) async throws -> (
        Value, WorkerHandle
    ) {
        try await self.waitForValue(of: resource, within: limit) { value, worker in
            self.machine.nodes[worker.id].borrowerCount += 1
            return (value, worker)
        }
    }

    private nonisolated func endBorrow(of id: ManifoldID, log: WorkerLog) {
        self.onThread { engine in
            guard engine.slots[id].handle?.log === log else { return }
            // If the worker is not stopping, the end of this `withValue` call only decrements a counter. Update the
            // counter directly then, because `process` would needlessly wake the readers of `changes()`.
            if engine.machine.nodes[id].isRunning {
                engine.machine.borrowEnded(id)
            } else {
                engine.process(.borrowEnded(id))
            }
        }
    }

    /// Waits until the provider of `resource` is ready, and calls `use` with its value and worker before the state can
    /// change again.
    private func waitForValue<Value, Result>(
        of resource: Resource<Value>,
        within limit: Duration?,
        use: (Value, WorkerHandle) -> Result
    ) async throws -> Result {
        let (name, start) = (resource.name, self.clock.elapsed)
        while true {
            if let id = self.machine.ids[name], self.machine.nodes[id].isReady, let worker = self.slots[id].handle {
                if let value = self.currentValue(of: resource) { return use(value, worker) }
                throw InstallError.typeMismatch(
                    name: name,
                    provided: "\(worker.manifold.outputType)",
                    needed: "\(Value.self)",
                    by: "the caller"
                )
            }
            try self.requireInstalled(name)
            let remaining = limit.map { $0 - (self.clock.elapsed - start) }
            do { try await self.wait(for: .ready([name], endsAtShutdown: true), within: remaining) } catch {
                // If the manifold was removed during the wait, throw the same error as for a later call.
                try self.requireInstalled(name)
                throw error
            }
        }
    }

    private func requireInstalled(_ name: String) throws(EngineError) {
        guard let id = self.machine.ids[name], self.machine.futureManifold(id, without: []) != nil else {
            throw .unknownManifold(name)
        }
    }
}
