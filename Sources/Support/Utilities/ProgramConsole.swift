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
    /// Whether pipes and files get the lines without a prefix.
    package let isRaw: Bool

    package init(worker: String, process: Int32, stream: StandardStream, isRaw: Bool) {
        (self.worker, self.process, self.stream, self.isRaw) = (worker, process, stream, isRaw)
    }
}

/// The standard streams of an agent and its memory of recent lines, as its programs use them. Thread-safe, and no
/// method blocks.
package protocol ProgramConsole: Sendable {
    /// Whether whole lines must go to the journal instead of `write`.
    var usesJournal: Bool { get }
    /// Whether both streams lead to the same terminal, pipe or file.
    var hasOneDestination: Bool { get }
    /// The width of the prefix of each line, if standard output is a terminal.
    var terminalMargin: Int? { get }

    /// Makes the column of names in a terminal wide enough for these workers.
    func align(_ names: [String])
    /// Queues whole lines, including their line feeds.
    func write(_ lines: [UInt8], from source: OutputSource)
    /// Shows the beginning of a line in a terminal and to the command `logs`, until the next call for this source
    /// replaces it.
    func showUnfinished(_ line: [UInt8], from source: OutputSource)
    /// How many bytes of programs are queued.
    func backlog(of stream: StandardStream) -> Int
}

/// The console for the output of external programs. An agent sets it, unless the agent has a log handler of its own.
package let programConsole = Locked<(any ProgramConsole)?>(nil)

extension ArraySlice<UInt8> {
    /// Returns what remains of this line on a terminal, without the sequences that would move the cursor or clear the
    /// screen; see ECMA-48.
    package func visibleText(keepingColours: Bool) -> [UInt8] {
        let (escape, bell): (UInt8, UInt8) = (0x1B, 0x07)
        var (text, rest, isAtStart) = ([UInt8](), self, false)
        while let byte = rest.popFirst() {
            switch byte {
            case escape where rest.first == UInt8(ascii: "["):
                let sequence = rest.prefix(rest.dropFirst().prefix { $0 < 0x40 }.count + 2)
                rest.removeFirst(sequence.count)
                if keepingColours, sequence.last == UInt8(ascii: "m") { text += [escape] + sequence }
            // A title or a link.
            case escape where rest.first == UInt8(ascii: "]"): rest = rest.drop { $0 != bell && $0 != escape }
            case escape: rest = rest.drop { $0 < 0x30 }.dropFirst()
            case UInt8(ascii: "\r"): isAtStart = true
            case UInt8(ascii: "\t"), UInt8(ascii: " ")...:
                // A progress bar overwrites its line.
                if exchange(&isAtStart, with: false) { text = [] }
                text.append(byte)
            default: break
            }
        }
        return text
    }
}
