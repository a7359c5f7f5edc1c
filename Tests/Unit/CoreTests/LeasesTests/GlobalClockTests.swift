import HoldfastLeases
import Testing

@Suite struct GlobalClockTests {
    private func running(from time: UInt64, now: Duration) -> GlobalClock {
        var clock = GlobalClock()
        clock.set(to: GlobalTime(milliseconds: time), now: now)
        clock.isRunning = true
        return clock
    }

    @Test("guarantee 2: global time never runs faster than the controller's clock, and does not go back with it")
    func neverFaster() {
        let clock = self.running(from: 500, now: .milliseconds(10_000) + .microseconds(900))
        // At 10,001 ms, only 0.1 ms have passed since the start at 10,000.9 ms. So global time has not advanced yet.
        #expect(clock.time(at: .milliseconds(10_001)).milliseconds == 500)
        #expect(clock.time(at: .milliseconds(10_001) + .microseconds(900)).milliseconds == 501)
        #expect(clock.time(at: .seconds(9)).milliseconds == 500)
    }

    @Test("frequent readings lose no time to rounding")
    func frequentReadings() {
        var clock = self.running(from: 500, now: .zero)
        for step in 1...10_000 { clock.read(now: .microseconds(300 * step)) }
        #expect(clock.time(at: .seconds(3)).milliseconds == 3_500)
    }

    @Test("guarantee 2: global time stops at its largest value")
    func saturates() {
        #expect(self.running(from: .max - 1, now: .zero).time(at: .seconds(1)) == .distantFuture)
    }
}
