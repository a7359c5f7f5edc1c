/// Lets an agent replace the texts of the engine's reports and log lines. Each default is the engine's own text.
///
/// The engine calls these methods on its own thread, so they must not block.
package protocol EngineWording: Sendable {
    /// The words for a worker, for the engine, and for a restart on request.
    var nouns: (worker: String, engine: String, bounce: String) { get }
    func name(of state: ManifoldState) -> String
    func name(of event: EngineEvent.Kind) -> String
    /// Returns the state of a worker as the command `status` shows it.
    func label(of worker: WorkerSummary) -> String
    /// Describes an engine that does not run.
    func text(of state: EngineState) -> String
    /// Describes why a worker stops, or returns nil for the engine's own text.
    ///
    /// - Parameter input: the name of the provider, if the reason is `inputStopped`.
    func text(of reason: StopReason, input: String?) -> String?
    /// Describes a worker whose start function runs.
    var startingText: String { get }
    /// Describes a worker that an operator has parked.
    var parkedText: String { get }
    /// Describes a worker under a prefix that an operator has parked.
    func text(ofParkedPrefix prefix: String) -> String
    /// Returns the line of an explanation for one worker.
    func line(for cause: Explanation, label: String) -> String
    /// Returns the log line of an event. `worker` is nil for an event of the whole engine.
    func line(for event: EngineEvent, of worker: WorkerSummary?) -> EventLine
}

extension EngineWording {
    package var nouns: (worker: String, engine: String, bounce: String) { ("worker", "engine", "bounce") }
    package func name(of state: ManifoldState) -> String { state.rawValue }
    package func name(of event: EngineEvent.Kind) -> String { event.rawValue }
    package func label(of worker: WorkerSummary) -> String {
        worker.isFinishedJob ? "done" : worker.failsProbe ? "failing" : worker.state.rawValue
    }
    package func text(of state: EngineState) -> String { "the engine is \(state.rawValue)" }
    package func text(of reason: StopReason, input: String?) -> String? { nil }
    package var parkedText: String { "parked on request" }
    package func text(ofParkedPrefix prefix: String) -> String { "its prefix \(prefix) is parked" }
    package var startingText: String { "its start function runs" }
    package func line(for cause: Explanation, label: String) -> String { cause.line }
    package func line(for event: EngineEvent, of worker: WorkerSummary?) -> EventLine { .standard }
}

/// The engine's own texts.
package struct StandardWording: EngineWording {
    package init() {}
}

/// How an event appears in the log.
package enum EventLine: Sendable {
    case standard
    /// The engine's own line, but only at the level `debug`.
    case hidden
    case text(String)
}

/// The facts about a worker from which an `EngineWording` chooses its texts.
package struct WorkerSummary: Sendable {
    package let name: String
    package let state: ManifoldState
    package let hasInstance: Bool
    /// Whether the manifold is installed, and is not `Manifold.isExternal`.
    package let runsInProcess: Bool
    package let isJob: Bool
    package let isScheduled: Bool
    package let needsRequestForEachRun: Bool
    /// Whether the worker is a job that has done its work, even if it is stopping now.
    package var hasDoneJob: Bool
    /// Whether the worker waits for a permit.
    package let isStandby: Bool
    /// Whether the worker waits only because another holder has the permit.
    package let isActiveElsewhere: Bool
    package let isParkedOnRequest: Bool
    package let waitsForAbandoned: Bool
    package let failsProbe: Bool
    /// Whether the worker is ready as soon as it has started, so that nothing shows whether it works.
    package let isReadyAtStart: Bool
    /// Whether the worker gets a new declaration when it next stops.
    package let isOutdated: Bool
    package let failuresInARow: Int
    /// Why the worker is stopping, or why it has stopped if this summary belongs to such an event.
    package var stopReason: StopReason?

    package var isRunningExternally: Bool { self.hasInstance && !self.runsInProcess && !self.hasDoneJob }
    package var isFinishedJob: Bool { self.isJob && self.state == .ready }
}

extension EngineMachine {
    func summary(_ id: ManifoldID) -> WorkerSummary {
        let node = self.nodes[id]
        var stopReason: StopReason?
        if case .stopping(_, let stop) = node.state { stopReason = stop.reason }
        return WorkerSummary(
            name: node.name,
            state: self.manifoldState(id),
            hasInstance: node.hasInstance,
            runsInProcess: node.manifold?.isExternal == false,
            isJob: node.isJob,
            isScheduled: node.manifold?.isScheduled == true,
            needsRequestForEachRun: node.needsRequestForEachRun,
            hasDoneJob: node.isJob && node.readySince != nil,
            isStandby: node.isStandby,
            isActiveElsewhere: node.isOff,
            isParkedOnRequest: node.hold == .parkedOnRequest,
            waitsForAbandoned: node.abandoned.delaysStart,
            failsProbe: self.failsProbe(id),
            isReadyAtStart: node.readiness == .started,
            isOutdated: node.isRunning && self.replacements.postponed.contains(id),
            failuresInARow: node.failures.inARow,
            stopReason: stopReason
        )
    }

    /// The summary of an event's worker. The worker may have changed since, so the event's own facts take precedence.
    func summary(for event: MachineEvent) -> WorkerSummary? {
        guard var summary = event.manifold.map(self.summary) else { return nil }
        summary.hasDoneJob = event.isDone
        if case .stop(let reason) = event.details { summary.stopReason = reason }
        return summary
    }

    func label(_ id: ManifoldID) -> String { self.wording.label(of: self.summary(id)) }
}
