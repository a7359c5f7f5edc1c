import ControllerServices
import DependencyEngine

/// Keeps competing for a lease, and works while it holds it. The script `Tests/Programs/Faults/holders` compiles
/// this file together with `Work.swift`.
enum Plugin: EnginePlugin {
    static func graph(_ settings: Setting<NoSettings>) throws -> Graph {
        Manifold("busy", needs: .leases) { leases in
            ClosureWorker { context in
                try await context.untilStopped {
                    let name = Scenario.leases[0]
                    while true {
                        try await untilStarted()
                        try? await leases.withLease(
                            name,
                            holder: "plugin",
                            for: .seconds(Scenario.seconds),
                            waiting: nil
                        ) { await work(name, token: $0) }
                    }
                }
                await context.stop.wait()
            }
        }
    }
}
