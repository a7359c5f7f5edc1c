import DependencyEngine
import EngineAgent
import HoldfastExternalPrograms
import HoldfastUtilities
import HoldfastWire
import Logging

/// The texts of the agent for people who think in programs, and not in workers.
struct StackWording: AgentWording {
    let nouns = (worker: StackUnit.noun, engine: "stack", bounce: "restart")
    let listCommand = StackUnit.listCommand
    let logNames: Console.Names = (worker: StackUnit.noun, events: StackUnit.eventNames)
    let parkedText = "stopped on request"
    let stoppedText = "has stopped"
    let startingText = "it is being started"

    func name(of state: ManifoldState) -> String {
        [.backingOff: "retrying", .parked: "stopped", .unknown: "undeclared"][state] ?? state.rawValue
    }

    func name(of event: EngineEvent.Kind) -> String { StackUnit.eventNames[event.rawValue] ?? event.rawValue }

    func label(of program: WorkerSummary) -> String {
        switch program.state {
        case .ready where program.failsProbe: "failing"
        case .ready where program.isScheduled: "scheduled"
        case .ready: program.isJob ? "done" : "ready"
        case .started where program.isStandby: program.isActiveElsewhere ? "standby" : "waiting"
        case .starting, .started: program.isJob ? "running" : "starting"
        case .backingOff: program.failuresInARow > 0 ? "failed" : "waiting"
        case .parked where !program.isParkedOnRequest: "failed"
        case .parked where program.needsRequestForEachRun && program.failuresInARow > 0: "failed"
        case .parked: "stopped"
        default: program.state.rawValue
        }
    }

    func text(ofParkedPrefix prefix: String) -> String { self.parkedText }

    func text(of state: EngineState) -> String { "the stack is \(state == .idle ? "starting" : "stopping")" }

    func text(of reason: StopReason, input: String?) -> String? {
        switch reason {
        case .bounceRequested: "it restarts on request"
        case .bounceRequestedByWorker: "its lease has ended"
        case .inputStopped: "it needs \(input ?? "")"
        case .settingsChanged, .replaced: "its declaration has changed"
        case .parked: "on request"
        case .uninstalled: "it is no longer declared"
        case .shutdown: "the stack stops"
        case .inputRedeclared, .optionalInputsChanged, .failed, .startTooSlow, .readyTooSlow, .withoutWork: nil
        }
    }

    func text(ofParked program: ManifoldReport) -> String {
        let name = program.name.quotedForShell
        guard program.label == "failed" else { return "is stopped: use 'start \(name)'" }
        return "has failed: \(program.lastError ?? program.reason ?? "")\nfor all its output, use 'logs \(name)'"
    }

    func text(of error: EngineError) -> String {
        let (program, cause) = (error.manifolds.first ?? "", error.underlyingError?.readableText ?? "")
        return switch error.code {
        case .fatal: "\(program) failed: \(cause)"
        case .budgetSpent: "\(program) failed, so the stack has stopped: \(cause)"
        case .failedStops:
            error.stopProblems.map { "\($0) did not stop cleanly: \($1)" }.sorted().joined(separator: "\n")
        case .ended: "the stack is stopping"
        case .parkedPrefix:
            "\(program) was stopped together with all other copies: start them by the name of their program"
        default: error.description
        }
    }

    func summary(of error: EngineError) -> String {
        guard error.code == .failedStops else { return self.text(of: error) }
        // List only the names, because the log already has a line about each problem.
        return "\(error.manifolds.abbreviated()) did not stop cleanly"
    }

    func line(for cause: Explanation, label: String) -> String {
        "\(cause.name): \(cause.reason.hasPrefix(label) ? "" : "\(label): ")\(cause.reason)"
    }

    /// Does not say that the agent has failed, because the cause is one of the user's programs or files.
    func line(forFailure problem: String) -> (level: Logger.Level, text: String) { (.error, problem) }

    func line(for request: EngineMethod, worker: String, usesJournal: Bool) -> (level: Logger.Level, text: String) {
        let command = [.bounce: "restart", .park: "stop", .resume: "start"][request] ?? request.rawValue.lowercased()
        // Without a journal, log most commands only at the level `debug`. The user already sees the lines that report
        // the program's stop and start.
        return (usesJournal || request == .signal ? .notice : .debug, "a command asked to \(command) \(worker)")
    }

    func line(forSavedPark worker: String, reason: String) -> String {
        let name = worker.hasSuffix("/") ? String(worker.dropLast()) : worker
        return "\(name) stays \(reason): use the command 'start \(name.quotedForShell)'"
    }

    /// Shows only the start, the failure and the stop of a program.
    func line(for event: EngineEvent, of program: WorkerSummary?) -> EventLine {
        guard let program else { return event.engineState == .stopping ? .text("stopping the stack") : .hidden }
        // The connection to the cluster is not one of the user's programs, so show it only if it fails.
        guard !program.runsInProcess || event.error != nil else { return .hidden }
        return self.text(of: event, program).map { .text("\(program.name) \($0)") } ?? .hidden
    }

    private func text(of event: EngineEvent, _ program: WorkerSummary) -> String? {
        let delay = event.retryIn.map { "\($0.wholeMilliseconds / 1_000).\($0.wholeMilliseconds / 100 % 10)s" }
        switch event.kind {
        case .ready where program.isScheduled: return "is scheduled"
        // The worker of a scheduled job logs each result and problem itself.
        case .degraded where program.isScheduled, .recovered where program.isScheduled: return nil
        case .ready: return program.hasDoneJob ? "is done" : "is ready"
        case .failed: return "failed: \(event.error ?? "")" + (delay.map { " (next attempt in \($0))" } ?? "")
        case .bounced where program.stopReason == .bounceRequestedByWorker: return "stops: \(event.reason ?? "")"
        case .bounced: return "restarts\(delay.map { " in \($0)" } ?? ""): \(event.reason ?? "")"
        case .degraded: return "is failing: \(event.reason ?? "")"
        case .recovered: return "passes its probe again"
        case .abandoned: return "cannot be killed, and may still run"
        case .warning: return (event.reason ?? "") + (event.error.map { ": \($0)" } ?? "")
        case .parked: return event.error.map { "failed, and is not restarted: \($0)" }
        case .stopped:
            if let error = event.error { return "did not stop cleanly: \(error)" }
            guard !program.hasDoneJob else { return nil }
            return switch program.stopReason {
            // Do not log this stop, because the failure that caused it was already logged.
            case nil, .failed, .startTooSlow, .readyTooSlow: nil
            case .shutdown, .bounceRequestedByWorker: "stopped"
            case .parked: "stopped on request"
            default: "stopped: \(event.reason ?? "")"
            }
        case .installed, .uninstalled, .starting, .started, .stopping, .resumed, .engine:
            return nil
        }
    }
}
