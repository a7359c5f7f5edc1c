import ArgumentParser
import CommandLineSupport
import FoundationEssentials
import Glibc
import HoldfastClient
import RPC

struct EngineCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "engine",
        abstract: "Show and control the workers of a controller.",
        discussion: "By default, this is the leader. Use --controller or --socket to choose another one.",
        subcommands: [
            EngineReport.self, EnginePlugins.self, EngineWhy.self, EngineImpact.self, EngineGraph.self,
            EngineTimeline.self, EngineHistory.self, EngineBounce.self, EnginePark.self, EngineResume.self,
            EngineFail.self,
        ]
    )
}

// MARK: Options

/// Selects the controller whose engine executes a command.
struct EngineAddress: ParsableArguments {
    @Option(help: "The id or the address of a controller. (default: the leader)")
    var controller: String?

    @Option(help: "The path of a controller's engine.socket, which works even without the API server.")
    var socket: String?

    func validate() throws {
        guard self.controller == nil || self.socket == nil else {
            throw ValidationError("use --controller or --socket, not both")
        }
    }

    /// Calls a method of the engine. Returns the response, and the address or the socket path of the controller that
    /// sent it.
    func call(_ method: String, _ params: JSONValue = [:]) async throws -> (response: JSONValue, address: String) {
        if let socket = self.socket { return (try await callEngine(at: socket, method, params), socket) }
        return try await withClient { client in
            let connection = try await self.connect(client)
            let response = try await connection.call(facade: "Engine", version: 1, method: method, params: params)
            return (response, connection.address)
        }
    }

    private func connect(_ client: LeaseClient) async throws -> ControllerConnection {
        if let controller = self.controller { return try await client.controller(controller) }
        do { return try await client.leader() } catch let error as LeaseClientError where error.code == .unreachable {
            throw CommandError("\(error.message): use --controller or --socket to choose a controller")
        }
    }
}

struct EngineOptions: ParsableArguments {
    @OptionGroup var address: EngineAddress
    @OptionGroup var output: OutputOptions

    /// Calls a method of the engine and prints the response.
    func printResponse(_ method: String, _ params: JSONValue = [:], text: (JSONValue) -> String) async throws -> Int32 {
        let (response, address) = try await self.address.call(method, params)
        try self.output.print(response, text: "\(address)\n\(text(response))")
        return ExitStatus.success
    }
}

/// The option `--output`, which writes the output of a command to a file.
struct FileOutput: ParsableArguments {
    @Option(name: .long, help: ArgumentHelp("Write to this file instead of the terminal.", valueName: "file"))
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

struct EngineReport: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "report",
        abstract: "List the workers and their states."
    )

    @OptionGroup var options: EngineOptions

    func execute() async throws -> Int32 {
        try await self.options.printResponse("Report") { report in
            let rows = (report["manifolds"]?.array ?? []).map { worker -> [String] in
                func text(_ key: String) -> String? { worker[key]?.string }
                func number(_ key: String) -> String { worker[key]?.int.map { "\($0)" } ?? "" }
                let origin = text("origin") ?? "built in"
                let name = (text("name") ?? "") + (origin == "built in" ? "" : " [\(origin)]")
                let retry = worker["retry-in-ms"]?.int.map { seconds(.milliseconds($0)) } ?? ""
                let details = text("last-error") ?? text("reason") ?? Self.details(worker)
                return [name, text("state") ?? "", number("start-count"), number("failure-count"), retry, details]
            }
            let header = ["WORKER", "STATE", "STARTS", "FAILURES", "NEXT TRY", "LAST ERROR, REASON OR DETAILS"]
            return Terminal.table(header, rows)
        }
    }

    private static func details(_ worker: JSONValue) -> String {
        if let missing = worker["details-missing"]?.string { return missing }
        let details = worker["details"]?.object ?? JSONObject()
        return details.map { "\($0.key) \($0.value.string ?? "")" }.sorted().joined(separator: ", ")
    }
}

struct EnginePlugins: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "plugins",
        abstract: "List the plugins, and why some of them were not loaded."
    )

    @OptionGroup var options: EngineOptions

    func execute() async throws -> Int32 {
        try await self.options.printResponse("Plugins") { plugins in
            guard let directory = plugins["directory"]?.string else { return "no plugin directory is configured" }
            let loaded = (plugins["loaded"]?.array ?? []).map { plugin in
                let workers = plugin["manifolds"]?.array?.compactMap(\.string) ?? []
                return [plugin["name"]?.string ?? "", "loaded", workers.joined(separator: ", ")]
            }
            let refused = (plugins["refused"]?.array ?? []).map { plugin in
                [plugin["name"]?.string ?? "", "refused", plugin["reason"]?.string ?? ""]
            }
            return "\(directory)\n" + Terminal.table(["PLUGIN", "STATE", "WORKERS OR REASON"], loaded + refused)
        }
    }
}

struct EngineGraph: ClusterCommand {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case mermaid, dot, svg
    }

    static let configuration = CommandConfiguration(
        commandName: "graph",
        abstract: "Draw the workers with their states and dependencies. Deferred dependencies are dashed."
    )

    @Option(help: "mermaid, dot, or svg for a browser.")
    var format = Format.mermaid

    @OptionGroup var address: EngineAddress
    @OptionGroup var output: FileOutput

    func execute() async throws -> Int32 {
        let (response, _) = try await self.address.call("Graph", ["format": .string(self.format.rawValue)])
        try self.output.write(response["text"]?.string ?? "")
        return ExitStatus.success
    }
}

struct EngineTimeline: ClusterCommand {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case text, json, svg
    }

    /// The period to show: `start` for the start of the controller, `last` for the most recent restart of any worker,
    /// or `whole` for the time since the controller started. A duration such as `30s` selects the last 30 seconds.
    struct Window: ExpressibleByArgument {
        /// The text that is sent to the controller: the argument itself, or a duration in milliseconds such as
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

    static let configuration = CommandConfiguration(
        commandName: "timeline",
        abstract: "Show what the workers did and when, and what the start or a bounce had to wait for."
    )

    @Option(help: "start, last (the last bounce), whole, or a duration such as 30s, up to now. (default: start)")
    var window: Window?

    @Option(help: "text for people, json for programs, svg for a browser.")
    var format = Format.text

    @OptionGroup var address: EngineAddress
    @OptionGroup var output: FileOutput

    func execute() async throws -> Int32 {
        let (response, address) = try await self.address.call(
            "Timeline",
            [
                "window": .string(self.window?.defaultValueDescription ?? "start"),
                "format": self.format == .svg ? "svg" : "json",
            ]
        )
        let text = response["text"]?.string ?? ""
        switch self.format {
        case .text: try self.output.write("\(address)\n\(text)")
        case .json: try self.output.write((response["timeline"] ?? [:]).description)
        case .svg: try self.output.write(text)
        }
        return ExitStatus.success
    }
}

// MARK: Commands about one worker

/// A command about one worker. It calls a method of the engine with the name of the worker.
protocol WorkerCommand: ClusterCommand {
    static var method: String { get }
    /// The text that is printed after the worker's name, for example "is parked". If it is `nil`, the text from the
    /// response is printed instead.
    static var result: String? { get }
    var options: WorkerOptions { get }
}

struct WorkerOptions: ParsableArguments {
    @Argument(help: "The name of the worker.")
    var worker: String

    @OptionGroup var engine: EngineOptions
}

extension WorkerCommand {
    static var result: String? { nil }

    func execute() async throws -> Int32 {
        let worker = self.options.worker
        return try await self.options.engine.printResponse(Self.method, ["name": .string(worker)]) { response in
            Self.result.map { "\(worker) \($0)" } ?? response["text"]?.string ?? ""
        }
    }
}

struct EngineWhy: WorkerCommand {
    static let configuration = CommandConfiguration(
        commandName: "why",
        abstract: "Explain why a worker is not running."
    )
    static let method = "Why"
    @OptionGroup var options: WorkerOptions
}

struct EngineImpact: WorkerCommand {
    static let configuration = CommandConfiguration(
        commandName: "impact",
        abstract: "Show which workers a bounce would stop and start, and for how long. Changes nothing."
    )
    static let method = "Impact"
    @OptionGroup var options: WorkerOptions
}

struct EngineBounce: WorkerCommand {
    static let configuration = CommandConfiguration(
        commandName: "bounce",
        abstract: "Restart a worker and the workers that depend on it."
    )
    static let method = "Bounce"
    static let result: String? = "is being bounced"
    @OptionGroup var options: WorkerOptions
}

struct EnginePark: WorkerCommand {
    static let configuration = CommandConfiguration(
        commandName: "park",
        abstract: "Stop a worker and the workers that depend on it, until it is resumed."
    )
    static let method = "Park"
    static let result: String? = "is parked"
    @OptionGroup var options: WorkerOptions
}

struct EngineResume: WorkerCommand {
    static let configuration = CommandConfiguration(commandName: "resume", abstract: "Start a parked worker again.")
    static let method = "Resume"
    static let result: String? = "is resumed"
    @OptionGroup var options: WorkerOptions
}

/// Makes a worker fail. This command is hidden, because it is only for tests and drills. The controller must have fault
/// injection enabled.
struct EngineFail: WorkerCommand {
    static let configuration = CommandConfiguration(
        commandName: "fail",
        abstract: "Make a worker fail.",
        shouldDisplay: false
    )
    static let method = "Fail"
    static let result: String? = "was made to fail"
    @OptionGroup var options: WorkerOptions
}
