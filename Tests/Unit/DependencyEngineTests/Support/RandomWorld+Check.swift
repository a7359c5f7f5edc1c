import HoldfastUtilities

@testable import DependencyEngine

/// Checks that the `EngineMachine` in a `RandomWorld` follows its rules.
extension RandomWorld {
    /// How many failures the machine must count when a worker or start function ends.
    enum ExpectedFailures {
        case none, one
    }

    /// Checks the following rules when a manifold starts:
    ///
    /// - Its required inputs are available.
    /// - Its previous worker has ended, or was abandoned after it failed its liveness check.
    /// - Each worker that used the output of its previous worker has ended or was abandoned.
    ///
    /// Returns the providers whose outputs the new worker receives, with their generations.
    func checkBegin(_ id: ManifoldID) -> [(provider: ManifoldID, generation: Int)] {
        let name = self.machine.nodes[id].name
        var received: [(ManifoldID, Int)] = []
        for (index, input) in self.machine.nodes[id].inputs.enumerated() {
            let generation = self.machine.nodes[id].received[index]
            if input.kind == .required && generation == 0 {
                self.violation("\(name) starts without a required input")
            }
            if generation != 0 { received.append((input.provider, generation)) }
            let provider = self.instances[Key(id: input.provider, generation: generation)]
            if generation != 0 && (provider == nil || provider?.stopRequests != 0) {
                self.violation("\(name) starts with the output of a worker that has ended or was asked to stop")
            }
        }
        if self.loans.keys.contains(where: { $0.id == id }) {
            self.violation("\(name) starts before its old loans have ended")
        }
        for (key, other) in self.instances where !other.isAbandoned || !other.hasFailedLivenessCheck {
            let overlaps = key.id == id || !other.isAbandoned && other.received.contains { $0.provider == id }
            if overlaps { self.violation("\(name) starts before its old instance or an old dependent has ended") }
        }
        return received
    }

    /// Returns how many failures the machine must count for `failure` (`new`), and how many it has counted so far
    /// (`before`). Call this method before the machine receives the failure, and `checkFailures` afterwards.
    mutating func expectFailures(
        _ key: Key,
        _ instance: Instance,
        _ failure: MachineFailure?
    ) -> (new: ExpectedFailures, before: Int) {
        let before = self.machine.nodes[key.id].failures.total
        if let failure, failure.kind == .fatal, self.machine.state != .stopped {
            self.fatalErrors.append(key.id)
        }
        guard instance.stopRequests == 0, !instance.isAbandoned, self.machine.state != .stopped else {
            return (.none, before)
        }
        // Once the machine has decided to stop a worker, errors of the worker no longer count, even if the worker has
        // not been asked to stop yet.
        let isWanted = self.machine.nodes[key.id].isRunning
        guard isWanted, let failure else { return (.none, before) }
        switch failure.kind {
        case .failed: return (.one, before)
        case .fatal, .parked, .bounce: return (.none, before)
        }
    }

    /// Checks that the machine has counted the expected number of failures. If the failure requests a restart delay,
    /// also checks that the machine does not restart the manifold earlier.
    func checkFailures(
        _ id: ManifoldID,
        _ expected: (new: ExpectedFailures, before: Int),
        _ failure: MachineFailure?
    ) {
        let node = self.machine.nodes[id]
        // A manifold that was removed or replaced in the meantime has no failures, so there is nothing to compare.
        let isNew = node.manifold == nil || (node.startCount == 0 && node.failures.total == 0)
        guard !isNew else { return }
        switch expected.new {
        case .none where node.failures.total != expected.before:
            self.violation("\(node.name) counted a failure for \(failure?.message ?? "no error")")
        case .one where node.failures.total != expected.before + 1:
            self.violation("\(node.name) did not count \(failure?.message ?? "no error") as one failure")
        default: break
        }
        guard expected.new == .one, let requested = failure?.retryAfter, let retryAt = node.retryAt else {
            return
        }
        if retryAt - self.now < requested { self.violation("\(node.name) restarts before the requested delay") }
    }

    /// The manifold whose error must end the engine. If several manifolds had fatal errors, this is the first of them.
    var expectedEnd: ManifoldID? {
        self.fatalErrors.first
    }

    /// Checks the state of the machine. Called after each step. This method does not use `#expect`, which is too slow
    /// for millions of calls.
    func check() {
        var instanceCount = 0
        var movingCount = 0
        for id in self.machine.nodes.indices {
            if self.machine.nodes[id].hasInstance { instanceCount += 1 }
            if self.machine.nodes[id].isMoving { movingCount += 1 }
            self.check(id)
        }
        if self.machine.instanceCount != instanceCount { self.violation("the number of instances is wrong") }
        if self.machine.movingCount != movingCount { self.violation("the number of moving manifolds is wrong") }
        for id in self.machine.shutdown.drainingManifolds where !self.machine.nodes[id].hasInstance {
            self.violation("the shutdown waits for a worker that has ended")
        }
        if let began = self.shutdownBegan, let limit = self.machine.configuration.shutdownDeadline,
            self.now > began + limit,
            self.machine.state == .stopping
        {
            self.violation("the shutdown exceeds its deadline")
        }
        if self.machine.timers.heap.count + self.machine.timers.unsorted.count > max(256, 8 * self.machine.nodes.count)
            + 64
        {
            self.violation("outdated timers")
        }
        for group in self.machine.groups { self.check(group) }
    }

    /// Checks that each manifold that needs the group has exactly one input for each member.
    private func check(_ group: MachineGroup) {
        for user in group.dependents {
            let inputs = self.machine.nodes[user].inputs
            for member in group.members
            where inputs.count(where: { $0.group != nil && $0.provider == member }) != 1 {
                self.violation("not one input for \(self.machine.nodes[member].name) of group \(group.name)")
            }
        }
    }

    private func check(_ id: ManifoldID) {
        let node = self.machine.nodes[id]
        for (position, dependent) in Array(node.dependents.enumerated()) + node.deferredDependents.enumerated() {
            let inputs = self.machine.nodes[dependent.manifold].inputs
            guard inputs.indices.contains(dependent.input), inputs[dependent.input].provider == id,
                inputs[dependent.input].position == position
            else {
                self.violation("a dependent of \(node.name) has no matching input")
                continue
            }
        }
        for input in node.inputs where input.isInUse && node.isRunning {
            let provider = self.machine.nodes[input.provider]
            if !provider.isReady || provider.generation != input.generation {
                self.violation("\(node.name) uses an outdated output of \(provider.name)")
            }
        }
        let userCount = node.dependents.count { self.machine.nodes[$0.manifold].inputs[$0.input].isInUse }
        if node.userCount != userCount { self.violation("the number of users of \(node.name) is wrong") }
        if !node.hasInstance && node.inputs.contains(where: \.isInUse) {
            self.violation("\(node.name) does not run, but uses inputs")
        }
        if node.isReady, let schedule = self.machine.schedule(of: id), self.machine.state == .running,
            node.stateTimer == nil, self.instances[Key(id: id, generation: node.generation)]?.isInRound == false,
            node.readySince != self.now
        {
            self.violation("\(node.name) waits for no round, although one is due at \(schedule.due)")
        }
        let hasInputs = self.machine.hasRequiredInputs(id) && !self.machine.waitsForFirstStarts(id)
        if self.machine.state == .running && node.mayStart && hasInputs && node.settling.timer == nil {
            self.violation("\(node.name) could start, but does not")
        }
    }
}
