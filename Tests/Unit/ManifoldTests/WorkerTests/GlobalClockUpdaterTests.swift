import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(10))) struct GlobalClockUpdaterTests {
    let clock = VirtualClock()
    let raft = FakeRaft(id: 1, leader: 1)

    private func started() -> RunningWorker {
        RunningWorker(GlobalClockUpdaterWorker(raft: self.raft, clock: self.clock))
    }

    /// Waits until the worker has requested a log entry and sleeps. Then advances the clock to the end of this sleep.
    private func passShortestInterval() async throws {
        let asleep = self.clock.now + GlobalClockUpdaterWorker.shortestInterval
        try await eventually { self.clock.nextWake == asleep }
        self.clock.advance(by: GlobalClockUpdaterWorker.shortestInterval)
    }

    @Test("on an idle leader, global time advances every second")
    func everySecond() async throws {
        let worker = self.started()
        for tick in 1...3 {
            try await eventually { self.raft.ticks == tick }
            let next = self.clock.now + .seconds(1)
            try await self.passShortestInterval()
            try await eventually { self.clock.nextWake == next }
            self.clock.advance(by: next - self.clock.now)
        }
        try await worker.stop()
    }

    @Test("global time advances when the next lease expires")
    func atExpiry() async throws {
        self.raft.apply([operation(claim("db", for: 2_000))], clock: 10_000)
        // After this entry, the lease has 300 ms left. The worker waits for 302 ms. It adds 1 ms because the lease is
        // still held in its last millisecond, and 1 ms because global time may be rounded down.
        self.raft.apply(clock: 11_700)
        let worker = self.started()
        try await eventually { self.raft.ticks == 1 }
        try await self.passShortestInterval()
        let expiry = self.clock.now + .milliseconds(302)
        try await eventually { self.clock.nextWake == expiry }
        self.clock.advance(by: .milliseconds(302))
        try await eventually { self.raft.ticks == 2 }
        try await worker.stop()
    }

    @Test("if a lease stays overdue, there is still a pause between the clock updates")
    func shortestInterval() async throws {
        // `FakeRaft.tickClock` does not advance global time, as if no entry could be committed. So the lease does not
        // expire, although it is due.
        self.raft.apply([operation(claim("db", for: 2_000))], clock: 10_000)
        self.raft.apply(clock: 12_000)
        let worker = self.started()
        for tick in 1...4 {
            try await eventually { self.raft.ticks == tick }
            try await self.passShortestInterval()
            let next = self.clock.now + .milliseconds(2)
            try await eventually { self.clock.nextWake == next }
            self.clock.advance(by: .milliseconds(2))
        }
        try await worker.stop()
    }
}
