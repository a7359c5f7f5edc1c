internal import CSystemd
internal import Dispatch
internal import FoundationEssentials
public import Logging
import Synchronization

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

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
        if let given = event.metadata { metadata.merge(given) { $1 } }
        if let error = event.error { metadata["error"] = "\(error)" }
        self.sink.write(
            LogLine(
                level: event.level,
                message: event.message.description,
                label: self.label,
                file: event.file,
                line: event.line,
                function: event.function,
                metadata: metadata.map { (key: $0.key, value: $0.value.description) }.sorted { $0.key < $1.key }
            )
        )
    }
}

/// Writes log lines to the systemd journal, with their metadata as fields, or to standard error as text.
///
/// A separate thread writes the lines, because a slow journal or a full pipe must not block the thread that logs. At
/// most 8,192 lines are queued. Further lines are dropped, and a warning in the log reports their number.
public final class LogSink: Sendable {
    /// The place that a sink writes to.
    public enum Destination: Sendable, Hashable {
        /// The systemd journal. Lines that cannot be sent there are written to standard error.
        case journal
        /// The standard error of this process.
        case standardError
    }

    /// The place that this sink writes to.
    public let destination: Destination
    private let identifier: String
    private let queue = DispatchQueue(label: "holdfast.log")
    private let queuedLines = Atomic<Int>(0)
    private let droppedLines = Atomic<Int>(0)
    /// The index of `level` in `Logger.Level.allCases`, because an `Atomic` cannot store the level itself.
    private let levelIndex: Atomic<Int>

    /// Creates a sink for the program `identifier`.
    public init(identifier: String, destination: Destination, level: Logger.Level = .info) {
        self.identifier = identifier
        self.destination = destination
        self.levelIndex = Atomic(Self.index(of: level))
    }

    /// The lowest level that is logged. A `ServiceLogHandler` ignores this value if its own `logLevel` was set. Any
    /// thread may change the value at any time.
    public var level: Logger.Level {
        get { Logger.Level.allCases[self.levelIndex.load(ordering: .relaxed)] }
        set { self.levelIndex.store(Self.index(of: newValue), ordering: .relaxed) }
    }

    private static func index(of level: Logger.Level) -> Int { Logger.Level.allCases.firstIndex(of: level) ?? 0 }

    /// Returns the journal if standard error is connected to it, as in a service of systemd. Otherwise returns standard
    /// error.
    public static func detect(environment: [String: String]) -> Destination {
        var status = stat()
        guard let stream = environment["JOURNAL_STREAM"], fstat(STDERR_FILENO, &status) == 0,
            stream == "\(status.st_dev):\(status.st_ino)"
        else { return .standardError }
        return .journal
    }

    /// Blocks until all queued lines are written, but at most for two seconds. Call this before the program exits.
    public func flush() {
        let done = DispatchSemaphore(value: 0)
        self.queue.async { done.signal() }
        _ = done.wait(timeout: .now() + 2)
    }

    func write(_ line: LogLine) {
        guard self.queuedLines.add(1, ordering: .relaxed).newValue <= 8_192 else {
            self.queuedLines.subtract(1, ordering: .relaxed)
            self.droppedLines.add(1, ordering: .relaxed)
            return
        }
        self.queue.async {
            let dropped = self.droppedLines.exchange(0, ordering: .relaxed)
            if dropped > 0 {
                var notice = line
                notice.level = .warning
                notice.message = "\(dropped) log lines were dropped because the log could not keep up"
                notice.metadata = []
                self.writeNow(notice)
            }
            self.writeNow(line)
            self.queuedLines.subtract(1, ordering: .relaxed)
        }
    }

    private func writeNow(_ line: LogLine) {
        if self.destination == .journal, sendToJournal(line.journalFields(identifier: self.identifier)) { return }
        writeToStandardError(line.text)
    }
}

/// One log line. It can be converted to fields for the systemd journal or to text for standard error.
struct LogLine: Sendable {
    /// The time of the line. It is used only for standard error, because the journal adds its own time.
    var time = Date()
    var level: Logger.Level
    var message: String
    var label: String
    var file: String
    var line: UInt
    var function: String
    /// The metadata of the line, sorted by key.
    var metadata: [(key: String, value: String)]

    /// The fields for the journal. Each metadata value gets its own field, unless `journalFieldName` returns `nil` for
    /// its key.
    func journalFields(identifier: String) -> [String] {
        let fields = [
            "MESSAGE=\(self.message)", "PRIORITY=\(self.level.syslogPriority)", "SYSLOG_IDENTIFIER=\(identifier)",
            "LOGGER=\(self.label)", "CODE_FILE=\(self.file)", "CODE_LINE=\(self.line)", "CODE_FUNC=\(self.function)",
        ]
        return fields + self.metadata.compactMap { key, value in journalFieldName(key).map { "\($0)=\(value)" } }
    }

    /// The line as text for standard error. Line feeds in the message and the metadata are escaped.
    var text: String {
        let time = self.time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        let metadata = self.metadata.map { " \($0.key)=\($0.value)" }.joined()
        let line = "\(time) \(self.level.rawValue) \(self.label): \(self.message)\(metadata)"
        // Split at Unicode scalars, because Swift treats "\r\n" as one character.
        let parts = line.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
        return parts.map { String($0) }.joined(separator: "\\n") + "\n"
    }
}

/// Converts a metadata key to a name that the journal accepts: at most 64 capital letters, digits and underscores, with
/// a letter first.
///
/// Returns `nil` if the key has no ASCII letter in its first 64 bytes, or if the name belongs to one of the fields that
/// every line has, such as `MESSAGE`.
func journalFieldName(_ key: String) -> String? {
    let name = key.utf8.prefix(64)
        .map { byte -> Character in
            let character = Character(Unicode.Scalar(byte))
            return character.isASCII && (character.isLetter || character.isNumber) ? character : "_"
        }
        .drop { !$0.isLetter }
    let upperCase = String(name).uppercased()
    return name.isEmpty || reservedFieldNames.contains(upperCase) ? nil : upperCase
}

private let reservedFieldNames: Set = [
    "MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "LOGGER", "CODE_FILE", "CODE_LINE", "CODE_FUNC",
]

extension Logger.Level {
    fileprivate var syslogPriority: Int {
        switch self {
        case .trace, .debug: 7
        case .info: 6
        case .notice: 5
        case .warning: 4
        case .error: 3
        case .critical: 2
        }
    }
}

/// Returns whether the entry was sent.
private func sendToJournal(_ fields: [String]) -> Bool {
    // libsystemd reports success if the socket does not exist, for example in a container.
    guard access("/run/systemd/journal/socket", F_OK) == 0 else { return false }
    let buffers = fields.map { field in
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: field.utf8.count, alignment: 1)
        bytes.copyBytes(from: field.utf8)
        return iovec(iov_base: bytes.baseAddress, iov_len: bytes.count)
    }
    defer { for buffer in buffers { buffer.iov_base?.deallocate() } }
    return sd_journal_sendv(buffers, Int32(buffers.count)) >= 0
}

private func writeToStandardError(_ text: String) {
    var bytes = Array(text.utf8)[...]
    while !bytes.isEmpty {
        let count = bytes.withUnsafeBytes { Glibc.write(STDERR_FILENO, $0.baseAddress, $0.count) }
        if count > 0 { bytes = bytes.dropFirst(count) } else if errno != EINTR { return }
    }
}
