import HoldfastUtilities

/// Stores the unfinished line at the bottom of a terminal. The program that wrote the line can then continue it, and
/// other output begins on a new line.
struct TerminalCursor {
    /// Whether the terminal can erase a line.
    let canRedraw: Bool
    /// The bytes that end an unfinished line: a line feed, after a code that resets the colours if colours are in use.
    let lineEnd: [UInt8]
    private var unfinished: (source: OutputSource, text: [UInt8])?

    init(canRedraw: Bool, lineEnd: [UInt8]) { (self.canRedraw, self.lineEnd) = (canRedraw, lineEnd) }

    /// Returns the bytes to write so that the terminal shows `output`. Output that does not end with a line feed must
    /// be a single line.
    mutating func bytes(toShow output: Console.Output) -> [UInt8] {
        let text = output.bytes.dropFirst(output.prefixLength)
        let previous = self.unfinished.take()
        if let source = output.source, text.last != UInt8(ascii: "\n") { self.unfinished = (source, Array(text)) }
        guard let previous else { return output.bytes }
        guard previous.source == output.source else { return self.lineEnd + output.bytes }
        if text.starts(with: previous.text) { return Array(text.dropFirst(previous.text.count)) }
        return (self.canRedraw ? Array("\r\u{1B}[K".utf8) : self.lineEnd) + output.bytes
    }
}
