package import DependencyEngine
import HoldfastUtilities
import ProcessWorkers

/// What `systemctl status` and `/health` say about the workers of an agent.
package struct AgentHealth: Sendable {
    /// Whether the agent has finished starting. For this, each essential worker must be in one of three states: it is
    /// ready, it waits on purpose as a standby, or it is down because of a park. The parked worker can be the essential
    /// worker itself, or a worker that it needs.
    package let isReady: Bool
    /// Whether each essential worker is ready, or waits on purpose as a standby.
    let isHealthy: Bool
    /// The first part of the status line, before `cause`. The program that uses this type can replace it with its own
    /// text.
    package var summary: String
    /// The name and the problem of the first worker that is down for a reason of its own, and not because of a worker
    /// that it needs. The problem can quote an error or a program's output.
    var cause: (worker: String, problem: String)?
    /// Whether these values can change although the engine does nothing, for example because `cause` contains a
    /// countdown.
    var changesWithTime = false
    /// The first word of the log line with which the agent reports that its start has succeeded.
    package var headline = "healthy"

    package var text: String { self.summary + (self.cause.map { "; \($0.worker): \($0.problem)" } ?? "") }
}

extension AgentHealth {
    package init(notReady summary: String) { self.init(isReady: false, isHealthy: false, summary: summary) }
    package init(unhealthy summary: String) { self.init(isReady: true, isHealthy: false, summary: summary) }
}

/// Which workers determine the health of an agent.
package struct HealthRules: Sendable {
    /// The agent's own essential workers; see `Agent.essentialWorkers`.
    let essential: [String]?
    /// The programs with the key `essential`.
    let essentialPrograms: [String]
    /// Whether all workers determine the health if no program is essential. The agent's start waits for none of them.
    package var watchesAll = false
    /// The workers that the summary does not count.
    package var unlisted: Set<String> = []

    package init(essential: [String]?, essentialPrograms: [String] = []) {
        (self.essential, self.essentialPrograms) = (essential, essentialPrograms)
    }
}

extension EngineRunner {
    /// Determines the health of the agent from a report.
    package func health(_ report: EngineReport, _ rules: HealthRules) -> AgentHealth {
        let survivor = self.survivors.first
        guard report.state == .running else {
            var health = AgentHealth(notReady: self.wording.text(of: report.state))
            health.cause = survivor
            return health
        }
        let unrequested = self.unrequestedWorkers
        let installed = report.manifolds.filter { $0.state != .unknown && !unrequested.contains($0.name) }
        let ready = Set(
            installed.filter {
                $0.state == .ready && ($0.degraded == nil || self.summary(of: $0.name)?.failsProbe != true)
            }
            .map(\.name)
        )
        let standby = report.addingWaiters(to: Set(installed.filter { $0.standby }.map(\.name)))
        let named = rules.essential?.flatMap(self.names(matching:)).filter { !unrequested.contains($0) }
        let own = named ?? self.essentialByDefault(installed)
        let programs = rules.essentialPrograms.flatMap(self.names(matching:)).filter { !unrequested.contains($0) }
        // If the agent has no essential worker apart from its connection for leases, count all workers. Otherwise an
        // agent that consists only of plugins would be healthy even if nothing runs.
        let leases: String = Resource<any ProgramLeases>.programLeases.name
        let hasOnlyPlugins: Bool = named == nil && own.allSatisfy { $0 == leases }
        // A scheduled job that fails or is stopped must not take the servers of its host out of a load balancer.
        let counted: [String] =
            programs.isEmpty && (rules.watchesAll || hasOnlyPlugins)
            ? installed.map(\.name).filter { self.summary(of: $0)?.isScheduled != true } : programs
        // It is too early to trust these programs. One that restarts after each batch of work stays trusted.
        var justStarted = Set(
            installed.filter {
                ready.contains($0.name) && ($0.generation == 1 || $0.attempt > 1) && !self.isSteady($0.name)
            }
            .map(\.name)
        )
        // Find the workers that wait for their next start without having failed. For example, a worker that processes
        // batches ends after each batch.
        let pausing = installed.filter {
            $0.state == .backingOff && !$0.isFailing && programs.isEmpty
        }.map(\.name)
        let blocked =
            self.survivors.map(\.worker) + installed.filter { $0.abandoned > 0 && !$0.hasInstance }.map(\.name)
        // One working copy of a program is enough, so that a rolling restart keeps the agent in its load balancer.
        let spare = Set(installed.compactMap(\.memberOf?.first)).map(self.interchangeableMembers).filter { copies in
            copies.contains { ready.contains($0) && !justStarted.contains($0) }
        }.flatMap(\.self)
        justStarted.subtract(spare)
        // An outage of the cluster must not take an agent out of its load balancer while it has other work.
        let (leaderships, stopping) = self.interruptedLeaderWork
        let delayed: Set<String> = report.addingWaiters(to: self.delayedLeaderWork.union(standby))
        let interrupted = delayed.union(
            leaderships.isEmpty ? [] : report.addingWaiters(to: leaderships.union(stopping)).subtracting(named ?? [])
        )
        let working = ready.union(standby).union(spare).union(interrupted).union(Set(pausing).subtracting(own))
            .subtracting(blocked)
        let (missing, recent) = (
            (own + counted).first { !working.contains($0) }, counted.first(where: justStarted.contains)
        )
        let excused = report.addingWaiters(to: delayed.union(self.parkedWorkers)).union(spare).union(interrupted)
        // Do not count a worker as ready while it makes the agent unhealthy.
        let unsettled = Set(blocked + counted.filter(justStarted.contains))
        let listed = installed.filter { !rules.unlisted.contains($0.name) }
        var health = AgentHealth(
            isReady: ready.union(excused).isSuperset(of: own + programs) && justStarted.isDisjoint(with: programs),
            isHealthy: missing == nil && recent == nil
                && !(hasOnlyPlugins && installed.allSatisfy { $0.name == leases }),
            summary:
                "\(listed.count { ready.contains($0.name) && !unsettled.contains($0.name) }) of \(listed.count) \(self.wording.nouns.worker)s are ready"
        )
        if !standby.isEmpty { health.summary += ", \(standby.count) on standby" }
        let degraded = listed.filter { $0.degraded != nil }
        let degradedCount = leaderships.union(degraded.map(\.name)).count
        if degradedCount > 0 { health.summary += ", \(degradedCount) degraded" }
        let failing = installed.first {
            $0.isFailing && !standby.contains($0.name) || $0.abandoned > 0 || $0.state == .parked
        }
        if let survivor {
            health.cause = survivor
        } else if let name = missing ?? (installed.first { $0.state == .backingOff && $0.isFailing } ?? failing)?.name
            ?? self.blockedStandby
        {
            let cause = (try? self.why(name)).flatMap {
                $0.state == .ready ? $0.rootCauses.first ?? $0 : $0.rootCauses.first
            }
            health.cause = (cause?.name ?? name, cause?.reason ?? "not installed")
            health.changesWithTime = cause?.retryInMilliseconds != nil
        } else if recent == nil, let worker = degraded.first {
            health.cause = (worker.name, worker.reason ?? "")
        } else if let restarted = installed.first(where: { $0.state == .ready && $0.attempt > 2 }) {
            let problem = "has failed \(restarted.attempt - 1) times, last error: \(restarted.lastError ?? "none")"
            health.cause = (restarted.name, problem)
            health.changesWithTime = true
        } else if let recent {
            health.cause = (recent, "has just started")
        }
        if recent != nil { health.changesWithTime = true }
        return health
    }

    /// Returns whether one worker runs here and is ready, and a text that says why. `states` is that text without
    /// reasons and errors. A finished job does not run. A program with copies is ready while one of them is.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if no worker has this name.
    func health(of name: String) throws(EngineError) -> (isServing: Bool, text: String, states: String) {
        let copies = self.interchangeableMembers(of: name)
        if let copy = copies.first(where: self.isSteady) ?? copies.first { return try self.health(of: copy) }
        guard let worker = self.summary(of: name) else { throw .unknownManifold(name) }
        let hasBadResult: Bool = worker.isScheduled && self.report(of: name)?.degraded != nil
        guard worker.state == .ready, !worker.failsProbe, !hasBadResult else {
            let explanation = try self.why(name)
            return (false, self.text(of: explanation), self.states(in: explanation))
        }
        let isSteady = self.isSteady(name)
        let text = "\(name) \(worker.isJob ? "is done" : isSteady ? "is ready" : "has just started")"
        return (isSteady && !worker.isJob, text, text)
    }

    /// Returns the workers that determine the agent's health if the agent names none. Workers with a prefix in their
    /// name, such as `tenants/a`, count only if there are no others, because one failing tenant should not make the
    /// agent unhealthy.
    private func essentialByDefault(_ installed: [ManifoldReport]) -> [String] {
        let workers = installed.filter { !self.isQuarantinable($0.name) && !self.isOutermost($0.name) }
        let outer = workers.filter { $0.prefix == nil }
        return (outer.isEmpty ? workers : outer).map(\.name)
    }
}

extension EngineReport {
    /// Returns `workers`, plus every worker that waits only because some of them are unavailable, directly or
    /// indirectly.
    fileprivate func addingWaiters(to workers: Set<String>) -> Set<String> {
        var names = workers
        var previousCount = 0
        while exchange(&previousCount, with: names.count) < names.count {
            for worker in self.manifolds where worker.state == .waiting {
                let missing = worker.inputs.filter { $0.kind.isRequiredAtStart && !$0.available }.map(\.name)
                if !missing.isEmpty, names.isSuperset(of: missing) { names.insert(worker.name) }
            }
        }
        return names
    }
}
