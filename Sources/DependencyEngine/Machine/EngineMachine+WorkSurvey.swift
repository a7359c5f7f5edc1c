/// What the workers that need one leadership can do.
struct WorkSurvey {
    /// How far a manifold is from doing its work.
    enum Trouble: Comparable {
        /// It works or may start, or the engine does not know better.
        case none
        /// It has failed, and its next attempt is in progress. That attempt may succeed, however long it takes.
        case trying
        /// It cannot start before this time, which is `longestDelay` if the time is not known.
        case waiting(until: Duration)
        case parked
    }

    /// Nil unless the leadership holds its lease. An attempt in progress does not count if another one has failed since
    /// this time.
    fileprivate let deadline: Duration?
    /// The manifolds that have the leadership as an input of any kind, directly or indirectly.
    fileprivate let users: Set<ManifoldID>
    /// Whether one of them could install an input that is missing.
    fileprivate let mayInstall: Bool
    fileprivate var known: [ManifoldID: Trouble]
    /// The least trouble of any worker that counts.
    var trouble: Trouble = .none
    /// The manifolds whose trouble does not come from an input.
    var causes: [ManifoldID] = []
    /// Whether one of `causes` will look like a manifold that may start when the tenure has ended.
    var endsWithTenure: Bool = false

    /// The number of manifolds that were examined.
    var size: Int { self.users.count + self.known.count }

    fileprivate var isHeld: Bool { self.deadline != nil }
}

extension EngineMachine {
    /// Examines the workers that need a leadership, until it finds one without trouble.
    ///
    /// - Parameter deadline: when the patience of a leadership that holds its lease ends. Nil if it does not hold it.
    func surveyWork(of leadership: ManifoldID, heldUntil deadline: Duration?) -> WorkSurvey {
        let users: Set<ManifoldID> = Set(self.allUsers(of: [leadership]) { _ in true }.keys)
        let mayInstall: Bool = users.contains { self.nodes[$0].manifold?.needsEngine == true }
        var survey: WorkSurvey = .init(
            deadline: deadline,
            users: users,
            mayInstall: mayInstall,
            known: [leadership: .none]
        )
        let needing: [ManifoldID] = self.allUsers(of: [leadership]) {
            self.nodes[$0.manifold].inputs[$0.input].kind == .required
        }
        .keys.filter {
            $0 != leadership && self.futureManifold($0, without: []) != nil && !self.nodes[$0].isUnrequested
        }
        let workers: [ManifoldID] = needing.filter { [.worker, .periodic].contains(self.nodes[$0].manifold?.form) }
        var least: WorkSurvey.Trouble?
        // Values and jobs count only if no other worker needs the lease.
        for id in (workers.isEmpty ? needing : workers).sorted() where least != .some(.none) {
            let rounds: WorkSurvey.Trouble = self.troubleWithRounds(of: id, survey)
            self.record(rounds, of: id, in: &survey)
            let trouble: WorkSurvey.Trouble = max(rounds, self.troubleWithInputs(of: id, &survey))
            // A value or a job that has done its part must not hide the trouble of another one.
            if workers.isEmpty, trouble == .none, self.nodes[id].isReady || self.nodes[id].permit.causedStop {
                continue
            }
            least = min(least ?? trouble, trouble)
        }
        survey.trouble = least ?? .none
        return survey
    }

    /// Returns the worst trouble of a manifold and of the inputs that it waits for.
    private func troubleWithInputs(of id: ManifoldID, _ survey: inout WorkSurvey) -> WorkSurvey.Trouble {
        // This search has its own stack, because a chain of inputs can be too long for a recursion.
        var work: [ManifoldID] = [id]
        while let next = work.popLast() {
            guard survey.known[next] == nil else { continue }
            let isWaiting: Bool = !self.nodes[next].isRunning && !self.nodes[next].isBeingRemoved
            let inputs: [MachineNode.Input] = isWaiting ? self.nodes[next].inputs.filter(self.isMissing) : []
            let unknown: [ManifoldID] = inputs.map(\.provider).filter { survey.known[$0] == nil }
            guard unknown.isEmpty else {
                work += [next] + unknown
                continue
            }
            let own: WorkSurvey.Trouble = self.ownTrouble(of: next, survey)
            self.record(own, of: next, in: &survey)
            // Any one member of a required group is enough.
            let troubles: [WorkSurvey.Trouble] = Dictionary(grouping: inputs, by: \.group).compactMap { group, inputs in
                let each: [WorkSurvey.Trouble] = inputs.compactMap { survey.known[$0.provider] }
                return group == nil ? each.max() : each.min()
            }
            survey.known[next] = troubles.reduce(own, max)
        }
        return survey.known[id] ?? .none
    }

    private func record(_ trouble: WorkSurvey.Trouble, of id: ManifoldID, in survey: inout WorkSurvey) {
        guard trouble != .none else { return }
        survey.causes.append(id)
        if self.nodes[id].manifold?.tenures.isEmpty == false || self.mayWaitForPermit(id, survey) {
            survey.endsWithTenure = true
        }
    }

    private func ownTrouble(of id: ManifoldID, _ survey: WorkSurvey) -> WorkSurvey.Trouble {
        guard self.nodes[id].manifold != nil else { return survey.mayInstall ? .none : .waiting(until: .longestDelay) }
        let isLeaving: Bool = self.nodes[id].isBeingRemoved && !self.nodes[id].isRunning
        if isLeaving || !survey.isHeld && self.mayWaitForPermit(id, survey) { return .none }
        let hasFailed: Bool =
            self.attempt(id, now: self.now) > 1
            || !self.nodes[id].wasReady && self.nodes[id].failures.quickBounces > Self.immediateBounces
        switch self.nodes[id].hold {
        // A park with a special reason is a quarantine, or is older than the manifold's installation.
        case .parkedOnRequest where survey.isHeld && self.parkReasons[id] == nil: return .none
        case .parkedOnRequest, .parkedByVerdict, .failedTooOften: return .parked
        case .backingOff(let until, _) where hasFailed: return .waiting(until: until)
        case .backingOff, nil: break
        }
        if self.nodes[id].abandoned.delaysStart { return .waiting(until: .longestDelay) }
        if self.nodes[id].isOff { return survey.users.contains(id) ? .none : .waiting(until: .longestDelay) }
        guard hasFailed, !self.nodes[id].wasReady || self.isOnTrial(id, now: self.now) else { return .none }
        return self.troubleOfAttempt(of: id, survey)
    }

    /// Whether a manifold that runs without the lease may be down only because it has no lease.
    private func mayWaitForPermit(_ id: ManifoldID, _ survey: WorkSurvey) -> Bool {
        guard survey.users.contains(id), self.nodes[id].permit.tenures.isEmpty else { return false }
        if case .parkedByVerdict = self.nodes[id].hold { return true }
        return self.nodes[id].isRunning && self.nodes[id].inputs.contains(where: \.isAwaited)
    }

    private func troubleWithRounds(of id: ManifoldID, _ survey: WorkSurvey) -> WorkSurvey.Trouble {
        guard let schedule = self.schedule(of: id), schedule.failuresInARow > 0, self.nodes[id].hold == nil else {
            return .none
        }
        let isDelayed: Bool = schedule.roundBegan == nil && schedule.nextRound > self.now
        return isDelayed ? .waiting(until: schedule.nextRound) : self.troubleOfAttempt(of: id, survey)
    }

    /// The trouble of a manifold that has failed, and whose delay has passed.
    private func troubleOfAttempt(of id: ManifoldID, _ survey: WorkSurvey) -> WorkSurvey.Trouble {
        guard let deadline = survey.deadline else { return self.nodes[id].isRunning ? .trying : .none }
        return self.nodes[id].failures.lastAt >= deadline ? .waiting(until: self.now) : .trying
    }
}
