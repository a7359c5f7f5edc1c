import Logging

/// Describes a change of a manifold or of the engine. To save time, the engine converts it to an `EngineEvent` only if
/// that is needed, for example for an observer.
package struct MachineEvent: Sendable {
    enum Details: Sendable {
        case none
        case stop(StopReason)
        case texts(Texts)
    }

    /// Details that only a few events have. This is a class, so that all other events use less memory.
    final class Texts: Sendable {
        let reason: String?
        let error: String?
        let retryIn: Duration?

        init(reason: String?, error: String?, retryIn: Duration?) {
            self.reason = reason
            self.error = error
            self.retryIn = retryIn
        }
    }

    let kind: EngineEvent.Kind
    let engineState: EngineState
    /// Nil for a change of the engine's own state.
    let manifold: ManifoldID?
    let generation: Int
    let attempt: Int
    let details: Details
    /// Whether the manifold is a job whose work is done.
    var isDone = false

    var logLevel: Logger.Level {
        guard case .texts(let texts) = self.details else {
            return self.kind.logLevel(hasError: false, willRetry: false)
        }
        return self.kind.logLevel(hasError: texts.error != nil, willRetry: texts.retryIn != nil)
    }
}

extension EngineMachine {
    mutating func report(
        _ kind: EngineEvent.Kind,
        _ id: ManifoldID,
        reason: String? = nil,
        error: String? = nil,
        retryIn: Duration? = nil
    ) {
        var details = MachineEvent.Details.none
        if reason != nil || error != nil || retryIn != nil {
            details = .texts(.init(reason: reason, error: error, retryIn: retryIn))
        }
        self.report(kind, id, details: details, willRetry: retryIn != nil)
    }

    mutating func report(
        _ kind: EngineEvent.Kind,
        _ id: ManifoldID,
        details: MachineEvent.Details,
        willRetry: Bool = false
    ) {
        let generation = self.nodes[id].generation
        self.leaderChecks.check(at: self.now)
        if kind.isTransition {
            self.history.record(
                .init(at: self.now, manifold: id, generation: generation, kind: kind, willRetry: willRetry)
            )
        }
        let event = MachineEvent(
            kind: kind,
            engineState: self.state,
            manifold: id,
            generation: generation,
            attempt: self.nodes[id].failures.inARow + 1,
            details: details,
            isDone: self.nodes[id].isJob && self.nodes[id].readySince != nil
        )
        self.actions.append(.event(event))
    }

    /// Reports the new state of the engine.
    ///
    /// - Parameter reason: Why the engine shuts down. Nil for other states.
    mutating func reportEngineState(_ reason: String? = nil) {
        let event = MachineEvent(
            kind: .engine,
            engineState: self.state,
            manifold: nil,
            generation: 0,
            attempt: 0,
            details: reason.map { .texts(.init(reason: $0, error: nil, retryIn: nil)) } ?? .none
        )
        self.actions.append(.event(event))
    }

    /// Converts a `MachineEvent` to an `EngineEvent`. Call this before `EngineMachine` processes the next message,
    /// because the event gets the time of the latest message.
    ///
    /// - Parameter includingCauses: If a worker stops because its input stops, whether the text also says why that
    ///   input stops. This explanation depends on the current state of other manifolds.
    package func engineEvent(from event: MachineEvent, includingCauses: Bool = true) -> EngineEvent {
        var engineEvent = EngineEvent(at: self.now, kind: event.kind, engineState: event.engineState)
        if let id = event.manifold {
            engineEvent.manifold = self.nodes[id].name
            engineEvent.generation = event.generation
            engineEvent.attempt = event.attempt
        }
        switch event.details {
        case .none: break
        case .stop(let reason):
            engineEvent.reason = self.text(of: reason, includingCauses: includingCauses)
            switch reason {
            case .bounceRequested, .settingsChanged, .inputRedeclared, .inputStopped, .optionalInputsChanged:
                engineEvent.isBounce = event.kind == .stopped && event.engineState == .running
            default: break
            }
        case .texts(let texts):
            engineEvent.reason = texts.reason
            engineEvent.error = texts.error
            engineEvent.retryIn = texts.retryIn
        }
        return engineEvent
    }

    func text(of reason: StopReason, includingCauses: Bool = true) -> String {
        let input: String? = if case .inputStopped(let id) = reason { self.nodes[id].name } else { nil }
        if let text = self.wording.text(of: reason, input: input) { return text }
        return switch reason {
        case .bounceRequested: "bounced on request"
        case .bounceRequestedByWorker: "its worker asked for a restart"
        case .inputStopped(let id):
            "its input \(self.nodes[id].name) stops" + (includingCauses ? self.firstCause(ofStop: id) : "")
        case .settingsChanged: "its settings changed"
        case .inputRedeclared: "something that it needs has changed"
        case .optionalInputsChanged: "its optional inputs changed"
        case .failed: "it failed"
        case .startTooSlow: "its start took too long"
        case .readyTooSlow: "it was not ready in time"
        case .parked: self.wording.parkedText
        case .withoutWork: "no worker that needs it can start"
        case .uninstalled: "uninstalled"
        case .replaced: "replaced by another declaration"
        case .shutdown: "the engine shuts down"
        }
    }

    /// Returns why the provider `id` stops, as text to append to the stop reason of one of its dependents. If `id`
    /// stops only because one of its own providers stops, this method follows the chain of providers. It then returns
    /// the reason of the manifold that stopped first.
    private func firstCause(ofStop id: ManifoldID) -> String {
        var first = id
        while case .stopping(_, let stop) = self.nodes[first].state, case .inputStopped(let input) = stop.reason {
            first = input
        }
        let reason: String? =
            switch self.nodes[first].state {
            case .stopping(_, let stop) where stop.reason != .failed && stop.reason != .bounceRequestedByWorker:
                self.text(of: stop.reason)
            // The worker of `first` has ended without a request to stop, so use the recorded `endReason`. The manifold
            // can be in any of these states, because it may already have restarted.
            case .stopping, .down, .running: self.nodes[first].endReason
            }
        return reason.map { first == id ? " (\($0))" : " (\(self.nodes[first].name): \($0))" } ?? ""
    }
}
