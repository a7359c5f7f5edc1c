import HoldfastUtilities

/// Gives the values of workers to code that has not declared them as inputs.
extension Engine {
    /// Returns what a manifold provides. Nil if it is not ready, or provides another type.
    ///
    /// The worker can stop while the caller uses the value, and no lease covers that use. To prevent that, declare an
    /// input or use `withValue(of:within:isolation:_:)`.
    public func currentValue<Value>(of resource: Resource<Value>) async -> Value? {
        await self.runner.currentValue(of: resource, for: self.owner)
    }

    /// Waits until a manifold is ready, and returns what it provides; see `currentValue(of:)`.
    ///
    /// - Throws: The errors of `ready(_:within:)`, or `EngineError.Code.typeMismatch`. During a shutdown,
    ///   `EngineError.Code.ended` instead of waiting.
    public func value<Value>(of resource: Resource<Value>, within limit: Duration? = nil) async throws -> Value {
        try await self.runner.value(of: resource, within: limit, for: self.owner)
    }

    /// Lends what a manifold provides to `body`, and keeps its worker from stopping until `body` returns.
    ///
    /// ```swift
    /// try await engine.withValue(of: .database.under("tenants/north"), within: .seconds(5)) { try await $0.query() }
    /// ```
    ///
    /// Use this method if you cannot declare the value as an input, for example in a server that passes each request to
    /// the worker of another tenant.
    ///
    /// A stop waits for `body` for the `graceful` time of `Manifold.stopping(graceful:cancelled:)`, and then cancels
    /// it. `body` is also cancelled if the worker ends by itself, or if a lease that covers the worker is lost. Such a
    /// lease is released only after `body` has returned.
    ///
    /// - Parameters:
    ///   - resource: The value to borrow.
    ///   - limit: The longest wait until the manifold is ready.
    ///   - isolation: The actor on which `body` runs. Do not pass this argument.
    ///   - body: Uses the value. It runs in a child task, so its cancellation does not cancel the caller.
    /// - Throws: The errors of `value(of:within:)` and of `body`. `EngineError.Code.notReady` without a wait if the
    ///   value depends on a standby, or can return only after the caller has ended. The same error replaces the
    ///   `CancellationError` of a `body` that the engine has cancelled.
    public func withValue<Value, Result>(
        of resource: Resource<Value>,
        within limit: Duration? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Value) async throws -> Result
    ) async throws -> Result {
        // A pending message, such as a request to shut down, comes before this call.
        let offered: (Value, Loan)? =
            self.runner.hasMessages ? nil : self.runner.desk.beginLoan(of: .init(resource.name, in: self))
        let (value, loan): (Value, Loan) =
            if let offered { offered } else { try await self.runner.lend(resource, within: limit, through: self) }
        defer { if !self.runner.desk.end(loan) { self.runner.onThread { $0.end(loan) } } }
        return try await loan.run(isolation: isolation) { try await body(value) }
    }
}

/// What the engine can find out about the task that calls it.
struct CallingTask: Sendable {
    let workers: [WorkerLog]
    let loans = Loan.enclosing

    /// Describes the current task.
    init(of engine: Engine) { self.workers = [engine.worker, WorkerContext.current?.log].compactMap(\.self) }
}

extension EngineRunner {
    fileprivate func currentValue<Value>(of resource: Resource<Value>, for caller: Caller) -> Value? {
        let name = self.machine.fullName(of: resource.name, for: caller)
        guard let id = self.machine.ids[name], self.machine.nodes[id].isReady else { return nil }
        return self.slots[id].output?.value(as: Value.self)
    }

    fileprivate func value<Value>(of resource: Resource<Value>, within limit: Duration?, for caller: Caller)
        async throws
        -> Value
    {
        let name = self.machine.fullName(of: resource.name, for: caller)
        let deadline = limit.map { self.clock.elapsed + $0 }
        while true {
            if let id = self.machine.ids[name], self.machine.nodes[id].isReady, let worker = self.slots[id].handle {
                return try self.output(of: worker)
            }
            try await self.waitForValue(of: name, until: deadline)
        }
    }

    fileprivate func lend<Value>(_ resource: Resource<Value>, within limit: Duration?, through engine: Engine)
        async throws -> (Value, Loan)
    {
        let name = self.machine.fullName(of: resource.name, for: engine.owner)
        let request = CheckedWait(purpose: .loan(name), task: CallingTask(of: engine))
        let deadline = limit.map { self.clock.elapsed + $0 }
        while true {
            let borrower = self.borrower(request.task)
            if let id = self.machine.ids[name], self.machine.canLend(id, to: borrower),
                let worker = self.slots[id].handle
            {
                // During a wait, the caller's scope can have got a manifold of its own with this name.
                let isCurrent: Bool = self.machine.fullName(of: resource.name, for: engine.owner) == name
                let offered: LoanDesk.Name? = isCurrent ? LoanDesk.Name(resource.name, in: engine) : nil
                return (try self.output(of: worker), try self.beginLoan(from: worker, as: offered))
            }
            try self.requireInstalled(name)
            if let id = self.machine.ids[name], let obstacle = self.machine.obstacle(toLoanOf: id, to: borrower) {
                throw self.error(forLoanOf: name, obstacle: obstacle)
            }
            try await self.waitForValue(of: name, until: deadline, checked: request)
        }
    }

    private func error(forLoanOf name: String, obstacle: ManifoldID) -> EngineError {
        guard self.machine.acceptsManifolds else { return .ended }
        let cause = self.rootCause(of: self.machine.nodes[obstacle].name).text
        let isStandby = self.machine.nodes[obstacle].isOff
        return .notReady(
            manifold: name,
            cause: isStandby ? cause : "it can start only after this caller has finished: \(cause)"
        )
    }

    private func output<Value: Sendable>(of worker: WorkerHandle) throws(EngineError) -> Value {
        if let value = self.slots[worker.id].output?.value(as: Value.self) { return value }
        throw .typeMismatch(
            name: worker.log.manifold,
            provided: "\(worker.manifold.outputType)",
            needed: "\(Value.self)",
            by: "the caller"
        )
    }

    /// Also offers the value for further loans if its worker is ready.
    private func beginLoan(from worker: WorkerHandle, as name: LoanDesk.Name?) throws(EngineError) -> Loan {
        let own = worker.manifold.isJob ? nil : worker.tasks.state.withLock { $0.ownCoverage }
        let node = self.machine.nodes[worker.id]
        let offer: LoanDesk.Offer? = self.slots[worker.id].output.map {
            LoanDesk.Offer(
                lender: worker,
                output: $0,
                coverages: worker.coverages + [own].compactMap(\.self),
                installTenures: node.permit.installTenures + (own == nil ? [] : [node.permit.ownTenure ?? Tenure.ended])
            )
        }
        guard let offer, let loan = Loan(offer) else {
            throw .notReady(manifold: worker.log.manifold, cause: "it has stopped")
        }
        self.record(loan)
        if node.isReady, let name {
            self.desk.offer(offer, as: name)
            self.hasOffers = true
        } else {
            self.performChange()
        }
        return loan
    }

    private func record(_ loan: Loan) {
        self.slots[loan.lender.id].loans[ObjectIdentifier(loan)] = loan
        self.machine.beginLoan(of: loan.lender.id)
    }

    /// Call this before the machine handles a message or a plan; see `LoanDesk`.
    func takeOverLoans() {
        guard exchange(&self.hasOffers, with: false) else { return }
        for loan in self.desk.close() { self.record(loan) }
    }

    fileprivate func end(_ loan: Loan) {
        let id = loan.lender.id
        let wasAbandoned = self.slots[id].loans.removeValue(forKey: ObjectIdentifier(loan)) == nil
        loan.end(wasAbandoned: wasAbandoned)
        // If the worker is not stopping, the end of a loan only changes a counter. `process` would needlessly wake the
        // readers of `changes()` then.
        if !wasAbandoned, self.machine.nodes[id].isRunning { return self.machine.endLoans(of: id) }
        self.process(.loanEnded(id, wasAbandoned: wasAbandoned))
    }

    /// Returns the task's workers and loans that have not ended.
    func borrower(_ task: CallingTask) -> Borrower {
        Borrower(
            workers: task.workers.compactMap { log in
                self.machine.ids[log.manifold].flatMap { self.slots[$0].handle?.log === log ? $0 : nil }
            },
            lenders: task.loans.filter {
                $0.lender.engine === self
                    && (self.slots[$0.lender.id].loans[ObjectIdentifier($0)] != nil || self.desk.has($0))
            }.map(\.lender.id)
        )
    }

    func mustStopWaiting(_ wait: CheckedWait) -> Bool {
        let borrower = self.borrower(wait.task)
        switch wait.purpose {
        case .loan(let name):
            guard let id = self.machine.ids[name] else { return false }
            return self.machine.canLend(id, to: borrower) || self.machine.obstacle(toLoanOf: id, to: borrower) != nil
        case .end(let worker):
            return self.slots[worker.id].handle === worker && self.machine.stops(of: [worker.id], waitFor: borrower)
        }
    }

    func wakeCheckedWaiters(after actions: [MachineAction]) {
        guard !self.checkedWaits.isEmpty else { return }
        for id in self.checkedWaits.due(after: actions, in: self.machine) { self.checkWait(id) }
    }

    /// Checks a task's wait again while workers stop. Ends the wait if the task must stop waiting. Otherwise, marks it
    /// if the stop of a worker can depend on that task. Ignores ids that are not in `checkedWaits`.
    func checkWait(_ id: UInt64) {
        guard let request = self.checkedWaits[id] else { return }
        if self.mustStopWaiting(request) { return self.endWait(id) }
        if self.machine.delaysStops(self.borrower(request.task)) { self.checkedWaits.markAsDelaying(id) }
    }

    /// Waits until a manifold is ready. It can have stopped again when this method returns.
    private func waitForValue(of name: String, until deadline: Duration?, checked: CheckedWait? = nil) async throws {
        try self.requireInstalled(name)
        let remaining = deadline.map { $0 - self.clock.elapsed }
        do { try await self.wait(for: .ready([name], endsAtShutdown: true), within: remaining, checked: checked) } catch
        {
            // If the manifold was removed during the wait, throw the same error as for a later call.
            try self.requireInstalled(name)
            throw error
        }
    }

    private func requireInstalled(_ name: String) throws(EngineError) {
        guard self.machine.futureManifold(name, without: []) != nil else { throw .unknownManifold(name) }
    }
}
