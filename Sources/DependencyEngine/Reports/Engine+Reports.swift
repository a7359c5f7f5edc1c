import HoldfastUtilities
import Logging

extension Engine {
    /// Whether the engine runs or shuts down.
    public var state: EngineState { get async { await self.runner.machine.state } }

    /// Returns the state of all manifolds.
    public func report() async -> EngineReport { await self.runner.report() }

    /// Explains why a manifold is in its current state. If some of its inputs are not available, the result also
    /// explains each of them, down to the root causes.
    ///
    /// `name` can also be a prefix, or a manifold that is not installed, for example one that another manifold needs.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if the name is neither installed nor needed.
    public func why(_ name: String) async throws -> Explanation {
        try await self.runner.why(name, for: self.owner)
    }

    /// The errors that have ended the engine. `run` throws the first one. The others follow in the order in which they
    /// occurred.
    ///
    /// Read this after `run` has ended. Before that, more errors can occur.
    public var fatalErrors: [EngineError] { get async { await self.runner.fatalErrors } }

    /// Returns the state of all manifolds, with the details that each running `ReportingWorker` reports about itself.
    ///
    /// All workers are asked at the same time. If a worker does not answer within `time`,
    /// `ManifoldReport.detailsMissing` says so. Later calls do not ask this worker again until it has answered.
    public func detailedReport(within time: Duration) async -> EngineReport {
        await self.runner.detailedReport(within: time)
    }
}

extension EngineRunner {
    func report() -> EngineReport {
        self.machine.sortNames()
        return self.machine.makeReport(now: self.clock.elapsed)
    }

    /// The workers that start only on request, and are not meant to run now.
    package var unrequestedWorkers: Set<String> {
        Set(
            self.machine.nodes.filter {
                $0.manifold?.startsOnRequest == true && ($0.hold == .parkedOnRequest || $0.needsRequestForEachRun)
            }.map(\.name)
        )
    }

    /// The workers that were parked on request or by a quarantine, and the leaderships whose workers are all parked.
    package var parkedWorkers: Set<String> {
        let ids: [ManifoldID] = self.machine.nodes.indices.filter {
            self.machine.nodes[$0].hold == .parkedOnRequest || self.machine.abstention(of: $0)?.trouble == .parked
        }
        return Set(ids.map { self.machine.nodes[$0].name })
    }

    /// The leaderships that wait until one of their workers may start, and the workers that stop with them.
    package var delayedLeaderWork: Set<String> {
        let nodes: [MachineNode] = self.machine.nodes
        let leaderships: [ManifoldID] = self.machine.leaderChecks.leaderships.filter { id in
            if let survey = self.machine.abstention(of: id) { return survey.trouble != .parked }
            if case .stopping(_, let stop) = nodes[id].state, stop.reason == .withoutWork { return true }
            return nodes[id].permit.hasSteppedDown && (nodes[id].isStopping || nodes[id].retryAt != nil)
        }
        guard !leaderships.isEmpty else { return [] }
        return Set(leaderships.map { nodes[$0].name } + nodes.filter(\.endsWithPermit).map(\.name))
    }

    /// The workers that were asked to stop, and have not ended yet.
    package var endingWorkers: [String] { self.machine.nodes.filter(\.isStopRequested).map(\.name).sorted() }

    /// The workers that keep a lease because covered work does not end, each with a description of that work.
    package var survivors: [(worker: String, problem: String)] {
        self.machine.stopping.endingWork.keys.compactMap { id in
            self.machine.survivor(of: id).map { (self.machine.nodes[id].name, $0) }
        }
        .sorted { $0 < $1 }
    }

    /// The first worker that waits for a lease for another reason than that it is held, such as an outage.
    package var blockedStandby: String? {
        self.machine.nodes.lazy.filter { $0.isStandby && !$0.isOff && $0.isRunning }.map(\.name).min()
    }

    /// The leaderships that wait for their store, end a tenure or have no work, and the workers that stop with them.
    /// Empty unless the engine has other work: a ready worker that needs no lease, and that no other worker has as an
    /// input.
    package var interruptedLeaderWork: (leaderships: Set<String>, stopping: Set<String>) {
        let nodes = self.machine.nodes
        let leaderships = nodes.filter { node in
            guard node.isLeadership, !node.isReady, !node.isOff else { return false }
            if node.permit.isAbstaining, node.mayStart { return true }
            return node.hasInstance
                ? node.isRunning || node.endsWithPermit : node.retryAt != nil && node.failures.inARow == 0
        }
        guard !leaderships.isEmpty else { return ([], []) }
        let hasOtherWork = nodes.contains { node in
            node.isReady && !node.isJob && !node.isNeeded && node.permit.tenures.isEmpty
                && node.manifold?.form != .permit
                && node.manifold?.isOutermost == false
        }
        guard hasOtherWork else { return ([], []) }
        return (Set(leaderships.map(\.name)), Set(nodes.filter(\.endsWithPermit).map(\.name)))
    }

    /// Returns nil if no manifold of this name is installed.
    package func summary(of name: String) -> WorkerSummary? {
        self.machine.ids[name].flatMap { self.machine.nodes[$0].manifold == nil ? nil : self.machine.summary($0) }
    }

    /// The workers that are starting, running or stopping, ordered by name.
    package var runningWorkers: [WorkerSummary] {
        self.machine.ids.values.map(self.machine.summary).filter(\.hasInstance).sorted { $0.name < $1.name }
    }

    /// Returns the report of one manifold with the values that the commands of an agent need, or nil if reports omit
    /// it.
    package func report(of name: String) -> ManifoldReport? {
        guard let id = self.machine.ids[name], self.machine.isReported(id) else { return nil }
        let now = self.clock.elapsed
        var report = self.machine.makeReport(of: id, now: now)
        (report.label, report.stopError) = (self.machine.label(id), self.machine.nodes[id].stopError)
        report.details = self.machine.roundDetails(of: id, now: now)
        report.unchangedForMilliseconds = self.machine.history[id].lastTransition.map {
            Int(max(now - $0, .zero).wholeMilliseconds)
        }
        return report
    }

    /// Whether commands and health checks may rely on a worker: it is ready, has run for long enough, and does not fail
    /// its probe.
    package func isSteady(_ name: String) -> Bool {
        self.machine.ids[name].map {
            self.machine.nodes[$0].isReady && !self.machine.isOnTrial($0, now: self.clock.elapsed)
                && !self.machine.failsProbe($0)
        } ?? false
    }

    /// Why a worker that the latest change of the graph has removed did not stop cleanly.
    package func failedRemoval(of name: String) -> String? { self.machine.replacements.failedRemovals[name] }

    /// Returns `names` and the manifolds that need them, directly or indirectly, ordered by name.
    package func withDependents(_ names: [String]) -> [String] {
        let users = self.machine.allUsers(of: names.compactMap { self.machine.ids[$0] }) { _ in true }
        return Set(users.keys.map { self.machine.nodes[$0].name } + names).sorted()
    }

    package func why(_ name: String) throws(EngineError) -> Explanation { try self.why(name, for: .creator) }

    package var state: EngineState { self.machine.state }

    fileprivate func why(_ given: String, for caller: Caller) throws(EngineError) -> Explanation {
        let name = self.machine.fullName(of: given, for: caller)
        if self.machine.isPrefix(name) { return self.machine.explain(prefix: name, now: self.clock.elapsed) }
        guard let id = self.machine.ids[name] else { throw .unknownManifold(name) }
        return self.machine.explain(id, now: self.clock.elapsed)
    }

    /// Returns the text of an explanation for operators.
    package func text(of explanation: Explanation) -> String {
        explanation.text {
            self.wording.line(for: $0, label: self.label(of: $0.name) ?? self.wording.name(of: $0.state))
        }
    }

    /// Returns the text of an explanation with only names and states, for readers who must not see errors.
    package func states(in explanation: Explanation) -> String {
        explanation.text { self.state(of: $0.name, otherwise: $0.state) }
    }

    /// Returns a worker's name and its state, without the reason.
    ///
    /// - Parameter state: the state to show if no worker has this name, for example because it is a prefix.
    package func state(of name: String, otherwise state: ManifoldState = .unknown) -> String {
        let id: ManifoldID? = self.machine.ids[name]
        let isDegraded = id.flatMap(self.machine.degradation) != nil && id.map(self.machine.failsProbe) != true
        return "\(name): \(isDegraded ? "degraded" : self.label(of: name) ?? self.wording.name(of: state))"
    }

    private func label(of name: String) -> String? { self.machine.ids[name].map(self.machine.label) }

    /// Adds the state that the command `status` shows to each cause.
    package func labelled(_ explanation: Explanation) -> Explanation {
        var labelled = explanation
        labelled.label = self.label(of: explanation.name)
        labelled.because = explanation.because.map(self.labelled)
        return labelled
    }

    /// Returns a report with the state that the command `status` shows for each worker.
    package func labelledReport() -> EngineReport { self.reportAndHandles(of: nil).0 }

    /// Describes the manifold that keeps `name` from being ready: the last one in the chain of required inputs that are
    /// not ready, or `name` itself. The chain ends at a manifold that is parked.
    func rootCause(of name: String) -> (name: String, text: String) {
        guard var id = self.machine.ids[name] else { return (name, "\(name) (unknown: not installed)") }
        // Stop at a manifold that is being removed, because its inputs are outdated and can form a cycle with the
        // inputs of new manifolds.
        var seen: Set<ManifoldID> = []
        while seen.insert(id).inserted, !self.machine.nodes[id].isBeingRemoved,
            self.machine.manifoldState(id) != .parked
        {
            let missing = self.machine.nodes[id].inputs.first {
                ($0.kind.isRequiredAtStart || $0.isAwaited) && !self.machine.nodes[$0.provider].isReady
            }
            guard let missing else { break }
            id = missing.provider
        }
        let (cause, state) = (self.machine.nodes[id].name, self.machine.manifoldState(id))
        let reason = self.machine.reason(id, now: self.clock.elapsed) ?? "running"
        return (cause, "\(cause) (\(state.rawValue): \(reason))")
    }

    var fatalErrors: [EngineError] {
        self.machine.fatalErrors.compactMap { error in
            switch error.outcome {
            case .completed: nil
            case .fatal(let id, let message):
                .fatal(manifold: self.machine.nodes[id].name, error.cause ?? TextError(description: message))
            case .budgetSpent(let id, let code, let message):
                .budgetSpent(manifold: self.machine.nodes[id].name, code: code, lastError: message)
            }
        }
    }

    /// - Parameter names: the manifolds to report on, or nil for all.
    package nonisolated func detailedReport(of names: [String]? = nil, within time: Duration) async -> EngineReport {
        let deadline = self.clock.elapsed + time
        var (report, handles) = await self.reportAndHandles(of: names)
        let (answers, continuation) = AsyncStream.makeStream(of: (name: String, details: [String: String]).self)
        var missing: [String: String] = [:]
        var tasks: [Task<Void, any Error>] = []
        for (name, handle) in handles {
            switch handle.askForReport({ continuation.yield((name, $0.mapValues(KnownSecrets.hide))) }) {
            case .unsupported: continue
            case .busy: missing[name] = "has not answered an earlier request yet"
            case .asked(let task):
                missing[name] = "did not answer within \(time)"
                tasks.append(task)
            }
        }
        var details: [String: [String: String]] = [:]
        if !tasks.isEmpty {
            let limit = self.clock.call(at: deadline) { continuation.finish() }
            defer { limit.cancel() }
            // Do not use a task group for these tasks, because it would also wait for workers that never answer.
            for await answer in answers {
                details[answer.name] = Self.limited(answer.details)
                if details.count == tasks.count { break }
            }
            for task in tasks { task.cancel() }
        }
        for index in report.manifolds.indices {
            let name = report.manifolds[index].name
            if let own = details[name] {
                report.manifolds[index].details = own
            } else {
                report.manifolds[index].detailsMissing = missing[name]
            }
        }
        return report
    }

    private func reportAndHandles(of names: [String]?) -> (EngineReport, [(String, WorkerHandle)]) {
        if names == nil { self.machine.sortNames() }
        let ids = names?.compactMap { self.machine.ids[$0] } ?? self.machine.nameIndex.sorted
        let reports = ids.compactMap { self.report(of: self.machine.nodes[$0].name) }
        let handles = ids.compactMap { self.slots[$0].handle }.map { ($0.log.manifold, $0) }
        return (EngineReport(state: self.machine.state, manifolds: reports), handles)
    }

    private static func limited(_ details: [String: String]) -> [String: String] {
        var limited: [String: String] = [:]
        for (name, value) in details.sorted(by: { $0.key < $1.key }).prefix(32) {
            limited[name.cut(to: 64)] = value.cut(to: 256)
        }
        return limited
    }
}

extension WorkerHandle {
    fileprivate enum ReportRequest {
        /// The worker does not run, or is not a `ReportingWorker`.
        case unsupported
        /// The worker has not answered an earlier request.
        case busy
        case asked(Task<Void, any Error>)
    }

    /// Asks the worker for its report in a new task, which passes the result to `answer`.
    fileprivate func askForReport(_ answer: @escaping @Sendable ([String: String]) -> Void) -> ReportRequest {
        guard let report = self.started?.report else { return .unsupported }
        if self.tasks.state.withLock({ exchange(&$0.isReporting, with: true) }) { return .busy }
        let task = self.startActivity(on: self, inheritsContext: false) {
            let details = await report()
            self.tasks.state.withLock { ($0.isReporting, $0.reportTask) = (false, nil) }
            answer(details)
        }
        guard let task else { return .unsupported }
        let hasEnded = self.tasks.state.withLock { state in
            if state.isReporting { state.reportTask = task }
            return state.stage == .ended
        }
        if hasEnded { self.cancelLater(task) }
        return .asked(task)
    }
}
