package import HoldfastUtilities

/// Standard output or standard error. The raw value is the descriptor.
package enum StandardStream: Int32, Sendable {
    case output = 1
    case errors = 2
}

/// Where some output of an external program comes from.
package struct OutputSource: Hashable, Sendable {
    package let worker: String
    package let process: Int32
    package let stream: StandardStream
    /// Whether the lines are written without the prefix for time and worker when the destination is a pipe or a file.
    package let isRaw: Bool

    package init(worker: String, process: Int32, stream: StandardStream, isRaw: Bool) {
        (self.worker, self.process, self.stream, self.isRaw) = (worker, process, stream, isRaw)
    }
}

/// The interface through which external programs' output reaches an agent's standard output, its standard error, and
/// the recent lines that it keeps for the command `logs`. Thread-safe, and no method blocks.
package protocol ProgramConsole: Sendable {
    /// Whether the agent logs to the systemd journal. If so, callers must log complete lines instead of passing them to
    /// `write`.
    var usesJournal: Bool { get }
    /// Whether standard output and standard error lead to the same terminal, pipe or file.
    var hasOneDestination: Bool { get }
    /// The number of columns that the time and the worker's name occupy before each line. Nil unless standard output is
    /// a terminal.
    var terminalMargin: Int? { get }

    /// In a terminal, each line begins with a worker's name. This method widens that column so that these names fit.
    func align(_ names: [String])
    /// Queues whole lines, including their line feeds.
    func write(_ lines: [UInt8], from source: OutputSource)
    /// Shows a line that has no line feed yet, both in a terminal and in the output of the command `logs`. The next
    /// call for the same source replaces the line.
    func showUnfinished(_ line: [UInt8], from source: OutputSource)
    /// Returns how many bytes of external programs' output are queued for this stream and not yet written.
    func backlog(of stream: StandardStream) -> Int
}

/// The console that receives the output of external programs. An agent sets it when it starts. It stays nil if the
/// agent uses a log handler other than `ServiceLogHandler`.
package let programConsole = Locked<(any ProgramConsole)?>(nil)

extension ArraySlice<UInt8> {
    /// Returns the text that a terminal would show for this line. Removes text that is overwritten after a carriage
    /// return, and escape sequences such as those that move the cursor or clear the screen (ECMA-48).
    package func visibleText(keepingColours: Bool) -> [UInt8] {
        let (escape, bell): (UInt8, UInt8) = (0x1B, 0x07)
        var (text, rest, isAtStart) = ([UInt8](), self, false)
        while let byte = rest.popFirst() {
            switch byte {
            case escape where rest.first == UInt8(ascii: "["):
                let sequence = rest.prefix(rest.dropFirst().prefix { $0 < 0x40 }.count + 2)
                rest.removeFirst(sequence.count)
                if keepingColours, sequence.last == UInt8(ascii: "m") { text += [escape] + sequence }
            // Skip a sequence that sets the window title or a hyperlink.
            case escape where rest.first == UInt8(ascii: "]"): rest = rest.drop { $0 != bell && $0 != escape }
            case escape: rest = rest.drop { $0 < 0x30 }.dropFirst()
            case UInt8(ascii: "\r"): isAtStart = true
            case UInt8(ascii: "\t"), UInt8(ascii: " ")...:
                // Text after a carriage return replaces the line so far, as in a progress bar.
                if exchange(&isAtStart, with: false) { text = [] }
                text.append(byte)
            default: break
            }
        }
        return text
    }
}
