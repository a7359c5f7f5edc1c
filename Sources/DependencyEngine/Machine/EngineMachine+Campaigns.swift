import HoldfastUtilities

/// When the engine must next look at the work of its leaderships.
struct LeaderChecks: Sendable {
    struct Holder: Sendable {
        /// How long the leadership keeps its lease without work.
        let patience: Duration
        var idleSince: Duration?
    }

    var leaderships: Set<ManifoldID> = []
    /// The leaderships that are ready.
    var holders: [ManifoldID: Holder] = [:]
    var nextCheck: Duration?
    /// After a check of many manifolds, the next one must wait. So the checks use only a small part of the engine's
    /// time.
    var earliestCheck: Duration = .zero

    /// Asks for a check at this time, or as soon as possible after it.
    mutating func check(at time: Duration) {
        guard !self.leaderships.isEmpty, time < .longestDelay else { return }
        self.nextCheck = min(self.nextCheck ?? .longestDelay, max(time, self.earliestCheck))
    }
}

/// A leadership campaigns only while a worker that needs it may start. It steps down after one duration of its lease
/// without work, or at once if all those workers are parked.
extension EngineMachine {
    mutating func watchWork(of holder: ManifoldID, patience: Duration) {
        self.leaderChecks.holders[holder] = LeaderChecks.Holder(patience: patience)
        self.leaderChecks.check(at: self.now)
    }

    /// Records that a covered worker has done some work, which the checks could miss between two failures.
    mutating func noteWork(of id: ManifoldID) {
        for holder in self.nodes[id].permit.tenures.compactMap({ self.tenures[$0]?.holder }) {
            self.leaderChecks.holders[holder]?.idleSince = nil
        }
    }

    mutating func checkLeaders() {
        self.leaderChecks.nextCheck = nil
        guard self.state == .running else { return }
        var visited: Int = 0
        for id in self.leaderChecks.leaderships.sorted() {
            let holder: LeaderChecks.Holder? = self.leaderChecks.holders[id]
            let deadline: Duration? = holder.map { ($0.idleSince ?? self.now) + $0.patience }
            let survey: WorkSurvey = self.surveyWork(of: id, heldUntil: deadline)
            visited += survey.size
            if let holder {
                self.keepOrStepDown(id, holder, survey)
            } else if !self.nodes[id].hasInstance {
                self.startIfPossible(id)
            } else if survey.trouble != .none, !self.nodes[id].hasHeldPermit {
                self.requestStop(id, .withoutWork)
            }
        }
        self.leaderChecks.earliestCheck = self.now + .microseconds(50) * max(visited - 100, 0)
        if let next = self.leaderChecks.nextCheck.take() { self.leaderChecks.check(at: next) }
    }

    private mutating func keepOrStepDown(_ id: ManifoldID, _ holder: LeaderChecks.Holder, _ survey: WorkSurvey) {
        let idleSince: Duration = holder.idleSince ?? self.now
        switch survey.trouble {
        case .none: self.leaderChecks.holders[id]?.idleSince = nil
        case .waiting(let until) where idleSince + holder.patience <= self.now:
            let end: Duration = until < .longestDelay ? until : self.now + holder.patience
            self.stepDown(id, "no worker that needs it has worked for \(holder.patience)", survey, until: end)
        case .parked: self.stepDown(id, "no worker that needs it can start", survey, until: self.now + holder.patience)
        case .trying, .waiting:
            self.leaderChecks.holders[id]?.idleSince = idleSince
            self.leaderChecks.check(at: self.now + max(holder.patience / 20, .milliseconds(1)))
        }
    }

    /// - Parameter end: when to campaign again if the trouble of the workers cannot be seen after the tenure.
    private mutating func stepDown(_ id: ManifoldID, _ reason: String, _ survey: WorkSurvey, until end: Duration) {
        self.nodes[id].permit.hasSteppedDown = true
        self.workerRequestsBounce(id, "steps down, because \(reason)")
        if survey.endsWithTenure, end > self.now { self.setHold(id, .backingOff(until: end, isFixed: true)) }
    }

    /// Returns the survey of a leadership that could start, but must not campaign. Nil for any other manifold.
    func abstention(of id: ManifoldID) -> WorkSurvey? {
        guard self.nodes[id].isLeadership, self.state == .running, self.nodes[id].mayStart, self.hasRequiredInputs(id)
        else { return nil }
        let survey: WorkSurvey = self.surveyWork(of: id, heldUntil: nil)
        return survey.trouble == .none ? nil : survey
    }

    /// Called when a leadership could start. Returns whether it may, and reports each change of the answer.
    mutating func decideCampaign(of id: ManifoldID) -> Bool {
        guard let survey = self.abstention(of: id) else {
            if exchange(&self.nodes[id].permit.isAbstaining, with: false) { self.report(.recovered, id) }
            return true
        }
        if case .waiting(let until) = survey.trouble, until > self.now { self.leaderChecks.check(at: until) }
        self.actions.append(.obstacle(id))
        guard !exchange(&self.nodes[id].permit.isAbstaining, with: true) else { return false }
        self.report(.degraded, id, reason: self.text(ofAbstention: survey))
        self.startDelayedDependents(id)
        return false
    }

    func text(ofAbstention survey: WorkSurvey) -> String {
        let text: String = "does not campaign, because no worker that needs it can start"
        guard let cause = survey.causes.first else { return text }
        let error: String? = self.nodes[cause].hold == .parkedOnRequest ? nil : self.nodes[cause].failures.lastError
        return "\(text); \(self.nodes[cause].name): \(error ?? self.reason(cause, now: self.now) ?? "")".cut(to: 256)
    }
}
