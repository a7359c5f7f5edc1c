import HoldfastUtilities

extension EngineMachine {
    /// How many restarts in a row a worker can request at short intervals before the engine begins to delay them.
    static let immediateBounces = 5
    /// The time within which a worker's next restart request counts as quickly repeated. If twice the last restart
    /// delay is longer, that time applies instead.
    private static let shortInterval = Duration.seconds(10)

    /// Decides what happens to a manifold after a failure.
    ///
    /// - Parameter readySince: When the worker became ready, or nil if it never was.
    mutating func handleExit(_ id: ManifoldID, _ failure: MachineFailure, readySince: Duration?) {
        self.nodes[id].endReason = failure.message
        self.nodes[id].permit.causedStop = false
        let message = failure.message
        if failure.isError, readySince != nil { self.stopFailed(id, message) }
        switch failure.kind {
        case .parked:
            let error = failure.cause.map { KnownSecrets.hide(in: $0.readableText) }
            // Do not park the manifold if one of its inputs became ready during this start attempt. The attempt may
            // have just missed that input. The input is already ready, so no later event would start the parked
            // manifold again.
            let mayHaveMissedInput = readySince == nil && self.nodes[id].hasNewInput
            self.setHold(id, mayHaveMissedInput ? nil : .parkedByVerdict(message))
            if let error { self.nodes[id].failures.lastError = error }
            self.report(.parked, id, reason: message, error: error)
        case .bounce:
            if self.isHealthy(id, readySince: readySince, now: self.now) { self.nodes[id].failures.forgetLatest() }
            let delay = self.delayAfterBounce(id)
            if let delay { self.backOff(id, for: delay, isFixed: true) }
            self.report(.bounced, id, reason: message, retryIn: delay)
        case .fatal: self.endIfFatal(id, failure)
        // A program that has exited successfully after a batch of work restarts, and this does not count as a failure.
        // This case does not apply if the restart policy has a `budget` of 1, as `RestartPolicy.never` has, because the
        // user then wants no restart at all.
        case .failed where failure.isEndOfBatch && readySince != nil && self.nodes[id].policy.budget != 1:
            let delay = self.nodes[id].policy.delay(failures: 1, random: self.random.nextUnit())
            self.nodes[id].failures.forgetLatest()
            self.backOff(id, for: delay, isFixed: false)
            self.report(.bounced, id, reason: message, retryIn: delay)
        case .failed:
            self.countFailure(id, failure, readySince: readySince)
        }
    }

    /// Shuts the engine down if the failure is fatal, whatever the state of its worker is.
    mutating func endIfFatal(_ id: ManifoldID, _ failure: MachineFailure?) {
        guard let failure, failure.kind == .fatal, self.state != .stopped else { return }
        self.nodes[id].failures.lastError = failure.message
        self.report(.failed, id, reason: "fatal", error: failure.message)
        self.end(id, .fatal(id, failure.message), failure)
    }

    /// Counts a failure, and decides whether and when the manifold starts again.
    private mutating func countFailure(_ id: ManifoldID, _ failure: MachineFailure, readySince: Duration?) {
        let (message, policy) = (failure.message, self.nodes[id].policy)
        if self.isHealthy(id, readySince: readySince, now: self.now - (failure.stuckFor ?? .zero)) {
            (self.nodes[id].failures.inARow, self.nodes[id].failures.longestShortRun) = (0, .zero)
        } else if let run = readySince.map({ self.now - $0 }), run < Self.shortInterval {
            self.nodes[id].failures.longestShortRun = max(self.nodes[id].failures.longestShortRun, run)
        }
        self.nodes[id].failures.inARow += 1
        self.nodes[id].failures.total += 1
        self.nodes[id].failures.lastAt = self.now
        self.nodes[id].failures.lastError = message
        let failures = self.nodes[id].failures.inARow
        if self.nodes[id].needsRequestForEachRun {
            self.parkReasons[id] = "failed, and runs again only on request: \(message)"
            self.nodes[id].hasOwnPark = true
            self.setHold(id, .parkedOnRequest)
            return self.report(.failed, id, error: message)
        }
        if failures >= policy.budget ?? .max {
            switch policy.exhausted {
            case .endEngine(let code):
                let reason = self.state == .running ? "failed \(failures) times; its policy shuts down the engine" : nil
                self.report(.failed, id, reason: reason, error: message)
                return self.end(id, .budgetSpent(id, code: code, message), failure)
            case .park where self.state == .running:
                self.setHold(id, .failedTooOften)
                self.report(.failed, id, error: message)
                return self.report(.parked, id, reason: "failed \(failures) times", error: message)
            case .park: break
            }
        }
        // During a shutdown there is no next attempt.
        guard self.state == .running else { return self.report(.failed, id, error: message) }
        let delay = policy.delay(after: failure, count: failures, random: self.random.nextUnit())
        self.backOff(id, for: delay, isFixed: failure.retryAfter != nil)
        self.report(.failed, id, error: message, retryIn: delay)
    }

    /// Whether a ready worker has not run for long enough to be trusted. After failures, it must outlast the runs that
    /// have ended in them by a second.
    func isOnTrial(_ id: ManifoldID, now: Duration) -> Bool {
        let failures = self.nodes[id].failures
        let time: Duration = max(self.nodes[id].manifold?.trialTime ?? .zero, failures.inARow > 0 ? .seconds(1) : .zero)
        guard let since = self.nodes[id].readySince, !self.nodes[id].isJob, time > .zero else { return false }
        return now - since < time + failures.longestShortRun
    }

    /// Whether a worker has been ready for so long that earlier failures no longer count. See
    /// `RestartPolicy.healthyAfter`.
    func isHealthy(_ id: ManifoldID, readySince: Duration?, now: Duration) -> Bool {
        guard let readySince else { return false }
        return now - readySince >= max(self.nodes[id].policy.healthyAfter, self.nodes[id].failures.lastDelay * 2)
    }

    /// Called when a manifold has asked for its own restart. Returns the delay before this restart, or nil if it is
    /// immediate. A manifold that asks again and again at short intervals has to wait longer and longer.
    mutating func delayAfterBounce(_ id: ManifoldID) -> Duration? {
        let failures = self.nodes[id].failures
        let isQuick = failures.lastBounceAt.map { self.now - $0 < max(Self.shortInterval, failures.lastDelay * 2) }
        let count = isQuick == true ? failures.quickBounces + 1 : 1
        self.nodes[id].failures.quickBounces = count
        self.nodes[id].failures.lastBounceAt = self.now
        guard self.state == .running, count > Self.immediateBounces else { return nil }
        if count == Self.immediateBounces + 1 {
            self.report(.warning, id, reason: "has asked for \(count) restarts at short intervals, and now has to wait")
        }
        return self.nodes[id].policy.delay(failures: count - Self.immediateBounces, random: self.random.nextUnit())
    }

    mutating func backOff(_ id: ManifoldID, for delay: Duration, isFixed: Bool) {
        self.nodes[id].failures.lastDelay = delay
        self.setHold(id, .backingOff(until: self.now + delay, isFixed: isFixed))
    }

    /// Begins to shut down the engine because of an error.
    private mutating func end(_ id: ManifoldID, _ outcome: MachineOutcome, _ failure: MachineFailure) {
        self.fatalErrors.append(FatalError(outcome: outcome, cause: failure.cause))
        self.shutDown(.graceful, because: "\(self.nodes[id].name) has shut down the engine: \(failure.message)")
    }

    /// Treats a running start function or worker as failed, and stops it after the workers that use its output.
    mutating func failRunning(_ id: ManifoldID, _ failure: MachineFailure, _ reason: StopReason, isStuck: Bool = false)
    {
        guard case .running(let phase) = self.nodes[id].state else { return }
        let (wasReady, readySince) = (self.nodes[id].isReady, self.nodes[id].readySince)
        if wasReady { self.actions.append(.retract(id)) }
        if failure.kind == .failed { self.countInterruptedRound(of: id) }
        // Do not keep the phase `ready`, because the output of a failed worker must not be used, even while the worker
        // still runs.
        let failedPhase = phase == .starting ? phase : .started(waitingFor: nil)
        self.beginStop(id, in: failedPhase, reason, isStuck: isStuck)
        self.handleExit(id, failure, readySince: readySince)
        self.stopUsers(of: id)
        self.startDelayedDependents(id)
    }
}

// MARK: Delays

extension RestartPolicy {
    /// Returns the delay before the next attempt to start, after this many failures in a row.
    ///
    /// - Parameter random: A uniformly distributed random number in 0...1.
    func delay(failures: Int, random: Double) -> Duration {
        // Calculate with `Double`. If the value grows too large, it becomes infinite, while an integer would overflow.
        let (first, limit) = (self.firstDelay.inSeconds, self.maximumDelay.inSeconds)
        var seconds = first
        for _ in 1..<max(failures, 1) where seconds < limit { seconds *= self.factor }
        // Limit the range from which the random delay is chosen, instead of limiting the result. Otherwise, all long
        // delays would be exactly `maximumDelay`, without any jitter.
        let shortest = min(seconds, limit) * (1 - self.jitter)
        let longest = min(seconds * (1 + self.jitter), limit)
        seconds = shortest + (longest - shortest) * random
        return seconds < limit ? .seconds(max(seconds, 0)) : self.maximumDelay
    }

    /// Returns the delay after `failure`, which is the last of `count` failures in a row.
    func delay(after failure: MachineFailure, count: Int, random: Double) -> Duration {
        guard let requested = failure.retryAfter else { return self.delay(failures: count, random: random) }
        return self.delay(atLeast: max(requested, self.firstDelay), random: random)
    }

    /// Returns a random delay that is at least `shortest`. `jitter` determines how much longer it can be.
    func delay(atLeast shortest: Duration, random: Double) -> Duration {
        let shortest = min(max(shortest, .zero), .longestDelay)
        return shortest + shortest * (self.jitter * random)
    }
}

extension Duration {
    /// The longest delay that the engine uses, 100 years. Much longer delays could cause an overflow.
    static let longestDelay = Duration.seconds(3_155_760_000)
}
