import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// Reads the state of the leases in the setting `monitored-leases`, for their metrics and alarms. Thread-safe.
final class LeaseMonitor: Sendable {
    private let settings: @Sendable () -> [MonitoredLease]
    /// When the current holder of each monitored lease acquired it, by fencing token. If the lease history no longer
    /// contains that date, the value is the time at which this monitor first saw the holder.
    private let starts = Locked<[FencingToken: Date]>([:])

    init(settings: @escaping @Sendable () -> [MonitoredLease]) { self.settings = settings }

    func statuses(_ services: APIServices, now: Date) -> [MonitoredLease.Status] {
        guard let raft = services.raft.current else { return [] }
        return self.starts.withLock { starts in
            let known = exchange(&starts, with: [:])
            return self.settings().map { setting in
                var status = MonitoredLease.Status(setting)
                guard let model = services.accounts.current.modelsByName[setting.model] else { return status }
                let key = LeaseKey(namespace: setting.namespace, model: model.uuid, name: setting.lease)
                let (lease, candidates) = raft.read { ($0.lease(key), $0.candidateCount(key)) }
                guard let token = lease?.token else { return status }
                let start = known[token] ?? Self.start(of: token, in: raft.read { $0.history }) ?? now
                starts[token] = start
                (status.tenureSeconds, status.candidates) = (max(now.timeIntervalSince(start), 0), candidates)
                return status
            }
        }
    }

    private static func start(of token: FencingToken, in history: LeaseHistory) -> Date? {
        history.start(of: token).map {
            Date(timeIntervalSince1970: Double($0) / 1_000)
        }
    }
}
