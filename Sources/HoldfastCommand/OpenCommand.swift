import ArgumentParser
import HoldfastClient
import HoldfastCommandLine
import HoldfastWire

struct OpenCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "open",
        abstract: "Let a closed cluster grant leases, and shut down the cluster that it replaces.",
        discussion: """
            A restored cluster does not know the leases that were granted after its backup, so it is closed. This command first \
            calls the old controllers that the backup names. If the cluster has their secret, it shuts them down for good when they \
            return. They keep their data.

            If two clusters meet while the older one is serving, one of them closes instead, and this command opens it again. \
            Until grants begin, you can repeat the command with another wait.
            """
    )

    @Option(
        help: ArgumentHelp(
            "The time until grants begin: the longest duration that any client uses (twice that after an overload), or 0s if all holders were stopped.",
            valueName: "time"
        ),
        transform: DurationArgument.parse
    )
    var wait: DurationArgument

    @Flag(help: "Open the cluster although some old controllers do not answer, or the backup names none.")
    var yes = false

    @Flag(
        help:
            "Open the cluster although another one still has a leader, and override the controllers that answer. A lease can then have two holders."
    )
    var force = false

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let request = Opening(waitMilliseconds: UInt64(self.wait.milliseconds), confirmed: self.yes, force: self.force)
        let answer = try await withClient { try await $0.callLeader(API.openCluster, request) }
        let start = self.wait.milliseconds == 0 ? "grants leases now" : "begins to grant leases in \(self.wait.text)"
        let predecessors = answer.predecessors.joined(separator: ", ")
        let ending = predecessors.isEmpty ? "" : ". It replaces the controllers at \(predecessors)"
        try self.output.print(
            message: answer,
            text: answer.changed
                ? "the cluster is open, and \(start)\(ending)" : "unchanged: the cluster already grants leases"
        )
        return ExitStatus.success
    }
}
