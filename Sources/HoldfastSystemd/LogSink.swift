internal import Dispatch
import Glibc
internal import HoldfastCSystemd
package import HoldfastExternalPrograms
import HoldfastUtilities
public import Logging
import Synchronization

/// Writes log lines to the systemd journal, with their metadata as fields, or to standard error as text.
///
/// ```swift
/// let sink = LogSink(identifier: "web", destination: LogSink.detect(environment: ProcessInfo.processInfo.environment))
/// LoggingSystem.bootstrap { ServiceLogHandler(label: $0, sink: sink) }
/// defer { sink.flush() }
/// ```
///
/// Logging never blocks the caller. A separate thread writes the lines, because a write blocks while journald does not
/// read or a pipe is full. At most 8,192 lines with 8 MiB of text are queued. Further lines are dropped, and so are
/// lines that cannot be written. As soon as the log accepts lines again, a warning with the metadata
/// `event=lines-dropped` reports their number.
///
/// The sink escapes control characters other than line feeds and tabs in messages and metadata. `journalctl` would
/// otherwise show a message with an escape code or a carriage return as binary data.
///
/// The output of external programs has a separate limit of the same size, so it never displaces other lines.
public final class LogSink: Sendable {
    /// The place that a sink writes to.
    @nonexhaustive public enum Destination: Sendable, Hashable {
        /// The systemd journal. Lines that cannot be sent there are written to standard error.
        ///
        /// libsystemd reports success even if the journal's socket does not exist. So the sink checks for the socket,
        /// and uses standard error if it is missing.
        case journal
        /// The standard error of this process.
        case standardError
    }

    /// The place that this sink writes to.
    public let destination: Destination
    private let identifier: String
    /// All sinks share this queue, because they write to the same places.
    private static let queue: DispatchQueue = {
        atexit { LogSink.flush() }
        return DispatchQueue(label: "holdfast.log")
    }()
    private let prepareForJournal: @Sendable (inout LogLine) -> Void
    /// True during the last half second of a slow `flush`. Queued output of external programs is then dropped, so that
    /// the process's own log lines can still be written in time.
    private static let skipsOutput = Atomic(false)
    private let queuedOwnBytes = Locked(0)
    private let queuedOutputBytes = Locked(0)
    /// The time at which the latest line of external programs that has left the queue had entered it.
    private let outputQueuedAt = Locked(Uptime.zero)
    package let console = Console()
    /// For each stream, how many bytes of external programs' output are queued through `ProgramConsole` and not yet
    /// written.
    private let backlogs = Locked<[StandardStream: Int]>([:])
    private let writeCount = Atomic(0)
    private let dropped = Atomic(0)
    /// The value that `dropped` had when the last warning about dropped lines was written. Only code on `queue` uses
    /// this property and `isReportScheduled`.
    private let reported = Atomic(0)
    private let isReportScheduled = Atomic(false)
    /// The index of `level` in `Logger.Level.allCases`, because an `Atomic` cannot store the level itself.
    private let levelIndex: Atomic<Int>

    /// Creates a sink for the log lines of a program.
    ///
    /// - Parameters:
    ///   - identifier: the program's name in the log.
    ///   - destination: where the sink writes the lines.
    ///   - level: the lowest level that is logged. You can change it later.
    ///   - prepareForJournal: can change each line before it is sent to the journal, for example to add the metadata
    ///     `message-id`. It runs on the sink's thread.
    public init(
        identifier: String,
        destination: Destination,
        level: Logger.Level = .info,
        prepareForJournal: @escaping @Sendable (inout LogLine) -> Void = { _ in }
    ) {
        self.prepareForJournal = prepareForJournal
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

    /// How many lines this sink has dropped.
    public var droppedLines: Int { self.dropped.load(ordering: .relaxed) }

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

    /// Blocks until all queued lines are written, but at most for two seconds. The same happens automatically when the
    /// process calls `exit`.
    public func flush() { Self.flush() }

    private static func flush() {
        let done = MonotonicSemaphore()
        Self.queue.async { done.signal() }
        if done.wait(upTo: .milliseconds(1_500)) { return }
        Self.skipsOutput.store(true, ordering: .relaxed)
        done.wait(upTo: .milliseconds(500))
        Self.skipsOutput.store(false, ordering: .relaxed)
    }

    func write(_ line: LogLine) {
        let size = max(line.metadata.values.reduce(line.message.utf8.count) { $0 + $1.utf8.count }, 1_024)
        // Drop the line if the queue is full, but always accept it if the queue is empty, whatever its size. This
        // ensures that every drop is reported: the sink reports drops after it has written a line, and at least one
        // line is still queued whenever another is dropped.
        let queuedBytes = line.output == nil ? self.queuedOwnBytes : self.queuedOutputBytes
        let fits = queuedBytes.withLock { bytes in
            guard bytes == 0 || bytes + size <= 8 << 20 else { return false }
            bytes += size
            return true
        }
        guard fits else {
            self.dropped.add(1, ordering: .relaxed)
            return
        }
        let queuedAt = Uptime.sinceBoot()
        Self.queue.async {
            if line.output != nil { self.outputQueuedAt.withLock { $0 = queuedAt } }
            let isSkipped = line.output != nil && Self.skipsOutput.load(ordering: .relaxed)
            if isSkipped || !self.writeNow(line) { self.dropped.add(1, ordering: .relaxed) }
            queuedBytes.withLock { $0 -= size }
            self.reportDroppedLines()
        }
    }

    /// Logs a warning with the number of newly dropped lines. Writes at most one warning a second, so that the warnings
    /// do not delay a slow log even more.
    private func reportDroppedLines() {
        let total = self.droppedLines
        let count = total - self.reported.load(ordering: .relaxed)
        guard count > 0, !self.isReportScheduled.exchange(true, ordering: .relaxed) else { return }
        let warning = LogLine(
            level: .warning,
            message: "\(count) log lines were dropped because the log did not accept them",
            label: self.identifier,
            metadata: ["event": "lines-dropped", "count": "\(count)"]
        )
        if self.writeNow(warning) { self.reported.store(total, ordering: .relaxed) }
        Self.queue.asyncAfter(deadline: .now() + 1) { [weak self] in
            self?.isReportScheduled.store(false, ordering: .relaxed)
            self?.reportDroppedLines()
        }
    }

    /// Returns whether the line was written.
    private func writeNow(_ line: LogLine) -> Bool {
        var line = line
        line.message = KnownSecrets.hide(in: line.message)
        for (key, value) in line.metadata where key != "event" && key != "manifold" {
            let hidden = KnownSecrets.hide(in: value)
            if hidden != value { line.metadata[key] = hidden }
        }
        if self.destination == .journal, sendToJournal(self.journalFields(of: line)) { return true }
        guard let output = line.output else { return self.write(self.console.format(line), to: .errors) }
        let formatted = self.console.format(
            output.bytes + [UInt8(ascii: "\n")],
            from: output.source,
            level: line.level.rawValue,
            at: line.time
        )
        return self.write(formatted, to: self.streamOf(output.source))
    }

    /// Returns the stream to which a program's output is written. If standard output and standard error lead to the
    /// same place, all output uses standard error, so that it stays in order.
    private func streamOf(_ source: OutputSource) -> StandardStream { self.hasOneDestination ? .errors : source.stream }

    /// Returns whether all bytes were written.
    private func write(_ output: Console.Output, to stream: StandardStream) -> Bool {
        let all = self.console.bytes(of: output, for: stream)
        // Write at most 4 KiB at a time to a pipe or a terminal. `finishOutput` uses the number of completed writes to
        // detect a stalled reader. With one large write, a reader that is only slow would also look stalled.
        let limit = all.count > 4_096 && lseek(stream.rawValue, 0, SEEK_CUR) < 0 ? 4_096 : all.count
        var bytes = all[...]
        while !bytes.isEmpty {
            let piece = bytes.prefix(limit)
            let count = piece[...(piece.lastIndex(of: UInt8(ascii: "\n")) ?? piece.endIndex - 1)].withUnsafeBytes {
                Glibc.write(stream.rawValue, $0.baseAddress, $0.count)
            }
            if count > 0 {
                bytes = bytes.dropFirst(count)
                self.writeCount.add(1, ordering: .relaxed)
            } else if errno == EAGAIN {
                var event = pollfd(fd: stream.rawValue, events: Int16(POLLOUT), revents: 0)
                poll(&event, 1, -1)
            } else if errno != EINTR {
                return false
            }
        }
        return true
    }

    private func journalFields(of line: LogLine) -> [[UInt8]] {
        if let output = line.output { return line.journalFields(of: output, agent: self.identifier) }
        var line = line
        self.prepareForJournal(&line)
        return line.journalFields(identifier: self.identifier).map { Array($0.utf8) }
    }

    /// If standard output and standard error share one connection to the journal, gives standard output its own
    /// connection with the level `info`.
    ///
    /// The unit's `SyslogLevel=err` then applies only to standard error, where crashes are reported.
    package func separateStandardOutput() {
        guard self.destination == .journal, self.hasOneDestination else { return }
        let stream = holdfast_sd_journal_stream_fd(self.identifier, LOG_INFO, 1)
        guard stream >= 0 else { return }
        dup2(stream, STDOUT_FILENO)
        close(stream)
    }
}

/// Returns whether the entry was sent.
private func sendToJournal(_ fields: [[UInt8]]) -> Bool {
    // libsystemd reports success if the socket does not exist, for example in a container.
    guard access("/run/systemd/journal/socket", F_OK) == 0 else { return false }
    let buffers = fields.map { field in
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: field.count, alignment: 1)
        bytes.copyBytes(from: field)
        return iovec(iov_base: bytes.baseAddress, iov_len: bytes.count)
    }
    defer { for buffer in buffers { buffer.iov_base?.deallocate() } }
    return holdfast_sd_journal_sendv(buffers, Int32(buffers.count)) >= 0
}

extension LogSink: ProgramConsole {
    /// The maximum number of queued bytes of program output for each stream. Further output is dropped. Running
    /// programs never reach this limit, because they are made to wait much earlier. Only the final lines of very many
    /// programs that have exited can reach it.
    private static let largestBacklog = 64 << 20
    /// The journal counts as hung while the output of programs has been queued for longer than this.
    private static let longestJournalDelay = Duration.seconds(2)
    /// The queue for writes to standard output. It is separate from `queue`, so that a stalled reader of standard
    /// output does not delay the agent's log on standard error.
    private static let outputQueue = DispatchQueue(label: "holdfast.output")

    package var usesJournal: Bool { self.destination == .journal }
    package var hasOneDestination: Bool { self.console.hasOneDestination }
    package var terminalMargin: Int? { self.console.terminalMargin }

    package func align(_ names: [String]) { self.console.align(names) }

    package func backlog(of stream: StandardStream) -> Int {
        guard self.usesJournal else { return self.backlogs.withLock { $0[stream] ?? 0 } }
        // Programs wait for a journal that is busy, but not for one that hangs. Their lines are then dropped.
        let hangs = .sinceBoot() - self.outputQueuedAt.withLock { $0 } > Self.longestJournalDelay
        return hangs ? 0 : self.queuedOutputBytes.withLock { $0 }
    }

    package func write(_ lines: [UInt8], from source: OutputSource) {
        self.enqueue(self.console.format(lines, from: source), from: source)
    }

    package func showUnfinished(_ line: [UInt8], from source: OutputSource) {
        // Skip the unfinished line if 1 MiB of output is still queued. Such lines are usually states of a progress bar,
        // which a slow terminal need not show.
        guard let output = self.console.format(unfinished: line, from: source), !self.usesJournal,
            self.backlog(of: source.stream) < 1 << 20
        else { return }
        self.enqueue(output, from: source)
    }

    private func enqueue(_ output: Console.Output, from source: OutputSource) {
        guard self.backlog(of: source.stream) < Self.largestBacklog else { return self.drop(output.bytes) }
        let (size, stream) = (max(output.bytes.count, 256), self.streamOf(source))
        self.backlogs.withLock { $0[source.stream, default: 0] += size }
        (stream == .errors ? Self.queue : Self.outputQueue).async {
            if !self.write(output, to: stream) { self.drop(output.bytes) }
            self.backlogs.withLock { $0[source.stream, default: 0] -= size }
        }
    }

    private func drop(_ lines: [UInt8]) {
        self.dropped.add(lines.count { $0 == UInt8(ascii: "\n") }, ordering: .relaxed)
        Self.queue.async { self.reportDroppedLines() }
    }

    /// Waits until the queued output of all external programs is written. Returns false if no write succeeds for five
    /// seconds, or if the task is cancelled.
    package func finishOutput(clock: some Clock<Duration>) async -> Bool {
        var (count, lastProgress) = (0, clock.now)
        while self.backlogs.withLock({ $0.values.contains { $0 > 0 } }) {
            if exchange(&count, with: self.writeCount.load(ordering: .relaxed)) != count { lastProgress = clock.now }
            guard lastProgress.duration(to: clock.now) < .seconds(5), !Task.isCancelled else { return false }
            try? await clock.sleep(for: .milliseconds(5))
        }
        return true
    }
}
