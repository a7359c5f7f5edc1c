import HoldfastUtilities

/// How the engine finds out that a worker is stuck, although it has not ended.
///
/// The engine checks a worker while it is ready, a job while it works, and a periodic worker during its rounds. It does
/// not check during a shutdown. A worker that fails the check is stopped, and restarts as its `RestartPolicy` says.
/// If it does not end in time, its replacement runs beside it.
@nonexhaustive public enum Liveness: Sendable, Hashable {
    /// The engine keeps calling the manifold's `ready:` closure. The check fails if `failures` calls in a row throw an
    /// error or take longer than `every`.
    case probed(every: Duration = .seconds(10), failures: Int = 3)
    /// The worker must call `WorkerContext.heartbeat()` at least this often, even while it has nothing to do.
    case heartbeat(within: Duration)

    /// How long a worker must be stuck until the liveness check fails.
    package var detectionTime: Duration {
        switch self {
        case .probed(let interval, let failures): interval * failures
        case .heartbeat(let limit): limit
        }
    }

    /// Describes why a manifold cannot use this check. Nil if it can.
    var problem: String? {
        switch self {
        case .probed(_, let failures) where failures < 1: "its liveness check must allow at least 1 failure"
        case .probed(let time, _), .heartbeat(let time):
            time < .milliseconds(1) ? "its liveness interval must be at least 1 ms" : nil
        }
    }
}

extension WorkerHandle {
    /// The liveness check of this worker. It is the manifold's check, unless the worker has set its own time limit for
    /// heartbeats.
    var liveness: Liveness? {
        if case .probed = self.manifold.liveness { return self.manifold.liveness }
        guard let limit = self.tasks.state.withLock({ $0.heartbeatLimit }) else { return self.manifold.liveness }
        return limit == .zero ? nil : .heartbeat(within: max(limit, .milliseconds(1)))
    }

    /// Gives the worker at least `time` from now to send its next heartbeat.
    func postponeHeartbeat(by time: Duration) {
        guard case .heartbeat(let limit) = self.liveness else { return }
        let due = self.engine.clock.elapsed + time
        self.tasks.state.withLock { $0.lastHeartbeat = max($0.lastHeartbeat, due - limit) }
    }

    /// Runs the liveness check, and makes the worker fail if the check fails. Returns earlier if the task is cancelled.
    func checkLiveness(of started: Manifold.StartedWorker) async {
        let liveness = self.liveness
        let problem: String? =
            switch liveness {
            case .probed(let interval, let failures):
                try? await self.failedProbe(of: started, every: interval, failures: failures)
            case .heartbeat(let limit): try? await self.missedHeartbeat(within: limit)
            case nil: try? await self.failedProbe(of: started, every: self.manifold.probeInterval, failures: .max)
            }
        guard let problem, liveness == self.liveness else { return }
        self.engine.onThread { engine in
            if engine.livenessStart(of: self) != nil {
                engine.process(
                    .fail(
                        self.id,
                        MachineFailure(kind: .failed, message: problem, stuckFor: liveness?.detectionTime)
                    )
                )
            }
        }
    }

    private func missedHeartbeat(within limit: Duration) async throws -> String {
        let clock = self.engine.clock.forTimers
        let begin = clock.elapsed
        while true {
            let start = await self.engine.livenessStart(of: self) ?? clock.elapsed
            let deadline = max(begin, start, self.tasks.state.withLock { $0.lastHeartbeat }) + limit
            guard clock.elapsed < deadline else { return "it sent no heartbeat for \(limit)" }
            // Sleep no longer than `limit`, because the deadline can become earlier: the next heartbeat cancels any
            // extra time that `postponeHeartbeat` has granted.
            try await clock.sleep(until: .init(offset: min(deadline, clock.elapsed + limit)))
        }
    }

    private func failedProbe(of started: Manifold.StartedWorker, every interval: Duration?, failures: Int) async throws
        -> String?
    {
        guard let interval else { return nil }
        let clock = self.engine.clock.forTimers
        let failuresInARow: Locked<Int> = .init(0)
        return try await ProbeRules.waitUntilStuck(every: interval, failures: failures, clock: clock) { limit in
            let isChecked = await self.engine.livenessStart(of: self) != nil
            let result: Locked<(isKnown: Bool, problem: String?)> = .init((false, nil))
            @Sendable func finish(_ error: (any Error)?) {
                let problem: String? = isChecked ? error?.readableText : nil
                let isFirst: Bool = result.withLock { !exchange(&$0, with: $0.isKnown ? $0 : (true, problem)).isKnown }
                guard isFirst, self.manifold.probeInterval != nil else { return }
                let before: Int = failuresInARow.withLock { exchange(&$0, with: problem == nil ? 0 : $0 + 1) }
                guard before + (problem == nil ? 0 : 1) >= ProbeRules.failureLimit else { return }
                self.sendUnlessEnded(.degraded(problem.map { "its probe fails: \(KnownSecrets.hide(in: $0))" }))
            }
            // Run the probe in its own task and do not await that task, because the probe may be stuck like its worker.
            let call = try self.startProbe {
                do {
                    if isChecked { try await started.probe?() }
                    finish(nil)
                } catch { finish(error) }
            }
            defer { self.cancelLater(call) }
            try await clock.sleep(for: limit)
            finish(ProbeTimeout(limit: limit))
            return result.withLock { $0.problem }
        }
    }
}

extension EngineRunner {
    /// Since when the liveness check applies to a worker. Nil if it does not apply now.
    fileprivate func livenessStart(of worker: WorkerHandle) -> Duration? {
        guard self.machine.state == .running, self.slots[worker.id].handle === worker,
            !self.machine.nodes[worker.id].isOff
        else { return nil }
        if worker.manifold.form == .periodic { return self.machine.schedule(of: worker.id)?.roundBegan }
        let readySince = self.machine.nodes[worker.id].readySince
        guard worker.manifold.isJob else { return readySince }
        return readySince == nil ? self.machine.nodes[worker.id].changeBegan : nil
    }
}
