import Histogram
import HoldfastLoadReport
import NIOCore

/// Counts the operations of one kind, and stores their latencies by outcome.
struct OperationCounts: Sendable {
    enum Outcome: Sendable, CaseIterable {
        case failed, granted, held, never, refused, unknown
    }

    /// The counts, without the percentiles of the latencies. `summary` returns both.
    var totals = LoadResult.ClassCounts()
    /// The number of operations that a controller answered.
    private(set) var answered = 0
    /// The latencies by outcome, in microseconds and with three significant digits.
    private var latencies: [Outcome: Histogram<UInt64>] = [:]

    // MARK: Recording

    /// Counts the answers to the operations of one call, but does not change `totals.granted`. The `Workload` counts
    /// the grants, because only it can check whether a grant arrived before its lease may have expired.
    ///
    /// - Parameter latency: the latency of the call, or `nil` for a wait (a call that lasts until a lease is free),
    ///   because its duration depends on the lease's holder.
    mutating func record(_ answers: [Answer], latency: TimeAmount?) {
        self.answered += answers.count
        answers.forEachSeries { answer, count in
            switch answer.outcome {
            case .applied: self.record(.granted, latency, count: count)
            case .held:
                self.totals.denied += count
                self.record(.held, latency, count: count)
            case .refused, .never, .error:
                self.totals.rejected.add(answer.reason ?? "refused", count: count)
                self.record(answer.outcome == .never ? .never : .refused, latency, count: count)
            case .unknown:
                self.totals.unknown += count
                self.record(.unknown, latency, count: count)
            }
        }
    }

    /// Counts the operations of a call that failed as a whole. `count` is their number.
    mutating func record(_ failure: CallFailure, count: Int, latency: TimeAmount?) {
        if failure.isRejected {
            self.answered += count
            self.totals.rejected.add(failure.reason, count: count)
        } else {
            self.totals.unknown += count
        }
        self.record(failure.isRejected ? .refused : .failed, latency, count: count)
    }

    private mutating func record(_ outcome: Outcome, _ latency: TimeAmount?, count: Int) {
        guard count > 0, let latency else { return }
        let microseconds = UInt64(clamping: latency.nanoseconds / 1_000)
        self.latencies[outcome, default: Self.emptyHistogram]
            .record(min(microseconds, Self.longestLatency), count: UInt64(count))
    }

    /// The longest latency that can be recorded: one hour, in microseconds. Longer latencies are recorded as one hour.
    private static let longestLatency: UInt64 = 3_600_000_000
    private static var emptyHistogram: Histogram<UInt64> { Histogram(highestTrackableValue: Self.longestLatency) }

    mutating func add(_ other: OperationCounts) {
        self.totals.add(other.totals)
        self.answered += other.answered
        self.latencies.merge(other.latencies) { latencies, more in
            var latencies = latencies
            latencies.add(more)
            return latencies
        }
    }

    // MARK: Reporting

    /// The counters, together with the percentiles of the latencies of grants and rejections.
    var summary: LoadResult.ClassCounts {
        var summary = self.totals
        summary.p50 = self.latencies[.granted]?.milliseconds(percentile: 50)
        summary.p99 = self.latencies[.granted]?.milliseconds(percentile: 99)
        var rejected = self.latencies[.refused] ?? Self.emptyHistogram
        if let never = self.latencies[.never] { rejected.add(never) }
        if rejected.totalCount > 0 { summary.rejectionP99 = rejected.milliseconds(percentile: 99) }
        return summary
    }

    /// Returns the latencies for each outcome that occurred. The outcomes are in alphabetical order.
    func latencyRows(_ operation: LoadOperation) -> [LoadResult.Latency] {
        Outcome.allCases.compactMap { outcome in
            self.latencies[outcome].map { .init(operation: operation.name, outcome: "\(outcome)", $0) }
        }
    }
}

extension [String: Int] {
    /// Counts failures by reason. After a hundred different reasons, all new ones are counted as "other". Otherwise
    /// there could be very many different reasons, because some of them contain numbers.
    mutating func add(_ reason: String, count: Int = 1) {
        self[self[reason] != nil || self.count < 100 ? reason : "other", default: 0] += count
    }
}

/// The counters of one event loop since its last report, or the sum of several reports.
struct LoopReport: Sendable {
    private var operations = LoadOperation.allCases.map { _ in OperationCounts() }
    /// The measurements that do not belong to one kind of operation, such as the number of held leases. The fields
    /// `at`, `classes` and `processes` of this value are not set.
    var second = LoadResult.Second()

    subscript(operation: LoadOperation) -> OperationCounts {
        get { self.operations[operation.rawValue] }
        // Use `_modify`, so that callers change the histograms in place. A setter would copy them.
        _modify { yield &self.operations[operation.rawValue] }
    }

    mutating func add(_ other: LoopReport) {
        for operation in LoadOperation.allCases { self[operation].add(other[operation]) }
        self.second.held += other.second.held
        self.second.lost += other.second.lost
        self.second.failedExtends += other.second.failedExtends
        self.second.waiting += other.second.waiting
        self.second.connections += other.second.connections
        self.second.outstanding += other.second.outstanding
    }

    /// The counters and percentiles for each kind of operation that occurred. The keys are names such as `claim`.
    var classes: [String: LoadResult.ClassCounts] {
        var classes: [String: LoadResult.ClassCounts] = [:]
        for operation in LoadOperation.allCases where operation.isMeasured {
            let summary = self[operation].summary
            if summary != LoadResult.ClassCounts() { classes[operation.name] = summary }
        }
        return classes
    }
}
