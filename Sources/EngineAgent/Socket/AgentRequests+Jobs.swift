import DependencyEngine
import HoldfastUtilities
import HoldfastWire
import ProcessWorkers

/// What the commands `start` and `status` do for scheduled jobs.
extension AgentRequests {
    /// Starts stopped programs, and runs the scheduled jobs that are not stopped.
    func start(_ names: [String], waits: Bool, notify: @escaping Notify) async throws -> ChangeOutcome {
        let jobs: [String: ScheduledJob] = self.control.plugins?.scheduledJobs ?? [:]
        let active: [ManifoldReport] = await self.runner.reports(of: Set(names).filter(jobs.keys.contains).sorted())
        let requested: [String] = active.filter { $0.state != .parked }.map(\.name)
        let others: [String] = names.filter { !requested.contains($0) }
        guard !requested.isEmpty else {
            return try await self.change(others, with: .resume, waits: waits, notify: notify)
        }
        var outcomes: [ChangeOutcome] = []
        if !others.isEmpty {
            outcomes.append(try await self.change(others, with: .resume, waits: waits, notify: notify))
        }
        for name in requested {
            guard let job: ScheduledJob = jobs[name] else { continue }
            _ = try await self.apply(.resume, to: [name])
            outcomes.append(try await self.run(job, named: name, waits: waits, notify: notify))
        }
        let failures: [ChangeOutcome] = outcomes.filter { !$0.succeeded }
        var all: ChangeOutcome = .init(succeeded: failures.isEmpty, text: outcomes.map(\.text).joined(separator: "\n"))
        if !failures.isEmpty, failures.allSatisfy({ $0.standby == true }) { all.standby = true }
        return all
    }

    private func run(_ job: ScheduledJob, named name: String, waits: Bool, notify: @escaping Notify) async throws
        -> ChangeOutcome
    {
        var outcome: ChangeOutcome = try await self.outcome(of: [name], since: [], mustStop: false, notify: notify)
        guard let request: ScheduledJob.Request = job.requestRun() else {
            // A job that waits counts as a success only if another host has the lease that covers it.
            (outcome.standby, outcome.succeeded) = (outcome.succeeded ? true : nil, false)
            return outcome
        }
        guard waits else { return ChangeOutcome(succeeded: true, text: "") }
        defer { job.withdraw(request) }
        async let _: Void = {
            try await EngineClock.real.sleep(for: Self.patience)
            notify("waiting for \(name): \(KnownSecrets.hide(in: job.progress(of: request)))")
        }()
        let problem: String? = try await request.valueUnlessCancelled()
        return ChangeOutcome(succeeded: problem == nil, text: KnownSecrets.hide(in: "\(name) \(problem ?? "is done")"))
    }

    /// Adds the current records of scheduled jobs to their reports. Also returns the names of the jobs with a problem.
    func addingRecords(to reports: [ManifoldReport]) async -> (reports: [ManifoldReport], failing: Set<String>) {
        let all: [String: ScheduledJob] = self.control.plugins?.scheduledJobs ?? [:]
        let jobs: [(Int, ScheduledJob)] = reports.indices.compactMap { index in
            all[reports[index].name].map { (index, $0) }
        }
        var (reports, failing): ([ManifoldReport], Set<String>) = (reports, [])
        guard !jobs.isEmpty else { return (reports, failing) }
        await withTaskGroup(of: (Int, ScheduledJob.Status)?.self) { group in
            defer { group.cancelAll() }
            group.addTask { (try? await EngineClock.real.sleep(for: Self.patience)).flatMap { nil } }
            // Read only a few records at once, because each read can need its own connection.
            var waiting: ArraySlice<(Int, ScheduledJob)> = jobs[...]
            for count in jobs.indices {
                while jobs.count - waiting.count < count + 8, let (index, job) = waiting.popFirst() {
                    group.addTask(executorPreference: Engine.threads) { (index, await job.currentStatus()) }
                }
                var result: (Int, ScheduledJob.Status)? = await group.next() ?? nil
                if result == nil {
                    group.cancelAll()
                    result = await group.next() ?? nil
                }
                guard let (index, status) = result else { continue }
                reports[index].add(status)
                if status.problem != nil { failing.insert(reports[index].name) }
            }
        }
        return (reports, failing)
    }
}

extension ManifoldReport {
    fileprivate mutating func add(_ status: ScheduledJob.Status) {
        let problem: String? = status.problem.map(KnownSecrets.hide)
        self.details = status.details.mapValues(KnownSecrets.hide).merging(self.details ?? [:]) { $1 }
        guard self.state == .ready else {
            return self.reason = [self.reason, problem].compactMap(\.self).joined(separator: "; ")
        }
        self.reason = problem
        self.label = self.details?["pid"] != nil ? "running" : problem == nil ? self.label : "failed"
    }
}
