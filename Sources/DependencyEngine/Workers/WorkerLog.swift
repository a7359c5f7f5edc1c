import Logging

/// Data that the loggers of all workers of one engine share.
final class EngineLog: Sendable {
    let logger: Logger
    let clock: EngineClock

    init(_ logger: Logger, clock: EngineClock) {
        self.logger = logger
        self.clock = clock
    }
}

/// What the logger of one worker needs: the values that identify the worker in each log line.
final class WorkerLog: Sendable {
    let manifold: String
    let generation: Int
    let attempt: Int
    let engine: EngineLog

    init(manifold: String, generation: Int, attempt: Int, engine: EngineLog) {
        self.manifold = manifold
        self.generation = generation
        self.attempt = attempt
        self.engine = engine
    }

    /// The metadata for each log line of the worker. It is not stored, because most workers log nothing.
    var metadata: Logger.Metadata {
        [
            "manifold": "\(self.manifold)", "generation": "\(self.generation)",
            "attempt": "\(self.attempt)",
        ]
    }

    func makeLogger() -> Logger {
        Logger(label: self.engine.logger.label, factory: { _ in WorkerLogHandler(log: self) })
    }
}

/// The log handler of one worker. It adds the manifold's name, the generation and the attempt to each line.
struct WorkerLogHandler: LogHandler {
    /// The changes that a worker has made to its copy of the logger.
    private final class Changes: Sendable {
        let handler: any LogHandler
        let level: Logger.Level?

        init(handler: any LogHandler, level: Logger.Level?) {
            self.handler = handler
            self.level = level
        }
    }

    let log: WorkerLog
    private var changes: Changes?

    init(log: WorkerLog) {
        self.log = log
    }

    /// The engine's log handler with the metadata of this worker, and with the changes that the worker has made to its
    /// logger.
    private var handler: any LogHandler {
        if let changes = self.changes { return changes.handler }
        var handler = self.log.engine.logger.handler
        for (key, value) in self.log.metadata { handler[metadataKey: key] = value }
        return handler
    }

    private mutating func change(_ body: (inout any LogHandler) -> Void) {
        var handler = self.handler
        body(&handler)
        self.changes = Changes(handler: handler, level: self.changes?.level)
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.handler[metadataKey: key] }
        set { self.change { $0[metadataKey: key] = newValue } }
    }

    var metadata: Logger.Metadata {
        get { self.handler.metadata }
        set { self.change { $0.metadata = newValue } }
    }

    var metadataProvider: Logger.MetadataProvider? {
        get { self.changes?.handler.metadataProvider ?? self.log.engine.logger.handler.metadataProvider }
        set { self.change { $0.metadataProvider = newValue } }
    }

    /// The level that the worker has set for its logger, or else that of the engine's log.
    var logLevel: Logger.Level {
        get { self.changes?.level ?? self.log.engine.logger.logLevel }
        set {
            var handler = self.handler
            handler.logLevel = newValue
            self.changes = Changes(handler: handler, level: newValue)
        }
    }

    func log(event: LogEvent) {
        let handler = self.changes?.handler ?? self.log.engine.logger.handler
        guard self.changes == nil else { return handler.log(event: event) }
        var event = event
        event.metadata = self.log.metadata.merging(event.metadata ?? [:]) { $1 }
        handler.log(event: event)
    }
}

extension String {
    /// Returns the text with at most `limit` bytes of UTF-8. If the text was longer, it ends with "…". The text is
    /// never cut within a Unicode scalar.
    package func cut(to limit: Int) -> String {
        guard self.utf8.count > limit else { return self }
        var end = self.utf8.index(self.utf8.startIndex, offsetBy: max(limit - 3, 0))
        while end.samePosition(in: self.unicodeScalars) == nil { end = self.utf8.index(before: end) }
        return self[..<end] + "…"
    }
}
