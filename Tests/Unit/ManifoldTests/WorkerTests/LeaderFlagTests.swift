import DependencyEngine
import HoldfastController
import HoldfastTestSupport
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(10))) struct LeaderFlagTests {
    @Test("the flag is ready only on the serving leader, and contains its term")
    func ready() async throws {
        let raft = FakeRaft(id: 1, leader: nil, term: 4)
        let flag = LeaderFlagWorker(raft: raft)
        let worker = RunningWorker(flag)
        try await eventually { raft.statusReaderCount == 1 }
        #expect(!worker.isReady)
        raft.lead(by: 2, term: 4)
        raft.lead(by: 1, term: 5, isServing: false)
        // Make this controller the serving leader in term 6. The check of the flag's term below also proves that the
        // two earlier statuses did not make the worker ready: the worker reads statuses in order, so the flag would
        // then contain term 4 or 5.
        raft.lead(by: 1, term: 6)
        try await eventually { worker.isReady }
        #expect(flag.flag.term == 6)
        try await worker.stop()
    }

    @Test("the flag bounces when the leadership is lost")
    func lost() async throws {
        let raft = FakeRaft(id: 1, leader: 1, term: 5)
        let worker = RunningWorker(LeaderFlagWorker(raft: raft))
        try await eventually { worker.isReady }
        raft.lead(by: nil, term: 6)
        guard case .failure(Verdict.bounce) = await worker.end() else {
            Issue.record("expected a bounce")
            return
        }
    }

    @Test("the flag bounces when the controller leads again in another term")
    func anotherTerm() async throws {
        let raft = FakeRaft(id: 1, leader: 1, term: 5)
        let worker = RunningWorker(LeaderFlagWorker(raft: raft))
        try await eventually { worker.isReady }
        raft.lead(by: 1, term: 7)
        guard case .failure(Verdict.bounce(let why)) = await worker.end() else {
            Issue.record("expected a bounce")
            return
        }
        #expect(why.contains("7"))
    }

    @Test("the flag of a follower stops without an error")
    func neverLeads() async throws {
        let raft = FakeRaft(id: 1, leader: 2, term: 5)
        let worker = RunningWorker(LeaderFlagWorker(raft: raft))
        try await eventually { raft.statusReaderCount == 1 }
        try await worker.stop()
        #expect(!worker.isReady)
    }
}
