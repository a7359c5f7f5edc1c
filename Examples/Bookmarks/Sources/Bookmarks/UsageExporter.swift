import Logging
import ServiceLifecycle
import Synchronization

/// Stands in for an exporter of traces or metrics: all code can report to it, and it sends its data when it stops.
struct UsageExporter: Service {
    private static let requestCount = Atomic(0)

    static func countRequest() { Self.requestCount.add(1, ordering: .relaxed) }

    func run() async throws {
        try await gracefulShutdown()
        Logger.current.info("there were \(Self.requestCount.load(ordering: .relaxed)) requests to add a bookmark")
    }
}
