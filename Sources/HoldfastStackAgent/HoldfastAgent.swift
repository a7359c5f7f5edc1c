import ArgumentParser
import EngineAgent
import HoldfastCommandLine
import HoldfastUtilities

/// The main function of `holdfast-agent`.
@MainActor package func runHoldfastAgent() async {
    AgentProcess.silenceDispatch()
    HoldfastAgent.exitIfSubcommandIsUnknown()
    await HoldfastAgent.main(nil)
}

/// The commands of `holdfast-agent`. `docs/agents/holdfast-agent.md` is the guide.
struct HoldfastAgent: AsyncParsableCommand {
    static let name = "holdfast-agent"

    static let configuration = CommandConfiguration(
        commandName: Self.name,
        abstract: "Run programs in the order of their dependencies, and keep them running.",
        discussion:
            "Declare the programs in holdfast.yaml, as in 'web: ./server'. The guide is /usr/share/doc/holdfast-agent/docs/agents/holdfast-agent.md.",
        version: programVersion,
        subcommands: [
            RunStack.self, AgentStatusCommand<StackAddress>.self, StartPrograms.self, StopPrograms.self,
            RestartPrograms.self, ReloadCommand<StackAddress>.self, WhyCommand<StackAddress>.self,
            LogsCommand<LogsOption<StackAddress>>.self, CheckStack.self, PrintUnit.self, PrintCatalog.self,
            FurtherCommands.self,
        ],
        defaultSubcommand: RunStack.self
    )
}

struct FurtherCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "engine",
        abstract: "Send a signal to a program, or show the order and the history of the programs.",
        subcommands: [
            EngineSignal<StackAddress>.self, EngineImpact<StackAddress>.self, EngineGraph<StackAddress>.self,
            EngineTimeline<StackAddress>.self, EngineHistory<StackUnit>.self,
        ]
    )
}
