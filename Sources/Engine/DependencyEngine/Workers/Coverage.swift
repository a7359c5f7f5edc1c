import HoldfastUtilities

/// A permit that one worker holds, and the workers and programs that it covers. Thread-safe.
///
/// A worker is *covered* if it has received the output of the permit's holder, directly or through other covered
/// workers. A deferred handle or a finished job does not pass the coverage on, because their users do not restart with
/// the holder.
package final class Coverage: Sendable {
    private struct State {
        var workers: [ObjectIdentifier: WorkerHandle] = [:]
        /// The workers for which the engine no longer waits. They may still run.
        var abandoned: Set<ObjectIdentifier> = []
        var programCount = 0
        var waiter: (isDone: @Sendable (State) -> Bool, result: FirstResult<Void>)?
    }

    /// How long the last programs may need to end after `Permit.stopPrograms`.
    private static let longestKill = Duration.seconds(2)

    let permit: any Permit
    private let state = Locked(State())

    package init(_ permit: any Permit) { self.permit = permit }

    var workers: [WorkerHandle] { self.state.withLock { Array($0.workers.values) } }

    func add(_ worker: WorkerHandle) { self.change { $0.workers[ObjectIdentifier(worker)] = worker } }

    func remove(_ worker: WorkerHandle) {
        self.change { state in
            state.workers[ObjectIdentifier(worker)] = nil
            state.abandoned.remove(ObjectIdentifier(worker))
        }
    }

    func abandon(_ worker: WorkerHandle) {
        let id = ObjectIdentifier(worker)
        self.change { if $0.workers.removeValue(forKey: id) != nil { $0.abandoned.insert(id) } }
    }

    func countPrograms(_ difference: Int) { self.change { $0.programCount += difference } }

    /// Waits until each covered worker has ended or was abandoned, even if the task is cancelled.
    func untilWorkersHaveEnded() async { await self.wait(for: FirstResult()) { $0.workers.isEmpty } }

    /// Ends the permit, even in a cancelled task. Call this when the covered workers have ended.
    package func end(hasFailed: Bool) async {
        // A probe, or a task that has outlived its worker, can still run a program.
        self.permit.stopPrograms()
        let (result, clock) = (FirstResult<Void>(), EngineClock.real)
        let timer = clock.call(at: clock.elapsed + Self.longestKill) { result.complete(.success(())) }
        await self.wait(for: result) { $0.programCount == 0 }
        timer.cancel()
        let isUnused = self.state.withLock { $0.programCount == 0 && $0.abandoned.isEmpty }
        await self.permit.end(isUnused: isUnused, hasFailed: hasFailed)
    }

    private func wait(for result: FirstResult<Void>, _ isDone: @escaping @Sendable (State) -> Bool) async {
        self.change { $0.waiter = (isDone, result) }
        try? await result.value()
    }

    private func change(_ body: (inout State) -> Void) {
        let waiter = self.state.withLock { state in
            body(&state)
            return state.waiter?.isDone(state) == true ? state.waiter.take() : nil
        }
        waiter?.result.complete(.success(()))
    }
}

extension WorkerContext {
    /// Runs `body` under a permit that also covers the worker's dependents. Ends the permit after the last dependent
    /// has ended.
    ///
    /// If the permit is requested or lost, the worker restarts. If `body` throws an error, the worker fails. In both
    /// cases, the engine stops the dependents first. So unless the worker is a job, `body` must not return before the
    /// stop request once it is ready.
    package func run(under permit: any Permit, _ body: () async throws -> Void) async throws {
        let coverage = Coverage(permit)
        self.stop.state.state.withLock { $0.ownCoverage = coverage }
        let errorInStop = await withTaskGroup(of: Void.self) { group -> (any Error)? in
            group.addTask { try? await self.stopWorkers(atEndOf: coverage) }
            defer { group.cancelAll() }
            var errorInStop: (any Error)?
            do { try await Permits.$current.withValue(.current.adding(own: coverage)) { try await body() } } catch {
                if self.stop.isRequested { errorInStop = error } else { self.fail(with: error) }
                await self.stop.wait()
            }
            // If a covered worker has failed, the engine can stop the holder while that worker's dependents still run.
            // So wait for them here. Each of them has its own time limits.
            if !coverage.workers.isEmpty { self.extendTimeLimit(by: .longestDelay) }
            await coverage.untilWorkersHaveEnded()
            return errorInStop
        }
        self.extendTimeLimit(by: Permits.longestEnd)
        await coverage.end(hasFailed: self.stop.followsFailure)
        if let errorInStop { throw errorInStop }
    }

    private func stopWorkers(atEndOf coverage: Coverage) async throws {
        try await coverage.permit.untilRequested()
        self.bounce(coverage.permit.endReason)
        try await self.clock.sleep(for: coverage.permit.untilLost())
        // Do not cancel workers that run a program, because that would kill the program before the end of its grace
        // period.
        for handle in coverage.workers where !(handle.started?.worker is any GuardedWorker) {
            handle.sendUnlessEnded(.lostPermit)
        }
    }
}

extension Engine {
    /// The permits that cover a worker that starts now.
    func coverages(of id: ManifoldID) -> [Coverage] {
        var all: [Coverage] = []
        for input in self.machine.nodes[id].inputs where input.isInUse {
            guard let provider = self.slots[input.provider].handle, !provider.manifold.isJob else { continue }
            let own = provider.tasks.state.withLock { $0.ownCoverage }
            for coverage in provider.coverages + (own.map { [$0] } ?? [])
            where !all.contains(where: { $0 === coverage }) {
                all.append(coverage)
            }
        }
        return all
    }
}
