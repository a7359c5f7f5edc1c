import ArgumentParser
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastWire

struct StatusCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the state of each controller, and the alarms.",
        discussion:
            "BEHIND counts the committed entries that a controller has not applied. Exit status: 1 if the cluster cannot grant leases or its addresses lead to different clusters, and 0 otherwise."
    )

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let statuses = try await withClient { await $0.controllerStatuses() }
        // Print only these three roles, because scripts compare them. All other roles, such as `candidate`, are printed
        // as `unknown`.
        let roles = statuses.map { ["leader", "follower", "standby"].contains($0.role) ? $0.role : "unknown" }
        let newest = statuses.compactMap(\.commitIndex).max() ?? 0
        func behind(_ status: ControllerStatus) -> UInt64? { status.appliedIndex.map { newest - min($0, newest) } }
        let controllers = zip(statuses, roles).map { status, role in
            // If `id`, `term` or `commit-index` is unknown, it is `null` and not omitted.
            JSONValue.members([
                "id": .number(status.id) ?? .null, "address": .string(status.address), "role": .string(role),
                "term": .number(status.term) ?? .null, "commit-index": .number(status.commitIndex) ?? .null,
                "behind": .number(behind(status)) ?? .null, "version": .text(status.version),
                "reachable": .bool(status.isReachable), "problem": .text(status.problem),
            ])
        }
        let rows = zip(statuses, roles).map { status, role -> [String] in
            func text(_ number: UInt64?) -> String { number.map { "\($0)" } ?? "-" }
            let reachable =
                status.isReachable
                ? status.problem.map { "yes, but \($0)" } ?? "yes" : "no: \(status.problem ?? "no answer")"
            return [
                text(status.id), status.address, role, text(status.term), text(status.commitIndex),
                text(behind(status)), status.version ?? "-", reachable,
            ]
        }
        let alarms = statuses.alarms ?? []
        let table = Terminal.table(["ID", "ADDRESS", "ROLE", "TERM", "COMMIT", "BEHIND", "VERSION", "REACHABLE"], rows)
        try self.output.print(
            ["controllers": .array(controllers), "alarms": JSONValue(encoding: alarms)],
            text: ([table] + alarms.map(Self.text)).joined(separator: "\n\n")
        )
        if statuses.alarms == nil, statuses.contains(where: \.isReachable) {
            Terminal.printError(
                "the alarms are missing: they need the worker cluster-reports, and an account with at least the role user"
            )
        }
        let ids = statuses.filter(\.isReachable).compactMap(\.id)
        if Set(ids).count < ids.count, statuses.clusterConflict == nil {
            Terminal.printError(
                "one controller answers at several addresses: check the controllers in HOLDFAST_CONFIG, and whether a socket unit "
                    + "listens on all interfaces"
            )
        }
        if let failure = statuses.failure { throw CommandError(failure) }
        return ExitStatus.success
    }

    private static func text(of alarm: AlarmSummary) -> String {
        let heading = "\(alarm.critical ? "critical" : "warning"): \(alarm.text)"
        return [heading, alarm.detail.map { "Cause: \($0)" }, alarm.remedy].compactMap(\.self).joined(separator: "\n  ")
    }
}
