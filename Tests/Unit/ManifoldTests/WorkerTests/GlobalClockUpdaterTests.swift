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

    /// Expects that the worker asks Raft three times, with this pause in between.
    private func expectRequests(every pause: Duration) async throws {
        let worker = self.started()
        for tick in 1...3 {
            let next = self.clock.now + pause
            try await eventually { self.raft.ticks == tick && self.clock.nextWake == next }
            self.clock.advance(by: pause)
        }
        try await worker.stop()
    }

    @Test("an idle leader checks every second whether an entry is due")
    func everySecond() async throws { try await self.expectRequests(every: .seconds(1)) }

    @Test("the worker wakes when the next lease expires")
    func atExpiry() async throws {
        self.raft.apply([operation(claim("db", for: 2_000))], clock: 10_000)
        // After this entry, the lease has 300 ms left, and is still held in its last millisecond.
        self.raft.apply(clock: 11_700)
        try await self.expectRequests(every: .milliseconds(301))
    }

    @Test("if a lease stays overdue, there is still a pause between the requests")
    func shortestInterval() async throws {
        // `FakeRaft.tickClock` does not advance global time, as if no entry could be committed.
        self.raft.apply([operation(claim("db", for: 2_000))], clock: 10_000)
        self.raft.estimateTime(12_001)
        try await self.expectRequests(every: GlobalClockUpdaterWorker.shortestInterval)
    }
}
