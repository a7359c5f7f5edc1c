import HoldfastUtilities
import Logging

/// Data that the loggers of all workers of one engine share.
final class EngineLog: Sendable {
    let logger: Logger
    /// The maximum number of lines that the `FlightRecorder` of each worker stores. 0 means that nothing is recorded.
    let recorderCapacity: Int
    /// The lowest level of the lines that are recorded. Some libraries write too many lines at the level `trace`.
    let recorderLevel = Logger.Level.debug
    let clock: EngineClock
    /// Protects the flight recorders (recent log lines) of all workers. One lock is enough, because it is held only for
    /// a moment. The `Bool` in the lock is unused. It is not `Void`, because ThreadSanitizer would then report a false
    /// race (Swift 6.3.1).
    let recorderLock = Locked(false)

    init(_ logger: Logger, _ configuration: EngineConfiguration, clock: EngineClock) {
        self.logger = logger
        // `SwiftLogNoOpLogHandler` writes nothing, so do not record lines for it either.
        let isUsed = !(logger.handler is SwiftLogNoOpLogHandler) && self.recorderLevel < logger.logLevel
        self.recorderCapacity = isUsed && configuration.recordsRecentLines ? 16 : 0
        self.clock = clock
    }
}

/// What the logger of one worker needs: the values that identify the worker in each log line, and a `FlightRecorder`
/// with recent lines.
final class WorkerLog: @unchecked Sendable {
    // This class is `@unchecked Sendable`, because `engine.recorderLock` protects `recorder`. Everything else is
    // constant.
    let manifold: String
    let generation: Int
    let attempt: Int
    let engine: EngineLog
    private var recorder: FlightRecorder?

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

    func record(_ line: FlightLine) {
        self.engine.recorderLock.withLock { _ in
            if self.recorder == nil { self.recorder = FlightRecorder(capacity: self.engine.recorderCapacity) }
            self.recorder?.append(line)
        }
    }

    /// The number of lines that are stored now. `EngineLog.recorderCapacity` is the maximum.
    var recordedLines: Int { self.engine.recorderLock.withLock { _ in self.recorder?.lines.count ?? 0 } }

    /// Removes and returns the recorded lines, oldest first.
    func takeLines() -> [FlightLine] {
        guard self.engine.recorderCapacity > 0 else { return [] }
        let lines = self.engine.recorderLock.withLock { _ in self.recorder.take()?.lines ?? [] }
        return lines.map { $0.adding(self.metadata) }
    }
}

/// The log handler of one worker. It adds the manifold's name, the generation and the attempt to each line. Lines below
/// the log level of the engine are stored in the `FlightRecorder`, and written only if the worker fails.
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

    /// The lowest level of the lines that this handler receives.
    ///
    /// If the worker has set a level for its logger, that level applies. If not, this level can be lower than the level
    /// of the engine's log, because the `FlightRecorder` also needs the lines below that level.
    var logLevel: Logger.Level {
        get {
            if let level = self.changes?.level { return level }
            return self.log.engine.recorderCapacity > 0
                ? self.log.engine.recorderLevel : self.log.engine.logger.logLevel
        }
        set {
            var handler = self.handler
            handler.logLevel = newValue
            self.changes = Changes(handler: handler, level: newValue)
        }
    }

    func log(event: LogEvent) {
        let handler = self.changes?.handler ?? self.log.engine.logger.handler
        guard event.level >= self.changes?.level ?? handler.logLevel else {
            // This line is below the log level. Record it, so that it can be written if the worker fails. But if the
            // worker has set the log level itself, drop the line.
            if self.changes?.level == nil { self.record(event) }
            return
        }
        guard self.changes == nil else { return handler.log(event: event) }
        var event = event
        event.metadata = self.log.metadata.merging(event.metadata ?? [:]) { $1 }
        handler.log(event: event)
    }

    private func record(_ event: LogEvent) {
        guard event.level >= self.log.engine.recorderLevel, self.log.engine.recorderCapacity > 0 else { return }
        var metadata = self.changes?.handler.metadata ?? [:]
        // The metadata provider must be called now. Its values may have changed by the time the line is written.
        if let provided = self.metadataProvider?.get() { metadata.merge(provided) { $1 } }
        if let own = event.metadata { metadata.merge(own) { $1 } }
        self.log.record(FlightLine(event, metadata: metadata, at: self.log.engine.clock.elapsed))
    }
}

// MARK: Flight recorder

/// Stores recent log lines of one worker, but only those below the log level. They are written only if the worker
/// fails.
struct FlightRecorder: Sendable {
    private let capacity: Int
    private var ring: [FlightLine] = []
    /// The index of the oldest line. It is 0 until the ring is full.
    private var oldest = 0

    init(capacity: Int) {
        self.capacity = capacity
    }

    mutating func append(_ line: FlightLine) {
        if self.ring.count < self.capacity {
            self.ring.append(line)
        } else if self.capacity > 0 {
            self.ring[self.oldest] = line
            self.oldest = (self.oldest + 1) % self.capacity
        }
    }

    /// The recorded lines, oldest first.
    var lines: [FlightLine] { Array(self.ring[self.oldest...] + self.ring[..<self.oldest]) }
}

/// One recorded log line. Its texts are limited in length.
struct FlightLine: Sendable {
    /// The maximum length of the message, and of each metadata value, in bytes.
    static let longest = 1024
    /// The maximum number of metadata values in one line.
    static let mostMetadata = 16

    let at: Duration
    private var event: LogEvent

    var message: String { self.event.message.description }
    var metadata: Logger.Metadata { self.event.metadata ?? [:] }

    init(_ event: LogEvent, metadata: Logger.Metadata, at: Duration) {
        self.at = at
        var event = event
        if event.message.description.utf8.count > Self.longest || event.error != nil {
            let error = event.error.map { ": \($0)" } ?? ""
            event.message = "\((event.message.description + error).cut(to: Self.longest))"
            event.error = nil
        }
        event.metadata = metadata.isEmpty ? nil : Self.limited(metadata)
        self.event = event
    }

    private static func limited(_ metadata: Logger.Metadata) -> Logger.Metadata {
        var metadata = metadata
        if metadata.count > Self.mostMetadata {
            // Sort the keys, so that always the same values are kept.
            let kept = metadata.sorted { $0.key < $1.key }.prefix(Self.mostMetadata)
            metadata = Dictionary(uniqueKeysWithValues: kept.map { ($0.key, $0.value) })
        }
        return metadata.mapValues { .string("\($0)".cut(to: Self.longest)) }
    }

    /// Returns the line with more metadata.
    func adding(_ metadata: Logger.Metadata) -> FlightLine {
        var line = self
        line.event.metadata = metadata.merging(self.metadata) { $1 }
        return line
    }

    /// Writes the recorded line to the log. Adds two values to its metadata: when the line was recorded, and how much
    /// time passed from then until the failure.
    func write(to handler: some LogHandler, before failure: Duration) {
        let times: Logger.Metadata = [
            "recorded-at-ms": "\(self.at.wholeMilliseconds)",
            "before-failure-ms": "\((failure - self.at).wholeMilliseconds)",
        ]
        handler.log(event: self.adding(times).event)
    }
}

extension String {
    /// Returns the text with at most `limit` bytes of UTF-8. If the text was longer, it ends with "…". The text is
    /// never cut within a Unicode scalar.
    func cut(to limit: Int) -> String {
        guard self.utf8.count > limit else { return self }
        var end = self.utf8.index(self.utf8.startIndex, offsetBy: max(limit - 3, 0))
        while end.samePosition(in: self.unicodeScalars) == nil { end = self.utf8.index(before: end) }
        return self[..<end] + "…"
    }
}
