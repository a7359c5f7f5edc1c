import ControllerServices
import DependencyEngine
import EnginePlugins

/// Holds the lease `plugin` once, and computes on all of Swift's threads meanwhile. `Tests/Faults/busy-faults` adds `Work.swift`.
enum Plugin: EnginePlugin {
    static func graph(_ context: PluginContext) throws -> Graph {
        Manifold("busy", needs: .leases) { leases in
            ClosureWorker { context in
                try await context.untilStopped {
                    try? await leases.withLease("plugin", holder: "plugin", for: .seconds(15), waiting: nil) { _ in
                        await work(computes: true)
                    }
                }
                await context.stop.wait()
            }
        }
    }
}
