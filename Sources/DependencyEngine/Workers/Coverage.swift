import HoldfastUtilities

/// Tracks the workers, loans and programs that work under one permit, such as a lease, so that the permit is not
/// released while they still run. Thread-safe.
///
/// A worker is *covered* by the permit if it has received the output of the permit's holder, directly or through other
/// covered workers. Workers that reach the holder only through a deferred handle are not covered, because they do not
/// restart with the holder. A loan is covered if the holder or a covered worker provides its value.
package final class Coverage: Sendable {
    private struct State {
        var users: [ObjectIdentifier: any Covered] = [:]
        /// Those of `users` for which the engine no longer waits.
        var abandoned: Set<ObjectIdentifier> = []
        /// Whether the holder still waits for them, and keeps the permit meanwhile.
        var waitsForAbandoned: Bool
        var externalWorkCount = 0
        /// The worker that holds the permit, until the permit has ended.
        var holder: WorkerContext?
        var waiter: (isDone: @Sendable (State) -> Bool, result: FirstResult<Void>)?
    }

    let permit: any Permit
    private let state: Locked<State>

    package init(_ permit: any Permit, holder: WorkerContext? = nil) {
        self.permit = permit
        self.state = Locked(State(waitsForAbandoned: permit.timeAfterCancellation != nil, holder: holder))
    }

    var users: [any Covered] { self.state.withLock { Array($0.users.values) } }

    var hasAbandoned: Bool { self.state.withLock { !$0.abandoned.isEmpty } }

    func add(_ user: any Covered) { self.change { $0.users[ObjectIdentifier(user)] = user } }

    func remove(_ user: any Covered) {
        self.change { state in
            state.users[ObjectIdentifier(user)] = nil
            guard state.abandoned.remove(ObjectIdentifier(user)) != nil else { return }
            state.holder?.send(.externalWorkEnded(ObjectIdentifier(user)))
        }
    }

    /// Records that the engine no longer waits for `user`. The holder treats it like a process that cannot be killed.
    func abandon(_ user: any Covered) {
        let id = ObjectIdentifier(user)
        self.change { state in
            guard state.users[id] != nil, state.abandoned.insert(id).inserted, state.waitsForAbandoned else { return }
            let problem = "\(user.title) did not finish in time, and keeps this tenure from ending"
            state.holder?.send(.externalWorkIsEnding(id, survivor: problem))
        }
    }

    /// Lets the permit expire instead of waiting for abandoned work, so that this work cannot hang a shutdown.
    func stopWaitingForAbandoned() {
        self.change { state in
            guard exchange(&state.waitsForAbandoned, with: false) else { return }
            for id in state.abandoned { state.holder?.send(.externalWorkEnded(id)) }
        }
    }

    func countExternalWork(_ difference: Int) { self.change { $0.externalWorkCount += difference } }

    var holder: WorkerContext? { self.state.withLock { $0.holder } }

    /// Waits until the holder no longer has to wait for any covered worker or loan, even if the task is cancelled.
    func untilUsersHaveEnded() async {
        await self.wait { $0.users.count == ($0.waitsForAbandoned ? 0 : $0.abandoned.count) }
    }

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

extension EngineRunner {
    /// Tells the holders that the engine no longer waits for a worker or a loan.
    func abandon(_ user: any Covered, in coverages: [Coverage]) {
        for coverage in coverages {
            if self.machine.state != .running { coverage.stopWaitingForAbandoned() }
            coverage.abandon(user)
        }
    }

    /// Called when a shutdown begins.
    func stopWaitingForAbandoned() {
        for slot in self.slots { slot.handle?.tasks.state.withLock { $0.ownCoverage }?.stopWaitingForAbandoned() }
    }

    func coverages(of tenures: [TenureID]) -> [Coverage] {
        tenures.compactMap { self.machine.tenures[$0]?.holder }.compactMap { holder in
            self.slots[holder].handle?.tasks.state.withLock { $0.ownCoverage }
        }
    }
}
