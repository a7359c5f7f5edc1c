import ArgumentParser

/// A duration as a command-line argument, such as `500ms`, `30s`, `4.5s`, `1h` or `1m30s`. It must be a whole number of
/// milliseconds, and at most one year.
package struct DurationArgument: ExpressibleByArgument, Sendable, Hashable {
    package var milliseconds: Int64

    package var duration: Swift.Duration { .milliseconds(self.milliseconds) }

    package init(milliseconds: Int64) { self.milliseconds = milliseconds }

    package init?(argument: String) {
        var total: Int64 = 0
        var rest = argument[...]
        repeat {
            let number = rest.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
            let unit = rest.dropFirst(number.count).prefix { $0.isLetter }
            guard let scale = Self.units[String(unit)], let part = Self.milliseconds(number, scale) else { return nil }
            total += part
            guard total <= Self.longest else { return nil }
            rest = rest.dropFirst(number.count + unit.count)
        } while !rest.isEmpty
        self.milliseconds = total
    }

    /// Parses the value of a command-line option. If the value is invalid, throws a `ValidationError` that explains the
    /// format.
    package static func parse(_ argument: String) throws -> Self {
        guard let duration = Self(argument: argument) else {
            throw ValidationError(
                "a duration needs a unit (ms, s, m or h), as in 30s or 48h, and can be at most a year"
            )
        }
        return duration
    }

    /// Converts a number with a unit to milliseconds. `scale` is the length of the unit in milliseconds, for example
    /// 1,000 for `s`. Returns `nil` if the number is invalid, is too large or has more than six decimals, or if the
    /// result is not a whole number of milliseconds.
    private static func milliseconds(_ number: Substring, _ scale: Int64) -> Int64? {
        let parts = number.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        guard let whole = Int64(parts[0]), whole <= Self.longest / scale else { return nil }
        guard parts.count == 2 else { return whole * scale }
        guard (1...6).contains(parts[1].count), let fraction = Int64(parts[1]) else { return nil }
        let divisor = parts[1].reduce(Int64(1)) { power, _ in power * 10 }
        guard fraction * scale % divisor == 0 else { return nil }
        return whole * scale + fraction * scale / divisor
    }

    package var defaultValueDescription: String { self.text }

    /// The duration as text that `init(argument:)` accepts, such as `10m`, `90s` or `1500ms`. It has the largest unit
    /// that gives a whole number.
    package var text: String {
        let exactUnits = Self.units.filter { self.milliseconds != 0 && self.milliseconds.isMultiple(of: $0.value) }
        guard let (unit, scale) = exactUnits.max(by: { $0.value < $1.value }) else { return "0s" }
        return "\(self.milliseconds / scale)\(unit)"
    }

    private static let longest: Int64 = 31_536_000_000
    private static let units: [String: Int64] = ["ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000]
}
