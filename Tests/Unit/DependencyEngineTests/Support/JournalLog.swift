import Logging

/// A log handler that writes each line to a journal, in the form `level message {sorted metadata}`. If `blocked` is
/// set, it first blocks the logging thread until the test opens the `Blocker`.
struct JournalLog: LogHandler {
    var journal: Journal
    var blocked: Blocker?
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.trace

    subscript(metadataKey key: String) -> Logger.MetadataValue? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        self.blocked?.wait()
        let all = self.metadata.merging(event.metadata ?? [:]) { $1 }
        let text = all.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined(separator: " ")
        self.journal.append("\(event.level) \(event.message) {\(text)}")
    }
}

/// Blocks the threads that write log lines, until `open` is called. This simulates a log handler that cannot write, for
/// example because its socket is full.
final class Blocker: Sendable {
    private let condition = Condition()

    func wait() { self.condition.wait() }
    func open() { self.condition.open() }
}

extension Logger {
    static func writing(to journal: Journal, level: Logger.Level = .trace) -> Logger {
        var logger = Logger(label: "test", factory: { _ in JournalLog(journal: journal, blocked: nil) })
        logger.logLevel = level
        return logger
    }
}
