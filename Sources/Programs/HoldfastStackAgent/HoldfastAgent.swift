import DependencyEngine
import EngineAgent
import HoldfastLeadership
import HoldfastUtilities

/// The main function of `holdfast-agent`.
@MainActor package func runHoldfastAgent() async { await HoldfastAgent.main() }

/// Runs the programs of a stack. `docs/agents/holdfast-agent.md` is the guide.
struct HoldfastAgent: StackAgent {
    static let name = "holdfast-agent"
    static let version = programVersion
    static let pluginDirectory: String? = "/etc/holdfast-agent"
    /// This agent has no essential workers of its own. Only those from plugins can be essential.
    static let essentialWorkers: [String]? = []

    static func graph(_ settings: Setting<NoSettings>) -> Graph { Graph.programLeases }
}
