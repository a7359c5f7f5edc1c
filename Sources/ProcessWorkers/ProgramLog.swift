import DependencyEngine
import DequeModule
import Glibc
import HoldfastExternalPrograms
import HoldfastUtilities
import Logging

/// Limits the rate of a program's output. Otherwise, one program could fill the journal.
///
/// Lines over the rate wait in a short backlog, from which the oldest are dropped. So the last lines before a crash are
/// never lost.
struct OutputLimiter {
    static let longestBacklog = 200

    private var rate: TokenBucket
    private var warnings = TokenBucket(capacity: 1, interval: .seconds(10))
    private var backlog = Deque<ProgramLine>()
    private var dropped = 0

    init(linesPerSecond: Int) {
        self.rate = TokenBucket(capacity: 50 * linesPerSecond, interval: .seconds(1) / linesPerSecond)
    }

    mutating func add(_ line: ProgramLine) {
        self.backlog.append(line)
        guard self.backlog.count > Self.longestBacklog else { return }
        self.backlog.removeFirst()
        self.dropped += 1
    }

    /// Returns the lines that may be logged now, and how many dropped lines to report. If `isEnd` is true, returns all
    /// waiting lines regardless of the rate.
    mutating func take(now: Uptime, isEnd: Bool = false) -> (lines: [ProgramLine], dropped: Int) {
        var lines: [ProgramLine] = []
        let isWarningDue = self.dropped > 0 && (isEnd || self.warnings.take(now: now))
        while !self.backlog.isEmpty, isEnd || self.rate.take(now: now) { lines.append(self.backlog.removeFirst()) }
        return (lines, isWarningDue ? exchange(&self.dropped, with: 0) : 0)
    }

    /// Whether lines or a warning still have to be logged.
    var isPending: Bool { !self.backlog.isEmpty || self.dropped > 0 }
}

/// Passes the output of a program to the agent's console, or else to `Logger.current`. Thread-safe.
struct ProgramLog: Sendable {
    /// The phase of the program. It determines how many bytes of output are buffered for a slow reader before the
    /// program's writes block.
    enum Stage: Comparable {
        case running, stopping, ended

        var largestBacklog: Int {
            switch self {
            case .running: 1 << 20
            case .stopping: 16 << 20
            case .ended: .max
            }
        }
    }

    /// The levels for the prefixes `<0>` to `<7>` of sd-daemon(3).
    private static let levels: [Logger.Level] = [
        .critical, .critical, .critical, .error, .warning, .notice, .info, .debug,
    ]
    /// The default of journald's `LineMax=`, in bytes.
    private static let longestLine = 48 << 10
    private static let longestConsoleLine = 1 << 20
    /// The default limit in lines per second. journald accepts up to 2,000 from a plain service. A user's unit, which
    /// has `MANAGERPID`, cannot lift journald's limit, so its programs must leave room for the agent's events.
    private static let defaultRate = getenv("MANAGERPID") == nil ? 2_000 : 100

    /// The console that shows lines without a final line feed, such as progress bars. It is used even if complete lines
    /// go to the journal.
    private let display: (any ProgramConsole)?
    let console: (any ProgramConsole)?
    private let worker = Logger.current[metadataKey: "manifold"]?.description ?? Logger.current.label
    private let level: Logger.Level
    private let isRaw: Bool
    private let hasLimit: Bool
    private let stage = Locked(Stage.running)
    private let state: Locked<(limiter: OutputLimiter, lastLine: String?)>

    init(level: Logger.Level, linesPerSecond: Int?, isRaw: Bool) throws(ProgramError) {
        guard linesPerSecond.map(Program.logRates.contains) ?? true else {
            throw ProgramError(description: "logLinesPerSecond must be from 1 to \(Program.logRates.upperBound)")
        }
        self.display = level >= .info ? programConsole.withLock { $0 } : nil
        self.console = self.display?.usesJournal == false ? self.display : nil
        self.level = level
        self.isRaw = isRaw
        self.hasLimit = linesPerSecond != nil
        self.state = Locked((OutputLimiter(linesPerSecond: linesPerSecond ?? Self.defaultRate), nil))
    }

    var lastLine: String? { self.state.withLock { $0.lastLine } }

    func enter(_ stage: Stage) { self.stage.withLock { $0 = max($0, stage) } }

    /// Passes the output on until it ends.
    func write(_ streams: [StandardStream: LineReader], of process: Int32) async {
        await withDiscardingTaskGroup { group in
            for (stream, reader) in streams {
                let source = OutputSource(worker: self.worker, process: process, stream: stream, isRaw: self.isRaw)
                group.addTask {
                    guard let console = self.console, !self.hasLimit else {
                        return await self.limit(reader, from: source)
                    }
                    await self.copy(reader, from: source, to: console)
                }
            }
        }
    }

    private func unfinishedLine(of source: OutputSource) -> UnfinishedLine {
        guard let display = self.display else { return UnfinishedLine() }
        return UnfinishedLine { display.showUnfinished($0, from: source) }
    }

    private func copy(_ reader: LineReader, from source: OutputSource, to console: any ProgramConsole) async {
        await reader.forEachBatch(splittingAt: Self.longestConsoleLine, in: self.unfinishedLine(of: source)) { lines in
            console.write(lines, from: source)
            if let end = lines.lastIndex(where: { $0 > UInt8(ascii: " ") }) {
                let start = lines[..<end].lastIndex(of: UInt8(ascii: "\n")) ?? -1
                self.state.withLock {
                    $0.lastLine = String(
                        decoding: lines[(start + 1)...end].visibleText(keepingColours: false),
                        as: UTF8.self
                    )
                }
            }
            await self.waitForReader(of: source.stream)
        }
    }

    private func waitForReader(of stream: StandardStream) async {
        var pauses = ExponentialBackoff(first: .milliseconds(1), longest: .milliseconds(100))
        // The queue for the journal is too small for the limits of the later stages. It never causes a long wait.
        var stage: Stage { self.console == nil ? .running : self.stage.withLock { $0 } }
        while self.display?.backlog(of: stream) ?? 0 > stage.largestBacklog {
            try? await EngineClock.real.sleep(for: pauses.next(random: 1))
        }
    }

    private func limit(_ reader: LineReader, from source: OutputSource) async {
        let backlogs = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        async let _: Void = {
            for await _ in backlogs.stream {
                repeat { try await EngineClock.real.sleep(for: .milliseconds(100)) } while self.flush()
            }
        }()
        await reader.forEachLine(splittingAt: Self.longestLine, in: self.unfinishedLine(of: source)) { bytes in
            guard let line = ProgramLine(bytes, from: source) else { return }
            self.state.withLock {
                $0.limiter.add(line)
                if line.bytes.contains(where: { $0 > UInt8(ascii: " ") }) { $0.lastLine = line.text }
            }
            if self.flush() { backlogs.continuation.yield() }
            await self.waitForReader(of: source.stream)
        }
        _ = self.flush(isEnd: true)
    }

    private func log(_ line: ProgramLine) {
        if let console = self.console { return console.write(line.bytes + [UInt8(ascii: "\n")], from: line.source) }
        var logger = Logger.current
        let level = line.priority.map { Self.levels[$0] } ?? self.level
        // Output below the level `info`, such as that of a health check, is logged only if the log level allows it. All
        // other output is always logged.
        guard self.level >= .info else { return logger.log(level: level, "\(line.text)") }
        logger.logLevel = .trace
        logger.log(level: level, "\(line.text)", metadata: [ProgramLine.metadataKey: .stringConvertible(line)])
    }

    /// Logs the lines that are due, and returns whether more are waiting. The lock keeps them in order.
    private func flush(isEnd: Bool = false) -> Bool {
        self.state.withLock { state in
            let (lines, dropped) = state.limiter.take(now: .sinceBoot(), isEnd: isEnd)
            if dropped > 0 {
                Logger.current.warning("dropped \(dropped) lines, because the program exceeds its log lines per second")
            }
            for line in lines { self.log(line) }
            return state.limiter.isPending
        }
    }
}
