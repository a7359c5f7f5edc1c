import ControllerServices
import DependencyEngine
import EnginePlugins

/// Adds a job that runs on the leader of the cluster, and the settings of this job.
enum Plugin: EnginePlugin {
    static func graph(_ context: PluginContext) throws -> Graph {
        try context.settings(.settings)
        Manifold("lease-count", needs: .leadership, .leases, .metrics, .settings) { _, leases, metrics, settings in
            LeaseCount(leases: leases, metrics: metrics, settings: settings)
        }
    }
}

extension Input where Self == Resource<LeaseCountSettings> {
    static var settings: Self { .init("lease-count-settings") }
}
