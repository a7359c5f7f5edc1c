import FoundationEssentials

/// A measured quantity, usually with one sample for each run.
struct Figure: Sendable, Hashable {
    let name: String
    let unit: String
    /// The samples in ascending order. There is at least one.
    let samples: [Double]

    init(_ name: String, unit: String, _ samples: [Double]) {
        precondition(!samples.isEmpty, "\(name) has no samples")
        self.name = name
        self.unit = unit
        self.samples = samples.sorted()
    }

    var median: Double { percentile(50, of: self.samples) }
    var lowest: Double { self.samples[0] }
    var highest: Double { self.samples[self.samples.count - 1] }

    /// The approximate 95 % confidence interval of the median, or `nil` for fewer than ten samples.
    ///
    /// With a probability of 95 %, between n/2 - 0.98 √n and n/2 + 0.98 √n of n samples are below the true median. So
    /// the interval reaches from the sorted sample at the first of these positions to the sample at the second.
    private var interval: ClosedRange<Double>? {
        let count = self.samples.count
        guard count >= 10 else { return nil }
        let rank = Int((Double(count) / 2 - 0.98 * Double(count).squareRoot()).rounded())
        return self.samples[rank - 1]...self.samples[count - rank]
    }

    var line: String {
        let interval = self.interval.map {
            ", 95 % interval \(threeDigits($0.lowerBound))–\(threeDigits($0.upperBound))"
        }
        let runs = self.samples.count == 1 ? "1 run" : "\(self.samples.count) runs"
        let range = "\(threeDigits(self.lowest))–\(threeDigits(self.highest))"
        return self.name.padded(to: 30) + self.unit.padded(to: 6) + threeDigits(self.median).padded(to: 10)
            + range.padded(to: 20) + runs + (interval ?? "")
    }
}

/// The content of `run/bench.json`.
private struct FigureFile: Encodable {
    struct Entry: Encodable {
        var name: String
        var value: Double
        var unit: String
        var min: Double
        var max: Double
        var runs: Int
    }

    var figures: [Entry]
}

extension [Figure] {
    /// Writes the figures to a JSON file. Creates the directory of the file if it does not exist.
    func write(to path: String) throws {
        let figures = self.map {
            FigureFile.Entry(
                name: $0.name,
                value: $0.median,
                unit: $0.unit,
                min: $0.lowest,
                max: $0.highest,
                runs: $0.samples.count
            )
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try encoder.encode(FigureFile(figures: figures)).write(creatingDirectoryOf: path)
    }
}

extension Data {
    func write(creatingDirectoryOf path: String) throws {
        let file = URL(filePath: path)
        try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
        try self.write(to: file, options: .atomic)
    }
}

/// Returns a percentile of `values`, which must be sorted. For example, if `percent` is 99, this is the smallest value
/// that is at least as large as 99 % of all values.
func percentile(_ percent: Double, of values: [Double]) -> Double {
    let rank = Int((percent / 100 * Double(values.count)).rounded(.up))
    return values[min(max(rank, 1), values.count) - 1]
}

private func threeDigits(_ value: Double) -> String {
    switch value.magnitude {
    case 100...: "\(Int(value.rounded()))"
    case 10...: "\((value * 10).rounded() / 10)"
    default: "\((value * 100).rounded() / 100)"
    }
}

extension String {
    fileprivate func padded(to width: Int) -> String {
        self + String(repeating: " ", count: max(width - self.count, 1))
    }
}

extension Duration {
    /// The duration in milliseconds, including fractions.
    var inMilliseconds: Double { self / .milliseconds(1) }
}
