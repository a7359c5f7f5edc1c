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

        enum CodingKeys: String, CodingKey {
            case name, state, generation, inputs, reason, standby, details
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

    /// Returns nil while the outcome is not known yet.
    func outcome(of name: String, mustStop: Bool) -> Outcome? {
        func outcome(_ succeeded: Bool, _ text: String) -> Outcome {
            Outcome(succeeded: succeeded, text: "\(name) \(text)")
        }
        guard let worker = self.manifolds.first(where: { $0.name == name }) else { return outcome(true, "was removed") }
        let reason = worker.reason ?? worker.state
        if mustStop {
            guard worker.state != "stopping" else { return nil }
            return worker.state == "parked"
                ? outcome(true, "has stopped, and is parked") : outcome(false, "was started again")
        }
        guard self.state == "running" else { return outcome(false, "does not run, because the agent is stopping") }
        switch worker.state {
        // A program without a probe is ready for a moment even if it fails at each start.
        case "ready":
            return worker.details?["pid"] != nil && worker.readyForMilliseconds ?? 0 < 1_000
                ? nil : outcome(true, "is ready")
        case "started" where worker.standby == true: return outcome(true, reason)
        case "backing-off": return worker.lastError.map { outcome(false, "has failed, and will be tried again: \($0)") }
        case "finished": return outcome(true, "has finished")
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

/// Waits for the outcome of a change, and tells it in the command's text and exit status.
struct OutcomeOptions<Address: EngineAddress>: ParsableArguments {
    @Flag(help: ArgumentHelp("Do not wait for the outcome.", visibility: Address.waitsForOutcomes ? .default : .hidden))
    var noWait = false

    @OptionGroup var engine: EngineOptions<Address>

    var waits: Bool { Address.waitsForOutcomes && !self.noWait }

    func progress() async throws -> WorkerProgress {
        try await self.engine.address.response(.report, EngineRequest()).0.decoded()
    }

    func report(_ workers: [String], mustStop: Bool, summary: String? = nil) async throws {
        var outcomes: [String: WorkerProgress.Outcome] = [:]
        for round in 1... {
            let progress = try await self.progress()
            for name in workers where outcomes[name] == nil {
                outcomes[name] = progress.outcome(of: name, mustStop: mustStop)
            }
            guard let open = workers.first(where: { outcomes[$0] == nil }) else { break }
            if round == 30, let reason = progress.manifolds.first(where: { $0.name == open })?.reason {
                Terminal.printError("waiting for \(open): \(reason)")
            }
            try await ContinuousClock().sleep(for: .milliseconds(100))
        }
        let text = ([summary] + workers.map { outcomes[$0]?.text }).compactMap(\.self).joined(separator: "\n")
        let succeeded = outcomes.values.allSatisfy(\.succeeded)
        let json: JSONValue = ["succeeded": .bool(succeeded), "text": .string(text)]
        guard !succeeded else { return try self.engine.output.print(json: json.description, text: text) }
        try self.engine.output.printFailure(json: json.description, text: text)
        throw ExitCode.failure
    }
}
