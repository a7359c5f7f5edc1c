package import ArgumentParser
import Glibc
package import HoldfastWire

/// Asks an agent for a change, and reports the outcome in the command's output and exit status.
package struct OutcomeOptions<Address: EngineAddress>: ParsableArguments {
    @Flag(help: ArgumentHelp("Do not wait for the outcome.", visibility: Address.waitsForOutcomes ? .default : .hidden))
    var noWait = false

    @OptionGroup var engine: EngineOptions<Address>

    package init() {}

    /// - Parameter isQuiet: whether to print nothing after a success.
    package func request(_ method: AgentMethod, _ parameters: JSONObject = [:], isQuiet: Bool = false) async throws {
        var parameters = parameters
        parameters["wait"] = .bool(!self.noWait)
        let json = try await self.engine.address.response(to: method, .object(parameters))
        let outcome: ChangeOutcome = try json.decoded()
        guard outcome.succeeded else {
            try self.engine.output.printFailure(json: json.description, text: outcome.text)
            // 3 is also the status of a lease command that finds another holder.
            throw outcome.standby == true ? ExitCode(3) : ExitCode.failure
        }
        if !isQuiet { try self.engine.output.print(json: json.description, text: outcome.text) }
    }
}

/// A command that starts or stops workers. They are called `engine bounce`, `engine park` and `engine resume`. An agent
/// also offers them as `restart`, `stop` and `start`.
protocol ChangeCommand: AsyncParsableCommand {
    associatedtype Address: EngineAddress

    static var method: EngineMethod { get }
    var options: ChangeOptions<Address> { get }
}

package struct ChangeOptions<Address: EngineAddress>: ParsableArguments {
    @Argument(
        help: ArgumentHelp(
            "The names of the \(Address.noun)s. A prefix stands for all \(Address.noun)s under it.",
            valueName: Address.noun
        )
    )
    package var names: [String] = []

    @OptionGroup package var outcome: OutcomeOptions<Address>

    package init() {}

    package func requireName() throws {
        if self.names.isEmpty { throw ValidationError("name at least one \(Address.noun)") }
    }

    /// Restarts, stops or starts the workers, and prints the outcome.
    ///
    /// - Parameter confirmation: what to print after each name if the command does not wait.
    package func change(with method: EngineMethod, confirmation: String) async throws {
        let engine = self.outcome.engine
        guard Address.waitsForOutcomes else {
            // A controller changes one worker in each call, so check the later names first.
            for name in self.names.dropFirst() {
                _ = try await engine.address.response(.why, EngineRequest(name: name))
            }
            for name in self.names {
                try await engine.printResponse(method, EngineRequest(name: name)) { (_: NoFields) in
                    "\(name) \(confirmation)"
                }
            }
            return
        }
        let parameters: JSONObject = [
            "method": .string(method.rawValue), "names": .array(self.names.map { .string($0) }),
        ]
        try await self.outcome.request(.change, parameters, isQuiet: self.outcome.noWait)
        for name in self.names where self.outcome.noWait {
            try engine.output.print(json: "{}", text: "\(name) \(confirmation)")
        }
    }
}

extension ChangeCommand {
    package func validate() throws { try self.options.requireName() }

    @concurrent package func run() async throws {
        let confirmation = [.bounce: "is being bounced", .park: "is parked"][Self.method] ?? "is resumed"
        try await self.options.change(with: Self.method, confirmation: confirmation)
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

/// Whether systemd runs this process for a unit, as in `ExecReload=`. Our units log such output as errors, and the
/// agent logs a successful reload itself.
package var isCommandOfUnit: Bool { getenv("MAINPID") != nil }

package struct ReloadCommand<Address: EngineAddress>: AsyncParsableCommand {
    package static var configuration: CommandConfiguration {
        .init(
            commandName: "reload",
            abstract: "Read the files again, and restart what has changed. An invalid file changes nothing.",
            discussion: "If a change needs a restart of the agent, the command applies the others, and fails."
        )
    }

    @OptionGroup var outcome: OutcomeOptions<Address>

    package init() {}

    @concurrent package func run() async throws { try await self.outcome.request(.reload, isQuiet: isCommandOfUnit) }
}
