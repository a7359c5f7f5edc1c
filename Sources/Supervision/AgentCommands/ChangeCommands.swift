package import ArgumentParser
import HoldfastAPIMessages
import HoldfastCommandLineSupport
import HoldfastJSON

/// A command that starts or stops workers. `holdfast` offers these commands as `engine bounce`, `engine park` and
/// `engine resume`. `holdfast-agent` calls them `restart`, `stop` and `start`.
protocol ChangeCommand: AsyncParsableCommand {
    associatedtype Address: EngineAddress

    static var method: EngineMethod { get }
    var options: ChangeOptions<Address> { get }
}

struct ChangeOptions<Address: EngineAddress>: ParsableArguments {
    @Argument(
        help: ArgumentHelp(
            "The names of the \(Address.noun)s.\(Address.runsStack ? "" : " A prefix stands for all workers under it.")",
            valueName: Address.noun
        )
    )
    var workers: [String] = []

    @OptionGroup var outcome: OutcomeOptions<Address>
}

extension ChangeCommand {
    private static var stopsStack: Bool { Address.runsStack && Self.method == .park }

    package func validate() throws {
        if self.options.workers.isEmpty, !Self.stopsStack { throw ValidationError("name at least one \(Address.noun)") }
    }

    @concurrent package func run() async throws {
        let (names, outcome) = (self.options.workers, self.options.outcome)
        guard !names.isEmpty else { return try await self.stopStack() }
        let before = outcome.waits ? try await outcome.progress() : nil
        for name in names {
            let request = EngineRequest(name: name)
            if outcome.waits {
                _ = try await outcome.engine.address.response(Self.method, request)
            } else {
                try await outcome.engine.printResponse(Self.method, request) { (_: NoFields) in
                    "\(name) \(Self.method.confirmation(runsStack: Address.runsStack))"
                }
            }
        }
        guard let before else { return }
        let all = try await outcome.progress().manifolds.map(\.name)
        let workers = names.flatMap { name in all.contains(name) ? [name] : all.filter { $0.hasPrefix("\(name)/") } }
        try await outcome.report(workers, since: before, mustStop: Self.method == .park)
    }

    private func stopStack() async throws {
        let outcome = self.options.outcome
        // Request a report first, because this call fails with a suitable message if no agent runs.
        _ = try await outcome.progress()
        async let _: Void = {
            try await ContinuousClock().sleep(for: .seconds(3))
            let names = try await outcome.progress().manifolds.filter { $0.details?["pid"] != nil }.map(\.name)
            if !names.isEmpty { Terminal.printError("waiting for \(names.joined(separator: ", ")) to stop") }
        }()
        do {
            _ = try await outcome.engine.address.call(AgentMethod.stop.rawValue, ["wait": outcome.waits ? "yes" : "no"])
        } catch { return try outcome.finish("\(error)", succeeded: false) }
        try outcome.finish(outcome.waits ? "the stack has stopped" : "the stack is stopping", succeeded: true)
    }
}

extension ChangeCommand {
    fileprivate static var abstract: String {
        switch (Self.method, Address.runsStack) {
        case (.bounce, false): "Restart workers and those that depend on them."
        case (.park, false): "Stop workers and those that depend on them. They stay parked until you start them again."
        case (_, false): "Start parked workers."
        case (.bounce, true): "Restart programs and those that need them."
        case (.park, true): "Stop programs and those that need them. Without a name, stop the whole stack."
        case (_, true): "Start stopped or manual programs, and wait until they are ready or done."
        }
    }
}

extension EngineMethod {
    /// The text that a command prints after the worker's name if the command does not wait for the outcome.
    fileprivate func confirmation(runsStack: Bool) -> String {
        guard runsStack else { return [.bounce: "is being bounced", .park: "is parked"][self] ?? "is resumed" }
        return [.bounce: "is restarting", .park: "is stopping"][self] ?? "is starting"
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
        let affected = try await self.outcome.progress().manifolds.filter { worker in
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
    func response<Response: Decodable>(to method: AgentMethod) async throws -> Response {
        try await JSONValue.parse(self.call(method.rawValue, [:]).result).decoded()
    }
}
