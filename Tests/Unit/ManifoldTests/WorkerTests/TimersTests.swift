import HoldfastController
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@Suite(.timeLimit(.minutes(10))) struct TimersTests {
    let clock = VirtualClock()

    @Test("timers fire at their time, in order")
    func order() async throws {
        let timers = Timers(clock: self.clock)
        let fired = Locked<[Int]>([])
        let running = Task { await timers.run() }
        for (number, seconds) in [3, 1, 2].enumerated() {
            timers.schedule(at: self.clock.now + .seconds(seconds)) { fired.withLock { $0.append(number) } }
        }
        self.clock.advance(by: .seconds(1))
        try await eventually { fired.withLock { $0 } == [1] }
        self.clock.advance(by: .seconds(2))
        try await eventually { fired.withLock { $0 } == [1, 2, 0] }
        #expect(timers.count == 0)
        running.cancel()
        await running.value
    }

    @Test("a new timer that is earlier than all others fires on time")
    func earlier() async throws {
        let timers = Timers(clock: self.clock)
        let fired = Counter()
        let running = Task { await timers.run() }
        timers.schedule(at: self.clock.now + .seconds(60)) {}
        try await eventually { self.clock.nextWake == self.clock.now + .seconds(60) }
        timers.schedule(at: self.clock.now + .seconds(1)) { fired.add() }
        try await eventually { self.clock.nextWake == self.clock.now + .seconds(1) }
        self.clock.advance(by: .seconds(1))
        try await eventually { fired.value == 1 }
        running.cancel()
        await running.value
    }

    @Test("cancelled timers do not fire and use no memory")
    func cancelling() async throws {
        let timers = Timers(clock: self.clock)
        let fired = Counter()
        for _ in 0..<1_000 { timers.cancel(timers.schedule(at: self.clock.now + .seconds(1)) { fired.add(1_000) }) }
        timers.schedule(at: self.clock.now + .seconds(1)) { fired.add() }
        #expect(timers.count == 1)
        let running = Task { await timers.run() }
        self.clock.advance(by: .seconds(1))
        try await eventually { fired.value > 0 }
        #expect(fired.value == 1)
        running.cancel()
        await running.value
    }

    @Test("after closing, all timers fire immediately")
    func closing() {
        let timers = Timers(clock: self.clock)
        let fired = Counter()
        timers.schedule(at: self.clock.now + .seconds(1)) { fired.add() }
        timers.close()
        #expect(fired.value == 1)
        timers.schedule(at: self.clock.now + .seconds(1)) { fired.add() }
        #expect(fired.value == 2)
    }

    @Test("the engine's clock sleeps until a time, and does not sleep if that has passed")
    func systemClock() async throws {
        let clock = EngineUptimeClock.engine
        let start = clock.now
        try await clock.sleep(until: start - .seconds(1))
        try await clock.sleep(until: start + .milliseconds(5))
        #expect(clock.now - start >= .milliseconds(5))
    }
}
