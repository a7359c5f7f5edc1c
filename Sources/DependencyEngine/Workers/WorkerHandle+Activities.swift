import HoldfastUtilities

/// Counts all code that runs for a worker. An *activity* is the start function together with `run`, or one call of a
/// probe, of `provides`, of `report` or of the shutdown handlers, or one loan. The worker has ended only when all its
/// activities have ended. Until then, it keeps its inputs and its permits.
extension WorkerHandle {
    /// Counts another activity. Returns false if `run` has ended; the activity must not begin then.
    func beginActivity(isLoan: Bool = false) -> Bool {
        self.tasks.state.withLock { state in
            guard state.stage != .ended else { return false }
            state.activityCount += 1
            if isLoan { state.loanCount += 1 }
            return true
        }
    }

    /// Reports the end of the worker if this was its last activity.
    func endActivity(isLoan: Bool = false) {
        let (isLast, failure) = self.tasks.state.withLock { state -> (Bool, MachineFailure?) in
            state.activityCount -= 1
            if isLoan { state.loanCount -= 1 }
            return state.activityCount == 0 ? (true, state.lastWords.take()?.failure) : (false, nil)
        }
        guard isLast else { return }
        for coverage in self.coverages { coverage.remove(self) }
        self.send(failure.map(WorkerMessage.failed) ?? .ended)
    }

    /// Calls `body` as an activity, unless `run` has ended.
    func asActivity(_ body: () -> Void) {
        guard self.beginActivity() else { return }
        defer { self.endActivity() }
        body()
    }

    /// Runs `body` as an activity in a new task. Returns nil if `run` has ended.
    ///
    /// - Parameter inheritsContext: whether the current task belongs to the worker.
    func startActivity<Value: Sendable>(
        on executor: any TaskExecutor,
        inheritsContext: Bool,
        _ body: @escaping @Sendable @concurrent () async throws -> Value
    ) -> Task<Value, any Error>? {
        guard self.beginActivity() else { return nil }
        let counted = { @Sendable @concurrent () async throws -> Value in
            defer { self.endActivity() }
            return try await body()
        }
        if inheritsContext { return Task(executorPreference: executor) { try await counted() } }
        return Task.detached(executorPreference: executor) {
            let task = self.withContext { Task(executorPreference: executor) { try await counted() } }
            return try await task.valueForwardingCancellation
        }
    }

    /// Ends the activity of the start function and `run`.
    ///
    /// - Parameter failure: nil if they have ended without an error.
    func endMainActivity(_ failure: MachineFailure?) {
        let (hasOthers, wasAsked) = self.tasks.state.withLock { ($0.activityCount > 1, $0.phase == .stopping) }
        if hasOthers, !wasAsked {
            // The dependents must stop now, however long the other activities take.
            self.send(.hasFailed(failure ?? MachineFailure(UnexpectedReturn())))
        } else if let failure {
            self.tasks.state.withLock { $0.lastWords = WorkerTasks.LastWords(failure) }
        }
        if hasOthers { self.send(.cancelsLoans) }
        self.endActivity()
    }
}

extension Task where Failure == any Error {
    /// The task's value. If the task that waits for it is cancelled, this task is cancelled too.
    var valueForwardingCancellation: Success {
        get async throws {
            try await withTaskCancellationHandler {
                try await self.value
            } onCancel: {
                self.cancel()
            }
        }
    }
}
