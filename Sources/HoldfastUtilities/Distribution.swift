/// A histogram with fixed buckets, and the sum of all recorded values.
package struct Distribution: Sendable, Hashable {
    /// The upper bound of each bucket, in ascending order. There is one additional bucket for all larger values.
    package let bounds: [Double]
    /// The number of values in each bucket. Each value is in one bucket only. The last element is the number of values
    /// above all `bounds`.
    package private(set) var counts: [UInt64]
    /// The sum of all recorded values.
    package private(set) var sum: Double = 0

    package init(bounds: [Double]) {
        self.bounds = bounds
        self.counts = Array(repeating: 0, count: bounds.count + 1)
    }

    /// The number of recorded values.
    package var count: UInt64 { self.counts.reduce(0, &+) }

    package mutating func record(_ value: Double, times: UInt64 = 1) {
        var (low, high) = (0, self.bounds.count)
        while low < high {
            let middle = (low + high) / 2
            if value <= self.bounds[middle] { high = middle } else { low = middle + 1 }
        }
        self.counts[low] += times
        self.sum += value * Double(times)
    }
}

extension Distribution {
    /// Bucket bounds for the duration of a disk write or a commit, in seconds.
    package static let commitSeconds: [Double] = [
        0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5,
    ]
    /// Bucket bounds for the duration of an API call, in seconds.
    package static let callSeconds: [Double] = [
        0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
    ]
    /// Bucket bounds for the time that operations wait in the queue, in seconds.
    package static let queueSeconds: [Double] = (0..<16).map { 0.000_25 * Double(1 << $0) }
    /// Bucket bounds for the number of operations and reads in one batch.
    package static let batchSizes: [Double] = [
        0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 2_048, 4_096, 8_192,
    ]
    /// Bucket bounds for values without a unit, for example sizes that other libraries record.
    package static let sizes: [Double] = [1, 4, 16, 64, 256, 1_024, 4_096]
}
