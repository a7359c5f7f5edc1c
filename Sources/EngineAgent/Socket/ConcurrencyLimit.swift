import HoldfastUtilities

/// Lets a limited number of operations run at the same time. The others wait in the order of their arrival.
/// Thread-safe.
struct ConcurrencyLimit: Sendable {
    private let state: Locked<(free: Int, waiting: ArraySlice<FirstResult<Void>>)>

    init(_ limit: Int) { self.state = Locked((limit, [])) }

    /// Runs `operation` in the current task. Cancelling the task does not end the wait for its turn.
    func run(_ operation: () async throws -> Void) async throws {
        let turn = FirstResult<Void>()
        self.change { $0.waiting.append(turn) }
        try await turn.value()
        defer { self.change { $0.free += 1 } }
        try await operation()
    }

    private func change(_ body: (inout (free: Int, waiting: ArraySlice<FirstResult<Void>>)) -> Void) {
        let next = self.state.withLock { state -> FirstResult<Void>? in
            body(&state)
            guard state.free > 0, let next = state.waiting.popFirst() else { return nil }
            state.free -= 1
            return next
        }
        next?.complete(.success(()))
    }
}
