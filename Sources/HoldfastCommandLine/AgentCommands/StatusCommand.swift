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
        let (report, _) = try await self.options.address.response(.report, EngineRequest())
        let status: AgentStatus = try await self.options.address.response(to: .health, name: self.name)
        let rows = try (report["manifolds"]?.array ?? []).map {
            (json: $0, worker: try $0.decoded(as: WorkerList.Worker.self))
        }
        .filter { row in self.name.map { row.worker.name == $0 } ?? Address.Unit.Wording.isListed(row.worker) }
        let json: JSONValue = [
            "healthy": .bool(status.healthy), "text": .string(status.text), "manifolds": .array(rows.map(\.json)),
        ]
        let table = Self.table(rows.map(\.worker), now: Date())
        try self.options.output.print(
            json: Address.Unit.Wording.translate(json).description,
            text: self.name == nil ? "\(table)\n\(status.healthy ? "healthy" : "not healthy"): \(status.text)" : table
        )
        if !status.healthy { throw ExitCode.failure }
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
        if let reason = worker.reason { return reason }
        let reported = (worker.details ?? [:]).filter { $0.key != "pid" }.map { $0 == "status" ? $1 : "\($0) \($1)" }
            .sorted()
        let failure = worker.lastError.map { "last failure: \($0)" }
        return (reported + [worker.detailsMissing, failure].compactMap(\.self)).joined(separator: "; ")
    }
}
