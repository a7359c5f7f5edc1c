import ControllerServices
import DependencyEngine

/// Adds a job that runs on the leader of the cluster.
enum Plugin: EnginePlugin {
    static func graph(_ settings: Setting<LeaseCountSettings>) -> Graph {
        Manifold("lease-count", needs: .leadership, .leases, .metrics, settings) { _, leases, metrics, settings in
            LeaseCount(leases: leases, metrics: metrics, settings: settings)
        }
    }
}
