package import ArgumentParser
import FoundationEssentials
import HoldfastExternalPrograms
import HoldfastSystemd
import HoldfastWire

package struct AgentStatusCommand<Address: EngineAddress>: AsyncParsableCommand {
    package static var configuration: CommandConfiguration {
        .init(
            commandName: "status",
            abstract: "List the \(Address.noun)s and their states. The exit status is 1 if the agent is not healthy."
        )
    }

    @Argument(
        help: ArgumentHelp(
            "Show only this \(Address.noun). The exit status is then 1 unless it runs here and is ready.",
            valueName: Address.noun
        )
    )
    var name: String?

    @OptionGroup var options: EngineOptions<Address>

    package init() {}

    @concurrent package func run() async throws {
        let isJSON = self.options.output.format == .json
        let json = try await self.options.address.response(
            to: .status,
            .members(["name": .text(self.name), "json": .bool(isJSON)])
        )
        let text = isJSON ? "" : self.text(of: try json.decoded())
        try self.options.output.print(json: json.description, text: text)
        if json["healthy"] != true { throw ExitCode.failure }
    }

    private func text(of status: AgentStatus) -> String {
        let table = Self.table(status.manifolds, now: Date())
        return self.name == nil ? "\(table)\n\(status.healthy ? "healthy" : "not healthy"): \(status.text)" : table
    }

    private static func table(_ workers: [WorkerList.Worker], now: Date) -> String {
        let rows = workers.map { worker in
            let since = worker.unchangedForMilliseconds.map { now - Double($0) / 1_000 }
            return [
                worker.name, worker.label ?? worker.state,
                since.map { $0.localText($0.localText("%F") == now.localText("%F") ? "%T" : "%F %R") } ?? "",
                worker.details?["pid"] ?? "", "\(worker.failureCount)", Self.details(of: worker),
            ]
        }
        return Terminal.table([Address.noun.uppercased(), "STATE", "SINCE", "PID", "FAILURES", "DETAILS"], rows)
    }

    private static func details(of worker: WorkerList.Worker) -> String {
        if let reason = worker.reason, worker.details?["next-run"] == nil { return reason }
        let reported = (worker.details ?? [:]).filter { $0.key != "pid" }.map { $0 == "status" ? $1 : "\($0) \($1)" }
            .sorted()
        let failure = worker.lastError.map { "last failure: \($0)" }
        return (reported + [worker.detailsMissing, worker.reason ?? failure].compactMap(\.self)).joined(separator: "; ")
    }
}
