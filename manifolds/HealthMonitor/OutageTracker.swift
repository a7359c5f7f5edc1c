import DependencyEngine
import HoldfastController
import HoldfastUtilities

/// Distinguishes essential workers that stay down from those that only restart.
struct OutageTracker {
    /// How long a worker can be down before that counts as an outage. This is longer than the engine's first two
    /// restart delays, so a single failure neither redirects clients nor transfers the leadership.
    static let longestRestart = Duration.seconds(3)

    private struct Key: Hashable {
        var worker: EssentialWorker
        var leader: UInt64?
    }

    private var downSince: [Key: Uptime] = [:]

    /// Records which workers are down now, and returns those that have been down without interruption for at least
    /// `longestRestart`.
    mutating func lasting(among down: [WorkerOutage], now: Uptime) -> [WorkerOutage] {
        let previous = exchange(&self.downSince, with: [:])
        return down.filter { outage in
            let key = Key(worker: outage.worker, leader: outage.leader)
            let since = previous[key] ?? now
            self.downSince[key] = since
            return now - since >= Self.longestRestart
        }
    }
}

extension WorkerOutage {
    /// Describes why a worker of this controller is down. Returns `nil` if the worker is ready.
    init?(_ worker: EssentialWorker, _ explanation: Explanation) {
        guard explanation.state != .ready else { return nil }
        let cause = explanation.rootCauses.first ?? explanation
        let state =
            switch cause.state {
            case .parked: "is parked"
            case _ where cause.lastError != nil: "has failed"
            case .stopping: "is stopping"
            default: "is not ready"
            }
        let chain = cause.name == worker.rawValue ? "" : "needs \(cause.name), which "
        self.init(worker, problem: "its worker \(worker.rawValue) \(chain)\(state)")
    }
}
