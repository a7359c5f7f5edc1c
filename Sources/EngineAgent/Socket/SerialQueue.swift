import DependencyEngine
import HoldfastUtilities

/// Runs asynchronous operations one after the other, on the engine's threads. Thread-safe.
struct SerialQueue: Sendable {
    private let operations = AsyncStream.makeStream(of: (@Sendable () async -> Void).self)

    init() {
        Task(executorPreference: Engine.threads) { [operations = self.operations.stream] in
            for await operation in operations { await operation() }
        }
    }

    /// Returns the result of `operation`. Cancelling the task does not end the wait.
    func run<Value: Sendable>(_ operation: @escaping @Sendable () async throws -> Value) async throws -> Value {
        let result = FirstResult<Value>()
        self.operations.continuation.yield {
            do { result.complete(.success(try await operation())) } catch { result.complete(.failure(error)) }
        }
        return try await result.value()
    }
}
