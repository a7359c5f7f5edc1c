import HoldfastResources
import Leases
import Testing

@testable import ServiceNotifierManifold

@Suite struct ServiceStateTests {
    private func status(_ role: RaftRole, leader: Leader? = nil) -> RaftStatus {
        RaftStatus(
            id: 1,
            role: role,
            term: 7,
            commitIndex: 9,
            appliedIndex: 9,
            leader: leader,
            isServing: role == .leader
        )
    }

    @Test("the service is ready once, when the log is loaded and the API server is running, even without a leader")
    func ready() {
        var state = ServiceState()
        state.apiAddress = "h:1"
        #expect(state.nextReport()?.isReady == false)
        state.raft = self.status(.candidate)
        #expect(state.nextReport() == .init(isReady: true, status: "serving on h:1; no leader yet"))
        state.raft = nil
        #expect(state.nextReport()?.isReady == false)
        state.raft = self.status(.leader)
        #expect(state.nextReport() == .init(isReady: false, status: "serving on h:1; leader of term 7"))
    }

    @Test("the status names the leader, or the worker that is not running")
    func statusLine() {
        var state = ServiceState()
        #expect(state.nextReport()?.status == "the API server is not running: see 'holdfast logs apiserver'")
        state.apiAddress = "h:1"
        #expect(state.nextReport()?.status == "serving on h:1; raft is not running: see 'holdfast logs raft'")
        state.raft = self.status(.follower, leader: Leader(id: 3, address: "h:3"))
        #expect(state.nextReport()?.status == "serving on h:1; following controller 3 in term 7")
    }

    @Test("an unchanged status is not reported again")
    func unchanged() {
        var state = ServiceState()
        state.apiAddress = "h:1"
        state.raft = self.status(.leader)
        #expect(state.nextReport() != nil)
        #expect(state.nextReport() == nil)
    }
}
