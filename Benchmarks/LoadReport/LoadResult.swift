package import FoundationEssentials
package import Histogram

/// The result of one run of `leaseclaimer`. The program can also write it as a JSON document.
///
/// Other programs read this document, so keys can be added but not renamed. If a number is a time or a size, its key
/// ends in the unit: `-ms`, `-s` or `-bytes`.
package struct LoadResult: Codable, Sendable, Hashable {
    package enum Mode: String, Codable, Sendable {
        /// Simulated programs (contenders) compete for leases with the client library. Each waits for a response before
        /// it sends its next operation.
        case closed
        /// `leaseclaimer` sends operations at a given rate, even if earlier ones have no response yet. This is called
        /// an open loop.
        case open
        /// The contenders behave like Juju's units (instances of an application). They use Juju's own API, and perform
        /// one operation at a time.
        case juju
    }

    /// The version of the document's format. It increases when the meaning of a key changes.
    package var version = 1
    /// The run's name in tables and charts.
    package var label = ""
    package var mode = Mode.closed
    /// The most important options of the run as text, by name. For example, the value of `claim-time` can be `10s`.
    package var settings: [String: String] = [:]
    package var leases = 0
    /// The total number of contenders, which are the simulated programs that compete for the leases. 0 in the mode
    /// `open`.
    package var contenders = 0
    package var controllers = 0
    /// The number of open connections at the end of the run.
    package var connections = 0
    package var elapsedMilliseconds: Int64 = 0
    package var verdict = Verdict()

    /// The number of leases that `leaseclaimer` still held when it ended.
    package var held = 0
    /// How often a holder lost its lease without revoking it.
    package var lost = 0
    /// How often an extension was not granted before the time until which the holder could rely on its lease. The
    /// meaning depends on the mode:
    /// - `closed`: always 0, because the library reports such a lease as lost.
    /// - `open`: these leases are also counted in `lost`.
    /// - `juju`: the renewal was granted late, and the unit has remained the leader.
    package var failedExtends = 0
    /// How often two contenders held one lease at the same time. Only checked in the mode `closed`.
    package var heldByTwo = 0
    package var tokensOutOfOrder = 0
    /// The longest time during which no claim and no extension was granted.
    package var longestGapMilliseconds: Int64 = 0
    /// When the longest time without a grant ended, counted from the start of the run.
    package var longestGapEndedMilliseconds: Int64 = 0
    package var claimsGranted = 0
    package var claimsDenied = 0
    package var extendsGranted = 0
    /// The numbers of failed operations and of lost leases, by reason. Two examples of keys are `claim: overloaded` and
    /// `lost: not held`.
    package var failures: [String: Int] = [:]
    package var latencies: [Latency] = []

    /// The counters for each kind of operation that occurred: `claim`, `extend`, `critical` (claims in the namespace of
    /// the controllers' own leases), `wait` and `revoke`.
    package var classes: [String: ClassCounts] = [:]
    package var seconds: [Second] = []
    package var processes: [ProcessTotals] = []
    package var cost = Cost()

    package init() {}

    package enum CodingKeys: String, CodingKey {
        case version, label, mode, settings, leases, contenders, controllers, connections, verdict, held, lost
        case failures, latencies, classes, seconds, processes, cost
        case elapsedMilliseconds = "elapsed-ms"
        case failedExtends = "failed-extends"
        case heldByTwo = "held-by-two"
        case tokensOutOfOrder = "tokens-out-of-order"
        case longestGapMilliseconds = "longest-gap-ms"
        case longestGapEndedMilliseconds = "longest-gap-ended-ms"
        case claimsGranted = "claims-granted"
        case claimsDenied = "claims-denied"
        case extendsGranted = "extends-granted"
    }

    package init(json: Data) throws { self = try JSONDecoder().decode(LoadResult.self, from: json) }

    /// Returns the JSON document. Its keys are sorted, so that two documents can be compared line by line.
    package func json() throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return try encoder.encode(self)
    }
}

extension LoadResult {
    /// Whether the run had problems, such as lost leases.
    package struct Verdict: Codable, Sendable, Hashable {
        package var isClean = true
        /// The problems, with one sentence for each.
        package var problems: [String] = []

        package enum CodingKeys: String, CodingKey {
            case isClean = "clean"
            case problems
        }
    }

    /// The latencies of all operations of one kind with the same outcome, for example of all granted claims.
    ///
    /// The latencies are in milliseconds. They are measured from the time at which an operation should have been sent,
    /// so they include delays in `leaseclaimer` itself. In the mode `juju`, they are measured from the time at which it
    /// was really sent.
    package struct Latency: Codable, Sendable, Hashable {
        package var operation: String
        package var outcome: String
        package var count: UInt64
        package var p50: Double
        package var p90: Double
        package var p99: Double
        package var p999: Double
        package var max: Double

        /// Summarizes latencies that were recorded in microseconds.
        package init(operation: String, outcome: String, _ latencies: Histogram<UInt64>) {
            self.operation = operation
            self.outcome = outcome
            self.count = latencies.totalCount
            self.p50 = latencies.milliseconds(percentile: 50)
            self.p90 = latencies.milliseconds(percentile: 90)
            self.p99 = latencies.milliseconds(percentile: 99)
            self.p999 = latencies.milliseconds(percentile: 99.9)
            self.max = latencies.milliseconds(percentile: 100)
        }

        package enum CodingKeys: String, CodingKey {
            case operation, outcome, count
            case p50 = "p50-ms"
            case p90 = "p90-ms"
            case p99 = "p99-ms"
            case p999 = "p99.9-ms"
            case max = "max-ms"
        }
    }

    /// The counters for one kind of operation, for example for all claims.
    package struct ClassCounts: Codable, Sendable, Hashable {
        /// The number of operations that `leaseclaimer` intended to send, including those that it could not send. Calls
        /// that wait for a free lease are counted only in the mode `juju`.
        package var offered = 0
        /// The number of operations that were sent.
        package var started = 0
        /// The number of operations that `leaseclaimer` dropped in the mode `open` instead of sending them, for example
        /// because too many earlier ones had no response yet.
        package var notSent = 0
        /// The number of successful operations. Except in the mode `juju`, a grant does not count if its lease may
        /// already have expired when the response arrives.
        package var granted = 0
        /// The number of operations that were denied because another holder had the lease.
        package var denied = 0
        /// The number of rejected operations for each reason.
        package var rejected: [String: Int] = [:]
        /// The number of operations whose outcome is unknown, for example because they timed out or the connection was
        /// lost.
        package var unknown = 0
        /// The median latency of the granted operations, in milliseconds, or `nil` if none was measured. For a whole
        /// run, the percentiles are in `LoadResult.latencies` instead.
        package var p50: Double?
        package var p99: Double?
        /// The 99th percentile of the latency of the rejected operations, in milliseconds.
        package var rejectionP99: Double?

        package init() {}

        /// The number of rejected operations, for all reasons together.
        package var rejections: Int { self.rejected.values.reduce(0, +) }

        /// Adds the counters of `other` to this value. The percentiles do not change, because percentiles cannot be
        /// added.
        package mutating func add(_ other: ClassCounts) {
            self.offered += other.offered
            self.started += other.started
            self.notSent += other.notSent
            self.granted += other.granted
            self.denied += other.denied
            self.rejected.merge(other.rejected, uniquingKeysWith: +)
            self.unknown += other.unknown
        }

        package enum CodingKeys: String, CodingKey {
            case offered, started, unknown
            case notSent = "not-sent"
            case granted = "goodput"
            case denied = "held"
            case rejected = "refused"
            case p50 = "p50-ms"
            case p99 = "p99-ms"
            case rejectionP99 = "refusal-p99-ms"
        }
    }

    /// The measurements of about one second of a run.
    ///
    /// An operation can be sent in one second and answered in a later one. It is then counted as `started` in the
    /// earlier second, and its outcome is counted in the later one.
    package struct Second: Codable, Sendable, Hashable {
        /// When this second ended, in seconds from the start of the run.
        package var at = 0.0
        /// The counters for each kind of operation, such as `claim`. Kinds that did not occur are omitted.
        package var classes: [String: ClassCounts] = [:]
        package var held = 0
        /// The increase of `LoadResult.lost` during this second.
        package var lost = 0
        /// The increase of `LoadResult.failedExtends` during this second.
        package var failedExtends = 0
        package var waiting = 0
        package var connections = 0
        /// The number of operations that were waiting for a response when this second ended.
        package var outstanding = 0
        package var processes: [ProcessSample] = []

        package init() {}

        package enum CodingKeys: String, CodingKey {
            case classes, held, lost, waiting, connections, outstanding, processes
            case at = "at-s"
            case failedExtends = "failed-extends"
        }
    }

    /// The processor time and memory that `leaseclaimer` itself used.
    package struct Cost: Codable, Sendable, Hashable {
        /// The number of operations that the controllers answered, including those that they rejected.
        package var operations = 0
        package var cpuSeconds = 0.0
        /// The resident memory before the first connection was opened.
        package var residentBeforeBytes = 0
        package var residentMaximumBytes = 0

        /// The mean processor time for each answered operation, or `nil` if no operation was answered.
        package var microsecondsPerOperation: Double? {
            self.operations > 0 ? self.cpuSeconds * 1_000_000 / Double(self.operations) : nil
        }

        package enum CodingKeys: String, CodingKey {
            case operations
            case cpuSeconds = "cpu-s"
            case residentBeforeBytes = "rss-before-bytes"
            case residentMaximumBytes = "rss-max-bytes"
        }
    }
}

extension Histogram<UInt64> {
    /// Returns a percentile in milliseconds, from a histogram of latencies in microseconds.
    package func milliseconds(percentile: Double) -> Double {
        // Limit the result to the largest recorded value, because the histogram rounds its result up.
        Double(Swift.min(self.valueAtPercentile(percentile), self.maxRecorded)) / 1_000
    }
}
