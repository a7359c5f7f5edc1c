import DependencyEngine
import DependencyEngineTesting
import HoldfastClient
import HoldfastLeadership
import Testing

@Suite(.timeLimit(.minutes(5))) struct StepDownTests {
    private struct DiskFull: Error {}
    private let leader = Resource<HeldLease>("leader")

    @Test("a leader whose only task fails releases its lease after one duration")
    func failing() async throws {
        let (leadership, grant) = Manifold.standaloneLeadership(self.leader)
        let (held, clock) = (HeldLease.standalone().held, ManualClock())
        let task = Manifold.periodic("task", every: .seconds(86_400), needs: self.leader) { _ in throw DiskFull() }
        try await withEngine([leadership, task], clock: clock, failing: ["task"]) { engine in
            grant(held)
            try await engine.ready("task")
            try await clock.pass(.seconds(29), patience: .seconds(300))
            #expect(held.isSafe)
            try await clock.pass(.seconds(3), patience: .seconds(300))
            try await until(engine) { $0[self.leader]?.state != .ready && $0[self.leader]?.state != .stopping }
            #expect(!held.isSafe)
        }
    }
}
