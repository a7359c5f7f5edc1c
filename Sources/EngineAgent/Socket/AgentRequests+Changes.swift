import DependencyEngine
import HoldfastUtilities
import HoldfastWire

/// Carries out the commands that start or stop workers, and waits for their outcomes.
extension AgentRequests {
    var runner: EngineRunner { self.control.engine.runner }

    /// Restarts, stops or starts all these workers, or none if one name is wrong.
    func change(_ names: [String], with method: EngineMethod, waits: Bool, notify: @escaping Notify) async throws
        -> ChangeOutcome
    {
        let request = try OperatorRequest(method)
        let workers = try await self.runner.workers(for: request, names: names)
        // A restart starts a stopped worker, which fails below a stopped prefix.
        if request == .bounce, self.control.bounceStartsParkedWorker {
            _ = try await self.runner.workers(for: .resume, names: names)
        }
        for warning in try await self.control.checkVariables(for: request, names: names) {
            notify("warning: \(warning)")
        }
        if request != .park {
            for file in self.control.plugins?.editedFiles ?? [] {
                notify("warning: \(file) has changes that do not apply yet: run 'reload'")
            }
        }
        let before = await self.runner.reports(of: self.runner.withDependents(workers))
        var (atOnce, withCopies) = ([String](), [String]())
        for name in names {
            if request == .bounce, await self.runner.hasRunningCopy(name) {
                withCopies.append(name)
            } else {
                atOnce.append(name)
            }
        }
        var isSaved: Bool = try await self.applyWithCopies(method, to: atOnce)
        var rolling: [String: [String]] = [:]
        for name in withCopies {
            // If the restart of an input has just stopped the copies, they start together.
            guard await self.runner.hasRunningCopy(name) else {
                isSaved = try await self.applyWithCopies(method, to: [name]) && isSaved
                continue
            }
            let copies: [String] = await self.runner.copiesToChange(of: name).map(\.name)
            rolling[name] = copies
        }
        if request == .park, self.control.faults == nil {
            let agent: String = self.control.wording.nouns.engine
            notify("this lasts until the \(agent) restarts, because it was started without --state DIRECTORY")
        }
        let wereParked: Set<String> = Set(before.filter { $0.state == .parked }.map(\.name))
        let roll: Task<ChangeOutcome, any Error> = self.roll(rolling, wereParked: wereParked) {
            if waits { notify($0) }
        }
        guard waits, isSaved else {
            let jobs: [String] = await self.runner.manualJobs(among: workers)
            let known: Int = await self.runner.outcomes(of: jobs, mustStop: false, wording: self.control.wording).count
            let ending: Task<ChangeOutcome, any Error> = Task(executorPreference: Engine.threads) {
                try await self.withdrawing(jobs) {
                    try await self.outcome(of: jobs, since: [], mustStop: request == .park) { _ in }
                }
            }
            guard isSaved else { throw EngineControl.Failure.notSaved }
            // Report what is already known, such as that this host is a standby.
            return request != .park && known == jobs.count
                ? try await ending.value : ChangeOutcome(succeeded: true, text: "")
        }
        return try await self.withdrawing(workers) {
            let rolled = try await roll.value
            guard rolled.succeeded else { return rolled }
            let restarted =
                request == .bounce ? await self.runner.stopped(among: before.filter { $0.state == .ready }) : []
            let dependents = Set(restarted.map(\.name)).subtracting(workers).sorted()
            return try await self.outcome(
                of: workers + dependents,
                since: before,
                mustStop: request == .park,
                notify: notify
            )
        }
    }

    /// Waits for an outcome, and then withdraws the requests for jobs that have not begun, also after an interruption.
    /// Otherwise, such a job would run at some later takeover or repair.
    private func withdrawing(_ workers: [String], after wait: () async throws -> ChangeOutcome) async throws
        -> ChangeOutcome
    {
        var outcome: ChangeOutcome
        do { outcome = try await wait() } catch {
            await self.runner.withdrawRequests(for: workers)
            throw error
        }
        let jobs: [String] = await self.runner.withdrawRequests(for: workers)
        guard !jobs.isEmpty else { return outcome }
        // A job that waits counts as a success only if another host has its lease.
        (outcome.standby, outcome.succeeded) = (outcome.succeeded ? true : nil, false)
        outcome.text += "\n\(jobs.abbreviated()) will not run on this host until you ask again"
        return outcome
    }

    /// Applies a request to all these workers in one step. Returns false if it applies, but could not be saved.
    private func applyWithCopies(_ method: EngineMethod, to names: [String]) async throws -> Bool {
        let isSaved: Bool = try await self.apply(method, to: names)
        guard method != .park else { return isSaved }
        // Resuming a prefix leaves the copies that were parked one by one, or that are manual.
        var parked: [String] = []
        for name in names {
            parked += await self.runner.copiesToChange(of: name).filter { $0.state == .parked }.map(\.name)
        }
        return try await self.apply(.resume, to: parked) && isSaved
    }

    func reload(waits: Bool, notify: @escaping Notify) async throws -> ChangeOutcome {
        let before = Dictionary(
            uniqueKeysWithValues: await self.control.engine.report().manifolds.map { ($0.name, $0) }
        )
        let result: ReloadResult
        do { result = try await self.reload() } catch {
            throw ConfigurationError(KnownSecrets.hide(in: "nothing has changed: \(error.readableText)"))
        }
        for warning in result.warnings + (self.control.plugins?.current.warnings ?? []) {
            notify("warning: \(warning)")
        }
        let failures: [String] = result.failures + (self.control.plugins?.unappliedChanges ?? [])
        // Other workers can change their state while the copies are replaced, so select the affected ones now.
        let related: Set<String> = Set(
            await self.runner.changed(since: before) + self.runner.withDependents(result.postponed)
        )
        async let _: Void? = waits ? try? self.reporter.keepExtendingTimeout() : nil
        let roll: Task<ChangeOutcome, any Error> = await self.rollOutdatedCopies { if waits { notify($0) } }
        var outcome: ChangeOutcome = waits ? try await roll.value : ChangeOutcome(succeeded: true, text: "")
        if waits, outcome.succeeded {
            let affected = await self.runner.changed(since: before).filter(related.contains)
            let watched = await self.runner.withDependents(affected).compactMap { before[$0] }
            outcome = try await self.outcome(of: affected, since: watched, mustStop: false, notify: notify)
        }
        let lines: [String] = ([result.summary, outcome.text] + failures).filter { !$0.isEmpty }
        return ChangeOutcome(
            succeeded: outcome.succeeded && failures.isEmpty,
            text: KnownSecrets.hide(in: lines.joined(separator: "\n"))
        )
    }

    /// Waits until it is known for each of these workers whether the change has succeeded.
    ///
    /// - Parameter before: the workers that the change can stop, as they were before it.
    func outcome(of workers: [String], since before: [ManifoldReport], mustStop: Bool, notify: Notify)
        async throws -> ChangeOutcome
    {
        var (outcomes, stopped) = ([String: ChangeOutcome](), [String: ManifoldReport]())
        var pauses = ExponentialBackoff(first: .milliseconds(1), longest: .milliseconds(50))
        var noticeTime: Uptime? = .sinceBoot() + Self.patience
        while true {
            let open = workers.filter { outcomes[$0] == nil }
            outcomes.merge(await self.runner.outcomes(of: open, mustStop: mustStop, wording: self.control.wording)) {
                $1
            }
            for worker in await self.runner.stopped(among: before.filter { stopped[$0.name] == nil })
            where worker.state != .stopping { stopped[worker.name] = worker }
            guard let name = open.first(where: { outcomes[$0] == nil }) else { break }
            if let time = noticeTime, time <= .sinceBoot(), let worker = await self.runner.report(of: name),
                let reason = worker.reason
            {
                notify("waiting for \(name)\(worker.state == .stopping ? " to stop" : ""): \(reason)")
                noticeTime = nil
            }
            try await EngineClock.real.sleep(for: pauses.next(random: 1))
        }
        var (failures, dependents) = ([String](), [String]())
        for (name, worker) in stopped.sorted(by: { $0.key < $1.key }) {
            if let error = worker.stopError {
                failures.append("\(name) did not stop cleanly: \(error)")
                if mustStop { outcomes[name] = nil }
            } else if mustStop, outcomes[name] == nil {
                dependents.append("\(name) has stopped, and waits for what it needs")
            }
        }
        return ChangeOutcome(
            succeeded: failures.isEmpty && outcomes.values.allSatisfy(\.succeeded),
            text: (failures + dependents + workers.compactMap { outcomes[$0]?.text }).joined(separator: "\n")
        )
    }
}

extension EngineRunner {
    func reports(of names: [String]) -> [ManifoldReport] { names.compactMap(self.report(of:)) }

    fileprivate func manualJobs(among names: [String]) -> [String] {
        names.filter { self.summary(of: $0)?.needsRequestForEachRun == true }
    }

    /// The copies of a program. The steady ones come last, so that no restart begins with the only one that serves.
    func copiesToChange(of name: String) -> [ManifoldReport] {
        let copies = self.reports(of: self.interchangeableMembers(of: name))
        let steady: Set<String> = Set(copies.map(\.name).filter(self.isSteady))
        return copies.filter { !steady.contains($0.name) } + copies.filter { steady.contains($0.name) }
    }

    fileprivate func hasRunningCopy(_ name: String) -> Bool {
        self.copiesToChange(of: name).contains { $0.hasInstance && $0.state != .stopping }
    }

    /// Returns the current reports of the workers that have stopped or begun to stop since these earlier reports.
    fileprivate func stopped(among earlier: [ManifoldReport]) -> [ManifoldReport] {
        earlier.filter(\.hasInstance).compactMap { old in
            self.report(of: old.name).flatMap {
                !$0.hasInstance || $0.state == .stopping || $0.generation != old.generation ? $0 : nil
            }
        }
    }

    /// The workers that a reload has started, is stopping, or could not remove cleanly.
    fileprivate func changed(since before: [String: ManifoldReport]) -> [String] {
        let changed = self.labelledReport().manifolds.filter {
            $0.state != .parked && (before[$0.name]?.generation != $0.generation || before[$0.name]?.state != $0.state)
        }
        return before.filter { $1.hasInstance && self.failedRemoval(of: $0) != nil }.keys.sorted() + changed.map(\.name)
    }

    func outcomes(of names: [String], mustStop: Bool, wording: any AgentWording) -> [String: ChangeOutcome] {
        names.reduce(into: [:]) { $0[$1] = self.outcome(of: $1, mustStop: mustStop, wording: wording) }
    }

    /// Returns whether a change to this worker has succeeded or failed, or nil while that is not known yet.
    private func outcome(of name: String, mustStop: Bool, wording: any AgentWording) -> ChangeOutcome? {
        func outcome(_ succeeded: Bool, _ text: String) -> ChangeOutcome {
            ChangeOutcome(succeeded: succeeded, text: "\(name) \(text)")
        }
        guard let worker = self.report(of: name) else {
            return self.failedRemoval(of: name).map { outcome(false, "was removed, but did not stop cleanly: \($0)") }
                ?? outcome(true, "was removed")
        }
        if mustStop {
            guard worker.state != .stopping else { return nil }
            guard worker.abandoned == 0 else {
                return outcome(false, "has not stopped: an abandoned worker still runs")
            }
            return worker.state == .parked ? outcome(true, wording.stoppedText) : outcome(false, "was started again")
        }
        guard self.state == .running else { return outcome(false, "does not run, because the agent is stopping") }
        switch worker.state {
        case .ready where self.summary(of: name)?.failsProbe == true:
            return outcome(false, "is failing: \(worker.reason ?? "")")
        case .ready where self.summary(of: name)?.isScheduled == true: return outcome(true, "is scheduled")
        case .ready:
            return self.isSteady(name)
                ? outcome(true, self.summary(of: name)?.isJob == true ? "is done" : "is ready") : nil
        case _ where worker.standby: return outcome(true, worker.reason ?? "")
        case .backingOff: return worker.lastError.map { outcome(false, "has failed, and will be tried again: \($0)") }
        case .parked: return outcome(false, wording.text(ofParked: worker))
        case .unknown: return outcome(false, "does not run: \(worker.reason ?? "")")
        case .waiting:
            // Any one member of a required group is enough, so all of them decide together.
            let required = worker.inputs.filter(\.kind.isRequiredAtStart)
            let available = Set(required.filter(\.available).map { $0.group ?? $0.name })
            let missing = required.lazy.map { $0.group ?? $0.name }.first { !available.contains($0) }
            if missing == nil, self.summary(of: name)?.waitsForAbandoned == true || worker.degraded != nil {
                return outcome(false, "does not run yet: \(worker.reason ?? "")")
            }
            let causes = required.filter { $0.group ?? $0.name == missing }.map {
                self.outcome(of: $0.name, mustStop: false, wording: wording)
            }
            let known = causes.compactMap(\.self)
            guard known.count == causes.count, let cause = known.first(where: \.succeeded) ?? known.first else {
                return nil
            }
            return outcome(cause.succeeded, "does not run yet, because \(cause.text)")
        case .starting, .started, .stopping: return nil
        }
    }
}
