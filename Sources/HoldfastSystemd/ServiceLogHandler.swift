import HoldfastExternalPrograms
import HoldfastUtilities
public import Logging

/// A handler for swift-log that writes to the systemd journal or to standard error, through a `LogSink`.
public struct ServiceLogHandler: LogHandler {
    /// The lowest level that is logged. If it was not set for this handler, it is the `level` of the `LogSink`.
    public var logLevel: Logger.Level {
        get { self.ownLevel ?? self.sink.level }
        set { self.ownLevel = newValue }
    }
    /// Metadata that is added to every line of this handler.
    public var metadata: Logger.Metadata = [:]
    /// Provides more metadata for every line.
    public var metadataProvider: Logger.MetadataProvider?

    private var ownLevel: Logger.Level?
    private let label: String
    private let sink: LogSink

    /// Creates the handler of the logger `label`. Without a `level`, the handler uses the current level of the sink.
    public init(
        label: String,
        sink: LogSink,
        level: Logger.Level? = nil,
        metadataProvider: Logger.MetadataProvider? = nil
    ) {
        self.label = label
        self.sink = sink
        self.ownLevel = level
        self.metadataProvider = metadataProvider
    }

    /// One value of `metadata`.
    public subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    /// Queues one line. Does not block.
    public func log(event: LogEvent) {
        var metadata = self.metadata
        if let provided = self.metadataProvider?.get() { metadata.merge(provided) { $1 } }
        if let given = event.metadata { metadata = metadata.isEmpty ? given : metadata.merging(given) { $1 } }
        if let error = event.error { metadata["error"] = "\(error)" }
        var output: ProgramLine?
        if case .stringConvertible(let value) = metadata[ProgramLine.metadataKey] { output = value as? ProgramLine }
        self.sink.write(
            LogLine(
                level: event.level,
                message: event.message.description,
                label: self.label,
                file: event.file,
                line: event.line,
                function: event.function,
                metadata: metadata.mapValues(\.description),
                output: output
            )
        )
    }
}
