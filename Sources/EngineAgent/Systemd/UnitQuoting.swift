import HoldfastCommandLine
import HoldfastUtilities

/// The places in a systemd unit that can contain a user's text. systemd.syntax(7) and systemd.service(5) describe their
/// rules.
enum UnitPlace {
    /// The whole value of a setting such as `User=`. Such a value has specifiers, but no quotes or escapes.
    case value
    /// The first word of a command line, in which systemd expands no variables.
    case executable
    /// A further word of a command line.
    case argument
}

extension String {
    /// This text in the form in which systemd reads it back unchanged. Throws if the place allows no such form.
    func quotedForUnit(as place: UnitPlace) throws -> String {
        let scalars = self.unicodeScalars
        let isPossible =
            switch place {
            case .value:
                !self.isEmpty && !self.hasControlCharacters && scalars.first != " " && scalars.last != " "
                    && scalars.last != "\\"
            case .executable: !self.hasControlCharacters && !scalars.contains(where: #"\"'"#.unicodeScalars.contains)
            case .argument: true
            }
        guard isPossible else {
            throw CommandError("a systemd unit cannot contain \(self.debugDescription): use a plainer name")
        }
        let escaped = scalars.map { scalar -> String in
            switch scalar {
            case "%": "%%"
            case _ where place != .argument: String(scalar)
            case "$": "$$"
            case "\\", "\"": "\\\(scalar)"
            case _ where scalar.properties.generalCategory == .control:
                String(scalar).utf8.map { "\\x" + Hexadecimal.text([$0]) }.joined()
            default: String(scalar)
            }
        }.joined()
        return place != .value && scalars.contains { $0 == " " || $0 == "'" } ? "\"\(escaped)\"" : escaped
    }
}
