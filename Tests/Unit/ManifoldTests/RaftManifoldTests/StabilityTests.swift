import Testing

@testable import HoldfastManifolds

@Suite struct StabilityTests {
    /// Simulates a controller that starts at second 100, and that freezes or has a stalled disk in the given seconds.
    /// Returns the second from which it is reported as stable again.
    private func stableFrom(previousStart: Int? = nil, frozen: [Range<Int>] = [], diskStalled: Range<Int> = 0..<0)
        -> Int
    {
        var stability = Stability(previousStart: previousStart.map { .seconds($0) }, now: .seconds(100))
        var first = 100
        for tenth in 1_000..<3_000 where !frozen.contains(where: { $0.contains(tenth / 10) }) {
            stability.observe(isStalled: diskStalled.contains(tenth / 10), now: .milliseconds(tenth * 100))
            if !stability.isStable { first = tenth / 10 + 1 }
        }
        return first
    }

    @Test("a controller is stable at once after a normal restart, and soon after a single crash or stall")
    func single() {
        #expect(self.stableFrom() == 100)
        #expect(self.stableFrom(previousStart: 0) == 106)
        #expect(self.stableFrom(frozen: [110..<112]) == 118)
        #expect(self.stableFrom(diskStalled: 110..<130) == 136)
    }

    @Test("a controller that keeps crashing or stalling must work for longer than it did between the last two times")
    func loop() {
        #expect(self.stableFrom(previousStart: 80) == 126)
        #expect(self.stableFrom(frozen: [110..<112, 130..<132]) == 158)
        #expect(self.stableFrom(previousStart: 70, frozen: [101..<103]) == 139)
    }
}
