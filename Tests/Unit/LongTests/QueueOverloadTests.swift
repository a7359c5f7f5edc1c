import HoldfastLeases
import HoldfastTestSupport
import Testing

@testable import CoreTests

/// Tests overloads, and the time after them. Most tests simulate three controllers in virtual time. During the
/// overload, clients send ten times as many operations as the leader can commit.
///
/// If there are too many extensions, the queue rejects the extensions of some leases. To select them, it divides all
/// leases into 128 buckets.
@Suite(.slow) struct QueueOverloadTests {
    struct Load: Sendable, CustomTestStringConvertible {
        var claimShare: Double
        var criticalShare: Double
        /// The number of leases. Each lease has at most one extension at a time.
        var leases: Int
        /// Whether the leader could commit all extensions if there were no claims.
        var extensionsFit: Bool

        var testDescription: String {
            "\(self.claimShare) claims, \(self.criticalShare) critical, \(self.leases) leases"
        }

        func model(seed: UInt64) -> ClusterModel {
            ClusterModel(
                seed: seed,
                leases: self.leases,
                claimShare: self.claimShare,
                criticalShare: self.criticalShare
            )
        }
    }

    private func rejected(_ tenths: ArraySlice<ClusterModel.Tenth>) -> Int {
        tenths.reduce(0) { $0 + $1.rejected.values.reduce(0, +) }
    }

    private func servedEachSecond(_ tenths: ArraySlice<ClusterModel.Tenth>) -> [Int] {
        stride(from: tenths.startIndex, to: tenths.endIndex - 9, by: 10).map { first in
            tenths[first..<first + 10].reduce(0) { $0 + $1.served }
        }
    }

    private func p99(_ tenths: ArraySlice<ClusterModel.Tenth>) -> Int { percentile(0.99, of: tenths.flatMap(\.waits)) }

    @Test(
        "guarantee 5: one second after an overload, nothing is rejected, and waits are at most twice as long as before",
        arguments: [
            Load(claimShare: 1, criticalShare: 0, leases: 1, extensionsFit: true),
            Load(claimShare: 0.96, criticalShare: 0.01, leases: 1_500, extensionsFit: true),
            Load(claimShare: 0.7, criticalShare: 0.01, leases: 1_500, extensionsFit: false),
            Load(claimShare: 0.7, criticalShare: 0.01, leases: 60_000, extensionsFit: false),
        ]
    )
    func recovery(load: Load) {
        let seed = firstSeed
        var model = load.model(seed: seed)
        let before = model.run(seconds: 4, rate: 0.3 * ClusterModel.capacity)
        #expect(self.rejected(before) == 0, "seed \(seed)")

        let overload = model.run(seconds: 15, rate: 10 * ClusterModel.capacity)
        #expect(
            self.servedEachSecond(overload.dropFirst(10)).allSatisfy { Double($0) >= 0.95 * ClusterModel.capacity },
            "seed \(seed)"
        )
        #expect(overload.allSatisfy { $0.rejected[.critical] == nil && $0.expired == 0 }, "seed \(seed)")
        if load.extensionsFit {
            #expect(overload.allSatisfy { $0.rejected[.extend] == nil } && model.lostLeases.isEmpty, "seed \(seed)")
        }

        let after = model.run(seconds: 8, rate: 0.3 * ClusterModel.capacity)
        let lastRejection = after.lastIndex { !$0.rejected.isEmpty }
        print(
            "last rejection \(lastRejection.map { $0 - after.startIndex + 1 } ?? 0) tenths after the overload, p99",
            "\(self.p99(before.dropFirst(20))) ms before and \(self.p99(after.dropFirst(10))) ms after,",
            "\(overload.last?.admittedBuckets ?? 0) buckets admitted in the overload"
        )
        #expect(self.rejected(after.dropFirst(10)) == 0, "seed \(seed)")
        #expect(after.allSatisfy { $0.expired == 0 }, "seed \(seed)")
        #expect(after.dropFirst(10).allSatisfy { $0.admittedBuckets == 128 }, "seed \(seed)")
        #expect(self.p99(after.dropFirst(10).prefix(10)) <= 2 * self.p99(before.dropFirst(20)), "seed \(seed)")
    }

    @Test("guarantee 5: under constant overload, extensions of the same leases are rejected, and the capacity is used")
    func constantOverload() {
        let seed = firstSeed
        var model = Load(claimShare: 0.7, criticalShare: 0.01, leases: 60_000, extensionsFit: false).model(seed: seed)
        _ = model.run(seconds: 15, rate: 10 * ClusterModel.capacity)
        let overload = model.run(seconds: 15, rate: 10 * ClusterModel.capacity)
        let lowest = overload.map(\.admittedBuckets).min() ?? 0
        let highest = overload.map(\.admittedBuckets).max() ?? 128
        print("admitted buckets \(lowest)...\(highest)")
        #expect(overload.allSatisfy { !$0.sheddingChanged }, "seed \(seed)")
        // Under overload, the queue divides the leases into 128 buckets, and accepts extensions only for some buckets.
        // The leader has the capacity for about 38 buckets, so the number of accepted buckets must stay near 38.
        #expect(lowest >= 24 && highest <= 56 && highest - lowest <= 24, "seed \(seed)")
        #expect(
            self.servedEachSecond(overload).allSatisfy { Double($0) >= 0.95 * ClusterModel.capacity },
            "seed \(seed)"
        )
    }

    @Test("after an idle period, all extensions are accepted, even if some were rejected before it")
    func idlePeriod() {
        var queue = OperationQueue<TestOperation>()
        var now = Duration.seconds(100)
        var number = 0
        func enqueue(sheddingBucket: UInt8) -> Bool {
            number += 1
            let operation = QueuedOperation.test(
                .extend,
                sheddingBucket: sheddingBucket,
                leaseLeft: .seconds(600),
                deadline: now + .seconds(3)
            )
            return queue.enqueue(number, operation, now: now)
        }
        while queue.load(now: now).admittedBuckets == 128, number < 100_000 {
            for _ in 0..<30 { _ = enqueue(sheddingBucket: 0) }
            now += .milliseconds(50)
            _ = queue.nextNumbers(10, now: now)
            _ = queue.takeRejected()
        }
        #expect(!enqueue(sheddingBucket: 127))
        // This batch empties the queue. The queue accepts all extensions again only after it has been empty for some
        // time.
        _ = queue.nextNumbers(100_000, bytes: 1 << 30, now: now + .milliseconds(1))
        #expect(queue.load(now: now + .milliseconds(1)).admittedBuckets < 128)
        now += .seconds(2)
        #expect(queue.load(now: now).admittedBuckets == 128)
        #expect(enqueue(sheddingBucket: 127))
    }
}
