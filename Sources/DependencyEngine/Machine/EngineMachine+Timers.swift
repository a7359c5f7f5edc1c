import HoldfastUtilities

/// The pending timers. A timer counts as cancelled as soon as its `MachineNode` no longer stores the timer's id.
struct MachineTimers: Sendable {
    fileprivate(set) var heap = TimerHeap<ManifoldID>()
    /// The latest time limits of states. Most states end at once, so their limits never have to enter the heap.
    fileprivate(set) var unsorted: [TimerHeap<ManifoldID>.Timer] = []
    fileprivate var earliestUnsorted: Duration?

    mutating func insert(_ id: ManifoldID, at time: Duration) -> TimerID { self.heap.insert(id, at: time) }
}

extension EngineMachine {
    /// The time of the next deadline, if there is one.
    package mutating func nextDeadline() -> Duration? {
        self.sortTimers()
        return self.nextWakeUp()
    }

    /// The time at which the engine must send the next `EngineMessage.timer`. It is cheaper than `nextDeadline()`, but
    /// can be the time of a cancelled timer.
    mutating func nextWakeUp() -> Duration? {
        while let timer = self.timers.heap.first, !self.isSet(timer) { self.timers.heap.cancel(timer.id) }
        var next = self.timers.heap.nextTime
        if let at = self.timers.earliestUnsorted, at < next ?? .longestDelay { next = at }
        if let at = self.shutdown.nextDeadline, at < next ?? .longestDelay { next = at }
        if let at = self.missingNames.checkAt, at < next ?? .longestDelay { next = at }
        if let at = self.leaderChecks.nextCheck, at < next ?? .longestDelay { next = at }
        if let at = self.firstStarts?.endsAt, at < next ?? .longestDelay { next = at }
        return next
    }

    mutating func fireTimers() {
        while let deadline = self.nextDeadline(), deadline <= self.now {
            if self.missingNames.checkAt == deadline {
                self.warnAboutMissingNames()
                continue
            }
            if self.leaderChecks.nextCheck == deadline {
                self.checkLeaders()
                continue
            }
            if self.firstStarts?.endsAt == deadline {
                self.endFirstStartsIfDone()
                continue
            }
            guard let timer = self.timers.heap.first, timer.time == deadline else {
                self.handleShutdownDeadline(deadline)
                continue
            }
            self.timers.heap.cancel(timer.id)
            let id = timer.value
            if self.nodes[id].settling.timer == timer.id {
                self.settleWindowEnded(id)
            } else if self.nodes[id].loans.timer == timer.id {
                self.loanTimeEnded(id)
            } else {
                self.nodes[id].stateTimer = nil
                self.transition(id, on: .timeout)
            }
        }
    }

    private func isSet(_ timer: TimerHeap<ManifoldID>.Timer) -> Bool {
        let id = timer.value
        return self.nodes[id].stateTimer == timer.id || self.nodes[id].settling.timer == timer.id
            || self.nodes[id].loans.timer == timer.id
    }

    /// Sets the timer for the current state of a manifold. The manifold gets the trigger `timeout` if it is still in
    /// this state after `time`.
    mutating func setStateTimer(_ id: ManifoldID, after time: Duration) {
        let timer: TimerHeap<ManifoldID>.Timer = (self.timers.heap.newID(), self.now + time, id)
        self.nodes[id].stateTimer = timer.id
        self.timers.unsorted.append(timer)
        self.timers.earliestUnsorted = min(timer.time, self.timers.earliestUnsorted ?? timer.time)
        if self.timers.unsorted.count > 256 + self.nodes.count { self.sortTimers() }
    }

    private mutating func sortTimers() {
        guard self.timers.earliestUnsorted.take() != nil else { return }
        for timer in exchange(&self.timers.unsorted, with: []) where self.isSet(timer) {
            self.timers.heap.insert(timer)
        }
        // Cancelled timers usually stay in the heap until their time has come. If it has become large, remove them now.
        if self.timers.heap.count > 256, self.timers.heap.count > 8 * self.nodes.count {
            let machine = self
            self.timers.heap.cancelAll { !machine.isSet($0) }
        }
    }

    func extraTime(_ id: ManifoldID) -> Duration {
        self.shutdown.steps.isHurried ? .zero : self.nodes[id].extendedUntil - self.now
    }

    mutating func failSlowStart(_ id: ManifoldID) {
        let message = "its start did not finish within \(self.startDeadline(id))"
        self.failRunning(id, MachineFailure(kind: .failed, message: message), .startTooSlow)
    }

    mutating func failNotReady(_ id: ManifoldID, waitingFor: String?) {
        let remedy = self.nodes[id].manifold?.adviceIfSlow.map { "; \($0)" } ?? ""
        let message = self.notReadyText(id, waitingFor: waitingFor) + remedy
        self.failRunning(id, MachineFailure(kind: .failed, message: message), .readyTooSlow)
    }

    private func notReadyText(_ id: ManifoldID, waitingFor: String?) -> String {
        let readiness = self.nodes[id].readiness
        let text = "it was not ready within \(readiness.deadline ?? .zero)"
        if readiness.isSignalled {
            return text + (waitingFor.map { ", it waits for \($0)" } ?? ": it never reported that it is ready")
        }
        return text + (waitingFor.map { ", its probe last failed with: \($0)" } ?? ", its probe never returned")
    }
}
