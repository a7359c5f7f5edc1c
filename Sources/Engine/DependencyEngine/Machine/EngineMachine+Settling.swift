import HoldfastUtilities

// Settle windows, in which a manifold collects the changes of its optional inputs before it starts or restarts.

extension EngineMachine {
    /// How long a manifold that needs a group delays its start or its restart for members that are starting. Without
    /// this delay, the manifold would start without these members, and restart when they are ready.
    static let longestWaitForMembers = Duration.seconds(5)

    /// Whether a manifold waits for this input before it starts or restarts. A manifold that is down does not wait for
    /// the members that it has run without, because a series of new members would otherwise keep it down.
    func isAwaitedMember(_ input: MachineNode.Input, of id: ManifoldID) -> Bool {
        (self.nodes[id].isRunning || !input.isMissed) && self.isRestartingMember(input)
    }

    /// Whether an input is a group member that is starting or restarting, and needs only time to become ready.
    private func isRestartingMember(_ input: MachineNode.Input) -> Bool {
        let id = input.provider
        guard input.group != nil, !self.nodes[id].isReady, self.nodes[id].hold == nil else { return false }
        if self.nodes[id].isOff || self.nodes[id].isStandby || self.nodes[id].inputs.contains(where: \.isAwaited) {
            return false
        }
        if self.nodes[id].hasInstance, self.now - self.nodes[id].changeBegan >= Self.longestWaitForMembers {
            return false
        }
        return self.futureManifold(id, without: []) != nil && self.hasRequiredInputs(id)
    }

    /// Begins the settle window. At its end, the manifold reacts to all changes of optional inputs at once. The settle
    /// window has a fixed length, so further changes do not extend it.
    mutating func beginSettling(_ id: ManifoldID) {
        guard self.nodes[id].settleTimer == nil else { return }
        let timer = self.timers.insert(id, at: self.now + self.configuration.settleWindow)
        self.changeNode(id) { $0.settleTimer = timer }
    }

    mutating func endSettling(_ id: ManifoldID) {
        guard self.nodes[id].settleTimer != nil else { return }
        self.changeNode(id) { ($0.settleTimer, $0.waitsForMembers) = (nil, false) }
    }

    /// Reacts to the changes of optional inputs that were collected in the settle window.
    ///
    /// If the manifold is down, starts it if possible. If it runs and an optional input has changed, restarts it. In
    /// both cases, it first waits once for the group members that are starting.
    mutating func settleWindowEnded(_ id: ManifoldID) {
        let isRunning = self.nodes[id].isRunning
        // Restart a worker only while the engine runs. During a shutdown, the worker could not start again.
        guard !isRunning || self.state == .running && self.hasChangedInputs(id) else { return self.endSettling(id) }
        if !self.nodes[id].waitsForMembers, self.nodes[id].inputs.contains(where: { self.isAwaitedMember($0, of: id) })
        {
            self.nodes[id].waitsForMembers = true
            self.nodes[id].settleTimer = self.timers.insert(id, at: self.now + Self.longestWaitForMembers)
            return
        }
        self.endSettling(id)
        if isRunning {
            self.requestStop(id, .optionalInputsChanged)
        } else {
            self.startIfPossible(id, hasSettled: true)
        }
    }

    private func hasChangedInputs(_ id: ManifoldID) -> Bool {
        !self.nodes[id].isFinishedJob
            && self.nodes[id].inputs.contains {
                $0.kind == .optional && $0.generation != self.readyGeneration($0.provider)
            }
    }

    /// Starts or restarts a manifold that has waited for optional inputs, unless one of them is still expected.
    mutating func continueSettling(_ id: ManifoldID) {
        guard self.nodes[id].isRunning else { return self.startIfPossible(id) }
        guard self.nodes[id].waitsForMembers else { return }
        if let index = self.findInput(of: id, where: { self.isAwaitedMember($0, of: id) }) {
            self.nodes[id].delayingInput = index
        } else {
            self.settleWindowEnded(id)
        }
    }

    /// Starts or restarts the manifolds that have waited only because `id` was likely to be ready soon. Does nothing if
    /// `id` is still likely to be ready soon.
    mutating func startDelayedDependents(_ id: ManifoldID) {
        for dependent in self.settlingDependents(of: id) { self.continueSettling(dependent) }
    }

    /// The manifolds that need `id`, and have delayed their start or wait for the members of a group.
    func settlingDependents(of id: ManifoldID) -> [ManifoldID] {
        self.nodes[id].dependents.map(\.manifold).filter {
            self.nodes[$0].settleTimer != nil && (!self.nodes[$0].hasInstance || self.nodes[$0].waitsForMembers)
        }
    }
}
