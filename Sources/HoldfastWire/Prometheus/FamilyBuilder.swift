/// Creates metrics for Prometheus from the statistics of one worker. A metric family is a metric name with its help
/// text and all its values.
package struct FamilyBuilder<Statistics> {
    /// The prefix of all metric names.
    let prefix: String
    /// The worker's current statistics, or `nil` while the worker is not running. The metrics then have no values.
    let statistics: Statistics?

    package init(prefix: String, statistics: Statistics?) {
        self.prefix = prefix
        self.statistics = statistics
    }

    package func counter(_ name: String, _ help: String, _ value: (Statistics) -> some BinaryInteger) -> MetricFamily {
        self.family(name, .counter, help) { [MetricSample(count: value($0))] }
    }

    package func gauge(_ name: String, _ help: String, _ value: (Statistics) -> some BinaryInteger) -> MetricFamily {
        self.family(name, .gauge, help) { [MetricSample(count: value($0))] }
    }

    package func seconds(_ name: String, _ help: String, _ value: (Statistics) -> Double) -> MetricFamily {
        self.family(name, .gauge, help) { [MetricSample(real: value($0))] }
    }

    /// Creates a metric family. The end of `name` determines the unit: a name that ends with `_seconds` has the unit
    /// seconds.
    package func family(
        _ name: String,
        _ kind: MetricFamily.Kind,
        _ help: String,
        _ samples: (Statistics) -> [MetricSample]
    ) -> MetricFamily {
        MetricFamily(
            self.prefix + name,
            kind,
            unit: MetricFamily.Unit.allCases.first { name.hasSuffix("_\($0.rawValue)") },
            help: help,
            samples: self.statistics.map(samples) ?? []
        )
    }
}

extension MetricLabel {
    /// Returns the name of an enum case in snake case, for use as the value of a label. For example, `deliveryTimeout`
    /// becomes `delivery_timeout`.
    package static func value(of name: some Any) -> String {
        var value = ""
        for character in "\(name)" {
            if character.isUppercase { value += "_\(character.lowercased())" } else { value.append(character) }
        }
        return value
    }
}
