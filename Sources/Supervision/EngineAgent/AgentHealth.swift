package import DependencyEngine
import HoldfastUtilities

/// What `systemctl status` and `/health` say about the workers of an agent.
package struct AgentHealth: Sendable {
    /// Whether the essential workers are ready or on standby.
    package let isReady: Bool
    /// The beginning of the status. A program can replace it with its own.
    package var summary: String
    /// The first worker that is down for a reason of its own, with that reason.
    var cause: String?

    package var text: String { [self.summary, self.cause].compactMap(\.self).joined(separator: "; ") }
}

extension Engine {
    /// - Parameter essential: the agent's own essential workers; see `Agent.essentialWorkers`.
    package func health(_ report: EngineReport, essential: [String]?, plugins: AgentPlugins? = nil) -> AgentHealth {
        guard report.state == .running else {
            return AgentHealth(isReady: false, summary: "the engine is \(report.state.rawValue)")
        }
        let installed = report.manifolds.filter { $0.state != .unknown }
        let ready = Set(installed.filter { $0.state == .ready }.map(\.name))
        let standby = report.standbyNames
        let own =
            essential
            ?? installed.filter { $0.prefix == nil && (try? self.isQuarantinable($0.name)) != true }.map(\.name)
        let programs = plugins?.essentialWorkers ?? []
        let missing = (own + programs).first { !ready.contains($0) && !standby.contains($0) }
        // A program without a probe is ready for a moment even if it fails at each start.
        let recent = programs.compactMap { report[$0] }.first {
            ($0.generation == 1 || $0.attempt > 1) && $0.readyForMilliseconds ?? .max < 1_000
        }?.name
        var health = AgentHealth(
            isReady: missing == nil && recent == nil,
            summary: "\(ready.count) of \(installed.count) workers are ready"
        )
        if !standby.isEmpty { health.summary += ", \(standby.count) on standby" }
        let failing = installed.first {
            $0.isFailing && !standby.contains($0.name) || $0.abandoned > 0 || $0.state == .parked
        }
        if let name = missing ?? (installed.first { $0.state == .backingOff && $0.isFailing } ?? failing)?.name {
            let cause = try? self.why(name).rootCauses.first
            health.cause = "\(cause?.name ?? name): \(cause?.reason ?? "not installed")"
        } else if let restarted = installed.first(where: { $0.state == .ready && $0.attempt > 2 }) {
            health.cause =
                "\(restarted.name): has failed \(restarted.attempt - 1) times, last error: \(restarted.lastError ?? "none")"
        } else if let recent {
            health.cause = "\(recent): has just started"
        }
        return health
    }
}

extension EngineReport {
    /// The standbys, and the workers that wait only for them.
    fileprivate var standbyNames: Set<String> {
        var names = Set(self.manifolds.filter { $0.standby == true }.map(\.name))
        var previousCount = 0
        while exchange(&previousCount, with: names.count) < names.count {
            for worker in self.manifolds where worker.state == .waiting {
                let missing = worker.inputs.filter { $0.kind == .required && !$0.available }.map(\.name)
                if !missing.isEmpty, names.isSuperset(of: missing) { names.insert(worker.name) }
            }
        }
        return names
    }
}
