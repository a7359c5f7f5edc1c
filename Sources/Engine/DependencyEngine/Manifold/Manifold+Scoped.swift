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
    /// `body` receives the inputs, and then the function `provide`, which it must call once. That call makes the manifold ready. It returns
    /// when the manifold must stop and its dependents have ended, or when its task is cancelled.
    ///
    /// The code before the call is the start function, so the engine cancels it if it takes too long or the manifold must stop. The code
    /// after the call has the usual time to stop. If `body` throws an error or ends too early, the manifold has failed.
    public static func scoped<each I: Input, Value: Sendable>(
        _ resource: Resource<Value>,
        needs input: repeat each I,
        body: @escaping @Sendable @concurrent (repeat (each I).Received, Provide<Value>) async throws -> Void,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        // This closure is synchronous, because Swift 6.3 miscompiles an asynchronous one that extends a parameter pack.
        let prepare = { @Sendable (values: InputValues, provide: Provide<Value>) in
            try bind(body, to: repeat (each input).received(from: values), provide)
        }
        return Manifold(resource, site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: false) {
            values in
            let worker = try await ScopeWorker<Value>(values, prepare)
            return StartedWorker(worker: worker, output: { TypedOutput(worker.value) })
        }
    }
}

/// Returns a closure that calls `function`. Swift cannot call it directly if another parameter follows a parameter pack.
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
    fileprivate let stop: StopSignal

    /// Passes the value to other manifolds. Returns when the manifold must stop, or when the current task is cancelled.
    public func callAsFunction(_ value: Value) async {
        self.result.complete(.success(value))
        await self.stop.wait()
    }
}

/// Runs the closure of `Manifold.scoped` in a task that begins with the start function, and ends with the worker.
private struct ScopeWorker<Value: Sendable>: Worker {
    let value: Value
    private let task: Task<Void, any Error>
    private let classify: (@Sendable (any Error) -> Verdict?)?

    /// Runs the closure that `prepare` returns, and waits until it has provided its value. After an error, the closure has ended.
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
        self.classify = handle.manifold.classify
        self.value = try await withTaskCancellationHandler {
            try await provide.result.value()
        } onCancel: {
            task.cancel()
        }
    }

    func run(_ context: WorkerContext) async throws {
        // The engine may have cancelled the start just before the call of `provide`.
        let wasCancelled = self.task.isCancelled
        do {
            try await withTaskCancellationHandler {
                try await self.task.value
            } onCancel: {
                self.task.cancel()
            }
        } catch let error where wasCancelled && context.stop.isRequested {
            try ignoreAfterCancellation(error, classify: self.classify, logger: context.logger)
        }
        guard context.stop.isRequested else {
            throw TextError(description: "its closure returned although it was not asked to stop")
        }
    }
}
