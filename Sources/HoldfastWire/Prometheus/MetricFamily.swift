package import HoldfastUtilities

/// A Prometheus metric: its name, kind and help text, and its current value for each combination of labels.
package struct MetricFamily: Sendable, Hashable {
    package enum Kind: String, Sendable, Hashable, CaseIterable {
        /// A number that never decreases, except when it is reset to zero. `_total` is added to its name.
        case counter
        case gauge
        case histogram
        /// A metric that provides text, such as a version, in its labels. Its value is always 1. `_info` is added to
        /// its name.
        case info
    }

    /// The unit of all values of a family. The family's name must end with the unit, for example with `_seconds`.
    package enum Unit: String, Sendable, Hashable, CaseIterable {
        case seconds, bytes
    }

    /// The name without the ending that its kind adds, such as `_total`.
    package var name: String
    package var kind: Kind
    package var unit: Unit?
    /// One sentence that describes the metric.
    package var help: String
    package var samples: [MetricSample]
    /// Whether the samples count towards the limit of series on a page.
    var isLimited = true

    package init(_ name: String, _ kind: Kind, unit: Unit? = nil, help: String, samples: [MetricSample] = []) {
        precondition(MetricName.isValid(name), "\(name) is not a valid name of a metric")
        precondition(unit.map { name.hasSuffix("_\($0.rawValue)") } ?? true, "\(name) does not end with its unit")
        self.name = name
        self.kind = kind
        self.unit = unit
        self.help = help
        self.samples = samples
    }
}

extension MetricFamily.Kind {
    /// The text that is added to the family's name in lines with values. Empty for gauges, and also for histograms,
    /// whose lines have several endings: `_bucket`, `_sum` and `_count`.
    package var ending: String {
        switch self {
        case .counter: "_total"
        case .info: "_info"
        case .gauge, .histogram: ""
        }
    }
}

/// A value of a family, with its labels. The value of a histogram is a distribution, which has several lines in
/// the exported text.
package struct MetricSample: Sendable, Hashable {
    package enum Value: Sendable, Hashable {
        case integer(Int64)
        case real(Double)
        case distribution(Distribution)
    }

    package var labels: [MetricLabel]
    package var value: Value

    package init(labels: [MetricLabel] = [], _ value: Value) {
        self.labels = labels
        self.value = value
    }

    /// Creates a sample with a whole number. A number that is too large for `Int64` is shown as `Int64.max`.
    package init(_ labels: KeyValuePairs<String, String> = [:], count: some BinaryInteger) {
        self.init(labels: labels.map { MetricLabel($0.key, $0.value) }, .integer(Int64(clamping: count)))
    }

    package init(_ labels: KeyValuePairs<String, String> = [:], real: Double) {
        self.init(labels: labels.map { MetricLabel($0.key, $0.value) }, .real(real))
    }

    package init(_ labels: KeyValuePairs<String, String> = [:], distribution: Distribution) {
        self.init(labels: labels.map { MetricLabel($0.key, $0.value) }, .distribution(distribution))
    }
}

/// The name and value of a label. The value may be any text.
package struct MetricLabel: Sendable, Hashable, Comparable {
    package var name: String
    package var value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }

    package static func < (left: MetricLabel, right: MetricLabel) -> Bool {
        (left.name, left.value) < (right.name, right.value)
    }
}

package enum MetricName {
    /// Whether `name` is not empty, consists of ASCII letters, digits and underscores, and does not start with a digit.
    package static func isValid(_ name: some StringProtocol) -> Bool {
        guard let first = name.utf8.first, !Self.isDigit(first) else { return false }
        return name.utf8.allSatisfy(Self.isAllowed)
    }

    /// Turns any text into a valid name. Each invalid byte becomes an underscore, and everything after 128 bytes is
    /// removed. An underscore is added at the start if the name would be empty or begin with a digit.
    package static func made(from text: String) -> String {
        var bytes = text.utf8.prefix(128).map { Self.isAllowed($0) ? $0 : UInt8(ascii: "_") }
        if bytes.first.map(Self.isDigit) ?? true { bytes.insert(UInt8(ascii: "_"), at: 0) }
        return String(decoding: bytes, as: UTF8.self)
    }

    private static func isAllowed(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "_"): true
        default: self.isDigit(byte)
        }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }
}
