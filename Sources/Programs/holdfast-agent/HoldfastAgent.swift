import DependencyEngine
import EngineAgent
import HoldfastLeadership
import HoldfastUtilities

/// Runs the programs of a stack. `docs/agents/holdfast-agent.md` is the guide.
@main struct HoldfastAgent: StackAgent {
    static let name = "holdfast-agent"
    static let version = programVersion
    static let pluginDirectory: String? = "/etc/holdfast-agent"
    /// Only plugins can be essential.
    static let essentialWorkers: [String]? = []

    static func graph(_ settings: Setting<NoSettings>) -> Graph { Graph.programLeases }
}
