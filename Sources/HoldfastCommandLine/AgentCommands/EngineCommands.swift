package import ArgumentParser
import FoundationEssentials
import Glibc
package import HoldfastWire

/// The command `engine`, which shows and controls the workers of a running agent.
package struct EngineCommand<Address: EngineAddress>: AsyncParsableCommand {
    /// The name and the subcommands.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "engine",
            abstract: "Show and control the workers.",
            subcommands: [
                ReportCommand<Address>.self, WhyCommand<Address>.self, EngineImpact<Address>.self,
                EngineGraph<Address>.self, EngineTimeline<Address>.self, EngineHistory<Address.Unit>.self,
                EngineBounce<Address>.self, EnginePark<Address>.self, EngineResume<Address>.self,
                EngineSignal<Address>.self, EngineFail<Address>.self, PluginsCommand<Address>.self,
            ]
        )
    }

    /// Creates the command.
    package init() {}
}

// MARK: Options

/// The options that select the agent for an `EngineCommand`.
package protocol EngineAddress: ParsableArguments, Sendable {
    /// The options that select the same agent in the journal.
    associatedtype Unit: JournalUnit

    /// Whether the commands that start or stop a worker wait for the outcome. They cannot wait if they address a
    /// controller (`holdfastd`). The stopped worker could be the controller's API server, through which the command
    /// would learn the outcome.
    static var waitsForOutcomes: Bool { get }

    /// Calls a method of the engine, and returns the result. Also returns the agent's address if the
    /// command should print that address before the result.
    func call(_ method: String, _ parameters: JSONValue) async throws -> (result: JSONValue, address: String?)
}

extension EngineAddress {
    package static var waitsForOutcomes: Bool { false }
    static var noun: String { Unit.noun }

    func response(_ method: EngineMethod, _ request: EngineRequest) async throws -> (JSONValue, heading: String) {
        let (result, address) = try await self.call(method.rawValue, JSONValue(encoding: request))
        return (result, address.map { "\($0)\n" } ?? "")
    }

    package func response(to method: AgentMethod, _ parameters: JSONValue) async throws -> JSONValue {
        try await self.call(method.rawValue, parameters).result
    }
}

struct EngineOptions<Address: EngineAddress>: ParsableArguments {
    @OptionGroup var address: Address
    @OptionGroup var output: OutputOptions

    /// Calls a method of the engine and prints the response.
    func printResponse<Response: Decodable>(
        _ method: EngineMethod,
        _ request: EngineRequest = EngineRequest(),
        text: (Response) -> String
    ) async throws {
        let (json, heading) = try await self.address.response(method, request)
        let response: Response = try json.decoded()
        try self.output.print(
            json: json.description,
            text: "\(heading)\(text(response))"
        )
    }
}

/// The option `--output`, which writes the output of a command to a file.
struct FileOutput: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp("Write to this file instead of the terminal.", valueName: "file"),
        transform: fileToWrite
    )
    var output: String?

    func write(_ text: String) throws {
        guard let output = self.output else {
            Terminal.write(text.hasSuffix("\n") ? text : text + "\n")
            return
        }
        do { try Data(text.utf8).write(to: URL(filePath: output), options: .atomic) } catch {
            let cause = (error as? CocoaError)?.underlying as? POSIXError
            let reason = cause.map { " (\(String(cString: strerror($0.code.rawValue))))" } ?? ""
            throw CommandError("cannot write \(output)\(reason): use a file in a directory that you may write to")
        }
    }
}

// MARK: Commands about all workers

struct ReportCommand<Address: EngineAddress>: AsyncParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "report",
            abstract: "List the workers and their states."
        )
    }

    @OptionGroup var options: EngineOptions<Address>

    @concurrent func run() async throws {
        try await self.options.printResponse(.report, text: Self.table)
    }

    private static func table(_ report: WorkerList) -> String {
        let rows = report.manifolds.map { worker -> [String] in
            let origin = worker.origin ?? "built in"
            let name = worker.name + (origin == "built in" ? "" : " [\(origin)]")
            let retry = worker.retryInMilliseconds.map { seconds(.milliseconds($0)) } ?? ""
            let hasWarning = worker.abandoned != 0
            let problem = (hasWarning ? nil : worker.lastError) ?? worker.reason
            let process = worker.details?["pid"].map { "pid \($0); " } ?? ""
            let details = problem.map { process + $0 } ?? Self.details(worker)
            return [name, worker.state, "\(worker.startCount)", "\(worker.failureCount)", retry, details]
        }
        let header = ["WORKER", "STATE", "STARTS", "FAILURES", "NEXT TRY", "LAST ERROR, REASON OR DETAILS"]
        return Terminal.table(header, rows)
    }

    private static func details(_ worker: WorkerList.Worker) -> String {
        worker.detailsMissing
            ?? (worker.details ?? [:]).map { "\($0.key) \($0.value)" }.sorted().joined(separator: ", ")
    }
}

struct PluginsCommand<Address: EngineAddress>: AsyncParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "plugins",
            abstract: "List the plugins and their instances with their states, and why some of them were not loaded."
        )
    }

    @OptionGroup var options: EngineOptions<Address>

    @concurrent func run() async throws { try await self.options.printResponse(.plugins, text: Self.text) }

    private static func text(_ plugins: PluginReport) -> String {
        let loaded = plugins.loaded.map { plugin in
            let state: String = (plugin.state ?? "loaded") + (plugin.needsRestart ? "; changed, needs a restart" : "")
            return [plugin.name, plugin.kind ?? "", state, plugin.manifolds.joined(separator: ", ")]
        }
        let rows = loaded + plugins.refused.map { [$0.name, "", "refused", $0.reason] }
        guard !rows.isEmpty || plugins.directory != nil else { return "no plugin directory is configured" }
        return (plugins.directory.map { "\($0)\n" } ?? "")
            + Terminal.table(["PLUGIN", "KIND", "STATE", "WORKERS OR REASON"], rows)
    }
}

package struct EngineGraph<Address: EngineAddress>: AsyncParsableCommand {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case mermaid, dot, svg
    }

    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "graph",
            abstract: "Draw the \(Address.noun)s with their states and dependencies. Deferred dependencies are dashed."
        )
    }

    @Option(help: "mermaid, dot, or svg for a browser.")
    var format = Format.mermaid

    @Flag(help: "Leave out the dependencies that follow from other ones.")
    var reduce = false

    @Flag(help: "Also draw the healthy \(Address.noun)s that only observe others, such as a controller's metrics.")
    var all = false

    @Flag(help: "Draw the \(Address.noun)s under each prefix as one box.")
    var fold = false

    @Option(
        help: ArgumentHelp("Draw only this \(Address.noun), what it needs, and what needs it.", valueName: Address.noun)
    )
    var focus: String?

    @OptionGroup var address: Address
    @OptionGroup var output: FileOutput

    @concurrent package func run() async throws {
        let (response, _) = try await self.address.response(
            .graph,
            EngineRequest(
                format: self.format.rawValue,
                focus: self.focus,
                edges: self.reduce ? "reduced" : nil,
                nested: self.fold ? "folded" : nil,
                workers: self.all ? "all" : nil
            )
        )
        try self.output.write(response.decoded(as: EngineText.self).text)
    }
}

package struct EngineTimeline<Address: EngineAddress>: AsyncParsableCommand {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case text, json, svg
    }

    /// The period to show: `start` for the start of the agent, `last` for the most recent restart of any worker,
    /// or `whole` for the time since the agent started. A duration such as `30s` selects the last 30 seconds.
    struct Window: ExpressibleByArgument {
        /// The text that is sent to the agent: the argument itself, or a duration in milliseconds such as
        /// `30000ms`.
        let defaultValueDescription: String

        init?(argument: String) {
            let duration = DurationArgument(argument: argument).map { "\($0.milliseconds)ms" }
            guard let text = ["start", "last", "whole"].first(where: { $0 == argument }) ?? duration, text != "0ms"
            else {
                return nil
            }
            self.defaultValueDescription = text
        }
    }

    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "timeline",
            abstract: "Show what the \(Address.noun)s did and when, and what the start or a restart had to wait for."
        )
    }

    @Option(help: "start, last (the last restart), whole, or a duration such as 30s, up to now. (default: start)")
    var window: Window?

    @Option(help: "text for people, json for programs, svg for a browser.")
    var format = Format.text

    @OptionGroup var address: Address
    @OptionGroup var output: FileOutput

    @concurrent package func run() async throws {
        let (response, heading) = try await self.address.response(
            .timeline,
            EngineRequest(
                format: self.format == .svg ? "svg" : "json",
                window: self.window?.defaultValueDescription ?? "start"
            )
        )
        let text = try response.decoded(as: EngineText.self).text
        switch self.format {
        case .text: try self.output.write("\(heading)\(text)")
        case .json: try self.output.write((response["timeline"] ?? [:]).description)
        case .svg: try self.output.write(text)
        }
    }
}

// MARK: Commands about one worker

/// A command about one worker. It calls a method of the engine with the name of the worker.
protocol WorkerCommand: AsyncParsableCommand {
    associatedtype Address: EngineAddress

    static var method: EngineMethod { get }
    /// The text that is printed after the worker's name, for example "is parked". If it is `nil`, the text from the
    /// response is printed instead.
    static var result: String? { get }
    var options: WorkerOptions<Address> { get }
}

struct WorkerOptions<Address: EngineAddress>: ParsableArguments {
    @Argument(help: ArgumentHelp("The full name of the \(Address.noun).", valueName: Address.noun))
    var worker: String

    @OptionGroup var engine: EngineOptions<Address>
}

extension WorkerCommand {
    static var result: String? { nil }

    @concurrent package func run() async throws {
        let request = EngineRequest(name: self.options.worker)
        if let result = Self.result {
            try await self.options.engine.printResponse(Self.method, request) { (_: NoFields) in
                "\(self.options.worker) \(result)"
            }
        } else {
            try await self.options.engine.printResponse(Self.method, request) { (response: EngineText) in response.text
            }
        }
    }
}

package struct WhyCommand<Address: EngineAddress>: WorkerCommand {
    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(commandName: "why", abstract: "Explain why a \(Address.noun) is not running.")
    }
    static var method: EngineMethod { .why }
    @OptionGroup var options: WorkerOptions<Address>
}

package struct EngineImpact<Address: EngineAddress>: WorkerCommand {
    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "impact",
            abstract: "Show which \(Address.noun)s a restart would stop and start, and for how long. Changes nothing."
        )
    }
    static var method: EngineMethod { .impact }
    @OptionGroup var options: WorkerOptions<Address>
}

package struct EngineSignal<Address: EngineAddress>: AsyncParsableCommand {
    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "signal",
            abstract: "Send a signal to the main process of a \(Address.noun)."
        )
    }

    @OptionGroup var options: WorkerOptions<Address>

    @Argument(help: "The name of the signal, such as HUP or SIGUSR1.")
    var signal: String

    @concurrent package func run() async throws {
        try await self.options.engine.printResponse(
            .signal,
            EngineRequest(name: self.options.worker, signal: self.signal)
        ) { (_: NoFields) in
            "sent \(self.signal) to \(self.options.worker)"
        }
    }
}

struct EngineFail<Address: EngineAddress>: WorkerCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "fail",
            abstract: "Make a worker fail, as a drill. The agent must allow fault injection."
        )
    }
    static var method: EngineMethod { .fail }
    static var result: String? { "was made to fail" }
    @OptionGroup var options: WorkerOptions<Address>
}
