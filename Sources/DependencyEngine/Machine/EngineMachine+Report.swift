import HoldfastUtilities

extension EngineMachine {
    /// Updates `nameIndex.sorted`, the order of the manifolds in reports.
    mutating func sortNames() {
        if self.nameIndex.sorted.isEmpty { self.nameIndex.sorted = self.sortedByName() }
    }

    private func sortedByName() -> [ManifoldID] {
        self.ids.values.sorted { self.nodes[$0].name < self.nodes[$1].name }
    }

    package func makeReport(now: Duration) -> EngineReport {
        let order = self.nameIndex.sorted.isEmpty ? self.sortedByName() : self.nameIndex.sorted
        var reports: [ManifoldReport] = []
        reports.reserveCapacity(order.count)
        for id in order where self.isReported(id) { reports.append(self.makeReport(of: id, now: now)) }
        return EngineReport(state: self.state, manifolds: reports)
    }

    func isReported(_ id: ManifoldID) -> Bool {
        self.nodes[id].manifold != nil || self.nodes[id].isNeeded || self.nodes[id].abandoned.count > 0
    }

    func makeReport(of id: ManifoldID, now: Duration) -> ManifoldReport {
        // Copy only the reference to the declaration. Copying the declaration itself would make reports much slower.
        let manifold = self.nodes[id].manifold
        return ManifoldReport(
            name: self.nodes[id].name,
            state: self.manifoldState(id),
            reason: self.reason(id, now: now),
            inputs: self.reportedInputs(id).map { input in
                ManifoldReport.InputReport(
                    name: self.nodes[input.provider].name,
                    kind: input.kind,
                    available: self.isAvailable(input),
                    state: self.manifoldState(input.provider),
                    group: self.groupName(input)
                )
            },
            groups: manifold?.edges.contains { $0.isGroup } == true ? Self.names(manifold?.neededGroups) : nil,
            memberOf: Self.names(manifold?.groups),
            generation: self.nodes[id].generation,
            startCount: self.nodes[id].startCount,
            attempt: self.attempt(id, now: now),
            failureCount: self.nodes[id].failures.total,
            lastError: self.lastError(id, now: now),
            retryInMilliseconds: self.retryIn(id, now: now),
            readyForMilliseconds: self.nodes[id].isReady
                ? self.nodes[id].readySince.map { Int(max(now - $0, .zero).wholeMilliseconds) } : nil,
            abandoned: self.nodes[id].abandoned.count,
            declaredAt: manifold?.site,
            origin: manifold.map { $0.value.origin ?? "built in" },
            isStandby: self.nodes[id].isOff && self.nodes[id].abandoned.count == 0 ? true : nil,
            prefix: manifold?.value.prefix,
            degraded: self.degradation(of: id)
        )
    }

    private static func names(_ edges: [GroupEdge]?) -> [String]? {
        guard let edges, !edges.isEmpty else { return nil }
        return edges.map(\.group)
    }

    /// Returns the inputs in the order of the declaration. The inputs from groups follow at the end, ordered by the
    /// names of the group and the member.
    func reportedInputs(_ id: ManifoldID) -> [MachineNode.Input] {
        let inputs = self.nodes[id].inputs
        guard inputs.last?.group != nil else { return inputs }
        let members = inputs.filter { $0.group != nil }.sorted {
            (self.groupName($0) ?? "", self.nodes[$0.provider].name)
                < (self.groupName($1) ?? "", self.nodes[$1.provider].name)
        }
        return inputs.filter { $0.group == nil } + members
    }

    func groupName(_ input: MachineNode.Input) -> String? { input.group.map { self.groups[$0].name } }

    func isAvailable(_ input: MachineNode.Input) -> Bool {
        input.kind == .deferred ? self.nodes[input.provider].isPublished : self.isSatisfied(input)
    }

    package func manifoldState(_ id: ManifoldID) -> ManifoldState {
        guard self.nodes[id].manifold != nil else { return .unknown }
        return switch self.nodes[id].state {
        case .down(nil): .waiting
        case .down(.backingOff): .backingOff
        case .down: .parked
        case .running(.starting): .starting
        case .running(.started): .started
        case .running(.ready): .ready
        case .stopping: .stopping
        }
    }

    /// The number of failures in a row, plus 1. So this is 1 during the first attempt to start. It is also 1 when the
    /// manifold has been ready for some time (see `RestartPolicy.healthyAfter`).
    func attempt(_ id: ManifoldID, now: Duration) -> Int {
        let failures = self.nodes[id].failures.inARow
        if failures == 0 { return 1 }
        return self.isHealthy(id, readySince: self.nodes[id].readySince, now: now) ? 1 : failures + 1
    }

    /// The last error. Nil if there was none, or if it no longer counts, for example because the manifold has since
    /// been ready for some time (see `RestartPolicy.healthyAfter`).
    func lastError(_ id: ManifoldID, now: Duration) -> String? {
        guard let error = self.nodes[id].failures.lastError else { return nil }
        return self.isHealthy(id, readySince: self.nodes[id].readySince, now: now) ? nil : error
    }

    /// The time until the next attempt to start, in milliseconds. It is rounded up, so that the attempt is never later
    /// than reported.
    func retryIn(_ id: ManifoldID, now: Duration) -> Int? {
        self.nodes[id].retryAt.map { Int((max($0 - now, .zero) + .nanoseconds(999_999)).wholeMilliseconds) }
    }

    /// Explains why a manifold is not ready, and mentions its abandoned workers. Nil if there is nothing to report.
    func reason(_ id: ManifoldID, now: Duration) -> String? {
        let reason = self.survivor(of: id) ?? self.reasonForState(id, now: now)
        let count = self.nodes[id].abandoned.count
        guard count > 0 else { return reason }
        return "\(reason ?? "running"); "
            + (count == 1 ? "an abandoned worker still runs" : "\(count) abandoned workers still run")
    }

    private func reasonForState(_ id: ManifoldID, now: Duration) -> String? {
        guard self.nodes[id].manifold != nil else { return "not installed" }
        // Most manifolds are ready, so check this first to save time.
        if self.nodes[id].isReady {
            return self.degradation(of: id).map { self.failsProbe(id) ? $0 : "degraded: \($0)" }
                ?? (self.replacements.postponed.contains(id) ? "it gets its new declaration at its next restart" : nil)
        }
        if let what = self.nodes[id].offReason {
            return "is a standby and waits for \(what)" + self.earlierFailures(id)
        }
        let awaited = self.nodes[id].inputs.filter(\.isAwaited).map { self.nodes[$0.provider].name }
        if self.nodes[id].isRunning, !awaited.isEmpty {
            return "waits for " + awaited.abbreviated() + self.earlierFailures(id)
        }
        let failures = self.nodes[id].failures
        switch self.nodes[id].state {
        case .running(.ready): return nil
        case .running(.starting):
            return self.wording.startingText + self.earlierFailures(id)
        case .running(.started(let waitingFor)) where self.nodes[id].manifold?.isJob == true:
            if let waitingFor { return "waits for \(waitingFor)" + self.earlierFailures(id) }
            return "its work is not done yet" + self.earlierFailures(id)
        case .running(.started(let waitingFor)) where self.nodes[id].isStandby:
            return "is a standby and waits for \(waitingFor ?? "its turn")" + self.earlierFailures(id)
        case .running(.started(let waitingFor)):
            if case .probed = self.nodes[id].readiness {
                let answer = waitingFor.map { "its probe fails: \($0)" } ?? "its probe has not answered yet"
                return answer + self.earlierFailures(id)
            }
            let waits = waitingFor.map { "; waits for \($0)" } ?? ""
            return "has not reported that it is ready" + waits + self.earlierFailures(id)
        case .stopping(_, let stop):
            let ownReason = stop.reason == .bounceRequestedByWorker ? self.nodes[id].endReason : nil
            let reason = ownReason ?? self.text(of: stop.reason)
            return stop.progress == .waitingForDependents ? "\(reason); \(self.waitingForUsersText(id))" : reason
        case .down(.backingOff):
            return "attempt \(failures.inARow + 1) in \(self.retryIn(id, now: now) ?? 0) ms"
                + (failures.lastError.map { ", last error: \($0)" } ?? "")
        case .down(.parkedByVerdict(let reason)): return reason
        case .down(.failedTooOften):
            return "failed \(failures.inARow) times, last error: \(failures.lastError ?? "none")"
        case .down(.parkedOnRequest): return self.parkReason(id) ?? self.wording.parkedText
        case .down(nil): return self.waitingText(id)
        }
    }

    /// Mentions the earlier attempts, if the current one is not the first.
    private func earlierFailures(_ id: ManifoldID) -> String {
        let failures = self.nodes[id].failures
        guard failures.inARow > 0, let error = failures.lastError else { return "" }
        return "; attempt \(failures.inARow + 1), last error: \(error)"
    }

    private func waitingText(_ id: ManifoldID) -> String {
        guard self.state == .running else {
            return self.wording.text(of: self.state)
        }
        let missing = self.nodes[id].inputs.filter(self.isMissing)
        if !missing.isEmpty {
            return "waits for " + missing.map { self.nodes[$0.provider].name }.abbreviated()
        }
        if let abstention = self.degradation(of: id) { return abstention }
        if self.nodes[id].abandoned.delaysStart { return "waits for its previous \(self.wording.nouns.worker) to stop" }
        if self.nodes[id].userCount > 0 || self.nodes[id].loans.count > 0 { return self.waitingForUsersText(id) }
        if self.waitsForFirstStarts(id) { return "waits a few seconds for the start of the outermost workers" }
        if !self.hasRequiredInputs(id) {
            return "waits for the \(self.wording.nouns.worker)s of the old declarations to stop"
        }
        guard self.nodes[id].settling.waitsForMembers else { return "waits for its optional inputs to settle" }
        let members = self.nodes[id].inputs.filter { self.isAwaitedMember($0, of: id) }.map {
            self.nodes[$0.provider].name
        }
        return "waits a few seconds for the start of " + (members.isEmpty ? "group members" : members.abbreviated())
    }

    private func waitingForUsersText(_ id: ManifoldID) -> String {
        let users = self.receivers(of: id)
        let awaited = users.isEmpty ? self.stopping.orders.awaitedUsers(of: id).sorted() : users
        let lenders = awaited.isEmpty ? self.stopping.groups.awaitedLenders(of: id).union([id]) : [id]
        let count = lenders.reduce(0) { $0 + self.nodes[$1].loans.count }
        let borrowers = count == 0 ? [] : [count == 1 ? "a request" : "\(count) requests"]
        return "waits for " + (borrowers + awaited.map { self.nodes[$0].name }).abbreviated() + " to finish"
    }
}
