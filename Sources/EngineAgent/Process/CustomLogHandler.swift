import HoldfastSystemd
import HoldfastUtilities
import Logging

/// Passes log events to a handler that the agent has chosen. It follows the setting `log-level` and hides secrets, as
/// the standard handler does.
struct CustomLogHandler: LogHandler {
    /// Replaces an error whose description contains a secret.
    private struct RedactedError: Error, CustomStringConvertible {
        let description: String
    }

    var metadata: Logger.Metadata = [:]
    var metadataProvider: Logger.MetadataProvider?
    private var backend: any LogHandler
    private var ownLevel: Logger.Level?
    private let sink: LogSink

    init(_ backend: any LogHandler, sink: LogSink) {
        self.backend = backend
        self.sink = sink
        // Let the backend accept all levels, because this handler filters by `log-level` itself. A
        // `MultiplexLogHandler` would otherwise filter the events again by its own levels.
        self.backend.logLevel = .trace
    }

    var logLevel: Logger.Level {
        get { self.ownLevel ?? self.sink.level }
        set { self.ownLevel = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var metadata = self.metadata.merging(self.metadataProvider?.get() ?? [:]) { $1 }
        metadata.merge(event.metadata ?? [:]) { $1 }
        for (key, value) in metadata where !["event", "manifold"].contains(key) {
            if let text = Self.redacted(value) { metadata[key] = .string(text) }
        }
        var event = event
        event.metadata = metadata
        if let text = Self.redacted(event.message) { event.message = "\(text)" }
        if let error = event.error, let text = Self.redacted(error) { event.error = RedactedError(description: text) }
        self.backend.log(event: event)
    }

    /// Returns the description of a value with all secrets hidden. Returns nil if the description contains no secret,
    /// so that the caller can keep the original value.
    private static func redacted(_ value: Any) -> String? {
        let text = "\(value)"
        let hidden = KnownSecrets.hide(in: text)
        return hidden == text ? nil : hidden
    }
}
