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
    /// Becomes true when the engine cancels the loan, or false when the borrower's closure returns first.
    private let isCancelled = FirstResult<Bool>()

    init(lender: WorkerHandle, coverages: [Coverage], installTenures: [TenureID]) {
        (self.lender, self.coverages, self.installTenures) = (lender, coverages, installTenures)
    }

    func cancel() { self.isCancelled.complete(.success(true)) }

    var engine: EngineRunner { self.lender.engine }
    var title: String { "a call of withValue for \(self.lender.log.manifold)" }
    var responsibleWorker: String? { self.borrower?.manifold }
    var isSwiftCode: Bool { self.borrower?.stop.state.state.withLock { $0.endingWorkCount == 0 } ?? true }

    func permitWasLost() { self.lender.sendUnlessEnded(.cancelsLoans) }

    /// Runs `body` with the caller's isolation. It gets a child task, so that `cancel` does not cancel the caller.
    ///
    /// - Throws: The error of `body`. If `cancel` has ended `body` with a `CancellationError`,
    ///   `EngineError.Code.notReady`.
    func run<Result>(isolation: isolated (any Actor)?, _ body: () async throws -> Result) async throws -> Result {
        try await withoutActuallyEscaping(body) { body in
            let call = Call(body)
            let wasCancelled = await self.supervise(call, on: isolation)
            do { return try call.value() } catch is CancellationError where wasCancelled && !Task.isCancelled {
                throw EngineError.notReady(manifold: self.lender.log.manifold, cause: "it has stopped during the call")
            }
        }
    }

    /// Returns whether the loan was cancelled. This method does not run on the caller's actor, so that it can cancel a
    /// closure that keeps that actor busy.
    @concurrent private func supervise<Result>(_ call: Call<Result>, on actor: (any Actor)?) async -> Bool {
        await withDiscardingTaskGroup { group in
            group.addTask {
                await Self.$enclosing.withValue(Self.enclosing + [self]) {
                    await Permits.$current.withValue(.current.adding(missing: self.coverages)) {
                        await call.run(isolation: actor)
                    }
                }
                self.isCancelled.complete(.success(false))
            }
            let isCancelled = (try? await self.isCancelled.value()) == true
            if isCancelled { group.cancelAll() }
            return isCancelled
        }
    }
}

/// Passes a closure to a child task, and its result back.
///
/// The task group in `Loan.supervise` guards the properties: the caller uses them only before and after that group. The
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
