import HoldfastUtilities

/// A worker or a loan that works under a permit.
protocol Covered: AnyObject, Sendable {
    /// Asks the engine to cancel this work.
    func permitWasLost()
}

/// Tracks the workers, loans and programs that work under one permit, such as a lease, so that the permit is not
/// released while they still run. Thread-safe.
///
/// A worker is *covered* by the permit if it has received the output of the permit's holder, directly or through other
/// covered workers. Workers that reach the holder only through a deferred handle are not covered, because they do not
/// restart with the holder. A loan is covered if the holder or a covered worker provides its value.
package final class Coverage: Sendable {
    private struct State {
        var users: [ObjectIdentifier: any Covered] = [:]
        /// The users for which the engine no longer waits. They may still run.
        var abandoned: Set<ObjectIdentifier> = []
        var externalWorkCount = 0
        /// The worker that holds the permit, until the permit has ended.
        var holder: WorkerContext?
        var waiter: (isDone: @Sendable (State) -> Bool, result: FirstResult<Void>)?
    }

    let permit: any Permit
    private let state: Locked<State>

    package init(_ permit: any Permit, holder: WorkerContext? = nil) {
        self.permit = permit
        self.state = Locked(State(holder: holder))
    }

    var users: [any Covered] { self.state.withLock { Array($0.users.values) } }

    func add(_ user: any Covered) { self.change { $0.users[ObjectIdentifier(user)] = user } }

    func remove(_ user: any Covered) {
        self.change { state in
            state.users[ObjectIdentifier(user)] = nil
            state.abandoned.remove(ObjectIdentifier(user))
        }
    }

    func abandon(_ user: any Covered) {
        let id = ObjectIdentifier(user)
        self.change { if $0.users.removeValue(forKey: id) != nil { $0.abandoned.insert(id) } }
    }

    func countExternalWork(_ difference: Int) { self.change { $0.externalWorkCount += difference } }

    var holder: WorkerContext? { self.state.withLock { $0.holder } }

    /// Waits until each covered worker and loan has ended or was abandoned, even if the task is cancelled.
    func untilUsersHaveEnded() async { await self.wait { $0.users.isEmpty } }

    /// Stops the remaining external work, and gives up the permit when it has ended, however long that takes. This
    /// also works in a cancelled task. Call this when the covered workers have ended.
    package func end(hasFailed: Bool) async {
        // External work may still run although the workers have ended, for example if a probe or a leftover task has
        // started it.
        self.permit.expire()
        await self.wait { $0.externalWorkCount == 0 }
        let isUnused = self.state.withLock { state in
            state.holder = nil
            return state.abandoned.isEmpty
        }
        await self.permit.end(isUnused: isUnused, hasFailed: hasFailed)
    }

    private func wait(until isDone: @escaping @Sendable (State) -> Bool) async {
        let result = FirstResult<Void>()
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
        let errorInStop = await withTaskGroup(of: Void.self) { group -> (any Error)? in
            group.addTask { try? await self.stopWorkers(atEndOf: coverage) }
            defer { group.cancelAll() }
            var errorInStop: (any Error)?
            do { try await Permits.$current.withValue(.current.adding(own: coverage)) { try await body() } } catch {
                if self.stop.isRequested { errorInStop = error } else { self.fail(with: error) }
                await self.stop.wait()
            }
            // Wait until all workers that run under the permit have ended. Usually they end before the current worker,
            // which holds the permit. But if one of them has failed, its own dependents may still be running when the
            // engine stops the current worker. This wait needs no time limit, because each of those workers has its own
            // limit.
            if !coverage.users.isEmpty { self.extendTimeLimit(by: .longestDelay) }
            await coverage.untilUsersHaveEnded()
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
        for user in coverage.users { user.permitWasLost() }
    }
}

extension WorkerHandle: Covered {
    func permitWasLost() {
        // Cancelling a worker that runs an external program would kill the program before the end of its grace period.
        if !(self.started?.worker is any GuardedWorker) { self.sendUnlessEnded(.lostPermit) }
    }
}

extension EngineRunner {
    func coverages(of tenures: [TenureID]) -> [Coverage] {
        tenures.compactMap { self.machine.tenures[$0]?.holder }.compactMap { holder in
            self.slots[holder].handle?.tasks.state.withLock { $0.ownCoverage }
        }
    }
}
