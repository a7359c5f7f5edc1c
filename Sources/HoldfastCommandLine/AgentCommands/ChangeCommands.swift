package import ArgumentParser
import HoldfastWire

/// A command that starts or stops workers. They are called `engine bounce`, `engine park` and `engine resume`. An agent
/// also offers them as `restart`, `stop` and `start`.
protocol ChangeCommand: AsyncParsableCommand {
    associatedtype Address: EngineAddress

    static var method: EngineMethod { get }
    var options: ChangeOptions<Address> { get }
}

struct ChangeOptions<Address: EngineAddress>: ParsableArguments {
    @Argument(
        help: ArgumentHelp("The names of the workers. A prefix stands for all workers under it.", valueName: "worker")
    )
    var workers: [String] = []

    @OptionGroup var outcome: OutcomeOptions<Address>
}

extension ChangeCommand {
    package func validate() throws {
        if self.options.workers.isEmpty { throw ValidationError("name at least one worker") }
    }

    @concurrent package func run() async throws {
        let confirmation = [.bounce: "is being bounced", .park: "is parked"][Self.method] ?? "is resumed"
        try await self.options.outcome.change(self.options.workers, with: Self.method, confirmation: confirmation)
    }

    fileprivate static var abstract: String {
        switch Self.method {
        case .bounce: "Restart workers and those that depend on them."
        case .park: "Stop workers and those that depend on them. They stay parked until you start them again."
        default: "Start parked workers."
        }
    }
}

struct EngineBounce<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "bounce", abstract: Self.abstract) }
    static var method: EngineMethod { .bounce }
    @OptionGroup var options: ChangeOptions<Address>
}

struct EnginePark<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "park", abstract: Self.abstract) }
    static var method: EngineMethod { .park }
    @OptionGroup var options: ChangeOptions<Address>
}

struct EngineResume<Address: EngineAddress>: ChangeCommand {
    static var configuration: CommandConfiguration { .init(commandName: "resume", abstract: Self.abstract) }
    static var method: EngineMethod { .resume }
    @OptionGroup var options: ChangeOptions<Address>
}

package struct RestartCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "restart", abstract: Self.abstract)
    }
    static var method: EngineMethod { .bounce }
    @OptionGroup var options: ChangeOptions<Address>

    package init() {}
}

package struct StopCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "stop", abstract: Self.abstract)
    }
    static var method: EngineMethod { .park }
    @OptionGroup var options: ChangeOptions<Address>

    package init() {}
}

package struct StartCommand<Address: EngineAddress>: ChangeCommand {
    package static var configuration: CommandConfiguration {
        .init(commandName: "start", abstract: Self.abstract)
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
        let before = try await self.outcome.progress()
        let summary: EngineText = try await self.outcome.engine.address.response(to: .reload)
        let after = try await self.outcome.progress()
        let removed = before.manifolds.filter { $0.hasInstance && after.failedRemovals[$0.name] != nil }
        let affected =
            removed
            + after.manifolds.filter { worker in
                let old = before.byName[worker.name]
                return worker.state != "parked" && (old?.generation != worker.generation || old?.state != worker.state)
            }
        try await self.outcome.report(
            self.outcome.waits ? affected.map(\.name) : [],
            since: before,
            mustStop: false,
            summary: summary.text
        )
    }
}

extension EngineAddress {
    func response<Response: Decodable>(to method: AgentMethod, name: String? = nil) async throws -> Response {
        try await JSONValue.parse(self.call(method.rawValue, ["name": name].compactMapValues(\.self)).result).decoded()
    }
}
