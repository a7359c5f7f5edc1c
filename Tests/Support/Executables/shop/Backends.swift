import CoreMetrics
import FoundationEssentials
import Logging

/// With the environment variable `OWN_BACKENDS`, the agent logs JSON and prints the names of its counters.
extension Shop {
    private static let hasOwnBackends = ProcessInfo.processInfo.environment["OWN_BACKENDS"] != nil

    static let metadataProvider = Logger.MetadataProvider { Shop.hasOwnBackends ? ["trace": "42"] : [:] }

    static func logHandler(label: String, standard: any LogHandler) -> any LogHandler {
        self.hasOwnBackends ? MultiplexLogHandler([standard, JSONLogHandler()]) : standard
    }

    static func metricsFactory(standard: any MetricsFactory) -> any MetricsFactory {
        self.hasOwnBackends ? PrintingFactory() : standard
    }
}

/// The log handler that docs/agents/agents.md shows as an example. It logs JSON.
struct JSONLogHandler: LogHandler {
    var logLevel = Logger.Level.info
    var metadata: Logger.Metadata = [:]

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var fields = event.metadata?.mapValues(\.description) ?? [:]
        fields["level"] = event.level.rawValue
        fields["message"] = event.message.description
        if let error = event.error { fields["error"] = "\(error)" }
        if let line = try? JSONEncoder().encode(fields) { print(String(decoding: line, as: UTF8.self)) }
    }
}

private struct PrintingFactory: MetricsFactory {
    func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        print("counter \(label)")
        return NOOPMetricsHandler.instance
    }

    func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        NOOPMetricsHandler.instance
    }
    func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler { NOOPMetricsHandler.instance }
    func destroyCounter(_ handler: any CounterHandler) {}
    func destroyRecorder(_ handler: any RecorderHandler) {}
    func destroyTimer(_ handler: any TimerHandler) {}
}
