import HoldfastUtilities

/// Runs the readiness and liveness checks of a worker. These checks do not wait behind the worker's other tasks, so a
/// busy worker does not count as stuck.
final class ProbeExecutor: TaskExecutor {
    let worker: WorkerHandle

    init(_ worker: WorkerHandle) { self.worker = worker }

    func enqueue(_ job: consuming ExecutorJob) { WorkerThreads.shared.enqueue(job, of: self) }
}

/// The probe did not return in time.
struct ProbeTimeout: Error, CustomStringConvertible {
    let limit: Duration
    var description: String { "no answer within \(self.limit)" }
}

extension WorkerHandle {
    /// The minimum time between two calls of a probe, even if the manifold declares a shorter time. Otherwise, a probe
    /// that throws immediately could keep a CPU core busy.
    private static let shortestPause = Duration.milliseconds(1)

    /// Starts a task that calls the probe until it succeeds, and then checks the liveness. The task ends when the
    /// worker ends or is asked to stop.
    func startChecks(_ started: Manifold.StartedWorker) {
        let pause: Duration? = if case .probed(let pause, _) = self.readiness { pause } else { nil }
        guard pause != nil || self.liveness != nil else { return }
        self.tasks.countAwake(1, isCheck: true)
        // This task is not detached, so that it inherits the worker's logger as `Logger.current`.
        let task = Task(executorPreference: ProbeExecutor(self)) {
            if let pause, let probe = started.probe {
                await self.callUntilReady(probe, every: max(pause, Self.shortestPause), output: started.output)
            }
            await self.checkLiveness(of: started)
            self.tasks.countAwake(-1, isCheck: true)
        }
        let isNeeded = self.tasks.state.withLock { state -> Bool in
            guard state.stage == .worker, state.phase != .stopping else { return false }
            state.probeTask = task
            return true
        }
        if !isNeeded { task.cancel() }
    }

    /// Begins one call of a probe. Throws `CancellationError` if the worker was asked to stop, or has ended.
    func startProbe(_ probe: @escaping @Sendable @concurrent () async throws -> Void) throws -> Task<Void, any Error> {
        let own = self.tasks.state.withLock { $0.ownCoverage }.map { (coverage: $0, probe: HolderProbe(of: self)) }
        // Add the call before the check, so that a holder that stops after the check waits for it.
        if let own { own.coverage.add(own.probe) }
        self.tasks.countAwake(1, isCheck: true)
        let end = { @Sendable in
            if let own { own.coverage.remove(own.probe) }
            self.tasks.countAwake(-1, isCheck: true)
        }
        guard self.tasks.phase != .stopping,
            let task = self.startActivity(
                on: ProbeExecutor(self),
                inheritsContext: true,
                {
                    defer { end() }
                    try await probe()
                }
            )
        else {
            end()
            throw CancellationError()
        }
        return task
    }

    func cancelProbe() {
        self.cancelLater(self.tasks.state.withLock { $0.probeTask.take() })
    }

    @concurrent
    private func callUntilReady(
        _ probe: @escaping @Sendable @concurrent () async throws -> Void,
        every pause: Duration,
        output: @Sendable () -> any Output
    ) async {
        var lastText: String?
        try? await ProbeRules.waitUntilReady(every: pause, clock: self.engine.clock.forTimers) { limit in
            do { try await self.call(probe, within: limit) } catch {
                try Task.checkCancellation()
                // If the same error is repeated, report it only once.
                let text = KnownSecrets.hide(in: error.readableText)
                if exchange(&lastText, with: text) != text { self.sendUnlessEnded(.probeFailed(text)) }
                return text
            }
            return nil
        }
        if !Task.isCancelled { self.asActivity { self.sendUnlessEnded(.ready(output: output())) } }
    }

    private func call(
        _ probe: @escaping @Sendable @concurrent () async throws -> Void,
        within limit: Duration
    ) async throws {
        let clock = self.engine.clock
        let deadline = clock.elapsed + limit
        let attempt = try self.startProbe(probe)
        let timeout = clock.call(at: deadline) { self.cancelLater(attempt) }
        defer { timeout.cancel() }
        do { try await attempt.valueForwardingCancellation } catch is CancellationError where clock.elapsed >= deadline
        {
            throw ProbeTimeout(limit: limit)
        }
    }
}
