import HoldfastUtilities

/// What a periodic worker tells the engine when it starts.
package struct Cadence: Sendable {
    var interval: Duration
    var jitter = Duration.zero
    /// When a round has last succeeded according to the user's storage, on the engine's clock.
    var lastRun: Duration?

    var problem: String? {
        guard (.milliseconds(1) ... .longestDelay).contains(self.interval) else {
            return "its interval of \(self.interval) is not between 1 ms and 100 years"
        }
        guard (.zero...self.interval).contains(self.jitter) else {
            return "its jitter of \(self.jitter) is not between zero and its interval of \(self.interval)"
        }
        return nil
    }
}

/// The rounds of one periodic manifold. This value outlasts the manifold's workers.
struct Schedule: Sendable {
    var interval: Duration
    var jitter: Duration
    /// The time of the first round that has not succeeded yet, without its jitter.
    var due: Duration
    /// The fraction of `jitter` by which that round is delayed.
    var share: Double
    /// When the next attempt begins.
    var nextRound = Duration.zero
    /// The end of a delay that `Verdict.retry(after:because:)` has asked for.
    var notBefore = Duration.zero
    /// When the round began that runs now.
    var roundBegan: Duration?
    /// When the last successful round ended.
    var lastRun: Duration?
    var failuresInARow = 0
    /// Whether an operator has asked for a round, which begins at the next start.
    var isRequested = false

    var delayedDue: Duration { self.due + self.jitter * self.share }

    /// How long a round may take until its worker is degraded.
    var patience: Duration { max(self.interval, .seconds(60)) }

    /// Adapts the schedule to a new worker.
    mutating func resume(with cadence: Cadence, now: Duration) {
        if self.lastRun != nil { self.due += cadence.interval - self.interval }
        (self.interval, self.jitter, self.roundBegan) = (cadence.interval, cadence.jitter, nil)
        // The storage also knows the rounds of this process, but their stored times must not move the due time.
        if let stored = cadence.lastRun.map({ min($0, now) }), self.lastRun.map({ stored > $0 + .seconds(1) }) ?? true {
            (self.lastRun, self.due, self.failuresInARow) = (stored, stored + self.interval, 0)
        }
        if exchange(&self.isRequested, with: false) { (self.due, self.share) = (now, 0) }
        // After a long pause, count the intervals from now. Otherwise, a second round could follow at once.
        if self.delayedDue < now { self.due = now }
        self.nextRound = max(self.failuresInARow > 0 ? self.nextRound : self.delayedDue, self.notBefore)
    }

    /// Lets the next worker repeat a failed round at once, unless its error has asked for the delay.
    mutating func endDelay(now: Duration) {
        if self.failuresInARow > 0 { self.nextRound = max(now, self.notBefore) }
    }

    /// Moves to the first round that has not been missed.
    mutating func succeed(now: Duration, random: Double) {
        (self.lastRun, self.failuresInARow, self.share) = (now, 0, random)
        self.due += self.interval
        if self.delayedDue < now {
            self.due += self.interval * Int(((now - self.delayedDue) / self.interval).rounded(.up))
        }
        self.nextRound = self.delayedDue
    }
}

/// The rules for periodic workers. While such a worker is ready, its state's timer waits for the next round, or for
/// the time at which the current round has taken too long.
extension EngineMachine {
    /// The schedule of an installed periodic manifold. Nil before its first start.
    func schedule(of id: ManifoldID) -> Schedule? {
        self.nodes[id].manifold?.form == .periodic ? self.schedules[self.nodes[id].name] : nil
    }

    mutating func awaitRounds(of id: ManifoldID, _ cadence: Cadence) {
        var cadence: Cadence = cadence
        if let stored = cadence.lastRun, stored > self.now + cadence.interval {
            let problem: String = "ignores the time of its last round, which is \((stored - self.now).roughText) ahead"
            self.report(.warning, id, reason: "\(problem); check the clocks, and the unit of the stored time")
            cadence.lastRun = nil
        }
        var schedule =
            self.schedule(of: id)
            ?? Schedule(
                interval: cadence.interval,
                jitter: cadence.jitter,
                due: self.now,
                share: self.random.nextUnit()
            )
        schedule.resume(with: cadence, now: self.now)
        if schedule.failuresInARow > 0 { self.degradeAfterFailedRound(id) }
        self.keep(schedule, of: id, hasFailed: false)
    }

    /// Begins the next round, or reports that the current one takes too long.
    mutating func roundTimerFired(of id: ManifoldID) {
        guard self.state == .running, let schedule = self.schedule(of: id) else { return }
        guard schedule.roundBegan == nil else {
            return self.setDegradation(of: id, to: "its round has not finished within \(schedule.patience.roughText)")
        }
        self.schedules[self.nodes[id].name]?.roundBegan = self.now
        self.setStateTimer(id, after: schedule.patience)
        self.actions.append(.beginRound(id))
    }

    mutating func roundEnded(of id: ManifoldID, _ failure: MachineFailure?) {
        // The round of an abandoned worker can end after its manifold was removed.
        guard var schedule = self.schedules[self.nodes[id].name] else { return }
        let wasLate: Bool = self.now - (schedule.roundBegan.take() ?? self.now) >= schedule.patience
        self.schedules[self.nodes[id].name] = schedule
        guard let failure else {
            if schedule.failuresInARow > 0 { self.nodes[id].failures.forgetLatest() }
            if schedule.failuresInARow > 0 || wasLate { self.setDegradation(of: id, to: nil) }
            self.noteWork(of: id)
            schedule.succeed(now: self.now, random: self.random.nextUnit())
            return self.keep(schedule, of: id, hasFailed: false)
        }
        guard failure.kind == .failed else { return self.transition(id, on: .fail(failure)) }
        guard self.nodes[id].isReady else {
            // The round is still due, so the next worker repeats it.
            guard !failure.isNormalInShutdown else { return }
            return self.report(.warning, id, reason: "has failed a round during its stop", error: failure.message)
        }
        self.countFailedRound(of: id, schedule, failure)
    }

    private mutating func countFailedRound(of id: ManifoldID, _ schedule: Schedule, _ failure: MachineFailure) {
        var (schedule, failure) = (schedule, failure)
        let policy = self.nodes[id].policy
        schedule.failuresInARow += 1
        guard schedule.failuresInARow < policy.budget ?? .max else {
            // The worker itself fails now. The time for which it was ready does not count as healthy.
            self.nodes[id].failures.inARow = schedule.failuresInARow - 1
            self.schedules[self.nodes[id].name]?.failuresInARow = 0
            failure.stuckFor = .longestDelay
            return self.failRunning(id, failure, .failed)
        }
        let delay = policy.delay(after: failure, count: schedule.failuresInARow, random: self.random.nextUnit())
        schedule.nextRound = self.now + delay
        if failure.retryAfter != nil { schedule.notBefore = schedule.nextRound }
        self.nodes[id].failures.total += 1
        self.nodes[id].failures.lastAt = self.now
        self.nodes[id].failures.lastError = failure.message
        self.report(.warning, id, reason: "has failed a round", error: failure.message, retryIn: delay)
        self.degradeAfterFailedRound(id)
        self.keep(schedule, of: id, hasFailed: true)
    }

    /// Counts the round of a worker that fails for another reason than the round's error, such as a liveness check.
    mutating func countInterruptedRound(of id: ManifoldID) {
        if self.schedule(of: id)?.roundBegan != nil { self.schedules[self.nodes[id].name]?.failuresInARow += 1 }
    }

    private mutating func degradeAfterFailedRound(_ id: ManifoldID) {
        let error = self.nodes[id].failures.lastError.map { ": \($0)" } ?? ""
        self.setDegradation(of: id, to: "its last round has failed\(error)".cut(to: 256))
    }

    /// Stores a schedule, and waits for its next round.
    private mutating func keep(_ schedule: Schedule, of id: ManifoldID, hasFailed: Bool) {
        self.schedules[self.nodes[id].name] = schedule
        self.actions.append(hasFailed ? .roundFailed(id) : .lastRunIsKnown(id))
        if self.nodes[id].isReady { self.setStateTimer(id, after: schedule.nextRound - self.now) }
    }

    /// Makes the worker that follows a bounce of its own name begin with a round.
    mutating func requestRound(of id: ManifoldID) {
        guard self.nodes[id].hasInstance || self.nodes[id].hold != nil, self.schedule(of: id) != nil else { return }
        self.schedules[self.nodes[id].name]?.isRequested = true
    }

    /// Called before a manifold is removed for good. One that ends with a tenure keeps its schedule for the next
    /// tenure.
    mutating func forgetSchedule(of id: ManifoldID) {
        guard !self.schedules.isEmpty, self.nodes[id].manifold?.tenures.allSatisfy({ self.tenures[$0] != nil }) == true
        else { return }
        self.schedules[self.nodes[id].name] = nil
    }

    /// Forgets the schedules of removed manifolds whose rounds are due, because a new schedule has the same effect.
    mutating func forgetDueSchedules() {
        for (name, schedule) in self.schedules where schedule.due <= self.now {
            if self.ids[name].flatMap(self.schedule) == nil { self.schedules[name] = nil }
        }
    }

    /// The last and the next round, for `ManifoldReport.details`.
    func roundDetails(of id: ManifoldID, now: Duration) -> [String: String]? {
        guard let schedule = self.schedule(of: id), self.nodes[id].isReady else { return nil }
        let next = schedule.roundBegan.map { "in progress for \((now - $0).roughText)" }
        return [
            "last-run": schedule.lastRun.map { "\((now - $0).roughText) ago" } ?? "unknown",
            "next-run": next ?? "in \((schedule.nextRound - now).roughText)",
        ]
    }
}

extension Duration {
    /// The two largest units of the duration, such as `3h 20m`.
    fileprivate var roughText: String {
        let seconds = max(self + .milliseconds(500), .zero).components.seconds
        let parts = [
            (seconds / 86_400, "d"), (seconds / 3_600 % 24, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s"),
        ]
        let shown = parts.drop { $0.0 == 0 }.prefix(2).filter { $0.0 > 0 }.map { "\($0)\($1)" }
        return shown.isEmpty ? "0s" : shown.joined(separator: " ")
    }
}
