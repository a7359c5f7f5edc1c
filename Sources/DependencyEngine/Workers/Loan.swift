import HoldfastUtilities

/// One call of `Engine.withValue`, from the moment at which it gets its value. Thread-safe.
final class Loan: Covered {
    /// The loans within which the current task runs. Some of them may have ended, because a task can outlive the call
    /// that has created it.
    @TaskLocal static var enclosing: [Loan] = []

    /// The worker that provides the value.
    let lender: WorkerHandle
    /// The permits that cover the value.
    let coverages: [Coverage]
    /// The tenures that cover what the borrower installs during the loan.
    let installTenures: [TenureID]
    /// The worker that has called `withValue`, if any.
    private let borrower = WorkerContext.current
    private let task = ChildTask()

    /// Fails if the lender has ended. Check the permits afterwards: if one is lost later, its holder finds the loan.
    init?(_ offer: LoanDesk.Offer) {
        guard offer.lender.beginActivity(isLoan: true) else { return nil }
        (self.lender, self.coverages, self.installTenures) = (offer.lender, offer.coverages, offer.installTenures)
        for coverage in self.coverages { coverage.add(self) }
    }

    func end(wasAbandoned: Bool) {
        for coverage in self.coverages { coverage.remove(self) }
        if !wasAbandoned { self.lender.endActivity(isLoan: true) }
    }

    func cancel() { self.lender.cancelLater(blaming: self.responsibleWorker ?? "") { self.task.cancel() } }

    var engine: EngineRunner { self.lender.engine }
    var title: String { "a call of withValue for \(self.lender.log.manifold)" }
    var responsibleWorker: String? { self.borrower?.manifold }
    var isSwiftCode: Bool { self.borrower?.stop.state.state.withLock { $0.endingWorkCount == 0 } ?? true }

    func permitWasLost() { self.lender.sendUnlessEnded(.cancelsLoans) }

    /// Runs `body` with the caller's isolation. It gets a child task, so that `cancel` does not cancel the caller.
    ///
    /// - Throws: The error of `body`. `EngineError.Code.notReady` if a permit is already lost, or if `cancel` has ended
    ///   `body` with a `CancellationError`.
    func run<Result>(isolation: isolated (any Actor)?, _ body: () async throws -> Result) async throws -> Result {
        if let lost: Coverage = self.coverages.first(where: \.permit.isLost) {
            throw EngineError.notReady(manifold: self.lender.log.manifold, cause: lost.permit.endReason)
        }
        return try await withoutActuallyEscaping(body) { body in
            let call = Call(body)
            let child: @Sendable @concurrent () async -> Void = { [actor = isolation] in await self.run(call, on: actor)
            }
            await withDiscardingTaskGroup(isolation: isolation) { group in
                if #available(macOS 26, *) {
                    group.addImmediateTask(operation: child)
                } else {
                    group.addTask(operation: child)
                }
            }
            do { return try call.value() } catch is CancellationError where self.task.isCancelled && !Task.isCancelled {
                throw EngineError.notReady(manifold: self.lender.log.manifold, cause: "it has stopped during the call")
            }
        }
    }

    private func run<Result>(_ call: Call<Result>, on actor: (any Actor)?) async {
        self.task.begin()
        defer { self.task.end() }
        await Self.$enclosing.withValue(Self.enclosing + [self]) {
            guard !self.coverages.isEmpty else { return await call.run(isolation: actor) }
            await Permits.$current.withValue(.current.adding(missing: self.coverages)) {
                await call.run(isolation: actor)
            }
        }
    }
}

/// Cancels a child task from another thread, without a task that supervises it.
///
/// The lock guards the handle of the task. The task removes that handle before it ends, so it is never used later.
private struct ChildTask: @unchecked Sendable {
    private let state = Locked<(task: UnsafeCurrentTask?, isCancelled: Bool)>((nil, false))

    var isCancelled: Bool { self.state.withLock { $0.isCancelled } }

    /// The task itself calls this first, and `end` last.
    func begin() {
        withUnsafeCurrentTask { task in
            self.state.withLock { state in
                state.task = task
                if state.isCancelled { task?.cancel() }
            }
        }
    }

    func end() { self.state.withLock { $0.task = nil } }

    func cancel() {
        self.state.withLock { state in
            state.isCancelled = true
            state.task?.cancel()
        }
    }
}

/// Passes a closure to a child task, and its result back.
///
/// The task group in `Loan.run` guards the properties: the caller uses them only before and after that group. The
/// closure also runs with the caller's isolation.
private final class Call<Value>: @unchecked Sendable {
    private var body: (() async throws -> Value)?
    private var result = Result<Value, any Error>.failure(CancellationError())

    init(_ body: @escaping () async throws -> Value) { self.body = body }

    func run(isolation: isolated (any Actor)?) async {
        // Release the closure, because it must not outlive `withoutActuallyEscaping`.
        guard let body = self.body.take() else { return }
        do { self.result = .success(try await body()) } catch { self.result = .failure(error) }
    }

    func value() throws -> Value { try self.result.get() }
}
