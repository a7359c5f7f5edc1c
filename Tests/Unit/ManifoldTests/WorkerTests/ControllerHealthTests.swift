import HoldfastConsensus
import HoldfastController
import Testing

@testable import HoldfastManifolds

@Suite struct ControllerHealthTests {
    private let leader = FakeRaft(id: 1, leader: 1).status
    private let follower = FakeRaft(id: 2, leader: 1).status

    @Test("an outage counts only if the controller's role needs the worker", arguments: EssentialWorker.allCases)
    func roles(worker: EssentialWorker) {
        let outages = [WorkerOutage(worker, problem: "down")]
        let leader = ControllerHealth(raft: self.leader, outages: outages)
        let follower = ControllerHealth(raft: self.follower, outages: outages)
        #expect(leader.canServe == (worker == .leaseTransport))
        #expect(leader.endsWaits == [.raft, .apiServer, .leaseManager].contains(worker))
        #expect(follower.canServe == [.forwarder, .clockUpdater].contains(worker))
        #expect(follower.endsWaits != follower.canServe)
    }

    @Test("a follower cannot serve while its leader has no forwarder", arguments: [1, 3] as [UInt64])
    func leaderWithoutForwarder(id: UInt64) {
        let outage = WorkerOutage(.forwarder, ofLeader: id, problem: "down")
        #expect(ControllerHealth(raft: self.follower, outages: [outage]).canServe == (id == 3))
    }

    @Test("a worker counts as down only after three seconds without interruption")
    func shortRestart() {
        var tracker = OutageTracker()
        var reports = ServingReports()
        var events: [Int: String] = [:]
        for (second, isDown) in [true, true, true, false, true, true, true, true, true, false].enumerated() {
            let down = isDown ? [WorkerOutage(.raft, problem: "down")] : []
            let outages = tracker.lasting(among: down, now: .seconds(second))
            let health = ControllerHealth(raft: isDown ? nil : self.follower, outages: outages)
            #expect(health.endsWaits == [7, 8].contains(second))
            events[second] = reports.event(for: health)?.name
        }
        #expect(events == [7: "cannot-serve", 9: "serving-again"])
    }
}
