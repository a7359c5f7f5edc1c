import Average
import DependencyEngine
import EngineAgent
import FileInput
import FoundationEssentials
import Greeter
import HoldfastClient
import HoldfastLeadership
import Outputs

/// A monitoring agent. It has only a migration and an election of its own, and its plugins do the work.
@main struct Monitor: Agent {
    struct Settings: AgentSettings {
        /// Whether this is the only host, so that the election needs no cluster.
        var isAlone: Bool = false
    }

    static let migration: Resource<Void> = .init("migration")
    static let leadership: Resource<HeldLease> = .init("leadership")

    static let plugins: [LinkedPlugin] = [
        LinkedPlugin("File", FileInput.Plugin.self),
        LinkedPlugin("Average", Average.Plugin.self),
        LinkedPlugin("Table", Outputs.Table.self, needs: Self.migration),
        LinkedPlugin("Alerts", Outputs.Alerts.self, needs: Self.leadership),
        LinkedPlugin("Greeter", Greeter.Plugin.self),
    ]

    static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold.job(Self.migration) {
            guard !FileManager.default.fileExists(atPath: "measurements.tsv") else { return }
            try "time\tname\tvalue\n".write(toFile: "measurements.tsv", atomically: true, encoding: .utf8)
        }
        Manifold.leadership(Self.leadership, needs: settings.isAlone) { (isAlone: Bool) in
            isAlone
                ? Election("alerts", store: MemoryLeaseStore())
                : Election("alerts", client: try LeaseClient(.loadFromEnvironment()))
        }
    }
}
