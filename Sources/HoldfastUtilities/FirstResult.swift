/// Passes one result to a waiting task. Any thread can provide the result, before or after the task starts to wait. If
/// several results are provided, only the first one is used.
package final class FirstResult<Value: Sendable>: Sendable {
    private enum State: Sendable {
        case empty
        case waiting(CheckedContinuation<Value, any Error>)
        case completed(Result<Value, any Error>)
    }

    private let state = Locked(State.empty)

    package init() {}

    /// Provides the result. Returns false if there already is a result.
    @discardableResult
    package func complete(_ result: Result<Value, any Error>) -> Bool {
        let previous = self.state.withLock { state in
            let previous = state
            if case .completed = previous { return previous }
            state = .completed(result)
            return previous
        }
        switch previous {
        case .empty: return true
        case .waiting(let continuation):
            continuation.resume(with: result)
            return true
        case .completed: return false
        }
    }

    /// Waits for the result. Call this only once. Cancelling the task does not end the wait.
    package func value() async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            let result = self.state.withLock { state -> Result<Value, any Error>? in
                if case .completed(let result) = state { return result }
                state = .waiting(continuation)
                return nil
            }
            if let result { continuation.resume(with: result) }
        }
    }

    /// Waits for the result, or throws `CancellationError` if the task is cancelled first. Call this only once.
    package func valueUnlessCancelled() async throws -> Value {
        try await withTaskCancellationHandler {
            try await self.value()
        } onCancel: {
            self.complete(.failure(CancellationError()))
        }
    }
}
