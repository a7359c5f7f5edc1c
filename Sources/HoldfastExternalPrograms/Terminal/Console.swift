package import FoundationEssentials
import Glibc
import HoldfastUtilities

/// One of a process's own log lines.
package protocol ConsoleLine {
    var time: Date { get }
    var metadata: [String: String] { get }
    /// The whole line, for a pipe or a file.
    func text(names: Console.Names) -> String
    func shortText(omitting keys: Set<String>) -> String
}

/// Formats log lines and program output for standard output and standard error. Also keeps the latest lines in memory
/// for the command `logs`. Thread-safe.
package final class Console: Sendable {
    /// One or more lines that were written together.
    package struct Batch: Sendable {
        /// The sequence number of this batch among all batches of this process.
        package let number: Int
        package let time: Date
        package let worker: String?
        package let bytes: [UInt8]
        package var isUnfinished = false
        /// Whether the line is a message of the agent about the worker, and not the worker's own output.
        package var isEvent = false
    }

    /// Formatted lines.
    package struct Output: Sendable {
        package var bytes: [UInt8]
        /// The external program that wrote the lines. Nil for the agent's own log lines.
        var source: OutputSource?
        /// The length in bytes of the first line's prefix, which shows the time and the worker's name.
        var prefixLength = 0
    }

    /// What a pipe or a file calls a worker, and the events whose names differ from those in the journal.
    package typealias Names = (worker: String, events: [String: String])
    package static let standardNames: Names = ("manifold", [:])

    private struct Memory {
        var lastNumber = 0
        var unfinished: [OutputSource: Batch] = [:]
        /// The latest lines of each program, by worker name. The agent's own lines have the key nil. Each entry has its
        /// own size limit, so that one program cannot displace the lines of others.
        var recent: [String?: (batches: ArraySlice<Batch>, size: Int)] = [:]
    }

    private static let rememberedBytes = 64 << 10
    private static let rememberedPrograms = 512
    private static let ownName = "agent"
    private static let lineFeed = UInt8(ascii: "\n")
    /// The metadata keys that the short form of an engine's log line omits, because the message already contains their
    /// values.
    private static let repeatedKeys: Set = [
        "event", "manifold", "generation", "attempt", "reason", "error", "retry-in-ms", "plugin",
    ]
    /// The keys that the short form of a worker's log line omits.
    private static let workerKeys: Set = ["manifold", "generation", "attempt"]

    package let hasOneDestination: Bool
    private let terminals = Set([StandardStream.output, .errors].filter { isatty($0.rawValue) == 1 })
    private let hasColours = getenv("NO_COLOR") == nil && !Console.isDumb
    private let cursors = Locked<[StandardStream: TerminalCursor]>([:])
    private let nameWidth = Locked(Console.ownName.count)
    private let memory = Locked(Memory())
    private let names = Locked(Console.standardNames)

    package init() {
        var (output, errors) = (stat(), stat())
        self.hasOneDestination =
            fstat(STDOUT_FILENO, &output) == 0 && fstat(STDERR_FILENO, &errors) == 0
            && (output.st_dev, output.st_ino) == (errors.st_dev, errors.st_ino)
    }

    private static var isDumb: Bool { getenv("TERM").map { String(cString: $0) } == "dumb" }

    private var terminalLineEnd: [UInt8] { Array((self.hasColours ? "\u{1B}[0m\n" : "\n").utf8) }

    package var terminalMargin: Int? {
        self.terminals.contains(.output) ? "00:00:00  | ".count + self.nameWidth.withLock { $0 } : nil
    }

    package func use(_ names: Names) { self.names.withLock { $0 = names } }

    package func align(_ names: [String]) {
        self.nameWidth.withLock { $0 = max($0, min(names.map(\.count).max() ?? 0, 24)) }
    }

    /// Returns the bytes that must be written to `stream` to show `output`. Call this in the order of the writes,
    /// because on a terminal the result depends on the previous output.
    package func bytes(of output: Output, for stream: StandardStream) -> [UInt8] {
        guard self.terminals.contains(stream) else { return output.bytes }
        return self.cursors.withLock {
            $0[stream, default: TerminalCursor(canRedraw: !Self.isDumb, lineEnd: self.terminalLineEnd)].bytes(
                toShow: output
            )
        }
    }

    /// Stores a program's line that has no line feed yet, or removes the stored line if `line` is empty. The caller
    /// must already have hidden the secrets in it. Returns the formatted line if the stream is a terminal and the line
    /// is not empty, and otherwise nil.
    package func format(unfinished line: [UInt8], from source: OutputSource, at time: Date = Date()) -> Output? {
        self.memory.withLock { memory in
            memory.lastNumber += 1
            let batch = Batch(
                number: memory.lastNumber,
                time: time,
                worker: source.worker,
                bytes: line + [Self.lineFeed],
                isUnfinished: true
            )
            memory.unfinished[source] = line.isEmpty ? nil : batch
        }
        guard !line.isEmpty, self.terminals.contains(source.stream) else { return nil }
        let prefix = Array(self.terminalPrefix(source.worker, at: time).utf8)
        let text = line[...].visibleText(keepingColours: self.hasColours)
        return Output(bytes: prefix + text, source: source, prefixLength: prefix.count)
    }

    /// Formats complete lines of an external program's output, and stores them for the command `logs`.
    package func format(_ lines: [UInt8], from source: OutputSource, level: String = "info", at time: Date = Date())
        -> Output
    {
        let lines = KnownSecrets.hide(inBytes: lines)
        self.remember(lines, of: source.worker, isOwn: false, at: time)
        let isTerminal = self.terminals.contains(source.stream)
        guard isTerminal || !source.isRaw else { return Output(bytes: lines, source: source) }
        let prefix = Array(
            (isTerminal
                ? self.terminalPrefix(source.worker, at: time)
                : "\(time.logText) \(level) \(source.worker)[\(source.process)]: ").utf8
        )
        let lineEnd = self.terminalLineEnd
        var (result, start) = ([UInt8](), 0)
        for end in lines.indices where lines[end] == Self.lineFeed {
            result += prefix
            if isTerminal {
                result += lines[start..<end].visibleText(keepingColours: self.hasColours)
                result += lineEnd
            } else {
                result += lines[start...end]
            }
            start = end + 1
        }
        return Output(bytes: result, source: source, prefixLength: prefix.count)
    }

    /// Formats one of the agent's own log lines, and stores it for the command `logs`. The caller must already have
    /// hidden the secrets in it.
    package func format(_ line: some ConsoleLine) -> Output {
        let (isEvent, worker) = (line.metadata["event"] != nil, line.metadata["manifold"])
        let text = line.shortText(omitting: isEvent ? Self.repeatedKeys : Self.workerKeys)
        self.remember(Array(text.utf8), of: worker, isOwn: true, isEvent: isEvent, at: line.time)
        guard self.terminals.contains(.errors) else {
            return Output(bytes: Array(line.text(names: self.names.withLock { $0 }).utf8))
        }
        // Begin the engine's messages with a carriage return, so that the message about a shutdown overwrites the ^C
        // that the terminal has printed.
        let start = line.metadata["event"] == "engine" ? "\r" : ""
        return Output(bytes: Array((start + self.terminalPrefix(isEvent ? nil : worker, at: line.time) + text).utf8))
    }

    private func terminalPrefix(_ worker: String?, at time: Date) -> String {
        let name = worker ?? Self.ownName
        self.align([name])
        let padding = String(repeating: " ", count: max(self.nameWidth.withLock { $0 } - name.count, 0))
        let prefix = "\(time.localText("%T")) \(name)\(padding) |"
        // The agent is bold, and each worker has one of five colours.
        let style = worker.map { 32 + $0.utf8.reduce(0) { $0 + Int($1) } % 5 } ?? 1
        return self.hasColours ? "\u{1B}[\(style)m\(prefix)\u{1B}[0m " : "\(prefix) "
    }

    private func remember(_ lines: [UInt8], of worker: String?, isOwn: Bool, isEvent: Bool = false, at time: Date) {
        let start = lines.dropLast(Self.rememberedBytes).lastIndex(of: Self.lineFeed) ?? -1
        let (bytes, key) = (Array(lines[(start + 1)...]), isOwn ? nil : worker)
        // Count at least 64 bytes for each batch, because storing it needs memory in addition to its text.
        func size(_ bytes: [UInt8]) -> Int { max(bytes.count, 64) }
        self.memory.withLock { memory in
            var own = memory.recent.removeValue(forKey: key) ?? ([], 0)
            memory.lastNumber += 1
            own.batches.append(
                Batch(number: memory.lastNumber, time: time, worker: worker, bytes: bytes, isEvent: isEvent)
            )
            own.size += size(bytes)
            while let first = own.batches.first, own.size - size(first.bytes) >= Self.rememberedBytes {
                own.size -= size(own.batches.removeFirst().bytes)
            }
            if memory.recent.count >= Self.rememberedPrograms { memory.recent.remove(at: memory.recent.startIndex) }
            memory.recent[key] = own
        }
    }

    /// Returns the stored lines whose sequence number is greater than `number`, oldest first. Selects the lines of
    /// `workers` and their nested workers, or all lines if `workers` is empty.
    package func recent(of workers: [String], after number: Int, onlyUnfinished: Bool = false) -> [Batch] {
        self.memory.withLock { (onlyUnfinished ? [] : $0.recent.values.flatMap(\.batches)) + $0.unfinished.values }
            .filter { batch in
                batch.number > number
                    && (workers.isEmpty || workers.contains { "\(batch.worker ?? "")/".hasPrefix("\($0)/") })
            }
            .sorted { $0.number < $1.number }
    }
}

extension Date {
    package var logText: String { self.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)) }

    /// Returns the local time in a format of strftime(3).
    package func localText(_ format: String) -> String {
        var (seconds, parts) = (time_t(self.timeIntervalSince1970), tm())
        localtime_r(&seconds, &parts)
        return String(unsafeUninitializedCapacity: 32) { text in
            text.baseAddress.map { strftime($0, 32, format, &parts) } ?? 0
        }
    }
}
