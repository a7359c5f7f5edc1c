/// The kind of a number, which determines how it is formatted.
package enum Quantity: Sendable, Hashable {
    case count, bytes, seconds, milliseconds

    /// Returns the value as short text, such as `1.25k`, `340 MB`, `1m 30s` or `2.4 ms`. Most texts have at most three
    /// significant digits. The text for `nan` is a dash.
    package func text(_ value: Double) -> String {
        guard value.isFinite else { return "–" }
        let size = abs(value)
        switch self {
        case .count: return Self.scaled(value, ["", "k", "M", "G", "T"])
        case .bytes: return Self.scaled(value, [" B", " kB", " MB", " GB", " TB"])
        case .milliseconds:
            if size == 0 { return "0" }
            if size < 0.9995 { return Self.digits(value * 1_000) + " µs" }
            return size < 999.5 ? Self.digits(value) + " ms" : Self.digits(value / 1_000) + " s"
        case .seconds:
            guard size >= 60, value == value.rounded(), let seconds = Int(exactly: value) else {
                return Self.digits(value) + " s"
            }
            let (hours, minutes, rest) = (seconds / 3_600, seconds / 60 % 60, seconds % 60)
            let parts = hours > 0 ? [(hours, "h"), (minutes, "m")] : [(minutes, "m"), (rest, "s")]
            return parts.filter { $0.0 > 0 }.map { "\($0.0)\($0.1)" }.joined(separator: " ")
        }
    }

    private static func scaled(_ value: Double, _ units: [String]) -> String {
        var (value, index) = (value, 0)
        while abs(value) >= 999.5, index < units.count - 1 {
            value /= 1_000
            index += 1
        }
        return Self.digits(value) + units[index]
    }

    private static func digits(_ value: Double) -> String {
        switch abs(value) {
        case 100...: value.text(decimals: 0)
        case 10..<100: value.text(decimals: 1)
        case 1..<10: value.text(decimals: 2)
        default: value.text(decimals: 3)
        }
    }
}

extension Double {
    /// Returns the number as text, rounded to the given number of decimals (0 to 3), and without unnecessary zeros.
    func text(decimals: Int) -> String {
        let scale = [1.0, 10, 100, 1_000][decimals]
        let rounded = (self * scale).rounded() / scale
        return Int(exactly: rounded).map { "\($0)" } ?? "\(rounded)"
    }
}
