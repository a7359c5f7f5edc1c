import HoldfastUtilities
import Logging

/// The wording of logs and reports for agents that run external programs; see `EngineConfiguration.speaksOfPrograms`.
extension EngineMachine {
    var speaksOfPrograms: Bool { self.configuration.speaksOfPrograms }

    /// Returns the state of a manifold as the command `status` shows it, such as `done` for a finished job.
    func label(_ id: ManifoldID) -> String {
        let (node, state) = (self.nodes[id], self.manifoldState(id))
        if node.isFinishedJob { return "done" }
        guard self.speaksOfPrograms else { return state.rawValue }
        return switch state {
        case .started where node.isStandby: node.isOff ? "standby" : "waiting"
        case .starting, .started: node.isJob ? "running" : "starting"
        case .backingOff: node.failures.inARow > 0 ? "failed" : "waiting"
        case .parked where node.hold != .parkedOnRequest: "failed"
        case .parked where node.isManualJob && node.failures.inARow > 0: "failed"
        case .parked: "stopped"
        default: state.rawValue
        }
    }

    /// Describes a stop reason in terms of programs. Returns nil if the text for workers also suits programs.
    func programText(of reason: StopReason) -> String? {
        switch reason {
        case .bounceRequested: "it restarts on request"
        case .bounceRequestedByWorker: "its lease has ended"
        case .inputStopped(let id): "it needs \(self.nodes[id].name)"
        case .settingsChanged, .replaced: "its declaration has changed"
        case .parked: "on request"
        case .uninstalled: "it is no longer declared"
        case .shutdown: "the stack stops"
        case .inputRedeclared, .optionalInputsChanged, .failed, .startTooSlow, .readyTooSlow: nil
        }
    }

    /// Returns the log line for the start, failure or stop of a program. Returns nil for all other events.
    func programLine(for event: MachineEvent, _ texts: EngineEvent) -> String? {
        guard let id = event.manifold else {
            return event.engineState == .draining ? "stopping the stack" : nil
        }
        // Log a built-in worker, such as the connection to the cluster, only if it fails, because it is not one of the
        // user's programs.
        guard self.nodes[id].manifold?.isFromFile != false || texts.error != nil else { return nil }
        let name = texts.manifold
        let delay = texts.retryIn.map { "\($0.inMilliseconds / 1_000).\($0.inMilliseconds / 100 % 10)s" }
        switch event.kind {
        case .ready: return "\(name) is \(event.isDone ? "done" : "ready")"
        case .failed: return "\(name) failed: \(texts.error ?? "")" + (delay.map { " (next attempt in \($0))" } ?? "")
        case .bounced: return "\(name) restarts\(delay.map { " in \($0)" } ?? ""): \(texts.reason ?? "")"
        case .abandoned: return "\(name) cannot be killed, and may still run"
        case .warning: return "\(name) \(texts.reason ?? "")" + (texts.error.map { ": \($0)" } ?? "")
        case .parked: return texts.error.map { "\(name) failed, and is not restarted: \($0)" }
        case .stopped:
            if let error = texts.error { return "\(name) did not stop cleanly: \(error)" }
            guard !event.isDone, case .stop(let reason) = event.details else { return nil }
            return switch reason {
            // Do not log this stop, because the failure that caused it was already logged.
            case .failed, .startTooSlow, .readyTooSlow: nil
            case .shutdown, .bounceRequestedByWorker: "\(name) stopped"
            case .parked: "\(name) stopped on request"
            default: "\(name) stopped: \(self.text(of: reason))"
            }
        case .installed, .uninstalled, .starting, .started, .stopping, .resumed, .engine: return nil
        }
    }
}
