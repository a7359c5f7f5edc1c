import ArgumentParser
import DependencyEngine
import Glibc
import HoldfastCommandLine
import HoldfastUtilities
import HoldfastWire

struct ReloadControllerCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "reload",
        abstract: "Make the controller on this host read its settings and plugins again.",
        discussion: """
            Exit status: 0 if all changes are in effect, 78 if the settings are invalid, and 1 otherwise. If a change needs \
            a restart, or a plugin is rejected, the other changes still apply. Run this as root or as the controller's user.
            """
    )

    @Option(help: configurationHelp)
    var config: String?

    @concurrent func run() async throws {
        let socket: String
        do { socket = try ControllerConfiguration.current(path: self.config).engineSocket } catch {
            Terminal.printError("nothing has changed: \(error)")
            throw ExitCode(EX_CONFIG)
        }
        guard !isMissing(path: socket) else {
            throw CommandError(
                "no controller listens at \(socket): start it, or restart it if \"data-directory\" has changed"
            )
        }
        let outcome: ChangeOutcome = try await callEngine(at: socket, AgentMethod.reload.rawValue, ["wait": false])
            .decoded()
        guard outcome.succeeded else {
            Terminal.printError(outcome.text)
            throw ExitCode.failure
        }
        if !isCommandOfUnit { Terminal.printResult(outcome.text) }
    }
}
