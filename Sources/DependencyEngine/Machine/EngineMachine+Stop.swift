/// The stops that are in progress.
struct Stopping: Sendable {
    /// The stops that were decided since the last call of `orderStops()`.
    var new: [ManifoldID] = []
    /// The stops that `orderStops()` must order again, because they now end with a lease.
    var changed: [ManifoldID] = []
    /// The stopping manifolds that could be asked to end now, unless a manifold in `new` must end before them.
    /// `orderStops()` checks this, and then asks them to end.
    var undecided: [ManifoldID] = []
    var orders = StopOrders()
    var groups = StopGroups()
    /// The `ExternalWork` whose end each worker must await, each with the description of a part that cannot be ended,
    /// if there is one.
    var endingWork: [ManifoldID: [ObjectIdentifier: String?]] = [:]
}

extension EngineMachine {
    /// Decides to stop a manifold and the workers that use its output. `orderStops()` then determines when each is
    /// asked to end. Does nothing if the manifold does not run.
    mutating func requestStop(_ id: ManifoldID, _ reason: StopReason) {
        var work = [(id: id, reason: reason)]
        while let (id, reason) = work.popLast() {
            guard case .running(let phase) = self.nodes[id].state else { continue }
            self.beginStop(id, in: phase, reason)
            self.forEachUser(of: id) { work.append(($0, reason == .shutdown ? reason : .inputStopped(id))) }
        }
    }

    /// Moves a running manifold to the state `stopping`. Its worker is asked to end later, when the `StopOrder` allows
    /// it.
    mutating func beginStop(_ id: ManifoldID, in phase: MachineNode.Phase, _ reason: StopReason, isStuck: Bool = false)
    {
        self.endSettling(id)
        self.noteCause(ofStop: id, reason)
        self.nodes[id].settling.causedStop =
            if case .inputStopped(let input) = reason { self.nodes[input].settling.causedStop } else {
                reason == .optionalInputsChanged
            }
        self.nodes[id].stopError = nil
        self.nodes[id].changeBegan = self.now
        // If the worker has not become ready, no other worker can be using it. Its stop is then marked as urgent, so
        // that it does not wait for its turn in the `StopOrder`.
        let stop = MachineNode.Stop(reason: reason, isUrgent: !self.nodes[id].isReady, isStuck: isStuck)
        self.setState(id, .stopping(phase, stop))
        self.stopping.new.append(id)
        self.stopDependents(lacking: id)
        self.endTenure(of: id)
    }

    /// Determines the order in which the manifolds in `stopping.new`, and their stopping providers, must end. Then
    /// sends the request to end to each of these workers that does not have to wait for another worker.
    ///
    /// Call this only after all `requestStop` calls for the current message. Otherwise, a provider could be asked to
    /// end before the engine has recorded that its dependent must stop first.
    mutating func orderStops() {
        guard !self.stopping.new.isEmpty || !self.stopping.changed.isEmpty else { return }
        let new = exchange(&self.stopping.new, with: [])
        let regrouped = self.groupStops(new)
        let waiting = self.waitingStops(affectedBy: new + exchange(&self.stopping.changed, with: []))
        var order = self.stopOrder(for: waiting)
        if self.stopping.groups.removeCycles(in: order) { order = self.stopOrder(for: waiting) }
        let reordered = self.stopping.orders.add(order)
        for id in exchange(&self.stopping.undecided, with: []) + reordered + regrouped + new {
            self.askToStopInTurn(id)
        }
        self.actions.append(.stopsBegan(new))
    }

    private func stopOrder(for ids: [ManifoldID]) -> StopOrder {
        StopOrder(roots: ids) {
            self.earlierStops(than: $0)
        } isStopping: {
            $0 >= 0 && self.nodes[$0].isStopping
        }
    }

    /// Whether a stopping provider of `id` must wait until `id`, or the dependents of `id`, have ended. False if the
    /// worker of `id` keeps running, because such a worker continues without the provider.
    private func delaysProviders(_ id: ManifoldID) -> Bool { !self.nodes[id].isRunning || self.nodes[id].isFinishedJob }

    /// Returns the manifolds and gates that come directly before a manifold or a gate in the `StopOrder`.
    private func earlierStops(than node: Int) -> [Int] {
        guard node >= 0 else { return self.stopping.groups.users(of: node) }
        if self.nodes[node].endsWithPermit {
            // The group of a shutdown contains all workers, including those that the permit does not cover.
            let gates = self.state == .running ? self.stopping.groups.users(of: node) : []
            return self.delayingUsers(of: node, includingHandles: false) + gates
        }
        let users = self.delayingUsers(of: node, includingHandles: true)
        guard users.contains(where: { self.nodes[$0].endsWithPermit }) else {
            return users + self.stopping.groups.users(of: node)
        }
        // This manifold has time to wait for the workers that its users skip because of their permit.
        let skipped = Self.edges(from: users.filter { self.nodes[$0].endsWithPermit }) {
            self.nodes[$0].endsWithPermit ? self.delayingUsers(of: $0, includingHandles: true) : []
        }
        return users + skipped.keys + self.stopping.groups.users(of: node)
    }

    private func delayingUsers(of id: ManifoldID, includingHandles: Bool) -> [ManifoldID] {
        var users: [ManifoldID] = []
        for user in [self.nodes[id].dependents, self.nodes[id].deferredDependents].joined()
        where self.delaysProviders(user.manifold)
            && (includingHandles || !self.nodes[user.manifold].inputs[user.input].isHandle)
        {
            users.append(user.manifold)
        }
        return users
    }

    /// The manifolds whose workers use the output of `id`.
    func receivers(of id: ManifoldID) -> [ManifoldID] {
        self.nodes[id].dependents.filter { self.nodes[$0.manifold].inputs[$0.input].isInUse }.map(\.manifold)
    }

    /// Searches `new` and their direct and indirect providers. Returns those manifolds that must stop, but whose
    /// workers were not asked to end yet.
    private func waitingStops(affectedBy new: [ManifoldID]) -> [ManifoldID] {
        var (seen, work) = (Set(new), new)
        while let id = work.popLast() {
            for input in self.nodes[id].inputs where self.delaysProviders(input.provider) {
                if seen.insert(input.provider).inserted { work.append(input.provider) }
            }
        }
        return seen.filter { self.nodes[$0].isStopping && !self.nodes[$0].isStopRequested }
    }

    /// Returns the manifolds that have one of `ids` as an input, the users of those, and so on.
    ///
    /// - Parameter isFollowed: returns whether the search continues to this dependent.
    /// - Returns: The direct users of each manifold that was reached, including `ids`.
    func allUsers(of ids: [ManifoldID], isFollowed: (MachineNode.Dependent) -> Bool) -> [ManifoldID: [ManifoldID]] {
        Self.edges(from: ids) { id in
            (self.nodes[id].dependents + self.nodes[id].deferredDependents).filter(isFollowed).map(\.manifold)
        }
    }

    /// Returns the successors of each node that can be reached from `roots`.
    private static func edges(from roots: [Int], next: (Int) -> [Int]) -> [Int: [Int]] {
        var (edges, work) = ([Int: [Int]](), roots)
        while let node = work.popLast() {
            guard edges[node] == nil else { continue }
            let successors = next(node)
            edges[node] = successors
            work += successors
        }
        return edges
    }

    mutating func askToStopInTurn(_ id: ManifoldID) {
        guard case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .waitingForDependents,
            self.nodes[id].userCount == 0
        else { return }
        if !stop.isUrgent, !self.stopping.new.isEmpty { return self.stopping.undecided.append(id) }
        guard stop.isUrgent || self.stopping.orders.isTurn(of: id) else { return }
        let skipsGroup = stop.isUrgent || stop.endsWithPermit && self.state != .running
        if !self.waitForLoans(id, includingGroup: !skipsGroup) { self.askToStop(id) }
    }

    /// Speeds up the stop of a manifold. It still waits for the workers that have received its output directly, but no
    /// longer for those that only have a `Deferred` handle to it.
    mutating func makeStopUrgent(_ id: ManifoldID) {
        guard case .stopping(let phase, var stop) = self.nodes[id].state else { return }
        stop.isUrgent = true
        self.nodes[id].state = .stopping(phase, stop)
        self.askToStopInTurn(id)
    }

    /// Returns `id`, and the stopping workers that have received its output, directly or indirectly.
    private func withReceivers(_ id: ManifoldID) -> [ManifoldID] {
        self.allUsers(of: [id]) {
            let input = self.nodes[$0.manifold].inputs[$0.input]
            // A finished job has released its inputs, but a lease still covers the job and its dependents.
            let isCoveredJob = self.nodes[$0.manifold].isJob && !self.nodes[$0.manifold].permit.tenures.isEmpty
            return input.isInUse || isCoveredJob && self.nodes[$0.manifold].isStopping && !input.isHandle
        }.keys.sorted()
    }

    /// Stops the workers that still use the output of `id`. Called after the worker of `id` has ended or failed.
    mutating func stopUsers(of id: ManifoldID) {
        guard self.nodes[id].userCount > 0 else { return }
        var users: [ManifoldID] = []
        self.forEachUser(of: id) { users.append($0) }
        for user in users { self.requestStop(user, .inputStopped(id)) }
    }

    /// Cancels a stopping worker because the lease that it works under is lost (see `Permit`). Does not wait until its
    /// dependents have ended.
    mutating func cancelAfterLoss(_ id: ManifoldID) {
        self.askToStop(id)
        guard case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .requested else { return }
        self.cancelSlowStop(id)
    }

    /// Calls `body` for each manifold whose worker uses the output of `id`.
    ///
    /// If `id` is a member of a group, also sets `hasLostMember` for those of these manifolds that need the group. This
    /// flag delays their restart by the settle window, because other members of the group may stop too.
    private mutating func forEachUser(of id: ManifoldID, _ body: (ManifoldID) -> Void) {
        for dependent in self.nodes[id].dependents {
            let user = dependent.manifold
            guard self.nodes[user].inputs[dependent.input].isInUse else { continue }
            if self.nodes[user].inputs[dependent.input].group != nil { self.nodes[user].settling.hasLostMember = true }
            body(user)
        }
    }

    /// Called when `id` is no longer ready. Stops those of its dependents that have not received its output, and that
    /// cannot continue without it:
    ///
    /// - The dependents that require a member of a group, if `id` was the last ready one.
    /// - The dependents that need `id` only at their start (`Resource.after`), and that are still standbys. A standby
    ///   waits, for example for a lease, before it starts its program. It must not start the program without `id`.
    private mutating func stopDependents(lacking id: ManifoldID) {
        let isMember = self.nodes[id].manifold?.groups.isEmpty == false
        for dependent in self.nodes[id].dependents where dependent.isAfter || isMember {
            let user = dependent.manifold
            let input = self.nodes[user].inputs[dependent.input]
            let isNeeded =
                dependent.isAfter ? self.nodes[user].isStandby : input.isAlternative && !self.nodes[user].isFinishedJob
            if isNeeded, self.isMissing(input) {
                self.requestStop(user, self.state == .running ? .inputStopped(id) : .shutdown)
            }
        }
    }

    /// Asks the worker of a stopping manifold to end. If the start function still runs, cancels it instead. Further
    /// calls have no effect.
    mutating func askToStop(_ id: ManifoldID) {
        guard case .stopping(let phase, var stop) = self.nodes[id].state, stop.progress == .waitingForDependents else {
            return
        }
        if self.nodes[id].isPublished { self.actions.append(.retract(id)) }
        self.report(.stopping, id, details: .stop(stop.reason))
        self.actions.append(.stop(id))
        stop.progress = phase == .starting ? .cancelled : .requested
        self.setState(id, .stopping(phase, stop))
        if phase == .starting {
            self.actions.append(.cancelStart(id))
            self.limitCancellation(id)
        } else {
            self.limitStop(id)
        }
    }

    /// Sets the time limit for a worker that was asked to end. In a forced shutdown, cancels the worker immediately.
    mutating func limitStop(_ id: ManifoldID) {
        if self.shutdown.isForced {
            self.cancel(id)
        } else {
            // A shutdown stops some workers (`stoppingFirst`) before the phase in which workers finish their current
            // work. Give such a worker its time for that phase (`drainDeadline`) in addition to its time to stop.
            let drainTime = self.shutdown.stoppingFirst.isEmpty ? nil : self.nodes[id].manifold?.drainDeadline
            let time = self.nodes[id].stopDeadlines.graceful + (drainTime ?? .zero)
            self.setStateTimer(id, after: self.timeToStop(id, atMost: time))
        }
    }

    /// Sets the time limit for a worker that was cancelled. A holder keeps its time, in which it releases its lease.
    private mutating func limitCancellation(_ id: ManifoldID) {
        let time = self.nodes[id].stopDeadlines.cancelled
        self.setStateTimer(id, after: self.nodes[id].hasHeldPermit ? time : self.timeToStop(id, atMost: time))
    }

    /// Cancels a worker that has not ended in time after it was asked to stop.
    mutating func cancelSlowStop(_ id: ManifoldID) {
        // A cancelled round stays due, so this is a clean stop.
        guard self.nodes[id].manifold?.form != .periodic else { return self.cancel(id) }
        self.report(.warning, id, reason: "is cancelled now", error: "it did not stop in time after the request")
        self.stopFailed(id, "it did not stop in time and was cancelled")
        self.cancel(id)
    }

    mutating func cancel(_ id: ManifoldID) {
        guard case .stopping(let phase, var stop) = self.nodes[id].state else { return }
        stop.progress = .cancelled
        self.setState(id, .stopping(phase, stop))
        self.actions.append(.cancel(id))
        self.limitCancellation(id)
    }

    /// Whether a worker must not be abandoned, because external work under a permit has not ended yet. If the engine
    /// ended, the permit would expire while that work still runs.
    func waitsForExternalWork(_ id: ManifoldID) -> Bool {
        guard self.stopping.endingWork[id] != nil else { return false }
        return self.state == .running || self.fatalErrors.isEmpty && !self.configuration.endsContainer
    }

    /// Describes a process that has survived SIGKILL, or abandoned Swift code, for which this worker waits.
    func survivor(of id: ManifoldID) -> String? { self.stopping.endingWork[id]?.values.compactMap(\.self).min() }

    mutating func externalWorkEnded(_ work: ObjectIdentifier, of id: ManifoldID) {
        guard self.stopping.endingWork[id]?.removeValue(forKey: work) != nil,
            self.stopping.endingWork[id]?.isEmpty == true
        else { return }
        self.stopping.endingWork[id] = nil
        // The worker needs time to release its lease.
        guard case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .cancelled else { return }
        self.setStateTimer(id, after: max(self.nodes[id].stopDeadlines.cancelled, Permits.longestEnd))
    }

    /// Stops waiting for a worker or start function that does not end. Its inputs may stop then, but its manifold stays
    /// down until it has ended, unless it has failed its liveness check.
    mutating func abandon(_ id: ManifoldID) {
        guard case .stopping(let phase, let stop) = self.nodes[id].state else { return }
        self.nodes[id].abandoned.count += 1
        self.nodes[id].abandoned.delaysStart = !stop.isStuck
        self.nodes[id].stopError = "it did not stop in time and may still run"
        let problem =
            "\(phase == .starting ? "its start did not finish" : "its worker did not stop") in time and may still run"
        self.report(.abandoned, id, reason: problem)
        self.actions.append(.abandon(id))
        if self.configuration.endsAfterAbandoning, self.state == .running,
            self.nodes[id].manifold?.isQuarantinable == false,
            self.replacements.reloadedNames.contains(self.nodes[id].name)
        {
            self.endIfFatal(id, MachineFailure(Verdict.fatal(AbandonedWorker(description: problem))))
        }
        self.stoppedInstanceEnded(id)
    }
}

/// The error with which an engine ends instead of waiting for an abandoned worker.
private struct AbandonedWorker: ExitStatusError, CustomStringConvertible {
    let description: String
    let exitStatus: Int32 = 1
}

// MARK: The end of a worker or start function

extension EngineMachine {
    /// Reacts to an error that has ended a worker or a start function. The manifold may restart. The manifolds that
    /// use its output must stop, and may restart too.
    mutating func endedByItself(_ id: ManifoldID, _ failure: MachineFailure) {
        self.actions.append(.ended(id))
        self.nodes[id].stopError = nil
        let readySince = self.nodes[id].readySince
        let unusedProviders = self.releaseInstance(id)
        self.handleExit(id, failure, readySince: readySince)
        self.stopUsers(of: id)
        self.continueAfterEnd(of: id, unusedProviders)
    }

    /// Reacts to the end of a worker or start function that the engine has stopped. Even if it has ended with an error,
    /// the manifold gets no restart delay.
    mutating func endedAfterStop(_ id: ManifoldID, _ stop: MachineNode.Stop, _ failure: MachineFailure?) {
        self.actions.append(.ended(id))
        if let failure, failure.isError {
            if self.nodes[id].phase != .starting { self.stopFailed(id, failure.message) }
            self.report(.stopped, id, reason: self.text(of: stop.reason), error: failure.message)
        } else {
            self.report(.stopped, id, details: .stop(stop.reason))
        }
        self.endIfFatal(id, failure)
        self.stoppedInstanceEnded(id)
    }

    /// Records the failure of a worker that had to stop anyway. Such a failure causes no restart delay.
    mutating func failedWhileStopping(_ id: ManifoldID, _ failure: MachineFailure) {
        guard failure.isError else { return }
        self.stopFailed(id, failure.message)
        self.report(.warning, id, reason: "has failed before its stop", error: failure.message)
        self.endIfFatal(id, failure)
    }

    /// - Parameter generation: nil for a loan.
    mutating func abandonedInstanceEnded(_ id: ManifoldID, generation: Int?) {
        guard self.nodes[id].abandoned.count > 0 else { return }
        self.nodes[id].abandoned.count -= 1
        self.nameIndex.removed.append(id)
        guard generation == self.nodes[id].generation else { return }
        self.changeNode(id) { $0.abandoned.delaysStart = false }
        self.startIfPossible(id)
    }

    private mutating func stoppedInstanceEnded(_ id: ManifoldID) {
        let readySince = self.nodes[id].readySince
        if !self.nodes[id].failures.isForgotten, self.isHealthy(id, readySince: readySince, now: self.now),
            self.schedule(of: id)?.failuresInARow ?? 0 == 0
        {
            self.nodes[id].failures.forgetLatest()
        }
        let unusedProviders = self.releaseInstance(id)
        self.stopUsers(of: id)
        self.continueAfterEnd(of: id, unusedProviders)
    }

    /// Updates the state after a worker or start function has ended. Other workers can no longer use its output, and it
    /// no longer uses the outputs of its providers.
    ///
    /// - Returns: The providers whose output is no longer used by any worker.
    private mutating func releaseInstance(_ id: ManifoldID) -> [ManifoldID] {
        let wasReady = self.nodes[id].isReady
        if self.nodes[id].isPublished { self.actions.append(.retract(id)) }
        self.endSettling(id)
        self.stopping.endingWork[id] = nil
        // The value is gone, so its loans get no time to finish.
        self.cancelLoans(of: id)
        self.setDown(id, self.nodes[id].hold)
        if wasReady { self.stopDependents(lacking: id) }
        self.endTenure(of: id)
        for tenure in self.nodes[id].permit.tenures { self.tenures[tenure]?.jobs.remove(id) }
        self.stopWaitingForEnd(of: id)
        let unusedProviders = self.releaseInputs(id)
        self.removeFormerMembers(id)
        return unusedProviders
    }

    /// Records that the worker no longer uses the outputs of its providers.
    ///
    /// - Returns: The providers whose output is no longer used by any worker.
    mutating func releaseInputs(_ id: ManifoldID) -> [ManifoldID] {
        var unusedProviders: [ManifoldID] = []
        for index in self.nodes[id].inputs.indices where self.nodes[id].inputs[index].isInUse {
            self.nodes[id].inputs[index].generation = 0
            let provider = self.nodes[id].inputs[index].provider
            self.nodes[provider].userCount -= 1
            if self.nodes[provider].userCount == 0 { unusedProviders.append(provider) }
        }
        return unusedProviders
    }

    /// Continues the stop or the restart of a manifold whose last user or last loan has ended.
    mutating func continueWithoutUsers(_ id: ManifoldID) {
        guard !self.nodes[id].hasInstance else { return self.askToStopInTurn(id) }
        self.startIfPossible(id)
        self.nameIndex.removed.append(id)
    }

    private mutating func continueAfterEnd(of id: ManifoldID, _ unusedProviders: [ManifoldID]) {
        let due = self.stopping.groups.remove(id) + self.stopping.orders.remove(id)
        for provider in unusedProviders { self.continueWithoutUsers(provider) }
        for provider in due { self.askToStopInTurn(provider) }
        // Find the dependents whose start is delayed because they wait for `id`. Do this before removing `id`, because
        // the removal takes `id` out of its groups, which deletes its links to the manifolds that need these groups.
        let settling = self.settlingDependents(of: id)
        if self.nodes[id].isBeingRemoved { self.removeOrReplace(id) }
        self.startIfPossible(id)
        for dependent in settling { self.continueSettling(dependent) }
        for job in self.repeatedJobs.workerEnded(id) {
            self.startIfPossible(job)
            self.nameIndex.removed.append(job)
        }
    }
}

// MARK: Requests

extension EngineMachine {
    /// Restarts a manifold. The workers that use its output stop first. If the manifold has failed and waits for its
    /// next attempt, this attempt begins immediately. A parked manifold stays parked.
    mutating func bounce(_ id: ManifoldID) {
        self.requestStop(id, .bounceRequested)
        self.endDelay(of: id)
        self.startIfPossible(id)
    }

    /// Restarts a manifold at its worker's request, because the worker's lease is running out. During a shutdown, the
    /// manifold stops and does not start again.
    mutating func workerRequestsBounce(_ id: ManifoldID, _ reason: String) {
        if self.state == .running, self.nodes[id].isRunning {
            let delay = self.delayAfterBounce(id)
            self.nodes[id].endReason = reason
            self.report(.bounced, id, reason: reason, retryIn: delay)
            self.requestStop(id, .bounceRequestedByWorker)
            if let delay { self.backOff(id, for: delay, isFixed: true) }
        } else {
            self.requestStop(id, .shutdown)
        }
        for user in self.withReceivers(id) {
            guard case .stopping(let phase, var stop) = self.nodes[user].state, !stop.endsWithPermit else { continue }
            stop.endsWithPermit = true
            self.nodes[user].state = .stopping(phase, stop)
            self.stopping.changed.append(user)
        }
    }
}
