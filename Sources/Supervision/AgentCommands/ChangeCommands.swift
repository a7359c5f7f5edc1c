package import ArgumentParser
import HoldfastAPIMessages
import HoldfastCommandLineSupport
import HoldfastJSON

/// A command that starts or stops workers. Each has one name in the group `engine`, and a shorter one for agents.
protocol ChangeCommand: AsyncParsableCommand {
    associatedtype Address: EngineAddress

    static var method: EngineMethod { get }
    var options: ChangeOptions<Address> { get }
}

struct ChangeOptions<Address: EngineAddress>: ParsableArguments {
    @Argument(
        help: ArgumentHelp("The names of the workers. A prefix stands for all workers under it.", valueName: "worker")
    )
    var workers: [String]

    @OptionGroup var outcome: OutcomeOptions<Address>
}

extension ChangeCommand {
    @concurrent package func run() async throws {
        let (names, outcome) = (self.options.workers, self.options.outcome)
        for name in names {
            let request = EngineRequest(name: name)
            if outcome.waits {
                _ = try await outcome.engine.address.response(Self.method, request)
            } else {
                try await outcome.engine.printResponse(Self.method, request) { (_: NoFields) in
                    "\(name) \(Self.method.confirmation)"
                }
            }
        }
        guard outcome.waits else { return }
        let all = try await outcome.progress().manifolds.map(\.name)
        let workers = names.flatMap { name in all.contains(name) ? [name] : all.filter { $0.hasPrefix("\(name)/") } }
        try await outcome.report(workers, mustStop: Self.method == .park)
    }
}

extension EngineMethod {
    fileprivate var abstract: String {
        switch self {
        case .bounce: "Restart workers and those that depend on them."
        case .park: "Stop workers and those that depend on them. They stay parked until you start them again."
        default: "Start parked workers."
        }
    }

    /// What a command prints after the worker's name if it does not wait.
    fileprivate var confirmation: String { [.bounce: "is being bounced", .park: "is parked"][self] ?? "is resumed" }
}

struct EngineBounce<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "bounce", abstract: Self.method.abstract) }
    static var method: EngineMethod { .bounce }
    @OptionGroup var options: ChangeOptions<Address>
}

struct EnginePark<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "park", abstract: Self.method.abstract) }
    static var method: EngineMethod { .park }
    @OptionGroup var options: ChangeOptions<Address>
}

struct EngineResume<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "resume", abstract: Self.method.abstract) }
    static var method: EngineMethod { .resume }
    @OptionGroup var options: ChangeOptions<Address>
}

package struct RestartCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "restart", abstract: Self.method.abstract)
    }
    static var method: EngineMethod { .bounce }
    @OptionGroup var options: ChangeOptions<Address>

    package init() {}
}

package struct StopCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "stop", abstract: Self.method.abstract)
    }
    static var method: EngineMethod { .park }
    @OptionGroup var options: ChangeOptions<Address>

    package init() {}
}

package struct StartCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "start", abstract: Self.method.abstract)
    }
    static var method: EngineMethod { .resume }
    @OptionGroup var options: ChangeOptions<Address>

    package init() {}
}

package struct ReloadCommand<Address: EngineAddress>: AsyncParsableCommand {
    package static var configuration: CommandConfiguration {
        .init(
            commandName: "reload",
            abstract: "Read the files again, and restart what has changed. An invalid file changes nothing."
        )
    }

    @OptionGroup var outcome: OutcomeOptions<Address>

    package init() {}

    @concurrent package func run() async throws {
        let before = try await self.outcome.progress().manifolds
        let summary: EngineText = try await self.outcome.engine.address.response(to: .reload)
        let affected = try await self.outcome.progress().manifolds.filter { worker in
            let old = before.first { $0.name == worker.name }
            return worker.state != "parked" && (old?.generation != worker.generation || old?.state != worker.state)
        }
        try await self.outcome.report(
            self.outcome.waits ? affected.map(\.name) : [],
            mustStop: false,
            summary: summary.text
        )
    }
}

package struct AgentStatusCommand<Address: EngineAddress>: AsyncParsableCommand {
    package static var configuration: CommandConfiguration {
        .init(
            commandName: "status",
            abstract: "List the workers and their states. The exit status is 1 if the agent is not healthy."
        )
    }

    @OptionGroup var options: EngineOptions<Address>

    package init() {}

    @concurrent package func run() async throws {
        let (report, _) = try await self.options.address.response(.report, EngineRequest())
        let status: AgentStatus = try await self.options.address.response(to: .health)
        let table = ReportCommand<Address>.table(try report.decoded(), showsOrigins: false)
        let json: JSONValue = [
            "healthy": .bool(status.healthy), "text": .string(status.text), "manifolds": report["manifolds"] ?? [],
        ]
        try self.options.output.print(
            json: json.description,
            text: "\(table)\n\(status.healthy ? "healthy" : "not healthy"): \(status.text)"
        )
        if !status.healthy { throw ExitCode.failure }
    }
}

extension EngineAddress {
    fileprivate func response<Response: Decodable>(to method: AgentMethod) async throws -> Response {
        try await JSONValue.parse(self.call(method.rawValue, [:]).result).decoded()
    }
}
