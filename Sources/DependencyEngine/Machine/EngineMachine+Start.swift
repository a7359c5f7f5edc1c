import HoldfastUtilities

extension EngineMachine {
    /// Starts the manifold if its required inputs are ready and nothing else keeps it down. Does nothing otherwise.
    ///
    /// If an optional input is likely to be ready soon, the start is delayed by the settle window. If members of a
    /// needed group are restarting, the start can be delayed by up to `longestWaitForMembers` more. See also
    /// `postponeStart`.
    ///
    /// - Parameter hasSettled: Whether the manifold has already waited for the settle window.
    mutating func startIfPossible(_ id: ManifoldID, hasSettled: Bool = false) {
        guard self.state == .running, self.nodes[id].mayStart, !self.waitsForFirstStarts(id) else { return }
        let isSettling = self.nodes[id].settling.timer != nil
        if isSettling, self.mustFinishSettleWindow(id) { return }
        if let index = self.delayingInput(of: id, includingExpected: isSettling) {
            self.nodes[id].delayingInput = index
            return
        }
        guard !self.repeatedJobs.isDelayed(id), !self.requiresEmptyGroup(id) else { return }
        if self.nodes[id].isLeadership, !self.decideCampaign(of: id) { return }
        let shouldSettle = self.mustFinishSettleWindow(id) || self.delayingInput(of: id, includingExpected: true) != nil
        if shouldSettle, !hasSettled { return self.beginSettling(id) }
        if !self.postponeStart(of: id) { self.start(id) }
    }

    /// Returns the index of an input for which `matches` is true. The search begins at the input that last delayed the
    /// start, and wraps around. If it always began at index 0, a manifold with many inputs would check all of them
    /// whenever one input becomes ready.
    ///
    /// `matches` receives the machine, because a closure that captured it would copy all its properties at each call.
    func findInput(of id: ManifoldID, where matches: (borrowing EngineMachine, MachineNode.Input) -> Bool) -> Int? {
        let (inputs, first) = (self.nodes[id].inputs, self.nodes[id].delayingInput)
        for offset in inputs.indices where matches(self, inputs[(offset + first) % inputs.count]) {
            return (offset + first) % inputs.count
        }
        return nil
    }

    private func delayingInput(of id: ManifoldID, includingExpected: Bool) -> Int? {
        self.findInput(of: id) { $0.isMissing($1) || includingExpected && $0.isExpected($1, by: id) }
    }

    func hasRequiredInputs(_ id: ManifoldID) -> Bool {
        self.delayingInput(of: id, includingExpected: false) == nil && !self.repeatedJobs.isDelayed(id)
    }

    func isMissing(_ input: MachineNode.Input) -> Bool {
        input.kind.isRequiredAtStart && !self.isSatisfied(input)
    }

    /// Whether `input` is an optional input that is likely to be ready soon. If so, the manifold `id` should delay its
    /// start, because it would have to restart as soon as the input is ready.
    private func isExpected(_ input: MachineNode.Input, by id: ManifoldID) -> Bool {
        if self.nodes[id].settling.waitsForMembers { return self.isAwaitedMember(input, of: id) }
        return input.kind == .optional && !input.isMissed && self.nodes[input.provider].isExpected
    }

    /// Whether the manifold must wait for the whole settle window before it restarts. This is the case after a member
    /// of a group that it needs has stopped, because more members may stop soon.
    private func mustFinishSettleWindow(_ id: ManifoldID) -> Bool {
        self.nodes[id].settling.hasLostMember && !self.nodes[id].settling.waitsForMembers
    }

    private mutating func start(_ id: ManifoldID) {
        self.endSettling(id)
        self.nodes[id].settling = MachineNode.Settling()
        self.nodes[id].hasNewInput = false
        (self.nodes[id].permit.holding, self.nodes[id].permit.hasSteppedDown) = (.never, false)
        self.forgetAwaitedInputs(of: id)
        self.nodes[id].generation += 1
        self.nodes[id].changeBegan = self.now
        self.nodes[id].extendedUntil = .zero
        self.nodes[id].degradation = nil
        self.setState(id, .running(.starting))
        for index in self.nodes[id].inputs.indices where !self.nodes[id].inputs[index].isHandle {
            let provider = self.nodes[id].inputs[index].provider
            self.nodes[id].inputs[index].generation = self.readyGeneration(provider)
            if self.nodes[id].inputs[index].isInUse { self.nodes[provider].userCount += 1 }
            let input = self.nodes[id].inputs[index]
            self.nodes[id].inputs[index].isMissed = input.group != nil && !input.isInUse
        }
        self.decideBorrowing(of: id)
        self.nodes[id].loans.limit = nil
        self.inheritTenures(of: id)
        if self.nodes[id].isJob {
            for tenure in self.nodes[id].permit.tenures { self.tenures[tenure]?.jobs.insert(id) }
        }
        self.setStateTimer(id, after: self.startDeadline(id))
        self.report(.starting, id)
        self.actions.append(.start(id, generation: self.nodes[id].generation))
    }

    func startDeadline(_ id: ManifoldID) -> Duration {
        // With `self` after `??`, Swift would copy the machine.
        let standard: Duration = self.configuration.startDeadline
        return self.nodes[id].manifold?.startDeadline ?? standard
    }

    /// The generation of the manifold if it is ready, otherwise 0.
    func readyGeneration(_ id: ManifoldID) -> Int {
        self.nodes[id].isReady ? self.nodes[id].generation : 0
    }

    mutating func endBackoff(_ id: ManifoldID) {
        self.setState(id, .down(nil))
        self.startIfPossible(id)
    }

    mutating func startReturned(_ id: ManifoldID, isStandby: Bool) {
        self.forgetAwaitedInputs(of: id)
        self.nodes[id].startCount += 1
        let offReason = self.nodes[id].offReason
        if isStandby {
            self.setState(id, .running(.started(waitingFor: nil)))
            self.nodes[id].isStandby = true
        } else {
            self.awaitReadiness(id)
        }
        guard !self.nodes[id].isReady else { return }
        self.report(.started, id)
        if let offReason { self.workerWaits(id, in: .started(waitingFor: nil), for: offReason, onPurpose: true) }
        if isStandby { self.startDelayedDependents(id) }
    }

    /// Records what a worker waits for. If the worker waits on purpose, it has no time limit for becoming ready.
    mutating func workerWaits(_ id: ManifoldID, in phase: MachineNode.Phase, for what: String, onPurpose: Bool) {
        guard !self.nodes[id].isReady else {
            let remedy = "declare it with .readiness(.signalled), and throw Verdict.bounce to turn it off later"
            if onPurpose { self.report(.warning, id, reason: "cannot be off", error: "it is already ready; \(remedy)") }
            return
        }
        let wasOff = self.nodes[id].isOff
        self.changeNode(id) { node in
            node.offReason = onPurpose ? what : nil
            if phase != .starting { node.state = .running(.started(waitingFor: what)) }
        }
        if onPurpose {
            self.nodes[id].stateTimer = nil
            if !wasOff { self.actions.append(.obstacle(id)) }
            self.startDelayedDependents(id)
        } else if wasOff, !self.nodes[id].isStandby {
            self.nodes[id].changeBegan = self.now
            let limit = phase == .starting ? self.startDeadline(id) : self.nodes[id].readiness.deadline
            if let limit { self.setStateTimer(id, after: limit) }
        }
    }

    mutating func awaitReadiness(_ id: ManifoldID) {
        let readiness = self.nodes[id].readiness
        guard readiness != .started else { return self.becomeReady(id) }
        self.setState(id, .running(.started(waitingFor: nil)))
        if let deadline = readiness.deadline { self.setStateTimer(id, after: deadline) }
    }

    /// Handles a start function that has returned a worker although it was cancelled. The worker runs so that it can
    /// clean up, and gets the usual time to stop.
    mutating func cancelledStartReturned(_ id: ManifoldID, _ stop: MachineNode.Stop) {
        var stop = stop
        stop.progress = .requested
        self.nodes[id].startCount += 1
        self.setState(id, .stopping(.started(waitingFor: nil), stop))
        self.limitStop(id)
    }

    mutating func becomeReady(_ id: ManifoldID) {
        self.setState(id, .running(.ready(since: self.now)))
        if self.nodes[id].isJob { _ = self.releaseInputs(id) }
        self.forgetAwaitedInputs(of: id)
        self.actions.append(.publish(id))
        self.report(.ready, id)
        self.reportDegradation(of: id)
        for dependent in self.nodes[id].dependents { self.nodes[dependent.manifold].hasNewInput = true }
        for dependent in self.nodes[id].deferredDependents { self.nodes[dependent.manifold].hasNewInput = true }
        for dependent in self.nodes[id].dependents { self.inputBecameReady(dependent) }
        for dependent in self.nodes[id].deferredDependents {
            let wasAwaited = exchange(&self.nodes[dependent.manifold].inputs[dependent.input].isAwaited, with: false)
            switch self.nodes[dependent.manifold].hold {
            case .backingOff where wasAwaited: self.inputBecameReady(dependent)
            case .parkedByVerdict: self.inputBecameReady(dependent)
            case .backingOff, .failedTooOften, .parkedOnRequest, nil: break
            }
        }
    }

    mutating func awaitInput(_ name: String, of id: ManifoldID) {
        guard let provider = self.ids[name], !self.nodes[provider].isPublished,
            let index = self.nodes[id].inputs.firstIndex(where: { $0.provider == provider && $0.kind == .deferred })
        else { return }
        self.changeNode(id) { $0.inputs[index].isAwaited = true }
        self.startDelayedDependents(id)
    }

    private mutating func forgetAwaitedInputs(of id: ManifoldID) {
        for index in self.nodes[id].inputs.indices { self.nodes[id].inputs[index].isAwaited = false }
    }

    /// Called when an input of a manifold has become ready. If the manifold is down, this method starts it if possible,
    /// even if it had failed before; see `repair`. If the manifold is running and the input is optional,
    /// `settleWindowEnded` restarts it a short time later.
    private mutating func inputBecameReady(_ dependent: MachineNode.Dependent) {
        let (id, input) = (dependent.manifold, self.nodes[dependent.manifold].inputs[dependent.input])
        guard input.kind == .optional || !self.nodes[id].isRunning else { return }
        if !self.returnsPermit(input.provider, to: id) { self.repair(id) }
        if self.nodes[id].isRunning { self.optionalInputBecameReady(input, of: id) } else { self.startIfPossible(id) }
    }
}
