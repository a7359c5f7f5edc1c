import HoldfastLeases
import Testing

@Suite struct ClockBaseTests {
    @Test("guarantee 2: the lease clock continues from global time and never runs faster than the leader's clock")
    func neverFaster() {
        let base = ClockBase(globalTime: GlobalTime(milliseconds: 500), now: .milliseconds(10_000) + .microseconds(900))
        #expect(base.globalTime(at: .milliseconds(10_000) + .microseconds(900)) == GlobalTime(milliseconds: 500))
        // At 10,001 ms, only 0.1 ms have passed since the start at 10,000.9 ms. So global time has not advanced yet.
        #expect(base.globalTime(at: .milliseconds(10_001)) == GlobalTime(milliseconds: 500))
        #expect(base.globalTime(at: .milliseconds(10_001) + .microseconds(900)) == GlobalTime(milliseconds: 501))
        #expect(base.globalTime(at: .seconds(70)) == GlobalTime(milliseconds: 500 + 59_999))
    }

    @Test("guarantee 2: the lease clock does not go back if the leader's clock does")
    func neverBack() {
        let base = ClockBase(globalTime: GlobalTime(milliseconds: 500), now: .seconds(10))
        #expect(base.globalTime(at: .seconds(9)) == GlobalTime(milliseconds: 500))
    }

    @Test("guarantee 2: the lease clock stops at its largest value")
    func saturates() {
        let base = ClockBase(globalTime: GlobalTime(milliseconds: .max - 1), now: .zero)
        #expect(base.globalTime(at: .seconds(1)) == .distantFuture)
    }
}
