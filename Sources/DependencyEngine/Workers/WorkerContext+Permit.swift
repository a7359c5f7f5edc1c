import HoldfastUtilities

extension WorkerContext {
    /// Runs `body` while this worker holds `permit`, such as a lease. The worker's dependents work under the same
    /// permit, so this method gives up the permit only after the last dependent has ended.
    ///
    /// If another holder requests the permit, or the permit is lost, the worker restarts. If `body` throws an error,
    /// the worker fails. In both cases, the engine stops the dependents first. Once the worker is ready, `body` must
    /// not return before the worker is asked to stop, unless the worker is a job.
    package func run(under permit: any Permit, _ body: () async throws -> Void) async throws {
        let coverage = Coverage(permit, holder: self)
        self.stop.state.state.withLock { $0.ownCoverage = coverage }
        self.send(.holdsPermit)
        // Do not use a child task. This one must continue if the holder is cancelled, or ends before abandoned work.
        let watch = Task(executorPreference: WorkerThreads.shared) { try await self.stopWorkers(atEndOf: coverage) }
        var errorInStop: (any Error)?
        do { try await Permits.$current.withValue(.current.adding(own: coverage)) { try await body() } } catch {
            if self.stop.isRequested { errorInStop = error } else { self.fail(with: error) }
            await self.stop.wait()
        }
        // Wait until all workers that run under the permit have ended. Usually they end before the current worker,
        // which holds the permit. But one of them may have been abandoned. Or it has failed, and its own dependents
        // still run. This wait has no time limit, because a shutdown ends it.
        if coverage.users.contains(where: { !($0 is HolderProbe) }) { self.extendTimeLimit(by: .longestDelay) }
        await coverage.untilUsersHaveEnded()
        if !coverage.hasAbandoned {
            watch.cancel()
            _ = await watch.result
        }
        // Giving up the permit can take longer with a slow store, but not beyond its safe time.
        self.extendTimeLimit(by: Permits.longestEnd + max(permit.safeTimeLeft, .zero))
        await coverage.end(hasFailed: self.stop.followsFailure)
        if let errorInStop { throw errorInStop }
    }

    private func stopWorkers(atEndOf coverage: Coverage) async throws {
        try await coverage.permit.untilRequested()
        self.bounce(coverage.permit.endReason)
        let timeToStop = try await coverage.permit.untilLost()
        for user in coverage.users where user.endsAtOnce { user.permitWasLost() }
        try await self.clock.forTimers.sleep(for: timeToStop)
        for user in coverage.users { user.permitWasLost() }
        guard let time = coverage.permit.timeAfterCancellation else { return }
        while !coverage.users.isEmpty {
            try await self.clock.forTimers.sleep(for: time)
            // A shutdown has left the permit to expire. The remaining workers can stop until its safe time ends.
            if coverage.holder == nil, coverage.permit.safeTimeLeft > time * 2 { continue }
            guard let user = coverage.users.filter(\.isSwiftCode).min(by: { $0.title < $1.title }) else { continue }
            let problem =
                "\(coverage.permit.endReason), and \(user.title) still runs \(time) after its cancellation: make it stop when its task is cancelled"
            // A test fails instead, because its process must continue.
            if await user.engine.testWaitLimit != nil {
                return self.send(.hasFailed(MachineFailure(Verdict.fatal(LateWork(description: problem)))))
            }
            crashProcess(because: problem, worker: user.responsibleWorker)
        }
    }
}

/// Swift code has outlasted its permit.
private struct LateWork: Error, CustomStringConvertible {
    let description: String
}
