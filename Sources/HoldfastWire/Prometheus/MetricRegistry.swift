package import CoreMetrics
package import HoldfastUtilities
import Synchronization

/// All metrics of this process. Some are reported through swift-metrics, and the others are returned by functions of
/// the type `Collector`. Can be used from any thread.
package final class MetricRegistry: Sendable {
    /// Returns the current values of some metrics. The registry calls this function when Prometheus reads the metrics.
    /// It must not block, because it runs on the thread that handles the request.
    package typealias Collector = @Sendable () -> [MetricFamily]

    private struct State {
        var collectors: [(id: UInt64, collect: Collector)] = []
        var lastID: UInt64 = 0
    }

    private let state = Locked(State())
    private let reported: ReportedMetrics
    private let seriesLimit: Int

    /// Creates a registry without collectors.
    ///
    /// - Parameters:
    ///   - prefix: Added to the names of metrics that are reported through swift-metrics, unless they already begin
    ///     with it.
    ///   - builtIn: The names in swift-metrics of the program's built-in metrics, each with its description. These
    ///     metrics must have a bounded number of series, because `seriesLimit` does not apply to them. So they never
    ///     displace other metrics, and are never displaced.
    ///   - seriesLimit: The maximum number of lines with values in the result of `text`. It is also the maximum number
    ///     of series that are stored for swift-metrics.
    package init(prefix: String, builtIn: [String: String] = [:], seriesLimit: Int = 5_000) {
        self.reported = ReportedMetrics(prefix: prefix, builtIn: builtIn, seriesLimit: seriesLimit)
        self.seriesLimit = seriesLimit
    }

    /// The factory for swift-metrics. Metrics that are created with it appear in this registry.
    package var factory: any MetricsFactory { self.reported }

    /// Adds a collector, which `text` calls each time it exports the metrics. Returns an id that you can pass to
    /// `remove`.
    package func add(_ collector: @escaping Collector) -> UInt64 {
        self.state.withLock { state in
            state.lastID += 1
            state.collectors.append((state.lastID, collector))
            return state.lastID
        }
    }

    package func remove(_ id: UInt64) {
        self.state.withLock { state in state.collectors.removeAll { $0.id == id } }
    }

    /// Returns all current metrics as the text that Prometheus reads.
    package func text(format: MetricsFormat = .openMetrics) -> [UInt8] {
        // Call the collectors without holding the lock, because they acquire locks of their own.
        let collectors = self.state.withLock { $0.collectors }
        let families = collectors.flatMap { $0.collect() } + self.reported.families
        return Exposition.text(of: families, format: format, seriesLimit: self.seriesLimit)
    }
}

/// The metrics that are reported through swift-metrics. In swift-metrics, the name of a metric is called its label.
/// Each combination of a label and dimensions becomes one series.
///
/// Timers become histograms in seconds. Recorders become histograms if they aggregate their values, and gauges
/// otherwise. At most `seriesLimit` series are stored. Further ones do not appear in the metrics, but they are counted.
private final class ReportedMetrics: MetricsFactory {
    private struct Series: Hashable {
        var family: String
        var labels: [MetricLabel]
    }

    private struct State {
        /// The families by their name, without samples. When the metrics are read, the samples are created from
        /// `metrics`.
        var families: [String: MetricFamily] = [:]
        var metrics: [Series: any ReportedMetric] = [:]
        var series: [ObjectIdentifier: Series] = [:]
        /// The number of `metrics` that count towards the limit.
        var limitedCount = 0
        var dropped = 0
    }

    private let prefix: String
    private let builtIn: [String: String]
    private let seriesLimit: Int
    private let state = Locked(State())

    init(prefix: String, builtIn: [String: String], seriesLimit: Int) {
        self.prefix = prefix
        self.builtIn = builtIn
        self.seriesLimit = seriesLimit
    }

    var families: [MetricFamily] {
        let (families, metrics, dropped) = self.state.withLock { ($0.families, $0.metrics, $0.dropped) }
        let droppedSeries = MetricFamily(
            "\(self.prefix)metrics_dropped_series",
            .counter,
            help: "Series reported through swift-metrics that were not stored because there are too many.",
            samples: [MetricSample(count: dropped)]
        )
        let samples = Dictionary(grouping: metrics, by: \.key.family).mapValues { metrics in
            metrics.map { MetricSample(labels: $0.key.labels, $0.value.value) }
                .sorted { $0.labels.lexicographicallyPrecedes($1.labels) }
        }
        // Put the number of dropped series first. If the exported text has too many lines, those at its end are
        // omitted, and this metric should not be among them.
        return [droppedSeries]
            + families.values.sorted { $0.name < $1.name }.map { family in
                var family = family
                family.samples = samples[family.name] ?? []
                return family
            }
    }

    func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        self.metric(label, dimensions, .counter) { ReportedCounter() }
    }

    func makeMeter(label: String, dimensions: [(String, String)]) -> any MeterHandler {
        self.metric(label, dimensions, .gauge) { ReportedGauge() }
    }

    func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        guard aggregate else { return self.metric(label, dimensions, .gauge) { ReportedGauge() } }
        return self.metric(label, dimensions, .histogram) { ReportedHistogram(bounds: Distribution.sizes) }
    }

    func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        // Use few buckets, because each series has a line for each bucket.
        self.metric(label, dimensions, .histogram, unit: .seconds) {
            ReportedHistogram(bounds: [0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10])
        }
    }

    func destroyCounter(_ handler: any CounterHandler) { self.destroy(handler) }
    func destroyMeter(_ handler: any MeterHandler) { self.destroy(handler) }
    func destroyRecorder(_ handler: any RecorderHandler) { self.destroy(handler) }
    func destroyTimer(_ handler: any TimerHandler) { self.destroy(handler) }

    private func destroy(_ handler: AnyObject) {
        self.state.withLock { state in
            guard let series = state.series.removeValue(forKey: ObjectIdentifier(handler)) else { return }
            state.metrics[series] = nil
            if state.families[series.family]?.isLimited == true { state.limitedCount -= 1 }
        }
    }

    /// Returns the metric with this label and these dimensions. Creates it if it does not exist.
    private func metric<Metric: ReportedMetric>(
        _ label: String,
        _ dimensions: [(String, String)],
        _ kind: MetricFamily.Kind,
        unit: MetricFamily.Unit? = nil,
        _ make: () -> Metric
    ) -> Metric {
        let name = self.name(label, kind, unit)
        let series = Series(
            family: name,
            labels: dimensions.map { MetricLabel(MetricName.made(from: $0.0), $0.1) }.sorted()
        )
        return self.state.withLock { state in
            if let metric = state.metrics[series] as? Metric { return metric }
            let metric = make()
            // Do not store a metric that cannot be exported. The caller still gets it, but its values appear nowhere. A
            // metric cannot be exported if its name is already used for another kind of metric, or if there are too
            // many series.
            let family = state.families[name] ?? self.family(name, kind, unit, label: label)
            let hasRoom = !family.isLimited || state.limitedCount < self.seriesLimit
            guard family.kind == kind, state.metrics[series] == nil, hasRoom else {
                state.dropped += 1
                return metric
            }
            state.families[name] = family
            if family.isLimited { state.limitedCount += 1 }
            state.metrics[series] = metric
            state.series[ObjectIdentifier(metric)] = series
            return metric
        }
    }

    private func family(_ name: String, _ kind: MetricFamily.Kind, _ unit: MetricFamily.Unit?, label: String)
        -> MetricFamily
    {
        let help = self.builtIn[label]
        var family = MetricFamily(name, kind, unit: unit, help: help ?? "\(label), as reported through swift-metrics.")
        family.isLimited = help == nil
        return family
    }

    private func name(_ label: String, _ kind: MetricFamily.Kind, _ unit: MetricFamily.Unit?) -> String {
        var name = MetricName.made(from: label)
        if kind == .counter, name.hasSuffix("_total") { name.removeLast(6) }
        if let unit, !name.hasSuffix("_\(unit.rawValue)") { name += "_\(unit.rawValue)" }
        return name.hasPrefix(self.prefix) ? name : self.prefix + name
    }
}

/// The value of one series. It is stored as numbers, which become text only when the metrics are read.
private protocol ReportedMetric: AnyObject, Sendable {
    var value: MetricSample.Value { get }
}

private final class ReportedCounter: ReportedMetric, CounterHandler {
    private let count = Atomic<Int64>(0)

    var value: MetricSample.Value { .integer(max(0, self.count.load(ordering: .relaxed))) }

    func increment(by amount: Int64) { self.count.wrappingAdd(amount, ordering: .relaxed) }
    func reset() { self.count.store(0, ordering: .relaxed) }
}

private final class ReportedGauge: ReportedMetric, MeterHandler, RecorderHandler {
    private let current = Locked<Double>(0)

    var value: MetricSample.Value { .real(self.current.withLock { $0 }) }

    func set(_ value: Int64) { self.set(Double(value)) }
    func set(_ value: Double) { self.current.withLock { $0 = value } }
    func increment(by amount: Double) { self.current.withLock { $0 += amount } }
    func decrement(by amount: Double) { self.increment(by: -amount) }
    func record(_ value: Int64) { self.set(Double(value)) }
    func record(_ value: Double) { self.set(value) }
}

private final class ReportedHistogram: ReportedMetric, RecorderHandler, TimerHandler {
    private let distribution: Locked<Distribution>

    init(bounds: [Double]) { self.distribution = Locked(Distribution(bounds: bounds)) }

    var value: MetricSample.Value { .distribution(self.distribution.withLock { $0 }) }

    func record(_ value: Int64) { self.record(Double(value)) }
    func record(_ value: Double) { self.distribution.withLock { $0.record(value) } }
    func recordNanoseconds(_ duration: Int64) { self.record(Double(duration) / 1e9) }
}
