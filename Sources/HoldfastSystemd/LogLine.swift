public import FoundationEssentials
package import HoldfastExternalPrograms
import HoldfastUtilities
import Logging

/// One log line. It can be converted to fields for the systemd journal or to text for standard error.
public struct LogLine: Sendable {
    /// When the line was logged. The journal records its own time instead.
    public internal(set) var time = Date()
    var level: Logger.Level
    /// The text of the line. It is all that `journalctl` shows by default.
    public var message: String
    var label: String
    var file = #fileID
    var line: UInt = 0
    var function = ""
    /// Additional keys and values for the line. Each becomes a field in the journal. For example, the key `retry-in-ms`
    /// becomes the field `RETRY_IN_MS`.
    public var metadata: [String: String]
    /// The original output if an external program has written this line. Nil for the process's own log lines.
    var output: ProgramLine?

    /// Returns the journal fields for a line of a program. The entry looks as if systemd had run the program. The
    /// command `logs` finds the entry by the field `AGENT`.
    func journalFields(of output: ProgramLine, agent: String) -> [[UInt8]] {
        let worker = self.metadata["manifold"] ?? agent
        // A copy such as `web/2` is also found by the name of its program.
        let program: Substring = worker.prefix { $0 != "/" }
        let isCopy: Bool = Int(worker[program.endIndex...].dropFirst()) != nil
        let fields =
            (isCopy ? ["SYSLOG_IDENTIFIER=\(program)"] : []) + [
                "PRIORITY=\(output.priority ?? self.level.syslogPriority)", "SYSLOG_IDENTIFIER=\(worker)",
                "SYSLOG_PID=\(output.source.process)",
                "SYSLOG_FACILITY=3", "AGENT=\(agent)", "WORKER=\(worker)",
                "GENERATION=\(self.metadata["generation"] ?? "")",
            ]
        return [Array("MESSAGE=".utf8) + KnownSecrets.hide(inBytes: output.bytes)] + fields.map { Array($0.utf8) }
    }

    /// The fields for the journal. Each metadata value gets its own field, unless `journalFieldName` returns `nil` for
    /// its key.
    func journalFields(identifier: String) -> [String] {
        let fields = [
            "MESSAGE=\(self.message.escapedForTerminal)", "PRIORITY=\(self.level.syslogPriority)",
            "SYSLOG_IDENTIFIER=\(identifier)", "SYSLOG_FACILITY=3",
            "LOGGER=\(self.label)", "CODE_FILE=\(self.file)", "CODE_LINE=\(self.line)", "CODE_FUNC=\(self.function)",
        ]
        return fields
            + self.metadata.compactMap { key, value in journalFieldName(key).map { "\($0)=\(value.escapedForTerminal)" }
            }
    }

    /// The line as text for standard error.
    package func text(names: Console.Names = Console.standardNames) -> String {
        self.text(after: "\(self.time.logText) \(self.level.rawValue) \(self.label): ", omitting: [], names: names)
    }

    /// The line for a terminal, without its time and label.
    package func shortText(omitting keys: Set<String>) -> String {
        self.text(after: [.info, .notice].contains(self.level) ? "" : "\(self.level.rawValue): ", omitting: keys)
    }

    /// Returns `prefix`, the message and the metadata except `keys` as a single line. Line feeds in the message and the
    /// metadata are escaped.
    private func text(after prefix: String, omitting keys: Set<String>, names: Console.Names = Console.standardNames)
        -> String
    {
        var text = prefix
        text.reserveCapacity(self.message.utf8.count + 256)
        text += self.message
        for (key, value) in self.metadata.sorted(by: { $0.key < $1.key }) where !keys.contains(key) {
            text += " "
            text += key == "manifold" ? names.worker : key
            text += "="
            text += key == "event" ? names.events[value] ?? value : value
        }
        if text.hasControlCharacters { text = text.escapedForTerminal.replacing("\n", with: "\\n") }
        text += "\n"
        return text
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

extension LogLine: ConsoleLine {}
