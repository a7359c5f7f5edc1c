/// The progress of a shutdown. In the first phase, all workers are asked to finish their current work. In the second
/// phase, all workers stop. Each worker stops before the workers whose output it uses.
struct ShutdownProgress: Sendable {
    enum Phase: Sendable {
        case notBegun, draining, stopping
        /// The manifolds in `last` stop too.
        case stoppingLast
    }

    var phase: Phase = .notBegun
    /// The manifolds that must end before the other workers are asked to finish their current work; see
    /// `Manifold.stopsFirst`.
    var stoppingFirst: Set<ManifoldID> = []
    /// The manifolds that have a `drainDeadline`, and whose workers have not finished their current work yet. The
    /// shutdown waits for them before it stops the workers.
    var drainingManifolds: Set<ManifoldID> = []
    /// When the shutdown stops waiting for workers to finish their current work. Nil before this wait has begun, and
    /// after it has ended.
    var drainEndsAt: Duration?
    /// The manifolds that stop after all others; see `Manifold.outermost()`.
    var last: Set<ManifoldID> = []
    /// Whether workers are cancelled as soon as they are asked to stop.
    var isForced = false
    /// When a forced shutdown stops waiting for the remaining workers.
    var abandonsAllAt: Duration?
    var steps = ShutdownSteps()

    var nextDeadline: Duration? {
        var next = self.drainEndsAt
        if let at = self.steps.pending.first?.at, at < next ?? .longestDelay { next = at }
        if let at = self.abandonsAllAt, at < next ?? .longestDelay { next = at }
        return next
    }
}

extension EngineMachine {
    /// Begins a shutdown. During a shutdown, another `graceful`
    /// request has no effect, and a `cancelled` one stops all workers without letting them finish their current work.
    mutating func shutDown(_ kind: ShutdownKind, because reason: String) {
        switch self.state {
        case .stopped: return
        case .idle, .running:
            self.state = .stopping
            self.shutdown.phase = .draining
            self.shutdown.last = self.outermostWithInputs
            if let limit = self.configuration.shutdownDeadline {
                self.shutdown.steps = ShutdownSteps(limit: min(limit, .longestDelay / 2), now: self.now)
            }
            self.missingNames.checkAt = nil
            self.reportEngineState(reason)
            if kind == .graceful { self.beginGracefulShutdown() } else { self.forceShutdown() }
        case .stopping:
            guard kind == .cancelled, !self.shutdown.isForced else { return }
            self.interruptShutdown("the shutdown was cancelled")
            self.forceShutdown()
        }
    }

    /// Whether the first phase of a shutdown has ended. In this phase, workers finish their current work.
    private var hasDrained: Bool {
        guard self.shutdown.stoppingFirst.isEmpty else { return false }
        return self.shutdown.drainingManifolds.isEmpty || self.shutdown.drainEndsAt == nil
    }

    private mutating func beginGracefulShutdown() {
        let first = self.nodes.indices.filter {
            self.nodes[$0].hasInstance && self.nodes[$0].manifold?.stopsFirst == true
        }
        self.shutdown.stoppingFirst = Set(self.allUsers(of: first, isFollowed: self.canUseProvider).keys)
        for id in self.shutdown.stoppingFirst.sorted() { self.requestStop(id, .shutdown) }
        if first.isEmpty { self.drainAll() }
    }

    private func canUseProvider(_ dependent: MachineNode.Dependent) -> Bool {
        let id = dependent.manifold
        let input = self.nodes[id].inputs[dependent.input]
        // A finished job no longer uses its inputs. So even if its provider must stop early in a shutdown
        // (`stopsFirst`), the job and the job's own dependents do not have to.
        if self.nodes[id].isFinishedJob { return false }
        guard input.isHandle else { return input.isInUse }
        return self.nodes[id].hasInstance
    }

    /// Called when the worker of `id` has ended. If the shutdown was waiting for this worker, it can now continue.
    mutating func stopWaitingForEnd(of id: ManifoldID) {
        if self.shutdown.phase == .draining, self.shutdown.stoppingFirst.remove(id) != nil,
            self.shutdown.stoppingFirst.isEmpty
        {
            self.drainAll()
        }
        self.stopWaitingForDrain(of: id)
    }

    private mutating func drainAll() {
        var longest = Duration.zero
        // Ask the workers to drain in reverse order of installation. Most manifolds are installed after their
        // providers, so this order usually reaches a worker before its providers.
        for id in self.nodes.indices.reversed() {
            guard case .running(let phase) = self.nodes[id].state, !self.shutdown.last.contains(id) else { continue }
            self.actions.append(.drain(id))
            guard phase != .starting, let deadline = self.nodes[id].manifold?.drainDeadline else { continue }
            self.shutdown.drainingManifolds.insert(id)
            longest = max(longest, deadline)
        }
        self.shutdown.drainEndsAt = self.now + longest
        self.stopAllIfDrained()
    }

    mutating func stopWaitingForDrain(of id: ManifoldID) {
        guard !self.shutdown.drainingManifolds.isEmpty else { return }
        if self.shutdown.drainingManifolds.remove(id) != nil { self.stopAllIfDrained() }
    }

    private mutating func stopAllIfDrained() {
        if self.hasDrained { self.stopAll() }
    }

    mutating func stopAll() {
        guard self.shutdown.phase == .draining else { return }
        self.shutdown.phase = .stopping
        self.shutdown.drainEndsAt = nil
        for id in self.nodes.indices where !self.nodes[id].hasInstance { self.endSettling(id) }
        // Order the earlier stops again, so that they belong to the same `StopGroups` group as all others.
        self.stopping.new += self.nodes.indices.filter { self.nodes[$0].isStopping }
        for id in self.nodes.indices where !self.shutdown.last.contains(id) { self.requestStop(id, .shutdown) }
    }

    /// Records for each remaining worker that it did not stop cleanly. Called when the shutdown is forced, which takes
    /// away the rest of the workers' time to stop.
    private mutating func interruptShutdown(_ reason: String) {
        for id in self.nodes.indices where self.nodes[id].hasInstance { self.stopFailed(id, reason) }
    }

    /// Records that a worker did not stop cleanly. Reports show the problem. If a shutdown has begun, `Engine.run` also
    /// throws an error with it.
    mutating func stopFailed(_ id: ManifoldID, _ problem: String) {
        if self.nodes[id].isStopRequested { self.nodes[id].stopError = problem }
        if self.state != .running { self.failedStops[self.nodes[id].name] = problem }
    }

    /// Stops all workers without letting them finish their current work. Each worker is cancelled as soon as it is
    /// asked to stop.
    private mutating func forceShutdown() {
        self.shutdown.isForced = true
        let limit = self.nodes.reduce(Duration.zero) { longest, node in
            node.hasInstance ? max(longest, node.stopDeadlines.cancelled) : longest
        }
        self.shutdown.abandonsAllAt = self.now + limit
        self.stopAll()
        self.stopLast()
        for id in self.nodes.indices { self.cancelLoans(of: id) }
        // In a forced shutdown, a provider does not wait for the end of workers that only have a deferred handle to it.
        for id in self.nodes.indices { self.makeStopUrgent(id) }
        for id in self.nodes.indices {
            if case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .requested {
                self.cancel(id)
            }
        }
    }

    mutating func handleShutdownDeadline(_ deadline: Duration) {
        if self.shutdown.drainEndsAt == deadline {
            self.shutdown.drainEndsAt = nil
            for id in self.shutdown.drainingManifolds.sorted() {
                self.report(.warning, id, reason: "has not finished its current work in time")
            }
            self.stopAll()
        } else if self.shutdown.abandonsAllAt == deadline {
            self.shutdown.abandonsAllAt = nil
            self.abandonAll(Array(self.nodes.indices))
        } else {
            self.takeShutdownStep()
        }
    }

    /// Cancels these stopping workers and their loans, and no longer waits for them.
    mutating func abandonAll(_ ids: [ManifoldID]) {
        for id in ids {
            self.askToStop(id)
            self.cancelLoans(of: id)
            if case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .requested { self.cancel(id) }
        }
        for id in ids { self.abandonLoans(of: id) }
        for id in ids where self.nodes[id].hasInstance { self.abandon(id) }
    }

    mutating func finishIfDone() {
        guard self.state == .stopping, self.shutdown.phase != .draining, self.instanceCount == 0, self.loanCount == 0
        else {
            return
        }
        for node in self.nodes where node.abandoned.count > 0 {
            self.failedStops[node.name] = "it was abandoned and may still run"
        }
        self.state = .stopped
        self.shutdown = ShutdownProgress()
        self.reportEngineState()
        self.actions.append(.finished(self.fatalErrors.first?.outcome ?? .completed))
    }
}
