import HoldfastUtilities
import Logging

/// Something that happened to a manifold or to the engine, for example a start or a failure. `Engine.observe()` returns
/// these events.
public struct EngineEvent: Sendable, Hashable {
    /// What happened.
    @nonexhaustive public enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        /// The manifold was added. It has not started yet.
        case installed
        /// The manifold was removed, after its worker had ended.
        case uninstalled
        /// The start function was called.
        case starting
        /// The start function returned a worker, which is not ready yet.
        case started
        /// The worker is ready, and other manifolds can use its output.
        case ready
        /// The start function or the worker failed.
        case failed
        /// The worker was asked to stop, or the start function was cancelled.
        case stopping
        /// The worker or the start function ended while the engine was stopping it. If it threw an error, this is not
        /// counted as a failure.
        case stopped
        /// The start function or the worker asked for a restart, for example with `Verdict.bounce`.
        case bounced
        /// The manifold stays down because of a request or an error. `reason` says why. `Engine.resume(_:)` lets it
        /// start again.
        case parked
        /// The manifold was resumed.
        case resumed
        /// The start function or the worker did not end in time. The engine continues without waiting for it.
        case abandoned
        /// The worker has reported that it is degraded. `reason` says why.
        case degraded
        /// The degraded worker has reported that it works fully again. A stop ends the condition without this event.
        case recovered
        /// Something is wrong, but nothing has stopped because of it. `reason` describes the problem. If the problem
        /// concerns the engine itself, `manifold` is nil.
        case warning
        /// The state of the engine changed. The `manifold` of this event is nil.
        case engine
    }

    /// When the event occurred, as the time since the engine was created.
    public var at: Duration
    /// What happened.
    public var kind: Kind
    /// The name of the manifold. Nil if the event is about the engine.
    public var manifold: String?
    /// How often a manifold with this name had been started when the event occurred. 0 for events of the engine.
    public var generation: Int = 0
    /// The number of failures in a row, plus 1. So this is 1 during the first attempt to start. It is 0 if the event is
    /// about the engine itself.
    ///
    /// In a `failed` event, the number already counts the reported failure, unless that failure is fatal. If the
    /// manifold had been ready for some time before it failed, earlier failures are not counted (see
    /// `RestartPolicy.healthyAfter`).
    public var attempt: Int = 0
    /// Explains the event, for example why the worker was asked to stop. Nil if there is no explanation.
    public var reason: String?
    /// The text of the error that the event reports. Nil if it reports none.
    public var error: String?
    /// The delay before the engine starts the manifold again. Nil if there is no delay, or if the manifold does not
    /// restart.
    public var retryIn: Duration?
    /// The state of the engine when the event occurred. For an event of the engine, this is the new state.
    public var engineState: EngineState
    /// Whether the worker has stopped because of `Engine.bounce`, changed settings or a changed input.
    var isBounce = false
}

// MARK: Logging

extension EngineEvent {
    var logLevel: Logger.Level {
        self.kind.logLevel(hasError: self.error != nil, willRetry: self.retryIn != nil)
    }

    /// Writes the event to `logger`. If `level` and `message` are set, they replace the event's own level and text.
    func log(to logger: Logger, level: Logger.Level? = nil, message: String? = nil) {
        var metadata: Logger.Metadata = ["event": "\(self.nameInLog)"]
        if let manifold = self.manifold {
            metadata["manifold"] = "\(manifold)"
            metadata["generation"] = "\(self.generation)"
            metadata["attempt"] = "\(self.attempt)"
        }
        var text = self.subject
        if let reason = self.reason {
            metadata["reason"] = "\(reason)"
            text += self.kind == .warning ? reason : ": \(reason)"
        }
        if let error = self.error {
            metadata["error"] = "\(error)"
            text += ": \(error)"
        }
        if let retryIn = self.retryIn?.wholeMilliseconds {
            metadata["retry-in-ms"] = "\(retryIn)"
            text += " (next attempt in \(retryIn) ms)"
        }
        logger.log(level: level ?? self.logLevel, "\(message ?? text)", metadata: metadata)
    }

    private var nameInLog: String {
        if self.kind == .failed, self.retryIn != nil { return "backing-off" }
        return (self.isBounce ? .bounced : self.kind).rawValue
    }

    private var subject: String {
        if self.kind == .engine { return "the engine is \(self.engineState.rawValue)" }
        // For a warning, `log(to:)` appends the reason directly, so that the name and the reason form one sentence.
        return (self.manifold.map { "\($0) " } ?? "") + (self.kind == .warning ? "" : self.kind.rawValue)
    }
}

extension EngineEvent.Kind {
    /// Whether an event of this kind belongs to the history of a manifold's states.
    var isTransition: Bool { self != .warning && self != .degraded && self != .recovered }

    /// Returns the log level of an event. The level is `error` if an operator may have to react, for example to a
    /// failure after which the manifold does not restart.
    func logLevel(hasError: Bool, willRetry: Bool) -> Logger.Level {
        switch self {
        case .installed, .starting, .stopping: .debug
        case .started, .ready, .bounced, .resumed, .uninstalled, .recovered, .engine: .info
        case .degraded: .warning
        case .stopped: hasError ? .error : .info
        case .failed: willRetry ? .warning : .error
        case .warning: hasError ? .error : .warning
        // Without an error, the manifold was parked on request or by `Verdict.park`.
        case .parked: hasError ? .error : .info
        case .abandoned: .error
        }
    }
}
