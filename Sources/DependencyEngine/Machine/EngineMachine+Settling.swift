import HoldfastUtilities

// Settle windows, in which a manifold collects the changes of its optional inputs before it starts or restarts.

extension EngineMachine {
    /// How long a manifold that needs a group delays its start or its restart for members that are starting. Without
    /// this delay, the manifold would start without these members, and restart when they are ready.
    static let longestWaitForMembers = Duration.seconds(5)

    /// Whether a manifold waits for this input before it starts or restarts. A manifold that is down does not wait for
    /// the members that it has run without, because a series of new members would otherwise keep it down.
    func isAwaitedMember(_ input: MachineNode.Input, of id: ManifoldID) -> Bool {
        input.group != nil && (self.nodes[id].isRunning || !input.isMissed) && self.isRestarting(input.provider)
    }

    /// Whether a manifold is starting or restarting, and needs only time to become ready.
    func isRestarting(_ id: ManifoldID) -> Bool {
        guard !self.nodes[id].isReady, self.nodes[id].hold == nil, !self.nodes[id].isBlocked else {
            return false
        }
        if self.nodes[id].isOff || self.nodes[id].isStandby || self.nodes[id].inputs.contains(where: \.isAwaited) {
            return false
        }
        if self.nodes[id].hasInstance, self.now - self.nodes[id].changeBegan >= Self.longestWaitForMembers {
            return false
        }
        return self.futureManifold(id, without: []) != nil && self.hasRequiredInputs(id) && !self.requiresEmptyGroup(id)
    }

    /// Begins the settle window. At its end, the manifold reacts to all changes of optional inputs at once. The settle
    /// window has a fixed length, so further changes do not extend it.
    mutating func beginSettling(_ id: ManifoldID) {
        guard self.nodes[id].settling.timer == nil else { return }
        let timer = self.timers.insert(id, at: self.now + self.configuration.settleWindow)
        self.changeNode(id) { $0.settling.wait = .window(timer) }
    }

    mutating func endSettling(_ id: ManifoldID) {
        guard self.nodes[id].settling.timer != nil else { return }
        self.changeNode(id) { $0.settling.wait = nil }
    }

    /// Prepares the restart of a running worker for an optional input that has become ready.
    mutating func optionalInputBecameReady(_ input: MachineNode.Input, of id: ManifoldID) {
        // New members of a group usually arrive together, so they get a settle window of their own.
        if self.nodes[id].settling.isPostponed, input.group != nil { self.endSettling(id) }
        if self.nodes[id].settling.waitsForMembers { self.continueSettling(id) } else { self.beginSettling(id) }
    }

    /// Reacts to the changes of optional inputs that were collected in the settle window.
    ///
    /// If the manifold is down, starts it if possible. If it runs and an optional input has changed, restarts it. In
    /// both cases, it first waits once for the group members that are starting.
    mutating func settleWindowEnded(_ id: ManifoldID) {
        let isRunning = self.nodes[id].isRunning
        if isRunning {
            let changed: [MachineNode.Input] = self.nodes[id].inputs.filter {
                $0.kind == .optional && $0.generation != self.readyGeneration($0.provider)
            }
            // During a shutdown, the worker could not start again.
            guard self.state == .running, !self.nodes[id].isFinishedJob, !changed.isEmpty else {
                return self.endSettling(id)
            }
            if changed.allSatisfy({ $0.group == nil }), self.postponeRestart(of: id) { return }
        }
        if !self.nodes[id].settling.waitsForMembers,
            self.nodes[id].inputs.contains(where: { self.isAwaitedMember($0, of: id) })
        {
            self.nodes[id].settling.wait = .members(self.timers.insert(id, at: self.now + Self.longestWaitForMembers))
            return
        }
        self.endSettling(id)
        if isRunning {
            self.requestStop(id, .optionalInputsChanged)
        } else {
            self.startIfPossible(id, hasSettled: true)
        }
    }

    /// Starts or restarts a manifold that has waited for optional inputs, unless one of them is still expected.
    mutating func continueSettling(_ id: ManifoldID) {
        guard self.nodes[id].isRunning else { return self.startIfPossible(id) }
        guard self.nodes[id].settling.waitsForMembers else { return }
        if let index = self.findInput(of: id, where: { $0.isAwaitedMember($1, of: id) }) {
            self.nodes[id].delayingInput = index
        } else {
            self.settleWindowEnded(id)
        }
    }

    /// Starts or restarts the manifolds that have waited only because `id` was likely to be ready soon. Does nothing if
    /// `id` is still likely to be ready soon.
    mutating func startDelayedDependents(_ id: ManifoldID) {
        self.wakePostponed(after: id)
        for dependent in self.settlingDependents(of: id) { self.continueSettling(dependent) }
    }

    /// The manifolds that need `id`, and have delayed their start or restart.
    func settlingDependents(of id: ManifoldID) -> [ManifoldID] {
        self.nodes[id].dependents.map(\.manifold).filter {
            self.nodes[$0].settling.wait != nil
                && (!self.nodes[$0].hasInstance || self.nodes[$0].settling.waitsForMembers)
        }
    }
}
