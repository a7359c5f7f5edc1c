import HoldfastLeases
import Testing

/// Tests what the leader does if there are too many extensions. First, it extends leases for longer than requested, so
/// that holders need fewer extensions. If that is not enough, it divides the leases into groups, the shedding buckets,
/// and accepts extensions only for some of these.
@Suite struct ExtensionOverloadTests {
    private func extended(_ key: LeaseKey, by percent: Int, for milliseconds: UInt64 = 10_000) -> OperationResult {
        var scene = Scene()
        scene.apply(.claim(key, holder: "x", milliseconds: 2_000))
        let extend = scene.operation(.extend(key, holder: "x", milliseconds: milliseconds))
        return scene.state.apply(LeaseBatch(clock: .zero, durationPercent: percent, operations: [extend])).results[0]
    }

    @Test("extensions are made longer by the percentage of the batch, up to the longest duration")
    func stretched() {
        #expect(self.extended(key("db"), by: 100) == granted("x", 1, 10_000))
        #expect(self.extended(key("db"), by: 250) == granted("x", 1, 25_000))
        #expect(self.extended(key("db"), by: 1_000, for: LeaseLimits.longest) == granted("x", 1, LeaseLimits.longest))
        #expect(self.extended(key("db"), by: 1_000, for: 80_000_000) == granted("x", 1, LeaseLimits.longest))
    }

    @Test("claims and the controllers' own leases are not made longer")
    func notStretched() {
        let own = key("c", namespace: LeaseNamespace.singularController)
        #expect(own.isSingularController && !key("c", namespace: "singular-controllers").isSingularController)
        #expect(self.extended(own, by: 300) == granted("x", 1, 10_000))
        var scene = Scene()
        for _ in 0..<2 {
            let claim = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
            let batch = LeaseBatch(clock: .zero, durationPercent: 300, operations: [claim])
            #expect(scene.state.apply(batch).results == [granted("x", 1, 5_000)])
        }
    }

    @Test("shedding buckets are evenly distributed and the same on all machines")
    func levels() {
        var counts = Array(repeating: 0, count: 128)
        for number in 0..<64_000 { counts[Int(key("lease-\(number)", model: "m\(number % 7)").sheddingBucket)] += 1 }
        #expect(counts.allSatisfy { (400...600).contains($0) }, "\(counts)")
        #expect(key("db").sheddingBucket == 109)
    }
}
