import HoldfastUtilities

/// What the engine knows about the work of its leaderships.
struct LeaderChecks: Sendable {
    struct Leader: Sendable {
        /// How long all work may fail until the leader steps down.
        let patience: Duration
        var failingSince: Duration?
    }

    /// Why a leadership does not campaign.
    struct Abstention: Sendable {
        /// The manifolds that their restart policies have parked.
        let parked: Set<ManifoldID>
        /// All manifolds that need the lease.
        let users: Set<ManifoldID>
    }

    /// The leaderships that are ready.
    var leaders: [ManifoldID: Leader] = [:]
    var abstentions: [ManifoldID: Abstention] = [:]
    var nextCheck: Duration?
    /// After a check of many manifolds, the next one must wait. So the checks use only a small part of the engine's
    /// time.
    var earliestCheck = Duration.zero

    /// Asks for a check as soon as possible.
    mutating func noteChange(now: Duration) {
        guard !self.leaders.isEmpty || !self.abstentions.isEmpty else { return }
        self.nextCheck = min(self.nextCheck ?? .longestDelay, max(now, self.earliestCheck))
    }
}

/// Makes a leader step down if none of the workers that need its lease does its work.
extension EngineMachine {
    /// How far a manifold is from doing its work.
    private enum Trouble: Comparable {
        /// It works, or the engine does not know better, or an operator has parked it.
        case none
        /// It has failed, and its next attempt is in progress. That attempt may succeed, however long it takes.
        case trying
        case failing
        /// Its restart policy has parked it.
        case parked
    }

    /// The trouble of the workers that need one lease.
    private struct Survey {
        /// The least trouble of any worker that counts. Nil if none counts.
        var least: Trouble?
        var parked: Set<ManifoldID> = []
        var known: [ManifoldID: Trouble] = [:]
    }

    mutating func watchWork(of holder: ManifoldID, patience: Duration) {
        self.leaderChecks.leaders[holder] = LeaderChecks.Leader(patience: patience)
        self.leaderChecks.noteChange(now: self.now)
    }

    /// Records that a covered worker has done some work, which the checks could miss between two failures.
    mutating func noteWork(of id: ManifoldID) {
        for holder in self.nodes[id].tenures.compactMap({ self.tenures[$0]?.holder }) {
            self.leaderChecks.leaders[holder]?.failingSince = nil
        }
    }

    mutating func checkLeaders() {
        self.leaderChecks.nextCheck = nil
        guard self.state == .running else { return }
        var (visited, next) = (0, Duration.longestDelay)
        for holder in self.leaderChecks.abstentions.keys.sorted() { visited += self.checkAbstention(of: holder) }
        for holder in self.leaderChecks.leaders.keys.sorted() {
            visited += self.checkLeader(holder)
            guard let leader = self.leaderChecks.leaders[holder], leader.failingSince != nil else { continue }
            next = min(next, self.now + max(leader.patience / 20, .milliseconds(1)))
        }
        self.leaderChecks.earliestCheck = self.now + .microseconds(50) * max(visited - 100, 0)
        next = min(next, self.leaderChecks.nextCheck ?? next)
        self.leaderChecks.nextCheck = next == .longestDelay ? nil : max(next, self.leaderChecks.earliestCheck)
    }

    /// Returns the number of manifolds that it has examined.
    private mutating func checkLeader(_ holder: ManifoldID) -> Int {
        guard let leader = self.leaderChecks.leaders[holder] else { return 0 }
        let deadline = (leader.failingSince ?? self.now) + leader.patience
        let survey = self.survey(holder, deadline: deadline)
        switch survey.least ?? .none {
        case .none: self.leaderChecks.leaders[holder]?.failingSince = nil
        case .failing where deadline <= self.now:
            self.stepDown(
                holder,
                "steps down, because all workers that need it have been failing for \(leader.patience)"
            )
        case .trying, .failing: self.leaderChecks.leaders[holder]?.failingSince = leader.failingSince ?? self.now
        case .parked:
            let names = survey.parked.map { self.nodes[$0].name }.sorted().abbreviated()
            let reason = "does not campaign while these workers are parked after their failures: \(names)"
            self.stepDown(holder, "steps down, because no worker that needs it can start")
            // Parks end with the tenure that has installed their workers, so the next tenure would begin at once.
            guard survey.parked.allSatisfy({ self.nodes[$0].manifold?.tenures.isEmpty == true }) else {
                self.backOff(holder, for: leader.patience, isFixed: true)
                break
            }
            self.setHold(holder, .parkedByVerdict(reason))
            self.report(.parked, holder, reason: reason)
            self.leaderChecks.abstentions[holder] = .init(parked: survey.parked, users: self.requiredUsers(of: holder))
        }
        return survey.known.count + 1
    }

    private mutating func stepDown(_ holder: ManifoldID, _ reason: String) {
        self.nodes[holder].hasSteppedDown = true
        self.workerRequestsBounce(holder, reason)
    }

    /// Lets a leadership campaign again if it may have work. Returns the number of manifolds that it has examined.
    private mutating func checkAbstention(of holder: ManifoldID) -> Int {
        guard let abstention = self.leaderChecks.abstentions[holder], case .parkedByVerdict = self.nodes[holder].hold
        else {
            self.leaderChecks.abstentions[holder] = nil
            return 0
        }
        let isParked = abstention.parked.allSatisfy { self.nodes[$0].hold == .failedTooOften }
        if !isParked || !self.requiredUsers(of: holder).isSubset(of: abstention.users) {
            self.leaderChecks.abstentions[holder] = nil
            self.resume(holder)
        }
        return abstention.users.count
    }

    private func requiredUsers(of holder: ManifoldID) -> Set<ManifoldID> {
        Set(self.allUsers(of: [holder], isFollowed: self.requiresProvider).keys)
    }

    private func requiresProvider(_ dependent: MachineNode.Dependent) -> Bool {
        self.nodes[dependent.manifold].inputs[dependent.input].kind == .required
    }

    /// Examines the workers that need a lease, until it finds one that works.
    ///
    /// - Parameter deadline: An attempt in progress counts as failing if another one has failed since this time.
    private func survey(_ holder: ManifoldID, deadline: Duration) -> Survey {
        var (survey, seen, work) = (Survey(), Set([holder]), [holder])
        while let provider = work.popLast() {
            for dependent in self.nodes[provider].dependents where self.requiresProvider(dependent) {
                let id = dependent.manifold
                guard seen.insert(id).inserted else { continue }
                work.append(id)
                if self.nodes[id].isFinishedJob || self.nodes[id].isBeingRemoved || self.isWaitingForRequest(id) {
                    survey.known[id] = Trouble.none
                    continue
                }
                let trouble = self.troubleWithInputs(of: id, deadline: deadline, &survey)
                survey.least = min(survey.least ?? trouble, trouble)
                if trouble == .none { return survey }
            }
        }
        return survey
    }

    /// Returns the trouble of a manifold, or the worst one among the inputs that it waits for.
    private func troubleWithInputs(of id: ManifoldID, deadline: Duration, _ survey: inout Survey) -> Trouble {
        var (worst, seen, work) = (Trouble.none, Set([id]), [id])
        while let next = work.popLast() {
            if let known = survey.known[next] {
                worst = max(worst, known)
            } else if case .down(nil) = self.nodes[next].state, !self.hasRequiredInputs(next) {
                work += self.nodes[next].inputs.filter(self.isMissing).map(\.provider).filter {
                    seen.insert($0).inserted
                }
            } else {
                let own = self.trouble(of: next, deadline: deadline)
                if own == .parked { survey.parked.insert(next) }
                worst = max(worst, own)
            }
        }
        survey.known[id] = worst
        return worst
    }

    private func trouble(of id: ManifoldID, deadline: Duration) -> Trouble {
        let failures = self.nodes[id].failures
        let attempt: Trouble = failures.lastAt >= deadline ? .failing : .trying
        switch self.nodes[id].hold {
        case .failedTooOften: return .parked
        case .parkedOnRequest: return .none
        case .parkedByVerdict: return failures.lastError == nil ? .none : .failing
        case .backingOff: return failures.inARow > 0 ? .failing : .none
        case nil: break
        }
        if let schedule = self.schedule(of: id), schedule.failuresInARow > 0 {
            return self.nodes[id].isReady && schedule.roundBegan == nil ? .failing : attempt
        }
        guard self.attempt(id, now: self.now) > 1, !self.nodes[id].isOff else { return .none }
        return !self.nodes[id].wasReady || self.isOnTrial(id, now: self.now) ? attempt : .none
    }
}
