import HoldfastWire
import Testing

@testable import HoldfastClient

@Suite struct ClusterHealthTests {
    private let healthy = (1...3).map { (id: UInt64) in
        var status = ControllerStatus(address: "host\(id).example:1")
        (status.id, status.clusterID, status.role) = (id, "a", id == 1 ? "leader" : "follower")
        (status.isReachable, status.canServe, status.alarms) = (true, true, [])
        return status
    }

    @Test("a cluster works as long as one voter can serve, and gets the leader's reports")
    func serving() {
        var statuses = self.healthy
        (statuses[0].canServe, statuses[1].canServe) = (false, false)
        #expect(statuses.failure != nil)
        statuses[0].missingLinks = [:]
        #expect(statuses.failure == nil)
        statuses[2].role = "standby"
        #expect(statuses.failure?.contains("cannot grant leases") == true)
    }

    @Test("behind a load balancer, the statuses wait for the first reports of a cluster that has just started")
    func firstReports() async {
        var early = self.healthy
        (early[0].isBehindBalancer, early[0].isReachable, early[0].canServe) = (true, false, false)
        early[1].missingLinks = [:]
        var now = Duration.zero
        let statuses = await [ControllerStatus].ofAllRunningMembers {
            now < .seconds(2) ? early : self.healthy
        } pause: {
            now += $0
        }
        #expect(early.failure != nil && statuses.failure == nil)
    }

    @Test("addresses of two working clusters are a failure")
    func twoClusters() {
        var statuses = self.healthy
        statuses[2].clusterID = "b"
        #expect(statuses.failure?.contains("host1.example:1 and host2.example:1; host3.example:1") == true)
    }

    @Test(
        "an alarm is left out if the statuses show that its cause has ended",
        arguments: ["HoldfastNoLeader", "HoldfastControllerDown", "HoldfastControllerIsolated", "HoldfastWorkerDown"]
    )
    func outdatedAlarm(alert: String) {
        var statuses = self.healthy
        statuses[0].alarms = [.init(alert: alert, critical: true, controller: 2, text: "", detail: nil, remedy: "")]
        #expect(statuses.alarms == [])
        (statuses[0].role, statuses[1].problem) = ("follower", "it has no leader")
        #expect(statuses.alarms?.count == 1)
    }

    @Test("a controller is found by its id, its address or its host name, unless several have that name")
    func names() throws {
        var statuses = self.healthy
        for name in ["2", "host2.example:1", "HOST2.example", "host2"] { #expect(try statuses.member(name).id == 2) }
        statuses[2].address = "host2.example:2"
        statuses[0].address = "10.0.0.1:1"
        for name in ["4", "host", "host2", "10", "10.0", ""] {
            #expect(throws: LeaseClientError.self) { try statuses.member(name) }
        }
    }
}
