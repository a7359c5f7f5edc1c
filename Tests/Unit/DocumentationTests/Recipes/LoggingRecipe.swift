import DependencyEngine
import DependencyEngineTesting
import Logging
import Synchronization
import Testing

/// Imports a price list. In this test, the import always fails.
struct Importer: Worker {
    var file = "prices.csv"

    func run(_ context: WorkerContext) async throws {
        context.logger.info("importing")
        try await readPrices(from: self.file)
        await context.stop.wait()
    }
}

/// Can be called from any start function or worker.
func readPrices(from file: String) async throws {
    Logger.current.debug("reading", metadata: ["file": "\(file)"])
    throw Unreachable()
}

/// A log handler that stores all lines in a list.
private struct ListLog: LogHandler {
    final class Lines: Sendable {
        private let lines = Mutex<[String]>([])

        func append(_ line: String) { self.lines.withLock { $0.append(line) } }
        var all: [String] { self.lines.withLock { $0 } }
    }

    let lines: Lines
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.info

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let metadata = self.metadata.merging(event.metadata ?? [:]) { $1 }
        let words = metadata.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
        self.lines.append(([event.level.rawValue, event.message.description] + words).joined(separator: " "))
    }
}

@Suite(.timeLimit(.minutes(1))) struct LoggingRecipe {
    @Test(
        "a worker's lines have its metadata, and its debug lines appear only at that level, even if it fails",
        arguments: [Logger.Level.info, .debug]
    )
    func levels(level: Logger.Level) async throws {
        let lines = ListLog.Lines()
        let logger = Logger(label: "test", factory: { _ in ListLog(lines: lines, logLevel: level) })
        let importer = Manifold("importer") { Importer() }.restart(RestartPolicy(jitter: 0))
        try await withEngine([importer], clock: ManualClock(), failing: ["importer"], logger: logger) { engine in
            try await until(engine) { $0["importer"]?.failureCount == 1 }
        }
        let found = lines.all
        #expect(found.contains("info importing attempt=1 generation=1 manifold=importer"))
        #expect(found.contains { $0.hasPrefix("warning importer failed: unreachable") })
        let debugLine = "debug reading attempt=1 file=prices.csv generation=1 manifold=importer"
        #expect(found.filter { $0.contains("prices.csv") } == (level == .debug ? [debugLine] : []))
    }
}
