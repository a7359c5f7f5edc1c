package import DependencyEngine
import DependencyEngineTools
import FoundationEssentials
import HoldfastProcesses
import HoldfastUtilities
import HoldfastWire
import ProcessWorkers

/// Executes the `engine` commands inside the agent. Thread-safe.
package struct EngineControl: Sendable {
    /// The error of a command.
    package struct Failure: Error, Hashable {
        /// `not found`, `not valid`, `forbidden`, `not implemented` or `try again`. Empty for all other errors.
        package var code: String
        /// The problem and its remedy.
        package var message: String
    }

    /// The engine that receives the commands.
    package let engine: Engine
    /// Whether `engine fail` is allowed, for tests and drills.
    package var faultInjection = false
    /// Remembers parked workers and crashes across restarts. Nil if the agent has no directory for its state.
    package var faults: FaultHistory?
    /// The plugins, if the agent has a directory for them.
    package var plugins: ExternalWorkers?
    /// Returns the instances of the Swift plugins, by name.
    var pluginInstances: @Sendable () -> [String: PluginInstance] = { [:] }
    /// The workers that only observe other workers. They have so many inputs that they would clutter the output of
    /// `engine graph`. So that command shows them only if they fail, or if the user asks for them.
    package var observers: Set<String> = []
    /// Whether `engine bounce` also starts a worker that an operator has parked. If false, the command is rejected for
    /// such a worker. It is false in a controller (`holdfastd`).
    package var bounceStartsParkedWorker = false
    /// Whether `faults` saves only the parks of quarantinable workers. It is true in a controller, whose own workers
    /// must all run again after a restart.
    package var savesOnlyQuarantinable = false
    let wording: any AgentWording

    /// Creates the control for an engine.
    package init(_ engine: Engine) {
        // Only an agent passes a wording to its engine, so this is always an `AgentWording`.
        self.engine = engine
        self.wording = engine.runner.wording as? any AgentWording ?? StandardWording()
    }

    /// Runs `Report`, `Plugins`, `Why`, `Impact`, `Graph`, `Timeline`, `Fail`, `Bounce`, `Park`, `Resume` or `Signal`.
    /// The parameters and the result are JSON objects.
    package func call(_ method: String, parameters: [UInt8]) async throws(Failure) -> [UInt8] {
        do {
            guard let method = EngineMethod(rawValue: method) else {
                throw Failure(
                    code: "not implemented",
                    message: "no such request - method Engine(1).\(method) is not implemented"
                )
            }
            guard let request: EngineRequest = try? JSONValue.parse(parameters).decoded() else {
                throw Failure.notValid("parameters must be an object with strings")
            }
            return try await self.execute(method, request)
        } catch { throw await self.failure(for: error) }
    }

    /// Describes an error for the user of a command.
    func failure(for error: any Error) async -> Failure {
        guard let error = error as? EngineError else {
            return error as? Failure ?? Failure(code: "", message: "\(error)")
        }
        guard error.code != .unknownManifold else { return await self.failure(forUnknown: error.manifolds[0]) }
        return Failure(code: "try again", message: self.wording.text(of: error))
    }

    private func failure(forUnknown name: String) async -> Failure {
        let installed = await self.engine.report().manifolds.filter { $0.state != .unknown }
        let similar =
            EngineMachine.mostSimilar(
                to: name,
                in: installed.map(\.name) + Set(installed.compactMap(\.prefix)).sorted()
            )
        let suggestion = similar.map { "did you mean \($0)?" }
        let (noun, command) = (self.wording.nouns.worker, self.wording.listCommand)
        return Failure(
            code: "not found",
            message: "there is no \(noun) \(name): \(suggestion ?? "the command '\(command)' lists all \(noun)s")"
        )
    }

    private func execute(_ method: EngineMethod, _ request: EngineRequest) async throws -> [UInt8] {
        var name: String {
            get throws(Failure) {
                if let name = request.name, !name.isEmpty { return name }
                throw .notValid("\"name\" must be the name of a worker")
            }
        }
        func answer(_ key: String, _ value: JSONValue, text: String) -> [UInt8] {
            JSONValue.members([key: value, "text": .string(text)]).serialized
        }
        switch method {
        case .report: return try await self.engine.detailedReport(within: .seconds(1)).encoded
        case .plugins: return try await self.pluginReport().encoded
        case .why:
            var explanation = try await self.engine.runner.labelled(self.engine.why(name))
            if explanation.state == .ready, let job: ScheduledJob = self.plugins?.scheduledJobs[explanation.name] {
                explanation.reason = KnownSecrets.hide(in: job.status.text)
            }
            let crash = self.faults?.lastCrash(of: explanation).map { "\n\($0)" } ?? ""
            let text = await self.engine.runner.text(of: explanation) + crash
            return try answer("explanation", self.wording.json(of: explanation), text: text)
        case .impact:
            let impact = try await self.engine.impact(name)
            return try answer("impact", self.wording.json(of: impact), text: impact.text(wording: self.wording))
        case .timeline:
            let window = try Self.window(request.window ?? "start")
            let timeline = await self.engine.timeline()
            switch request.format ?? "json" {
            case "json":
                return try answer(
                    "timeline",
                    self.wording.json(of: timeline),
                    text: timeline.text(window, wording: self.wording)
                )
            case "svg": return try EngineText(text: timeline.svg(window, wording: self.wording), format: "svg").encoded
            default: throw Failure.notValid("\"format\" must be \"json\" or \"svg\"")
            }
        case .graph:
            guard let format = GraphFormat(rawValue: request.format ?? "mermaid") else {
                throw Failure.notValid("\"format\" must be \"dot\", \"mermaid\" or \"svg\"")
            }
            var report = await self.engine.runner.labelledReport()
            let focus = request.focus
            if request.workers != "all", !self.observers.contains(focus ?? "") {
                report = report.hidingHealthy(self.observers)
            }
            if request.nested == "folded" { report = report.foldingPrefixes(except: focus) }
            if let focus { report = try report.focusing(on: focus) }
            if request.edges == "reduced" { report = report.withoutImpliedEdges() }
            return try EngineText(text: report.graph(format, wording: self.wording), format: format.rawValue).encoded
        case .fail:
            guard self.faultInjection else {
                throw Failure(
                    code: "forbidden",
                    message: #"fault injection is off: it needs a controller with "fault-injection": true"#
                )
            }
            let why = try await self.engine.why(name)
            let isPrefix = try await self.engine.runner.names(matching: name) != [name]
            guard [.starting, .started, .ready].contains(why.state) || isPrefix && why.state == .waiting else {
                throw Failure(
                    code: "try again",
                    message: "\(why.name) cannot fail while it does not run: \(why.reason)"
                )
            }
            try await self.engine.fail(name, InjectedFault())
        case .signal:
            guard let number = signalNumber(named: request.signal?.uppercased() ?? "") else {
                throw Failure.notValid("cannot send this signal: use a name such as HUP or SIGUSR1")
            }
            guard try await self.engine.runner.signalSenders(of: name).map({ $0(number) }).contains(true) else {
                throw Failure(
                    code: "not found",
                    message: try "\(name) has no process now: the command '\(self.wording.listCommand)' shows its state"
                )
            }
        case .bounce, .park, .resume:
            guard try await self.apply(OperatorRequest(method), to: [name]) else { throw Failure.notSaved }
        }
        return Array("{}".utf8)
    }

    /// Applies a request to all these workers, or to none if it throws. Returns false if the change applies, but could
    /// not be saved for the agent's next start.
    func apply(_ request: OperatorRequest, to names: [String]) async throws -> Bool {
        switch request {
        case .bounce:
            var parked: [String] = []
            for name in names {
                guard let why = try? await self.engine.why(name), why.state == .parked else { continue }
                guard self.bounceStartsParkedWorker else {
                    throw Failure.notValid("\(why.name) is parked (\(why.reason)): use the command 'engine resume'")
                }
                parked.append(name)
            }
            try await self.checkVariables(for: .bounce, names: names.filter { !parked.contains($0) })
            // The bounce makes a parked periodic worker begin with a round.
            try await self.engine.request(.bounce, names: names)
            return try await self.apply(.resume, to: parked)
        case .park:
            try await self.engine.request(.park, names: names)
            return try await self.save(.park, names)
        case .resume:
            try await self.checkVariables(for: .resume, names: names)
            // Save the change before resuming the worker, because the worker may crash the process as soon as it runs.
            let isSaved: Bool = try await self.save(.resume, names)
            try await self.engine.request(.resume, names: names)
            return isSaved
        }
    }

    /// Checks the variables of the programs that a request would start, and returns their warnings.
    @discardableResult
    func checkVariables(for request: OperatorRequest, names: [String]) async throws -> [String] {
        guard let plugins = self.plugins, request != .park, !names.isEmpty else { return [] }
        let workers = try await self.engine.runner.workers(startedBy: request, names: names)
        do {
            return try await Task(executorPreference: Engine.threads) { try plugins.checkVariables(of: workers) }.value
        } catch {
            throw Failure.notValid("nothing has changed: \(error.readableText)")
        }
    }

    /// Saves that an operator has parked or resumed workers, so that this still applies after the agent restarts.
    /// Returns false if writing to the disk fails.
    private func save(_ request: OperatorRequest, _ requested: [String]) async throws -> Bool {
        let names: [String] = try await self.engine.runner.savedParks(
            changedBy: request,
            names: requested,
            onlyQuarantinable: self.savesOnlyQuarantinable
        )
        guard let faults = self.faults, !names.isEmpty else { return true }
        return await Task(executorPreference: Engine.threads) {
            faults.update { record in
                for name in names { if request == .park { record.park(name, at: Date()) } else { record.resume(name) } }
            }
        }.value
    }

    private static func window(_ text: String) throws(Failure) -> Timeline.Window {
        switch text {
        case "start": return .start
        case "last": return .bounce
        case "whole": return .whole
        default:
            guard text.hasSuffix("ms"), let length = Int64(text.dropLast(2)), length > 0 else {
                throw .notValid(
                    "\"window\" must be \"start\", \"last\", \"whole\" or milliseconds such as \"30000ms\""
                )
            }
            return .last(.milliseconds(length))
        }
    }
}

extension EngineControl.Failure {
    static let notSaved = Self(
        code: "",
        message: "the change applies now, but cannot be saved for the next start: see the agent's log"
    )

    fileprivate static func notValid(_ message: String) -> Self {
        Self(code: "not valid", message: message)
    }
}

extension OperatorRequest {
    init(_ method: EngineMethod) throws(ConfigurationError) {
        guard let request = Self(rawValue: method.rawValue.lowercased()) else {
            throw ConfigurationError("the method must be Bounce, Park or Resume")
        }
        self = request
    }
}

/// The error with which `engine fail` stops a worker.
private struct InjectedFault: Error, CustomStringConvertible {
    var description: String { "failed on request (fault injection)" }
}

extension Encodable {
    /// The value as JSON, for a response.
    var encoded: [UInt8] { get throws { Array(try JSONEncoder().encode(self)) } }
}
