// The transitions of the engine and of its manifolds. The other files of `EngineMachine` contain the steps that they
// call.
//
//     the engine:    idle ──> running ──> stopping ──> stopped
//
//     a manifold:    down ──> running (starting ──> started ──> ready) ──> stopping ──> down
//                                └────────────────── fails by itself ─────────────────────^

extension EngineMachine {
    /// Something that happens to one manifold.
    enum Trigger {
        /// A message from the current start function or worker.
        case worker(WorkerMessage)
        /// The time limit of the current state has passed.
        case timeout
        case request(OperatorRequest)
        /// A caller of `Engine.fail` has reported this error.
        case fail(MachineFailure)
    }

    /// Processes one message. Returns the actions for the engine, in the order in which it must carry them out.
    package mutating func handle(_ message: EngineMessage, now: Duration) -> [MachineAction] {
        self.now = max(self.now, now)
        self.releaseUnusedNames()
        switch message {
        case .run: self.run()
        case .timer: self.fireTimers()
        case .shutdown(.graceful): self.shutDown(.graceful, because: "a shutdown was requested")
        case .shutdown(.cancelled): self.shutDown(.cancelled, because: "the task that runs it was cancelled")
        case .request(let request, let ids): for id in ids { self.transition(id, on: .request(request)) }
        case .withdraw(let ids): for id in ids { self.waitForRequest(id) }
        case .bouncePrefix(let prefix): for id in self.scopes.manifolds(under: prefix) { self.bounce(id) }
        case .parkPrefix(let prefix): self.park(prefix: prefix)
        case .resumePrefix(let prefix): self.resume(prefix: prefix)
        case .loanEnded(let id, wasAbandoned: false): self.endLoans(of: id)
        case .loanEnded(let id, wasAbandoned: true): self.abandonedInstanceEnded(id, generation: nil)
        case .fail(let id, let failure): self.transition(id, on: .fail(failure))
        case .worker(let id, let generation, let message) where self.isCurrent(id, generation):
            self.transition(id, on: .worker(message))
        case .worker(let id, let generation, .roundEnded(nil)) where generation == self.nodes[id].generation:
            self.roundEnded(of: id, nil)
        case .worker(let id, let generation, .ended): self.abandonedInstanceEnded(id, generation: generation)
        case .worker(let id, let generation, .failed(let failure)):
            if self.nodes[id].abandoned.count > 0 { self.endIfFatal(id, failure) }
            self.abandonedInstanceEnded(id, generation: generation)
        case .worker: break
        }
        self.removeInstallsOfEndedTenures()
        self.endFirstStartsIfDone()
        self.stopLastIfAlone()
        self.orderStops()
        self.finishIfDone()
        if self.movingCount == 0 { self.history.noteSettled(now: self.now) }
        return self.takeActions()
    }

    /// The table of a manifold's transitions, grouped by the resulting state.
    ///
    /// A transition spreads to other manifolds in two ways. `startIfPossible` moves a manifold from `down` to `running`
    /// when its inputs are ready. `requestStop` moves it from `running` to `stopping` when an input stops or changes.
    mutating func transition(_ id: ManifoldID, on trigger: Trigger) {
        switch (self.nodes[id].state, trigger) {
        // A time limit has passed, but the worker has asked for more time. Set the timer again.
        case (.running(.started), .timeout) where self.extraTime(id) > .zero:
            self.setStateTimer(id, after: self.extraTime(id))
        case (.stopping(_, let stop), .timeout) where stop.progress == .requested && self.extraTime(id) > .zero:
            self.setStateTimer(id, after: self.extraTime(id))

        // Transitions to `running`, or to the next phase of `running`.
        case (.down, .timeout): self.endBackoff(id)
        case (.running(.starting), .worker(.started)): self.startReturned(id, isStandby: false)
        case (.running(.starting), .worker(.standby)): self.startReturned(id, isStandby: true)
        case (.running(.started), .worker(.started)) where self.nodes[id].isStandby: self.awaitReadiness(id)
        case (.running(let phase), .worker(.waits(let what, let onPurpose))):
            self.workerWaits(id, in: phase, for: what, onPurpose: onPurpose)
        case (.running(.started), .worker(.probeFailed(let text))):
            self.nodes[id].state = .running(.started(waitingFor: text))
        case (.running(.started), .worker(.ready)): self.becomeReady(id)

        // Transitions to `stopping`, or to the next step of the stop.
        case (.running(.starting), .timeout): self.failSlowStart(id)
        case (.running(.started(let what)), .timeout): self.failNotReady(id, waitingFor: what)
        case (_, .worker(.hasFailed(let failure))) where failure.isNormalInShutdown && self.state != .running:
            self.requestStop(id, .shutdown)
        case (.running, .fail(let failure)), (.running, .worker(.hasFailed(let failure))):
            self.failRunning(id, failure, .failed, isStuck: failure.stuckFor != nil)
        case (_, .worker(.requestsBounce(let reason))): self.workerRequestsBounce(id, reason)
        case (.stopping(.starting, let stop), .worker(.started)), (.stopping(.starting, let stop), .worker(.standby)):
            self.cancelledStartReturned(id, stop)
        case (.stopping(_, let stop), .timeout) where stop.progress == .requested: self.cancelSlowStop(id)
        case (.stopping, .worker(.lostPermit)): self.cancelAfterLoss(id)

        // Transitions to `down`.
        case (_, .worker(.failed(let failure))) where failure.isNormalInShutdown && self.state != .running:
            self.transition(id, on: .worker(.ended))
        // A worker has returned without a request to stop. This message arrives only during a shutdown, because at
        // other times, `WorkerHandle` reports such a return as a failure.
        case (.running, .worker(.ended)):
            self.requestStop(id, .shutdown)
            self.transition(id, on: trigger)
        case (.running, .worker(.failed(let failure))): self.endedByItself(id, failure)
        case (.stopping(_, let stop), .worker(.ended)): self.endedAfterStop(id, stop, nil)
        case (.stopping(_, let stop), .worker(.failed(let failure))): self.endedAfterStop(id, stop, failure)
        case (.stopping, .timeout) where self.waitsForExternalWork(id): self.setStateTimer(id, after: .seconds(1))
        case (.stopping, .timeout): self.abandon(id)

        // An operator's request changes whether the manifold may start. `bounce` and `park` also move a running
        // manifold to `stopping`.
        case (_, .request(.bounce)):
            self.requestRound(of: id)
            self.bounce(id)
        case (_, .request(.park)): self.park(id)
        case (_, .request(.resume)): self.resumeWithInputs(id)

        // The state stays the same.
        case (.stopping, .fail(let failure)): self.endIfFatal(id, failure)
        case (.stopping, .worker(.hasFailed(let failure))): self.failedWhileStopping(id, failure)
        case (.running(.starting), .worker(.awaitsInput(let name))),
            (.running(.started), .worker(.awaitsInput(let name))):
            self.awaitInput(name, of: id)
        case (.stopping, .worker(.cancelsLoans)): self.cancelLoans(of: id)
        case (_, .worker(.holdsPermit)): self.beginTenure(of: id)
        case (.running, .worker(.stepsDown(let patience))): self.watchWork(of: id, patience: patience)
        case (_, .worker(.externalWorkIsEnding(let work, let survivor))):
            self.stopping.endingWork[id, default: [:]].updateValue(survivor, forKey: work)
        case (_, .worker(.externalWorkEnded(let work))): self.externalWorkEnded(work, of: id)
        case (_, .worker(.finishedDraining)): self.stopWaitingForDrain(of: id)
        case (_, .worker(.needsTime(let time))): self.nodes[id].extendedUntil = self.now + time
        case (.running, .worker(.degraded(let reason))): self.setDegradation(of: id, to: reason)
        case (.running(.ready), .worker(.awaitsRounds(let cadence))): self.awaitRounds(of: id, cadence)
        case (.running(.ready), .timeout): self.roundTimerFired(of: id)
        case (_, .worker(.roundEnded(let failure))): self.roundEnded(of: id, failure)
        case (_, .worker(.warns(let problem))): self.report(.warning, id, reason: problem)
        case (_, .worker), (_, .fail): break
        }
    }
}
