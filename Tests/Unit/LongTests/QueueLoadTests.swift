import HoldfastLeases
import HoldfastTestSupport
import Testing

@testable import CoreTests

/// Tests the queue under constant load, in virtual time. Unless stated otherwise, the leader commits 256 operations
/// every 50 ms, and there are 20,000 leases of 10 s.
///
/// If there are more extensions than the leader can commit, the queue first grants longer durations. If that is not
/// enough, it rejects the extensions of some leases. To select them, it divides all leases into 128 buckets.
@Suite(.slow) struct QueueLoadTests {
    @Test(
        "guarantee 5: at any load, the capacity is used, and no extension and no critical operation is lost",
        arguments: [0.95, 1.2, 2, 5, 10]
    )
    func claims(factor: Double) {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, leases: 20_000)
        model.criticalRate = 40
        model.claimRates = [100, 0]
        let before = model.run(seconds: 6)
        #expect(before.rejected == 0)
        model.claimRates[0] = factor * model.capacity - 4_000 - model.criticalRate
        _ = model.run(seconds: 0.5)
        let overload = model.run(seconds: factor > 4 ? 6 : 12)
        let offered = min(factor, 1) * model.capacity
        print(
            "load \(factor): \(Int(overload.throughput)) of \(Int(offered)) a second, claims p50/p99",
            percentile(0.5, of: overload.claimWaits[0]),
            percentile(0.99, of: overload.claimWaits[0]),
            "rejected at once \(overload.rejectedAtOnce), later \(overload.rejectedLater),",
            "longest queue \(overload.longestQueue)"
        )
        #expect(overload.throughput >= 0.95 * offered, "seed \(seed)")
        #expect(overload.lostLeases.isEmpty, "seed \(seed)")
        #expect(overload.failures(of: .extend) + overload.failures(of: .critical) == 0, "seed \(seed)")
        // No claim expires while it is queued. At least 99 % of all rejections are immediate.
        #expect(overload.expired[.claim] == nil, "seed \(seed)")
        #expect(overload.rejectedLater[.claim, default: 0] * 100 <= overload.rejected, "seed \(seed)")
        #expect(percentile(0.99, of: overload.rejectionWaits) < 20, "seed \(seed)")
        #expect(percentile(0.99, of: overload.claimWaits[0]) <= 300, "seed \(seed)")
        #expect(overload.longestQueue <= 4 * model.batchSize, "seed \(seed)")

        model.claimRates = [100, 0]
        _ = model.run(seconds: 1)
        let after = model.run(seconds: 6)
        #expect(after.rejected == 0 && after.lostLeases.isEmpty, "seed \(seed)")
        #expect(
            percentile(0.99, of: after.claimWaits[0]) <= 2 * percentile(0.99, of: before.claimWaits[0]),
            "seed \(seed)"
        )
        #expect(model.load.claimRetryAfterMilliseconds == nil, "seed \(seed)")
    }

    @Test("guarantee 5: if extensions need 1.5 times the capacity, leases get longer, and no extension is rejected")
    func longerDurations() {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, batchSize: 64, leases: 9_600)
        let start = model.run(seconds: 40)
        print("durations \(model.durationPercents.sorted()) %, longest queue \(start.longestQueue)")
        #expect(start.rejected == 0 && start.lostLeases.isEmpty, "seed \(seed)")
        #expect(model.durationPercents.contains(200), "seed \(seed)")
        #expect(model.run(seconds: 20).longestQueue <= 2 * model.batchSize, "seed \(seed)")
    }

    @Test("guarantee 5: if extensions need three times the capacity, the same leases are always kept")
    func shedding() {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, batchSize: 64, leases: 19_200)
        model.criticalRate = 40
        let start = model.run(seconds: 60)
        let settled = model.run(seconds: 40)
        let lowestBuckets = [start, settled].map { $0.lostLeases.map { model.sheddingBucket(of: $0) }.min() ?? 128 }
        print(
            "\(Int(settled.throughput)) a second, lost \(settled.lostLeases.count) leases,",
            "lowest buckets lost at first and then \(lowestBuckets), rejected \(settled.rejectedAtOnce)"
        )
        #expect(lowestBuckets[0] >= 28, "seed \(seed)")
        // The extensions need three times the leader's capacity. By doubling the lease durations, the leader can still
        // extend two thirds of the leases. It divides the leases into 128 buckets, so it should keep those in the first
        // 85 buckets. The test is less strict, and only requires that no lease in the first 32 buckets is lost.
        #expect(!settled.lostLeases.isEmpty && lowestBuckets[1] >= 32, "seed \(seed)")
        #expect(settled.throughput >= 0.85 * model.capacity, "seed \(seed)")
        #expect(start.failures(of: .critical) + settled.failures(of: .critical) == 0, "seed \(seed)")
    }

    @Test(
        "guarantee 3: each queued extension that is rejected during an overload gets a reply, even while others arrive"
    )
    func answered() {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, batchSize: 64, leases: 19_200)
        model.criticalRate = 40
        var shed = 0
        for _ in 0..<80 {
            shed += model.run(seconds: 0.5).rejectedLater[.extend, default: 0]
            guard model.sent == model.answered + model.queue.count else {
                Issue.record(
                    "\(model.sent) sent, \(model.answered) answered, \(model.queue.count) queued, seed \(seed)"
                )
                return
            }
        }
        #expect(shed > 0, "seed \(seed)")
    }

    @Test("guarantee 5: one second after an overload of extensions, the queue accepts them again")
    func recovery() {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, batchSize: 64, leases: 19_200)
        _ = model.run(seconds: 60)
        var buckets: [UInt8] = []
        for _ in 0..<60 {
            _ = model.run(seconds: 0.5)
            buckets.append(model.load.admittedBuckets)
        }
        print("admitted buckets \(buckets)")
        // Many holders extend their leases at about the same time. During each of these peaks, the queue rejects the
        // extensions of some buckets. Between the peaks, it accepts all extensions.
        #expect(buckets.contains { $0 < 128 } && buckets.allSatisfy { $0 >= 28 }, "seed \(seed)")
        while model.load.admittedBuckets == 128 { _ = model.run(seconds: 0.1) }
        model.keepOnly(leases: 4_000)
        var seconds = 0.0
        while model.load.admittedBuckets < 128, seconds < 20 {
            _ = model.run(seconds: 0.1)
            seconds += 0.1
        }
        print("recovered after \(seconds) s")
        #expect(seconds <= 1, "seed \(seed)")
        // After the overload, many holders still extend their leases at about the same time. With a few seeds, some
        // extensions are rejected during these peaks.
        let results = model.run(seconds: 10)
        #expect(results.rejected * 20 < results.served, "seed \(seed)")
    }

    @Test("one minute after an overload, leases have the requested duration again", arguments: [5, 50, 500])
    func durationsAfterOverload(leases: Int) {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, batchSize: 64, leases: 19_200)
        _ = model.run(seconds: 60)
        #expect(model.queue.durationPercent == 200, "seed \(seed)")
        model.keepOnly(leases: leases)
        _ = model.run(seconds: 60)
        #expect(model.queue.durationPercent == 100, "seed \(seed)")
    }

    @Test("if one account claims ten times the capacity, claims of another one wait at most twice as long as before")
    func fairness() {
        let seed = firstSeed
        var model = LeaderModel(seed: seed, leases: 20_000)
        model.claimRates = [0, 100]
        let alone = model.run(seconds: 10)
        model.claimRates = [10 * model.capacity, 100]
        _ = model.run(seconds: 0.5)
        let together = model.run(seconds: 6)
        let waits = [alone, together].map { percentile(0.99, of: $0.claimWaits[1]) }
        print("p99 alone and together: \(waits) ms, served \(together.claimWaits[1].count)")
        #expect(waits[1] <= 2 * waits[0], "seed \(seed)")
        #expect(Double(together.claimWaits[1].count) >= 0.95 * 600, "seed \(seed)")
    }
}
