extension [LoadResult] {
    /// The charts for these results. If there are several results, each chart compares them, with one line for each
    /// result. Charts with only one point or only zeros are omitted.
    var charts: [Chart] {
        let charts = self.count == 1 ? self[0].charts : self.comparison
        return charts.filter { chart in
            chart.series.contains { $0.points.count > 1 && $0.points.contains { $0.y > 0 } }
        }
    }

    private var comparison: [Chart] {
        func chart(_ title: String, _ axis: Chart.Axis, _ value: (LoadResult.Second) -> Double) -> Chart {
            Chart(
                title: title,
                axis: axis,
                series: zip(self.names, self).map { .init(name: $0, points: $1.points(value)) }
            )
        }
        let perSecond = Chart.Axis.linear("operations per second", .count)
        let loads = Set(self.flatMap { $0.processes.filter(\.isSelf).map(\.pid) })
        func controllers(_ second: LoadResult.Second) -> [LoadResult.ProcessSample] {
            second.processes.filter { !loads.contains($0.pid) }
        }
        return [
            chart("Granted", perSecond) { Double($0.sum(\.granted)) },
            chart("Not granted", perSecond) { Double($0.sum(\.rejections) + $0.sum(\.unknown) + $0.sum(\.notSent)) },
            chart("99th percentile of the slowest class", .logarithmic("latency", .milliseconds)) { second in
                second.measured.compactMap(\.p99).max() ?? .nan
            },
            chart("Leases held", .linear("leases", .count)) { Double($0.held) },
            chart("Memory of the watched processes", .linear("resident", .bytes)) {
                Double(controllers($0).reduce(0) { $0 + $1.residentBytes })
            },
            chart("Processor time of the watched processes", .linear("of one core", .percent)) {
                controllers($0).reduce(0) { $0 + $1.cpuPercent }
            },
        ]
    }
}

extension LoadResult {
    /// The kinds of operations that the charts of throughput and latency show. `color` selects a color of `Stylesheet`.
    private static let operations = [
        (name: "claim", color: 0), (name: "extend", color: 1), (name: "critical", color: 4),
    ]

    fileprivate var charts: [Chart] {
        [self.throughput, self.latency, self.rejections, self.leaseCounts] + [
            Chart(
                title: "Memory",
                axis: .linear("resident", .bytes),
                series: self.processSeries { Double($0.residentBytes) }
            ),
            Chart(
                title: "Processor time",
                axis: .linear("of one core", .percent),
                series: self.processSeries(\.cpuPercent)
            ),
        ]
    }

    fileprivate func points(_ value: (Second) -> Double) -> [Chart.Point] {
        self.seconds.map { Chart.Point(x: $0.at, y: value($0)) }
    }

    private var throughput: Chart {
        var series = Self.operations.map { operation in
            let points = self.points { Double($0.classes[operation.name]?.granted ?? 0) }
            return Chart.Series(name: "\(operation.name) granted", points: points, style: .area, color: operation.color)
        }.filter { $0.points.contains { $0.y > 0 } }
        if series.count > 1 {
            series.append(.init(name: "granted", points: self.points { Double($0.sum(\.granted)) }, color: 2))
        }
        if self.mode == .open {
            let offered = self.points { Double($0.sum(\.offered)) }
            series.insert(.init(name: "offered", points: offered, style: .dashed, color: 7), at: 0)
        }
        return Chart(title: "Offered and granted", axis: .linear("operations per second", .count), series: series)
    }

    private var latency: Chart {
        let series = Self.operations.flatMap { operation -> [Chart.Series] in
            func series(_ name: String, _ style: Chart.Series.Style, _ color: Int, _ value: (ClassCounts) -> Double?)
                -> Chart.Series
            {
                let points = self.points { $0.classes[operation.name].flatMap(value) ?? .nan }
                return Chart.Series(name: "\(operation.name) \(name)", points: points, style: style, color: color)
            }
            return [
                series("p50", .line, operation.color, \.p50), series("p99", .dashed, operation.color, \.p99),
                series("refused p99", .points, operation.color + 3, \.rejectionP99),
            ]
        }.filter { $0.points.contains(where: \.y.isFinite) }
        return Chart(title: "Latency", axis: .logarithmic("since the operation was due", .milliseconds), series: series)
    }

    /// A chart of the operations that were rejected, were not sent, or have an unknown outcome. It omits waits, and
    /// shows at most 12 reasons.
    private var rejections: Chart {
        let rejected = self.seconds.map { second in
            second.classes.filter { $0.key != "wait" }.reduce(into: [String: Int]()) { counts, entry in
                let (name, operation) = entry
                for (reason, count) in operation.rejected { counts["\(name): \(reason)", default: 0] += count }
                if operation.unknown > 0 { counts["\(name): unknown", default: 0] += operation.unknown }
                if operation.notSent > 0 { counts["\(name): not sent"] = operation.notSent }
            }
        }
        let reasons = Set(rejected.flatMap(\.keys)).sorted().prefix(12)
        let series = reasons.map { reason in
            let points = zip(self.seconds, rejected).map { Chart.Point(x: $0.at, y: Double($1[reason] ?? 0)) }
            return Chart.Series(name: reason, points: points, style: .area)
        }
        return Chart(
            title: "Not granted",
            axis: .linear("operations per second", .count),
            series: series,
            isStacked: true
        )
    }

    private var leaseCounts: Chart {
        var lost = 0
        let series: [Chart.Series] = [
            .init(name: "held", points: self.points { Double($0.held) }),
            .init(name: "contenders waiting", points: self.points { Double($0.waiting) }),
            .init(
                name: "lost so far",
                points: self.points {
                    lost += $0.lost
                    return Double(lost)
                },
                color: 3
            ),
        ]
        return Chart(
            title: "Leases",
            axis: .linear("leases", .count),
            series: series.filter { $0.points.contains { $0.y > 0 } }
        )
    }

    private func processSeries(_ value: (ProcessSample) -> Double) -> [Chart.Series] {
        self.processes.map { process in
            let points = self.points { $0.processes.first { $0.pid == process.pid }.map(value) ?? .nan }
            return Chart.Series(name: process.title, points: points)
        }
    }
}

extension LoadResult.Second {
    /// The counters of all operations except waits (calls that last until a lease is free). The latency of a wait
    /// depends on the lease's holder, not on the cluster.
    fileprivate var measured: [LoadResult.ClassCounts] { self.classes.filter { $0.key != "wait" }.map(\.value) }

    fileprivate func sum(_ value: (LoadResult.ClassCounts) -> Int) -> Int {
        self.measured.reduce(0) { $0 + value($1) }
    }
}
