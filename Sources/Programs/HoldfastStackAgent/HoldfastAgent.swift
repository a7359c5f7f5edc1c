import DependencyEngine
import EngineAgent
import HoldfastLeadership
import HoldfastUtilities

/// The main function of `holdfast-agent`.
@MainActor package func runHoldfastAgent() async { await HoldfastAgent.main() }

/// The agent `holdfast-agent`. It runs a stack, which is a set of external programs declared in YAML files.
/// `docs/agents/holdfast-agent.md` is the guide.
struct HoldfastAgent: StackAgent {
    static let name = "holdfast-agent"
    static let version = programVersion
    static let pluginDirectory: String? = "/etc/holdfast-agent"
    /// This agent has no workers of its own that its health depends on. Only workers from plugins can be essential.
    static let essentialWorkers: [String]? = []

    static func graph(_ settings: Setting<NoSettings>) -> Graph { Graph.programLeases }
}
