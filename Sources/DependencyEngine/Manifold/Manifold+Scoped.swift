import HoldfastUtilities

extension Manifold {
    /// Declares a manifold that acquires a value, provides it and releases it in one function.
    ///
    /// ```swift
    /// Manifold.scoped(.payments, needs: .settings) { settings, provide in
    ///     try await HTTPClient.withHTTPClient { client in
    ///         try await logIn(client, settings)
    ///         await provide(client)
    ///     }
    /// }
    /// ```
    ///
    /// `body` receives the inputs, and then the function `provide`, which it must call once. That call makes the
    /// manifold ready. `provide` returns when the manifold must stop and its dependents have ended, or when the task is
    /// cancelled.
    ///
    /// The code before `provide` counts as the start function, so the engine cancels it if it takes too long or the
    /// manifold must stop. The code after `provide` has the usual time to stop. If `body` throws an error, or returns
    /// before the manifold must stop, the manifold has failed.
    ///
    /// The optional closure `ready` checks whether the value can be used, and throws an error if not. See `Readiness`
    /// and `Liveness`. To report readiness and heartbeats yourself instead, use `WorkerContext.current` in `body`.
    public static func scoped<each I: Input, Value: Sendable>(
        _ resource: Resource<Value>,
        needs input: repeat each I,
        body: @escaping @Sendable @concurrent (repeat (each I).Received, Provide<Value>) async throws -> Void,
        ready: (@Sendable @concurrent (Value) async throws -> Void)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        // This closure is synchronous, because Swift 6.3 miscompiles an asynchronous closure that appends an argument
        // to a parameter pack.
        let prepare = { @Sendable (values: InputValues, provide: Provide<Value>) in
            try bind(body, to: repeat (each input).received(from: values), provide)
        }
        let wrap = Self.wrapper(
            ready: Self.probe(ready) { (worker: ScopeWorker<Value>) in worker.value },
            provides: { $0.value }
        )
        return Manifold(
            resource,
            site: "\(fileID):\(line)",
            edges: Self.edges(repeat each input),
            isProbed: ready != nil
        ) {
            wrap(try await ScopeWorker<Value>($0, prepare))
        }
    }
}

/// Returns a closure that calls `function`. Swift cannot call `function` directly if another parameter follows a
/// parameter pack.
@inline(never)
private func bind<each Argument: Sendable>(
    _ function: @escaping @Sendable @concurrent (repeat each Argument) async throws -> Void,
    to argument: repeat each Argument
) -> @Sendable () async throws -> Void {
    { try await function(repeat each argument) }
}

/// The last argument of the closure of `Manifold.scoped`. Call it like a function, from any task.
public struct Provide<Value: Sendable>: Sendable {
    fileprivate let result = FirstResult<Value>()
    fileprivate let wasCalled = Locked(false)
    fileprivate let stop: StopSignal

    /// Passes the value to other manifolds. Returns when the manifold must stop, or when the current task is cancelled.
    public func callAsFunction(_ value: Value) async {
        self.wasCalled.withLock { $0 = true }
        self.result.complete(.success(value))
        await self.stop.wait()
    }
}

/// The worker behind `Manifold.scoped`, which runs the user's closure in one task. The task begins during the start
/// function, and keeps running until the worker ends.
private struct ScopeWorker<Value: Sendable>: Worker {
    let value: Value
    private let task: Task<Void, any Error>

    /// Runs the closure that `prepare` returns, and waits until it has provided its value. If this initializer throws,
    /// the closure has already ended.
    @inline(never)
    init(_ values: InputValues, _ prepare: (InputValues, Provide<Value>) throws -> @Sendable () async throws -> Void)
        async throws
    {
        let handle = values.worker
        let provide = Provide<Value>(stop: StopSignal(state: handle.tasks))
        let body = try prepare(values, provide)
        let task = Task(executorPreference: handle) {
            do { try await body() } catch {
                provide.result.complete(.failure(error))
                throw error
            }
            provide.result.complete(.failure(TextError(description: "its closure returned without calling provide")))
        }
        self.task = task
        self.value = try await withTaskCancellationHandler {
            try await provide.result.value()
        } onCancel: {
            Task.detached(executorPreference: WorkerThreads.shared) {
                // If the task is in a blocking call, wait for that call to return before cancelling the task.
                // Cancelling earlier would not interrupt the call, but would interrupt the clean-up that follows it.
                let deadline = ContinuousClock.now + handle.manifold.deadlines.cancelled / 2
                while WorkerThreads.shared.isUsed(by: handle), .now < deadline {
                    try? await EngineClock.real.sleep(for: .milliseconds(5))
                }
                if !provide.wasCalled.withLock({ $0 }) { handle.cancelLater(task) }
            }
        }
    }

    func run(_ context: WorkerContext) async throws {
        try await withTaskCancellationHandler {
            try await self.task.value
        } onCancel: {
            self.task.cancel()
        }
    }
}
