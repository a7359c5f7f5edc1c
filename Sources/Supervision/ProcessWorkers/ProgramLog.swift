import DependencyEngine
import DequeModule
import HoldfastUtilities
import Logging

/// Limits the rate of a program's output. Otherwise, the journal's limit for the whole service would drop the agent's own events.
///
/// Lines over the rate wait in a short backlog, from which the oldest are dropped. So the last lines before a crash are never lost.
struct OutputLimiter {
    typealias Line = (level: Logger.Level, text: String)

    static let longestBacklog = 200

    private var rate: TokenBucket
    private var warnings = TokenBucket(capacity: 1, interval: .seconds(10))
    private var backlog = Deque<Line>()
    private var dropped = 0

    init(linesPerSecond: Int) {
        self.rate = TokenBucket(capacity: 50 * linesPerSecond, interval: .seconds(1) / linesPerSecond)
    }

    mutating func add(_ line: Line) {
        self.backlog.append(line)
        guard self.backlog.count > Self.longestBacklog else { return }
        self.backlog.removeFirst()
        self.dropped += 1
    }

    /// Returns the lines that may be logged now. At the end of the output, these are all remaining lines.
    mutating func take(now: Uptime, isEnd: Bool = false) -> [Line] {
        var lines: [Line] = []
        if self.dropped > 0, isEnd || self.warnings.take(now: now) {
            lines.append(
                (
                    .warning,
                    "dropped \(exchange(&self.dropped, with: 0)) lines, because the program exceeds its log lines per second"
                )
            )
        }
        while !self.backlog.isEmpty, isEnd || self.rate.take(now: now) { lines.append(self.backlog.removeFirst()) }
        return lines
    }

    /// Whether lines or a warning still have to be logged.
    var isPending: Bool { !self.backlog.isEmpty || self.dropped > 0 }
}

/// Logs the output of a program with `Logger.current`. Thread-safe.
struct ProgramLog: Sendable {
    /// The levels for the prefixes `<0>` to `<7>` of sd-daemon(3).
    private static let levels: [Logger.Level] = [
        .critical, .critical, .critical, .error, .warning, .notice, .info, .debug,
    ]

    private let level: Logger.Level
    private let state: Locked<(limiter: OutputLimiter, lastLine: String?)>

    init(level: Logger.Level, linesPerSecond: Int) throws(ProgramError) {
        guard Program.logRates.contains(linesPerSecond) else {
            throw ProgramError(description: "logLinesPerSecond must be from 1 to \(Program.logRates.upperBound)")
        }
        self.level = level
        self.state = Locked((OutputLimiter(linesPerSecond: linesPerSecond), nil))
    }

    var lastLine: String? { self.state.withLock { $0.lastLine } }

    /// Logs the output until it ends.
    func write(_ output: LineReader) async {
        let backlogs = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        async let _: Void = {
            for await _ in backlogs.stream {
                repeat { try await EngineClock.real.sleep(for: .milliseconds(100)) } while self.flush()
            }
        }()
        await output.forEachLine(splittingAt: 8_192) { bytes in
            let line = self.parse(bytes)
            self.state.withLock {
                $0.limiter.add(line)
                $0.lastLine = line.text
            }
            if self.flush() { backlogs.continuation.yield() }
        }
        _ = self.flush(isEnd: true)
    }

    private func parse(_ bytes: [UInt8]) -> OutputLimiter.Line {
        guard bytes.count >= 3, bytes[0] == UInt8(ascii: "<"), bytes[2] == UInt8(ascii: ">"),
            case let priority = Int(bytes[1] &- UInt8(ascii: "0")), priority < Self.levels.count
        else { return (self.level, String(decoding: bytes, as: UTF8.self)) }
        return (Self.levels[priority], String(decoding: bytes[3...], as: UTF8.self))
    }

    /// Logs the lines that are due, and returns whether more are waiting. The lock keeps them in order.
    private func flush(isEnd: Bool = false) -> Bool {
        self.state.withLock { state in
            for line in state.limiter.take(now: .sinceBoot(), isEnd: isEnd) {
                Logger.current.log(level: line.level, "\(line.text)")
            }
            return state.limiter.isPending
        }
    }
}
