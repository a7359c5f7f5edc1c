import ArgumentParser
import HoldfastAPIMessages
import HoldfastCommandLineSupport
import HoldfastJSON

/// The parts of an engine's report from which a command learns the outcome of a change.
struct WorkerProgress: Decodable {
    struct Input: Decodable {
        let name: String
        let kind: String
        let available: Bool
    }

    struct Worker: Decodable {
        let name: String
        let state: String
        let generation: Int
        let inputs: [Input]
        let reason: String?
        let standby: Bool?
        let details: [String: String]?
        let lastError: String?
        let readyForMilliseconds: Int?
        let label: String?
        let stopError: String?

        var hasInstance: Bool { ["starting", "started", "ready", "stopping"].contains(self.state) }

        enum CodingKeys: String, CodingKey {
            case name, state, generation, inputs, reason, standby, details, label
            case stopError = "stop-error"
            case lastError = "last-error"
            case readyForMilliseconds = "ready-for-ms"
        }
    }

    struct Outcome {
        let succeeded: Bool
        let text: String
    }

    let state: String
    let manifolds: [Worker]
    let byName: [String: Worker]

    init(from decoder: any Decoder) throws {
        struct Report: Decodable {
            let state: String
            let manifolds: [Worker]
        }
        let report = try Report(from: decoder)
        (self.state, self.manifolds) = (report.state, report.manifolds)
        self.byName = Dictionary(report.manifolds.map { ($0.name, $0) }) { first, _ in first }
    }

    /// Returns the workers that ran at the time of the `earlier` report and have stopped since. Considers only `names`
    /// and their dependents.
    func stopped(with names: [String], since earlier: WorkerProgress) -> [Worker] {
        var (affected, previousCount) = (Set(names), 0)
        while affected.count > previousCount {
            previousCount = affected.count
            affected.formUnion(self.manifolds.filter { $0.inputs.contains { affected.contains($0.name) } }.map(\.name))
        }
        return self.manifolds.filter { worker in
            guard affected.contains(worker.name), let old = earlier.byName[worker.name]
            else { return false }
            return old.hasInstance && (!worker.hasInstance || worker.generation != old.generation)
        }
    }

    /// Returns whether a change to this worker has succeeded or failed, or nil while that is not known yet.
    func outcome(of name: String, mustStop: Bool) -> Outcome? {
        func outcome(_ succeeded: Bool, _ text: String) -> Outcome {
            Outcome(succeeded: succeeded, text: "\(name) \(text)")
        }
        guard let worker = self.byName[name] else { return outcome(true, "was removed") }
        let reason = worker.reason ?? worker.state
        if mustStop {
            guard worker.state != "stopping" else { return nil }
            return worker.state == "parked"
                ? outcome(true, worker.label == "parked" ? "has stopped, and is parked" : "has stopped")
                : outcome(false, "was started again")
        }
        guard self.state == "running" else { return outcome(false, "does not run, because the agent is stopping") }
        switch worker.state {
        case "ready" where worker.label == "done": return outcome(true, "is done")
        // Report success only when a program has been ready for a second. A program without a health check counts as
        // ready once it starts, even if it then always fails at once.
        case "ready":
            return worker.details?["pid"] != nil && worker.readyForMilliseconds ?? 0 < 1_000
                ? nil : outcome(true, "is ready")
        case _ where worker.standby == true: return outcome(true, reason)
        case "backing-off": return worker.lastError.map { outcome(false, "has failed, and will be tried again: \($0)") }
        case "parked" where worker.label == "failed":
            return outcome(false, "has failed: \(worker.lastError ?? reason)\nfor all its output, use 'logs \(name)'")
        case "parked" where worker.label == "stopped": return outcome(false, "is stopped: use 'start \(name)'")
        case "parked", "unknown": return outcome(false, "does not run: \(reason)")
        case "waiting":
            guard let input = worker.inputs.first(where: { $0.kind == "required" && !$0.available }),
                let cause = self.outcome(of: input.name, mustStop: false)
            else { return nil }
            return outcome(cause.succeeded, "waits, because \(cause.text)")
        default: return nil
        }
    }
}

/// Waits for the outcome of a change, and reports it in the command's output and exit status.
struct OutcomeOptions<Address: EngineAddress>: ParsableArguments {
    @Flag(help: ArgumentHelp("Do not wait for the outcome.", visibility: Address.waitsForOutcomes ? .default : .hidden))
    var noWait = false

    @OptionGroup var engine: EngineOptions<Address>

    var waits: Bool { Address.waitsForOutcomes && !self.noWait }

    func progress() async throws -> WorkerProgress {
        try await self.engine.address.response(.report, EngineRequest()).0.decoded()
    }

    /// Waits for the outcome of a change to these workers, and prints it.
    ///
    /// - Parameter before: the report from before the change.
    func report(_ workers: [String], since before: WorkerProgress, mustStop: Bool, summary: String? = nil) async throws
    {
        var outcomes: [String: WorkerProgress.Outcome] = [:]
        var stopped: [WorkerProgress.Worker] = []
        for round in 1... {
            let progress = try await self.progress()
            let known = Set(stopped.map(\.name))
            stopped += progress.stopped(with: workers, since: before).filter { !known.contains($0.name) }
            for name in workers where outcomes[name] == nil {
                outcomes[name] = progress.outcome(of: name, mustStop: mustStop)
            }
            guard let open = workers.first(where: { outcomes[$0] == nil }) else { break }
            if round == 30, let worker = progress.byName[open],
                let reason = worker.reason
            {
                Terminal.printError("waiting for \(open)\(worker.state == "stopping" ? " to stop" : ""): \(reason)")
            }
            try await ContinuousClock().sleep(for: .milliseconds(100))
        }
        let failedStops = stopped.compactMap { worker in
            worker.stopError.map { "\(worker.name) did not stop cleanly: \($0)" }
        }
        let succeeded = failedStops.isEmpty && outcomes.values.allSatisfy(\.succeeded)
        var lines = [summary].compactMap(\.self) + failedStops
        if mustStop {
            let dependents = stopped.filter { $0.stopError == nil && !workers.contains($0.name) }
            lines += dependents.map { "\($0.name) has stopped, and waits for what it needs" }
            for worker in stopped where worker.stopError != nil { outcomes[worker.name] = nil }
        }
        lines += workers.compactMap { outcomes[$0]?.text }
        try self.finish(lines.joined(separator: "\n"), succeeded: succeeded)
    }

    /// Prints the outcome, and throws if it is a failure.
    func finish(_ text: String, succeeded: Bool) throws {
        let json: JSONValue = ["succeeded": .bool(succeeded), "text": .string(text)]
        guard !succeeded else { return try self.engine.output.print(json: json.description, text: text) }
        try self.engine.output.printFailure(json: json.description, text: text)
        throw ExitCode.failure
    }
}
