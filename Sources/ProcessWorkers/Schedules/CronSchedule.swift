package import DependencyEngine
import Glibc

/// The five fields of crontab(5), with the meaning that they have in Debian's cron.
package struct CronSchedule: Equatable, Sendable {
    private struct Field {
        let name: String
        let range: ClosedRange<Int>
        var words: [Substring] = []
    }

    private static let fields: [Field] = [
        Field(name: "minute", range: 0...59), Field(name: "hour", range: 0...23),
        Field(name: "day of the month", range: 1...31),
        Field(
            name: "month",
            range: 1...12,
            words: "jan feb mar apr may jun jul aug sep oct nov dec".split(separator: " ")
        ),
        Field(name: "day of the week", range: 0...7, words: "sun mon tue wed thu fri sat".split(separator: " ")),
    ]
    private static let shortForms: [String: String] = [
        "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
        "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
    ]
    /// The 29th of February falls on each day of the week within 40 years.
    private static let mostDays: Int = 41 * 366

    /// The five fields in lower case, with one space between them.
    package let text: String
    /// The sorted values of each field.
    private let values: [[Int]]
    /// Whether the minute or the hour begins with `*`.
    private let followsRealTime: Bool
    /// Whether one of the two fields for the day begins with `*`. Otherwise, a day needs to match only one of them.
    private let needsBothDays: Bool

    /// - Throws: An error whose text continues a sentence about the schedule.
    package init(_ text: String) throws(ConfigurationError) {
        guard text.utf8.count <= 512 else { throw .init("must have at most 512 bytes: use ranges and steps") }
        let line: String = text.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: " ")
        let words: [Substring] = (Self.shortForms[line] ?? line).split(separator: " ")
        guard line != "@reboot" else { throw .init(#"cannot be @reboot: write "job: true" instead"#) }
        guard words.count == 5 else {
            let forms: String = Self.shortForms.keys.sorted().joined(separator: ", ")
            throw .init(
                line.hasPrefix("@")
                    ? "is unknown: write five fields, or only one of \(forms)"
                    : "must have 5 fields, not \(words.count): write the minute, hour, day of the month, month and day of the week, as in \"0 3 * * *\", without seconds, year, zone or command"
            )
        }
        self.text = words.joined(separator: " ")
        self.values = try zip(words, Self.fields).map { (word, field) throws(ConfigurationError) in
            var values: Set<Int> = []
            for item in word.split(separator: ",", omittingEmptySubsequences: false) {
                values.formUnion(try Self.values(of: item, in: field))
            }
            return values.sorted()
        }
        self.followsRealTime = words[0].hasPrefix("*") || words[1].hasPrefix("*")
        self.needsBothDays = words[2].hasPrefix("*") || words[4].hasPrefix("*")
        guard self.next(after: 0, in: .utc) != nil else {
            throw .init("never comes, because none of its months has that day: correct the day or the month")
        }
    }

    private static func values(of item: Substring, in field: Field) throws(ConfigurationError) -> [Int] {
        func error(_ remedy: String) -> ConfigurationError { .init("has the \(field.name) '\(item)': \(remedy)") }
        func number(_ word: Substring) throws(ConfigurationError) -> Int {
            if let index: Int = field.words.firstIndex(of: word) { return field.range.lowerBound + index }
            if word.allSatisfy(\.isNumber), let number: Int = Int(word), field.range.contains(number) { return number }
            let names: String = field.words.first.map { ", names such as \($0)" } ?? ""
            throw error("use *, numbers from \(field.range.lowerBound) to \(field.range.upperBound)\(names), or ranges")
        }
        let parts: [Substring] = item.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let ends: [Substring] = parts[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
        let (first, last): (Int, Int) =
            parts[0] == "*"
            ? (field.range.lowerBound, field.range.upperBound) : try (number(ends[0]), number(ends[ends.count - 1]))
        guard first <= last else {
            throw error("a range cannot run backwards, so write a list, as in 22-23,0-2 or sat,sun")
        }
        guard parts.count == 2 else { return Array(first...last) }
        guard parts[0] == "*" || ends.count == 2 else {
            throw error("a step needs a range, as in \(first)-\(field.range.upperBound)/\(parts[1])")
        }
        guard let step: Int = Int(parts[1]), (1...field.range.count).contains(step) else {
            throw error("a step must be from 1 to \(field.range.count), because it counts only within this field")
        }
        return Array(stride(from: first, through: last, by: step))
    }

    /// Returns the first scheduled time after `time`.
    package func next(after time: UnixSeconds, in zone: LocalZone) -> UnixSeconds? {
        let today: Int = (time + zone.offset(time)) / 86_400
        for day in today...(today + Self.mostDays) where self.includes(day: day) {
            let offsets: (Int, Int) = (zone.offset((day - 1) * 86_400), zone.offset((day + 2) * 86_400))
            var earliest: UnixSeconds?
            for hour in self.values[1] {
                let start: Int = day * 86_400 + hour * 3_600
                guard start + 3_600 - min(offsets.0, offsets.1) > time else { continue }
                for minute in self.values[0] {
                    let local: Int = start + minute * 60
                    guard local - min(offsets.0, offsets.1) > time else { continue }
                    if offsets.0 == offsets.1 { return local - offsets.0 }
                    for moment in self.moments(of: local, between: offsets, in: zone) where moment > time {
                        earliest = min(earliest ?? moment, moment)
                    }
                }
            }
            if let earliest { return earliest }
        }
        return nil
    }

    /// Returns the last scheduled time that is after `start`, and not after `end`.
    package func latest(after start: UnixSeconds, upTo end: UnixSeconds, in zone: LocalZone) -> UnixSeconds? {
        guard let first: UnixSeconds = self.next(after: start, in: zone), first <= end else { return nil }
        // Look at the second half first, so that a long outage needs few steps.
        let middle: UnixSeconds = (first + end) / 2
        return self.latest(after: middle, upTo: end, in: zone) ?? self.latest(after: first, upTo: middle, in: zone)
            ?? first
    }

    /// - Parameter day: the days since 1970.
    private func includes(day: Int) -> Bool {
        var (time, date): (time_t, tm) = (day * 86_400, tm())
        gmtime_r(&time, &date)
        let hasDay: Bool = self.values[2].contains(Int(date.tm_mday))
        let hasWeekday: Bool = self.values[4].contains { $0 % 7 == date.tm_wday }
        return self.values[3].contains(Int(date.tm_mon) + 1)
            && (self.needsBothDays ? hasDay && hasWeekday : hasDay || hasWeekday)
    }

    /// Returns when to run for a local time that is near a change of the zone's offset.
    private func moments(of local: Int, between offsets: (Int, Int), in zone: LocalZone) -> [UnixSeconds] {
        let moments: [UnixSeconds] = [local - offsets.0, local - offsets.1].filter { $0 + zone.offset($0) == local }
        if self.followsRealTime { return moments }
        // A repeated time runs once, and a skipped one at the end of the gap.
        let gap: StrideThrough<UnixSeconds> = stride(from: local - offsets.1, through: local - offsets.0, by: 60)
        return (moments.min() ?? gap.first { zone.offset($0) == offsets.1 }).map { [$0] } ?? []
    }
}
