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
    mutating func beginStop(_ id: ManifoldID, in phase: MachineNode.Phase, _ reason: StopReason) {
        self.endSettling(id)
        self.nodes[id].stopError = nil
        self.nodes[id].changeBegan = self.now
        // If the worker has not become ready, no other worker can be using it. Its stop is then marked as urgent, so
        // that it does not wait for its turn in the `StopOrder`.
        self.setState(id, .stopping(phase, MachineNode.Stop(reason: reason, isUrgent: !self.nodes[id].isReady)))
        if self.nodes[id].borrowerCount > 0 { self.setStateTimer(id, after: self.nodes[id].stopDeadlines.graceful) }
        self.newStops.append(id)
        self.stopStandbys(after: id)
        self.endTenure(of: id)
    }

    /// Determines the order in which the manifolds in `newStops`, and their stopping providers, must end. Then sends
    /// the request to end to each of these workers that does not have to wait for another worker.
    ///
    /// Call this only after all `requestStop` calls for the current message. Otherwise, a provider could be asked to
    /// end before the engine has recorded that its dependent must stop first.
    mutating func orderStops() {
        guard !self.newStops.isEmpty else { return }
        let new = exchange(&self.newStops, with: [])
        let users = self.allUsers(of: self.waitingStops(affectedBy: new)) { self.stopsEarlier($0) }
        let order = StopOrder(users: users) { self.nodes[$0].isStopping }
        let reordered = self.stopOrders.add(order)
        for id in exchange(&self.undecidedStops, with: []) + reordered + new { self.askToStopInTurn(id) }
    }

    /// Whether a stopping provider of `id` must wait until `id`, or the dependents of `id`, have ended. False if the
    /// worker of `id` keeps running, because such a worker continues without the provider.
    private func delaysProviders(_ id: ManifoldID) -> Bool { !self.nodes[id].isRunning || self.nodes[id].isFinishedJob }

    /// Whether the `StopOrder` puts a dependent before its provider.
    func stopsEarlier(_ dependent: MachineNode.Dependent) -> Bool {
        guard self.delaysProviders(dependent.manifold) else { return false }
        let input = self.nodes[dependent.manifold].inputs[dependent.input]
        return !input.isHandle || !self.nodes[input.provider].endsWithLease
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
        var users: [ManifoldID: [ManifoldID]] = [:]
        var work = ids
        while let id = work.popLast() {
            guard users[id] == nil else { continue }
            let own = (self.nodes[id].dependents + self.nodes[id].deferredDependents).filter(isFollowed).map(\.manifold)
            users[id] = own
            work += own
        }
        return users
    }

    private mutating func askToStopInTurn(_ id: ManifoldID) {
        guard case .stopping(_, let stop) = self.nodes[id].state, self.nodes[id].userCount == 0 else { return }
        guard self.nodes[id].borrowerCount == 0 || self.shutdown.isForced else { return }
        if !stop.isUrgent, !self.newStops.isEmpty {
            self.undecidedStops.append(id)
        } else if stop.isUrgent || self.stopOrders.isTurn(of: id) {
            self.askToStop(id)
        }
    }

    /// Called when a call of `Engine.withValue` no longer uses the output of the current worker.
    mutating func borrowEnded(_ id: ManifoldID) {
        // Do nothing if the count is already 0. `stopWaitingForBorrowers` resets it when a stopping worker has waited
        // too long for calls of `Engine.withValue` to return.
        guard self.nodes[id].borrowerCount > 0 else { return }
        self.nodes[id].borrowerCount -= 1
        self.askToStopInTurn(id)
    }

    /// Called when a worker must stop, but calls of `Engine.withValue` still use its output after its `graceful` time
    /// limit. The stop then continues without waiting for these calls.
    mutating func stopWaitingForBorrowers(of id: ManifoldID) {
        guard exchange(&self.nodes[id].borrowerCount, with: 0) > 0 else { return }
        let problem = "a call of withValue still used its value after \(self.nodes[id].stopDeadlines.graceful)"
        self.report(.warning, id, reason: "stops now", error: problem)
        self.nodes[id].stopError = problem
        self.stopFailed(id, problem)
        self.askToStopInTurn(id)
    }

    /// Whether at least one of the stopping manifolds in `ids` has to wait until the worker of `user` has ended.
    func stops(_ ids: [ManifoldID], onlyAfter user: ManifoldID) -> Bool {
        self.nodes[user].isStopping && self.allUsers(of: ids) { self.delaysProviders($0.manifold) }[user] != nil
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
            let isCoveredJob = self.nodes[$0.manifold].isJob && !self.nodes[$0.manifold].tenures.isEmpty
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
        if case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .requested { self.cancelSlowStop(id) }
    }

    /// Calls `body` for each manifold whose worker uses the output of `id`.
    ///
    /// If `id` is a member of a group, also sets `hasLostMember` for those of these manifolds that need the group. This
    /// flag delays their restart by the settle window, because other members of the group may stop too.
    private mutating func forEachUser(of id: ManifoldID, _ body: (ManifoldID) -> Void) {
        for dependent in self.nodes[id].dependents {
            let user = dependent.manifold
            guard self.nodes[user].inputs[dependent.input].isInUse else { continue }
            if self.nodes[user].inputs[dependent.input].group != nil { self.nodes[user].hasLostMember = true }
            body(user)
        }
    }

    /// Called when `id` is no longer ready. Stops the dependents that need `id` only at their start (`Resource.after`)
    /// and that are still standbys. A standby is a worker that waits, for example for a lease, before it starts its
    /// program. It must not start the program until `id` is ready again.
    private mutating func stopStandbys(after id: ManifoldID) {
        for dependent in self.nodes[id].dependents where dependent.isAfter && self.nodes[dependent.manifold].isStandby {
            self.requestStop(dependent.manifold, .inputStopped(id))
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
            self.setStateTimer(id, after: self.nodes[id].stopDeadlines.cancelled)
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
            self.setStateTimer(id, after: self.nodes[id].stopDeadlines.graceful + (drainTime ?? .zero))
        }
    }

    /// Cancels a worker that has not ended in time after it was asked to stop.
    mutating func cancelSlowStop(_ id: ManifoldID) {
        self.report(.warning, id, reason: "is cancelled now", error: "it did not end in time after the request to stop")
        self.stopFailed(id, "it did not end in time and was cancelled")
        self.cancel(id)
    }

    mutating func cancel(_ id: ManifoldID) {
        guard case .stopping(let phase, var stop) = self.nodes[id].state else { return }
        stop.progress = .cancelled
        self.setState(id, .stopping(phase, stop))
        self.actions.append(.cancel(id))
        self.setStateTimer(id, after: self.nodes[id].stopDeadlines.cancelled)
    }

    /// Stops waiting for a worker or start function that does not end, and continues as if it had ended.
    mutating func abandon(_ id: ManifoldID) {
        self.nodes[id].abandonedCount += 1
        self.nodes[id].stopError = "it did not end in time and may still run"
        let what = self.nodes[id].phase == .starting ? "its start" : "its worker"
        self.report(.abandoned, id, reason: "\(what) did not end in time and may still run")
        self.actions.append(.abandon(id))
        self.stoppedInstanceEnded(id)
    }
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

    /// Whether the worker is stopped because it has failed, or because an error shuts the engine down. A program that
    /// has exited with 0 after a batch of work does not count as failed. It is recognized by its number of failures in
    /// a row (`inARow`), which is 0.
    func stopFollowsFailure(_ id: ManifoldID) -> Bool {
        guard self.fatalErrors.isEmpty else { return true }
        guard case .stopping(_, let stop) = self.nodes[id].state else { return false }
        return (stop.reason == .failed || stop.reason == .readyTooSlow) && self.nodes[id].failures.inARow > 0
    }

    mutating func abandonedInstanceEnded(_ id: ManifoldID) {
        guard self.nodes[id].abandonedCount > 0 else { return }
        self.nodes[id].abandonedCount -= 1
        self.removedIDs.append(id)
    }

    private mutating func stoppedInstanceEnded(_ id: ManifoldID) {
        let readySince = self.nodes[id].readySince
        if !self.nodes[id].failures.isForgotten, self.isHealthy(id, readySince: readySince, now: self.now) {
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
        self.nodes[id].borrowerCount = 0
        self.setDown(id, self.nodes[id].hold)
        if wasReady { self.stopStandbys(after: id) }
        self.endTenure(of: id)
        for tenure in self.nodes[id].tenures { self.tenures[tenure]?.finishedJobs.remove(id) }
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

    private mutating func continueAfterEnd(of id: ManifoldID, _ unusedProviders: [ManifoldID]) {
        for provider in unusedProviders {
            if self.nodes[provider].hasInstance {
                self.askToStopInTurn(provider)
            } else {
                self.startIfPossible(provider)
                self.removedIDs.append(provider)
            }
        }
        for provider in self.stopOrders.remove(id) { self.askToStopInTurn(provider) }
        // Find the dependents whose start is delayed because they wait for `id`. Do this before removing `id`, because
        // the removal takes `id` out of its groups, which deletes its links to the manifolds that need these groups.
        let settling = self.settlingDependents(of: id)
        if self.nodes[id].isBeingRemoved { self.removeOrReplace(id) }
        for next in [id] + settling { self.startIfPossible(next) }
        for job in self.repeatedJobs.workerEnded(id) {
            self.startIfPossible(job)
            self.removedIDs.append(job)
        }
    }
}

// MARK: Requests

extension EngineMachine {
    /// Restarts a manifold. The workers that use its output stop first. If the manifold has failed and waits for its
    /// next attempt, this attempt begins immediately. A parked manifold stays parked.
    mutating func bounce(_ id: ManifoldID) {
        switch self.nodes[id].hold {
        case .backingOff: self.setHold(id, nil)
        case .parkedByVerdict, .failedTooOften, .parkedOnRequest, nil: break
        }
        self.requestStop(id, .bounceRequested)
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
            guard case .stopping(let phase, var stop) = self.nodes[user].state, !stop.endsWithLease else { continue }
            stop.endsWithLease = true
            self.nodes[user].state = .stopping(phase, stop)
            // Order this stop again, because it may have begun earlier for another reason.
            self.newStops.append(user)
        }
    }
}
