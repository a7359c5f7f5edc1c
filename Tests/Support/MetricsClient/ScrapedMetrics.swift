package import HoldfastWire

/// A parsed page of metrics. The parser is strict, so that tests find errors that Prometheus would reject.
package struct ScrapedMetrics: Sendable {
    package struct Series: Sendable, Hashable {
        /// The full name, including the ending that depends on the kind of the metric, such as `_total` for counters.
        package var name: String
        package var labels: [String: String]
        package var value: Double
    }

    /// The kind of each metric. The keys are the names without endings such as `_total`.
    package private(set) var kinds: [String: MetricFamily.Kind] = [:]
    package private(set) var helps: [String: String] = [:]
    package private(set) var units: [String: String] = [:]
    package private(set) var series: [Series] = []

    /// The names of all metrics as they are used in queries, with endings such as `_total`.
    package var queryNames: Set<String> { Set(self.kinds.map { $0.key + $0.value.ending }) }

    /// The sum of all series with this name and these labels, or `nil` if there are none. The series may also have
    /// other labels.
    package func sum(of name: String, _ labels: [String: String] = [:]) -> Double? {
        let found = self.series.filter { series in
            series.name == name && labels.allSatisfy { series.labels[$0.key] == $0.value }
        }
        return found.isEmpty ? nil : found.reduce(0) { $0 + $1.value }
    }

    /// Parses a whole page.
    ///
    /// - Throws: `ScrapeError` for the first invalid line.
    package init(_ text: String) throws(ScrapeError) {
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        guard lines.popLast() == "" else {
            throw ScrapeError(line: lines.count + 1, "the last line does not end with a line feed")
        }
        guard lines.popLast() == "# EOF" else { throw ScrapeError(line: lines.count + 1, "no # EOF at the end") }
        var reader = Reader()
        for (index, line) in lines.enumerated() {
            reader.number = index + 1
            if line.hasPrefix("# ") { try reader.readComment(line.dropFirst(2)) } else { try reader.readSeries(line) }
        }
        try reader.endFamily()
        (self.kinds, self.helps, self.units, self.series) = (reader.kinds, reader.helps, reader.units, reader.series)
    }

    private struct Reader {
        var number = 0
        var kinds: [String: MetricFamily.Kind] = [:]
        var helps: [String: String] = [:]
        var units: [String: String] = [:]
        var series: [Series] = []
        private var seen: Set<[String]> = []
        private var family = ""
        private var buckets: [[String: String]: (count: Double, total: Double?)] = [:]

        private func failure(_ problem: String) -> ScrapeError { ScrapeError(line: self.number, problem) }

        mutating func readComment(_ line: Substring) throws(ScrapeError) {
            let parts = line.split(separator: " ", maxSplits: 2).map(String.init)
            guard parts.count == 3 else { throw self.failure("unknown kind of comment") }
            let (keyword, name, text) = (parts[0], parts[1], parts[2])
            guard MetricName.isValid(name) else { throw self.failure("\(name) is not a valid name") }
            if name != self.family {
                try self.endFamily()
                guard self.kinds[name] == nil, self.helps[name] == nil else {
                    throw self.failure("\(name) occurs twice")
                }
                self.family = name
            }
            switch keyword {
            case "HELP": self.helps[name] = text
            case "TYPE":
                guard let kind = MetricFamily.Kind(rawValue: text) else { throw self.failure("unknown type \(text)") }
                self.kinds[name] = kind
            case "UNIT":
                guard name.hasSuffix("_\(text)") else { throw self.failure("\(name) does not end with \(text)") }
                self.units[name] = text
            default: throw self.failure("unknown kind of comment")
            }
        }

        mutating func readSeries(_ line: Substring) throws(ScrapeError) {
            var rest = line
            let name = String(rest.prefix { $0 != "{" && $0 != " " })
            rest = rest.dropFirst(name.count)
            var labels: [String: String] = [:]
            if rest.first == "{" {
                rest = rest.dropFirst()
                while rest.first != "}" {
                    if !labels.isEmpty {
                        guard rest.first == "," else { throw self.failure("labels must be separated by commas") }
                        rest = rest.dropFirst()
                    }
                    let label = String(rest.prefix { $0 != "=" })
                    rest = rest.dropFirst(label.count)
                    guard MetricName.isValid(label), labels[label] == nil, rest.hasPrefix("=\"") else {
                        throw self.failure("\(label) is not a valid label")
                    }
                    rest = rest.dropFirst(2)
                    labels[label] = try self.value(&rest)
                }
                rest = rest.dropFirst()
            }
            guard rest.first == " ", let value = Double(rest.dropFirst().replacingInfinity) else {
                throw self.failure("no value")
            }
            let identity = [name] + labels.sorted { $0.key < $1.key }.flatMap { [$0.key, $0.value] }
            guard self.seen.insert(identity).inserted else { throw self.failure("\(name) occurs twice") }
            try self.check(name, labels, value)
            self.series.append(Series(name: name, labels: labels, value: value))
        }

        private func value(_ rest: inout Substring) throws(ScrapeError) -> String {
            var value = ""
            while let character = rest.popFirst() {
                switch character {
                case "\"": return value
                case "\\":
                    switch rest.popFirst() {
                    case "n": value.append("\n")
                    case "\\": value.append("\\")
                    case "\"": value.append("\"")
                    default: throw self.failure("an unknown escape")
                    }
                default: value.append(character)
                }
            }
            throw self.failure("a label's value does not end")
        }

        /// Checks the name and the value of one series. For example, the series of the counter `restarts` must have the
        /// name `restarts_total`, follow the comments about `restarts`, and not be negative.
        private mutating func check(
            _ name: String,
            _ labels: [String: String],
            _ value: Double
        ) throws(ScrapeError) {
            guard let kind = self.kinds[self.family], name.hasPrefix(self.family) else {
                throw self.failure("\(name) is below the comments of another family")
            }
            let ending = name.dropFirst(self.family.count)
            guard kind == .histogram else {
                guard ending == kind.ending else {
                    throw self.failure("\(name) is not a valid name for a \(kind.rawValue)")
                }
                guard kind != .counter || value >= 0 else { throw self.failure("a counter must not be negative") }
                return
            }
            var key = labels
            key["le"] = nil
            switch ending {
            case "_bucket":
                guard labels["le"] != nil else { throw self.failure("a bucket without its bound") }
                guard value >= self.buckets[key]?.count ?? 0 else {
                    throw self.failure("the values of buckets must not decrease")
                }
                self.buckets[key] = (value, nil)
                if labels["le"] == "+Inf" { self.buckets[key]?.total = value }
            case "_sum": break
            case "_count":
                guard self.buckets[key]?.total == value else {
                    throw self.failure("the count must equal the value of the last bucket")
                }
            default: throw self.failure("\(name) is not a valid name for a histogram")
            }
        }

        mutating func endFamily() throws(ScrapeError) {
            guard !self.family.isEmpty else { return }
            guard self.kinds[self.family] != nil else { throw self.failure("\(self.family) has no type") }
            guard self.helps[self.family] != nil else { throw self.failure("\(self.family) has no help") }
            self.buckets = [:]
        }
    }
}

/// The first problem in a page of metrics.
package struct ScrapeError: Error, Sendable, Hashable, CustomStringConvertible {
    package var line: Int
    package var problem: String

    init(line: Int, _ problem: String) {
        self.line = line
        self.problem = problem
    }

    package var description: String { "line \(self.line) of the metrics: \(self.problem)" }
}

extension Substring {
    fileprivate var replacingInfinity: String {
        switch self {
        case "+Inf": "inf"
        case "-Inf": "-inf"
        case "NaN": "nan"
        default: String(self)
        }
    }
}
