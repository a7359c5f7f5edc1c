import ArgumentParser
package import HoldfastWire

/// The parts of an engine's report from which a command learns the outcome of a change.
package struct WorkerProgress: Decodable {
    struct Input: Decodable {
        let name: String
        let kind: String
        let available: Bool
    }

    package struct Worker: Decodable {
        package let name: String
        package let state: String
        let generation: Int
        let inputs: [Input]
        package let reason: String?
        let standby: Bool?
        package let details: [String: String]?
        package let lastError: String?
        let readyForMilliseconds: Int?
        package let label: String?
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
    package let manifolds: [Worker]
    let byName: [String: Worker]
    /// Why workers that the latest reload has removed did not stop cleanly, by their names.
    let failedRemovals: [String: String]

    package init(from decoder: any Decoder) throws {
        struct Report: Decodable {
            let state: String
            let manifolds: [Worker]
            let failedRemovals: [String: String]?

            enum CodingKeys: String, CodingKey {
                case state, manifolds
                case failedRemovals = "failed-removals"
            }
        }
        let report = try Report(from: decoder)
        (self.state, self.manifolds) = (report.state, report.manifolds)
        self.failedRemovals = report.failedRemovals ?? [:]
        self.byName = Dictionary(report.manifolds.map { ($0.name, $0) }) { first, _ in first }
    }

    /// Returns `names`, and the workers that depend on them through inputs for which `follows` is true.
    private func withDependents(_ names: [String], follows: (Input) -> Bool = { _ in true }) -> Set<String> {
        var (affected, previousCount) = (Set(names), 0)
        while affected.count > previousCount {
            previousCount = affected.count
            let direct = self.manifolds.filter { $0.inputs.contains { follows($0) && affected.contains($0.name) } }
            affected.formUnion(direct.map(\.name))
        }
        return affected
    }

    /// Returns the ready workers that restart together with `names`.
    func readyDependents(of names: [String]) -> [String] {
        let affected = self.withDependents(names) { $0.kind == "required" }.subtracting(names)
        return self.manifolds.filter { affected.contains($0.name) && $0.state == "ready" }.map(\.name)
    }

    /// Returns the workers that ran at the time of the `earlier` report and have stopped since. Considers only `names`
    /// and their dependents.
    func stopped(with names: [String], since earlier: WorkerProgress) -> [Worker] {
        let affected = self.withDependents(names)
        return self.manifolds.filter { worker in
            guard affected.contains(worker.name), let old = earlier.byName[worker.name]
            else { return false }
            return old.hasInstance && (!worker.hasInstance || worker.generation != old.generation)
        }
    }

    /// Returns whether a change to this worker has succeeded or failed, or nil while that is not known yet.
    func outcome(of name: String, mustStop: Bool, wording: any CommandWording.Type) -> Outcome? {
        func outcome(_ succeeded: Bool, _ text: String) -> Outcome {
            Outcome(succeeded: succeeded, text: "\(name) \(text)")
        }
        guard let worker = self.byName[name] else {
            return self.failedRemovals[name].map { outcome(false, "was removed, but did not stop cleanly: \($0)") }
                ?? outcome(true, "was removed")
        }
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
        case "parked": return outcome(false, wording.text(ofParked: worker))
        case "unknown": return outcome(false, "does not run: \(reason)")
        case "waiting":
            guard let input = worker.inputs.first(where: { ["required", "after"].contains($0.kind) && !$0.available }),
                let cause = self.outcome(of: input.name, mustStop: false, wording: wording)
            else { return nil }
            return outcome(cause.succeeded, "does not run yet, because \(cause.text)")
        default: return nil
        }
    }
}

/// Waits for the outcome of a change, and reports it in the command's output and exit status.
package struct OutcomeOptions<Address: EngineAddress>: ParsableArguments {
    @Flag(help: ArgumentHelp("Do not wait for the outcome.", visibility: Address.waitsForOutcomes ? .default : .hidden))
    var noWait = false

    @OptionGroup var engine: EngineOptions<Address>

    package init() {}

    package var address: Address { self.engine.address }

    package var waits: Bool { Address.waitsForOutcomes && !self.noWait }

    package func progress() async throws -> WorkerProgress {
        try await self.engine.address.response(.report, EngineRequest()).0.decoded()
    }

    /// Asks the agent to restart, stop or start workers, and prints the outcome.
    ///
    /// - Parameter confirmation: what to print after each name if the command does not wait.
    package func change(_ names: [String], with method: EngineMethod, confirmation: String) async throws {
        let before = self.waits ? try await self.progress() : nil
        for name in names {
            let request = EngineRequest(name: name)
            if self.waits {
                _ = try await self.address.response(method, request)
            } else {
                try await self.engine.printResponse(method, request) { (_: NoFields) in "\(name) \(confirmation)" }
            }
        }
        guard let before else { return }
        let all = try await self.progress().manifolds.map(\.name)
        let workers = names.flatMap { name in all.contains(name) ? [name] : all.filter { $0.hasPrefix("\(name)/") } }
        let dependents = method == .bounce ? before.readyDependents(of: workers) : []
        try await self.report(workers + dependents, since: before, mustStop: method == .park)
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
                outcomes[name] = progress.outcome(of: name, mustStop: mustStop, wording: Address.Unit.Wording.self)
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
    package func finish(_ text: String, succeeded: Bool) throws {
        let json: JSONValue = ["succeeded": .bool(succeeded), "text": .string(text)]
        guard !succeeded else { return try self.engine.output.print(json: json.description, text: text) }
        try self.engine.output.printFailure(json: json.description, text: text)
        throw ExitCode.failure
    }
}
