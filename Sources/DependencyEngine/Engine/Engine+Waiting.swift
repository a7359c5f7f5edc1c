import HoldfastUtilities

extension Engine {
    /// Returns when all named manifolds are ready at the same time. A prefix stands for all manifolds under it.
    ///
    /// Throws `EngineError.Code.notReady` with the cause if one of them is not ready after `limit`. Throws the same
    /// error immediately if one of them cannot become ready by itself, for example because a required input is parked
    /// or is not installed. Throws `EngineError.Code.unknownManifold` if a name is neither installed nor needed,
    /// `EngineError.Code.ended` if the engine ends first, and `CancellationError` if the current task is cancelled.
    ///
    /// In a test, this method throws an error with the text of `why(_:)` instead of hanging.
    public func ready(_ names: [String], within limit: Duration? = nil) async throws {
        try await self.runner.ready(names, within: limit, for: self.owner)
    }

    /// Returns when all named manifolds are ready at the same time.
    ///
    /// - Throws: The same errors as the method that takes an array.
    public func ready(_ names: String..., within limit: Duration? = nil) async throws {
        try await self.ready(names, within: limit)
    }
}

extension EngineRunner {
    enum Condition {
        case settled
        /// The wait ends when all of these manifolds are ready at the same time. If `endsAtShutdown` is true, the wait
        /// fails as soon as a shutdown begins.
        case ready([String], endsAtShutdown: Bool = false)
        /// The worker has ended or was abandoned.
        case ended(WorkerHandle)
    }

    struct Waiter {
        let condition: Condition
        let continuation: CheckedContinuation<Void, any Error>
    }

    /// Waits until no start function is running, no worker is stopping, and no manifold waits for more changes of its
    /// optional inputs (see `EngineConfiguration.settleWindow`). If `run()` was not called yet, this method first waits
    /// for that call or for a shutdown. Throws `CancellationError` if the current task is cancelled while it waits.
    ///
    /// Some manifolds may still not be ready then: their worker may need more time, or they may be parked, wait for an
    /// input, or wait for the next attempt after a failure. To wait for certain manifolds, use `ready(_:within:)`.
    package func settled() async throws {
        try await self.wait(for: .settled)
    }

    fileprivate func ready(_ names: [String], within limit: Duration?, for caller: Caller) async throws {
        let workers = names.flatMap { self.names(matching: self.machine.fullName(of: $0, for: caller)) }
        try await self.wait(for: .ready(workers), within: limit)
    }

    /// - Parameter checked: If set, this method also returns as soon as `mustStopWaiting` is true for it.
    func wait(for condition: Condition, within limit: Duration? = nil, checked: CheckedWait? = nil) async throws {
        if self.isMet(condition) { return }
        self.lastWaiter += 1
        let id = self.lastWaiter
        let timer = limit.map { limit in
            self.clock.call(at: self.clock.elapsed + limit) { self.onThread { $0.endWait(id, after: limit) } }
        }
        defer { timer?.cancel() }
        let testTimer = self.testWaitLimit.map { testLimit in
            let time = self.clock.isReal ? testLimit + (limit ?? .zero) : testLimit
            return EngineThread.shared.call(after: time) {
                self.assumeIsolated {
                    $0.endWait(id, error: $0.timeoutError)
                }
            }
        }
        defer { testTimer.map(EngineThread.shared.cancel) }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                if Task.isCancelled {
                    continuation.resume(throwing: CancellationError())
                } else {
                    self.waiters[id] = Waiter(condition: condition, continuation: continuation)
                    if let checked { self.checkedWaits.add(id, checked, of: self.borrower(checked.task)) }
                    self.beginWait(id, for: condition)
                    // The state may have changed since the caller's check; see `waitUntilFinished`.
                    self.checkWait(id)
                }
            }
        } onCancel: {
            self.onThread { $0.endWait(id, error: CancellationError()) }
        }
    }

    package func limitWaits(to limit: Duration) { self.testWaitLimit = limit }

    /// The error for a test that has waited too long. It explains the first manifolds that are not ready.
    package var timeoutError: TestTimeout {
        var lines = self.report().manifolds.filter { $0.state != .ready }.prefix(10).compactMap {
            try? self.why($0.name).text
        }
        if lines.isEmpty { lines = ["all manifolds are ready"] }
        if !self.clock.isReal {
            lines.insert("restarts, probes and time limits wait until the test advances its clock", at: 0)
        }
        return TestTimeout(lines.joined(separator: "\n"))
    }

    private func isMet(_ condition: Condition) -> Bool {
        switch condition {
        case .settled: self.machine.isSettled
        case .ended(let worker): self.slots[worker.id].handle !== worker
        case .ready(let names, _): names.allSatisfy { self.machine.isReady($0) }
        }
    }

    /// Whether the condition can no longer be met, because the engine is shutting down or has ended.
    private func isTooLate(for condition: Condition) -> Bool {
        guard case .ready(_, let endsAtShutdown) = condition else { return false }
        return endsAtShutdown ? !self.machine.acceptsManifolds : self.machine.state == .stopped
    }

    private func beginWait(_ id: UInt64, for condition: Condition) {
        if self.isMet(condition) { return self.endWait(id) }
        if self.isTooLate(for: condition) { return self.endWait(id, error: EngineError.ended) }
        switch condition {
        case .settled: self.settleWaits.append(id)
        case .ended(let worker): self.slots[worker.id].endWaits.append(id)
        case .ready(let names, _):
            if let outcome = self.readyWaits.add(id, for: names, in: self.machine) { self.endWait(id, with: outcome) }
        }
    }

    /// Resumes the waiting tasks whose condition is met, or can no longer be met, after these actions.
    func wakeWaiters(after actions: [MachineAction]) {
        guard !self.waiters.isEmpty else { return }
        if self.machine.isSettled { for id in exchange(&self.settleWaits, with: []) { self.endWait(id) } }
        let ended = self.readyWaits.isEmpty ? [] : self.readyWaits.update(after: actions, in: self.machine)
        for (id, outcome) in ended { self.endWait(id, with: outcome) }
        self.wakeCheckedWaiters(after: actions)
        for case .event(let event) in actions where event.kind == .engine {
            for (id, waiter) in self.waiters where self.isTooLate(for: waiter.condition) {
                self.endWait(id, error: EngineError.ended)
            }
        }
    }

    /// Called when the time limit of a wait has passed.
    private func endWait(_ id: UInt64, after limit: Duration) {
        var error = EngineError.ended
        if case .ready(let names, _) = self.waiters[id]?.condition,
            let name = names.first(where: { !self.machine.isReady($0) })
        {
            error = .notReady(manifold: name, cause: "\(self.rootCause(of: name).text) after \(limit)")
        }
        self.endWait(id, error: error)
    }

    private func endWait(_ id: UInt64, with outcome: ReadyWaits.Outcome) {
        switch outcome {
        case .ready: self.endWait(id)
        case .unknown(let name): self.endWait(id, error: EngineError.unknownManifold(name))
        case .blocked(let name, let obstacle):
            let cause = self.rootCause(of: self.machine.nodes[obstacle].name).text
            self.endWait(id, error: EngineError.notReady(manifold: name, cause: cause))
        }
    }

    /// Resumes a waiting task. Does nothing if its wait has already ended.
    func endWait(_ id: UInt64, error: (any Error)? = nil) {
        self.readyWaits.remove(id)
        self.checkedWaits.remove(id)
        self.waiters.removeValue(forKey: id)?.continuation.resume(with: error.map { .failure($0) } ?? .success(()))
    }
}
