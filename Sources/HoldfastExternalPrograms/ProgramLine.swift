/// A line of an external program's output. It is attached to a log event, so that the journal can get the line
/// unchanged.
///
/// Other log handlers see only its description, which is the process id.
package struct ProgramLine: Sendable, CustomStringConvertible {
    package static let metadataKey = "pid"

    /// The bytes of the line, without a priority prefix such as `<3>` and without trailing white space. They do not
    /// have to be UTF-8.
    package let bytes: [UInt8]
    /// The priority of syslog(3), if the line had a prefix such as `<3>`.
    package let priority: Int?
    package let source: OutputSource

    /// Parses a line as journald does: removes a priority prefix such as `<3>` (see sd-daemon(3)) and trailing white
    /// space. Returns nil if nothing is left.
    package init?(_ line: [UInt8], from source: OutputSource) {
        var rest = line[...]
        if let last = line.lastIndex(where: { !" \t\r".utf8.contains($0) }) { rest = line[...last] }
        self.priority = rest.first == UInt8(ascii: "<") ? (0...7).first { rest.starts(with: "<\($0)>".utf8) } : nil
        self.bytes = Array(rest.dropFirst(self.priority == nil ? 0 : 3))
        self.source = source
        if self.bytes.isEmpty { return nil }
    }

    package var text: String { String(decoding: self.bytes, as: UTF8.self) }
    package var description: String { "\(self.source.process)" }
}
