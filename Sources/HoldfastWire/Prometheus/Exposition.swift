package import HoldfastUtilities

/// Writes metrics in one of the text formats that Prometheus reads.
package struct Exposition: Sendable {
    /// The name of the metric that counts the series that were omitted from the output because of `seriesLimit`.
    package static let omittedSeriesName = "holdfast_metrics_cut_series"

    private let format: MetricsFormat
    private let seriesLimit: Int
    private var bytes: [UInt8] = []
    private var series = 0
    private var cut = 0

    private init(format: MetricsFormat, seriesLimit: Int) {
        self.format = format
        self.seriesLimit = seriesLimit
        self.bytes.reserveCapacity(64 * 1024)
    }

    /// Returns `families` as the text that Prometheus reads. Families with the same name are combined. A family is
    /// omitted if an earlier one has the same name but another kind.
    ///
    /// The text has at most `seriesLimit` lines with values. Metrics that do not fit are omitted. The metric
    /// `omittedSeriesName` at the end of the text says how many lines they would have needed.
    package static func text(
        of families: [MetricFamily],
        format: MetricsFormat = .openMetrics,
        seriesLimit: Int = 5_000
    ) -> [UInt8] {
        var page = Exposition(format: format, seriesLimit: seriesLimit)
        for family in Self.merged(families) { page.append(family) }
        let cut = page.cut
        page.series = 0
        page.append(
            MetricFamily(
                Self.omittedSeriesName,
                .gauge,
                help: "Series omitted from this page because there are too many.",
                samples: [MetricSample(count: cut)]
            )
        )
        if format == .openMetrics { page.write("# EOF\n") }
        return page.bytes
    }

    private static func merged(_ families: [MetricFamily]) -> [MetricFamily] {
        var indices: [String: Int] = [:]
        var merged: [MetricFamily] = []
        merged.reserveCapacity(families.count)
        for family in families {
            if let index = indices[family.name] {
                // Two families with different kinds cannot have the same name, so only the first one is kept.
                if merged[index].kind == family.kind { merged[index].samples += family.samples }
            } else {
                indices[family.name] = merged.count
                merged.append(family)
            }
        }
        return merged
    }

    // MARK: Families

    private mutating func append(_ family: MetricFamily) {
        // The Prometheus format is older than OpenMetrics. It includes endings such as `_total` in the family's name,
        // and has neither units nor the kind `info`.
        let isOpenMetrics = self.format == .openMetrics
        let name = isOpenMetrics ? family.name : family.name + family.kind.ending
        let kind = family.kind == .info && !isOpenMetrics ? .gauge : family.kind
        self.write("# HELP ", name, " ")
        self.writeEscaped(family.help, escapesQuotes: isOpenMetrics)
        self.write("\n# TYPE ", name, " ", kind.rawValue, "\n")
        if isOpenMetrics, let unit = family.unit { self.write("# UNIT ", family.name, " ", unit.rawValue, "\n") }
        for sample in family.samples {
            let size = family.isLimited ? sample.size : 0
            guard self.series + size <= self.seriesLimit else {
                self.cut += size
                continue
            }
            self.series += size
            self.append(sample, of: family)
        }
    }

    private mutating func append(_ sample: MetricSample, of family: MetricFamily) {
        switch sample.value {
        case .integer(let value): self.line(family.name, family.kind.ending, sample.labels, "\(value)")
        case .real(let value): self.line(family.name, family.kind.ending, sample.labels, Self.number(value))
        case .distribution(let distribution):
            var count: UInt64 = 0
            for (index, more) in distribution.counts.enumerated() {
                count &+= more
                let bound = index < distribution.bounds.count ? distribution.bounds[index] : .infinity
                let labels = sample.labels + [MetricLabel("le", Self.number(bound))]
                self.line(family.name, "_bucket", labels, "\(count)")
            }
            self.line(family.name, "_sum", sample.labels, Self.number(distribution.sum))
            self.line(family.name, "_count", sample.labels, "\(count)")
        }
    }

    private mutating func line(_ name: String, _ ending: String, _ labels: [MetricLabel], _ value: String) {
        self.write(name, ending)
        if !labels.isEmpty {
            self.write("{")
            for (index, label) in labels.enumerated() {
                self.write(index == 0 ? "" : ",", label.name, "=\"")
                self.writeEscaped(label.value)
                self.write("\"")
            }
            self.write("}")
        }
        self.write(" ", value, "\n")
    }

    // MARK: Text

    private mutating func write(_ parts: String...) {
        for part in parts { self.bytes.append(contentsOf: part.utf8) }
    }

    private mutating func writeEscaped(_ text: String, escapesQuotes: Bool = true) {
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "\\"): self.write("\\\\")
            case UInt8(ascii: "\n"): self.write("\\n")
            case UInt8(ascii: "\"") where escapesQuotes: self.write("\\\"")
            default: self.bytes.append(byte)
            }
        }
    }

    private static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
        return "\(value)"
    }
}

extension MetricSample {
    /// The number of lines that this sample needs in the exported text. A histogram needs one for each bucket, and two
    /// for its sum and count.
    fileprivate var size: Int {
        guard case .distribution(let distribution) = self.value else { return 1 }
        return distribution.counts.count + 2
    }
}
