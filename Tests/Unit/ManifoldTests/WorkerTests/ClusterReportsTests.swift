import DependencyEngine
import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite struct ClusterReportsTests {
    /// Controller 1's view of a cluster in which it is the leader.
    private struct Cluster {
        var view = ClusterView(id: 1, now: .seconds(100))
        var reports: [UInt64: ControllerReport] = [:]

        init() {
            let members = (1...3).map { ClusterController(id: $0, address: "host-\($0):1") }
            self.view.setMembers(members, now: self.view.now) { _ in "refused" }
            for id in 1...3 as ClosedRange<UInt64> {
                self.reports[id] = ControllerReport(
                    version: "1",
                    date: 0,
                    role: id == 1 ? "leader" : "follower",
                    term: 2,
                    leader: 1
                )
            }
            self.run(seconds: 1)
        }

        mutating func run(seconds: Int) {
            for _ in 0..<seconds {
                let now = self.view.now + .seconds(1)
                for (id, report) in self.reports { self.view.receive(report, from: id, date: 0, now: now) }
                self.view.advance(to: now)
            }
        }
    }

    private func alarms(_ change: (inout ControllerReport) -> Void) -> [String] {
        var cluster = Cluster()
        change(&cluster.reports[3, default: ControllerReport(version: "", date: 0)])
        cluster.run(seconds: 1)
        return cluster.view.alarms.map(\.text)
    }

    @Test("each problem of a controller causes one alarm, from its threshold on")
    func thresholds() {
        #expect(
            self.alarms {
                ($0.availableBytes, $0.date, $0.clockLag, $0.certificateExpiry) = (512 << 20, 10, 5, 31 * 86_400)
            } == []
        )
        #expect(self.alarms { $0.availableBytes = 511 << 20 } == ["The disk of controller 3 has only 511 MiB left."])
        #expect(self.alarms { $0.availableBytes = 0 } == ["The disk of controller 3 is full."])
        #expect(self.alarms { $0.date = -11 } == ["The clock of controller 3 is 11 seconds behind the others."])
        #expect(self.alarms { $0.certificateExpiry = -1 } == ["A certificate of controller 3 has expired."])
        #expect(self.alarms { $0.leader = nil } == ["Controller 3 runs, but has no leader."])
        #expect(self.alarms { $0.health = "disk-slow" } == ["The disk of controller 3 is slow."])
        #expect(self.alarms { ($0.health, $0.leader) = ("disk-stalled", nil) }.map { $0.contains("disk") } == [true])
        #expect(self.alarms { $0.clockLag = 6 }.count == 1)
        let overload = ["The cluster is overloaded, and rejects or delays operations."]
        #expect(self.alarms { $0.totals.rejectedCritical = 1 } == overload)
        #expect(self.alarms { $0.totals.delayedCalls = 1 } == overload)
    }

    @Test("a follower whose forwarder is parked is not a possible leader")
    func possibleLeaders() {
        var cluster = Cluster()
        for id in cluster.reports.keys { cluster.reports[id]?.isCaughtUp = true }
        cluster.reports[2]?.problems = [.init(worker: "raft-forwarder", state: .parked, reason: "")]
        cluster.reports[3]?.problems = [.init(worker: "a-plugin", state: .parked, reason: "")]
        cluster.run(seconds: 1)
        #expect(cluster.view.possibleLeaders == [3])
        cluster.reports[3] = nil
        cluster.run(seconds: 4)
        #expect(cluster.view.possibleLeaders == [3])
    }

    @Test("six elections raise an alarm for 15 minutes")
    func frequentElections() {
        var cluster = Cluster()
        for term in 3...7 as ClosedRange<UInt64> {
            cluster.reports[1]?.term = term
            cluster.run(seconds: 1)
        }
        cluster.run(seconds: 890)
        #expect(cluster.view.alarms.map(\.alert) == ["HoldfastFrequentElections"])
        cluster.run(seconds: 10)
        #expect(cluster.view.alarms.isEmpty)
    }

    @Test("a controller names its own clock if both others disagree with it")
    func ownClock() {
        var cluster = Cluster()
        for id in [2, 3] as [UInt64] { cluster.reports[id]?.date = -7_200 }
        cluster.run(seconds: 1)
        #expect(cluster.view.alarms.map(\.text) == ["The clock of controller 1 is 2 hours ahead of the others."])
    }

    @Test("an alarm keeps its start, and only operators see its error message")
    func start() {
        var cluster = Cluster()
        cluster.reports[2]?.problems = [.init(worker: "raft", state: .backingOff, reason: "broken")]
        cluster.reports[3] = nil
        cluster.run(seconds: 6)
        for showsErrors in [false, true] {
            let alarms = cluster.view.json(after: nil, showsErrors: showsErrors)["alarms"]?.array ?? []
            #expect(alarms.map { $0["age-ms"] } == [5_000, 6_000])
            #expect(alarms.map { $0["detail"] } == (showsErrors ? ["broken", "refused"] : [.null, .null]))
        }
    }

    @Test("the history adds up all controllers, also across a restart, and keeps one hour")
    func history() {
        var cluster = Cluster()
        for (id, claims) in [(1, 30), (2, 20), (2, 5)] as [(UInt64, Double)] {
            cluster.reports[id]?.totals.claims = claims
            cluster.run(seconds: 1)
        }
        cluster.run(seconds: 6)
        #expect(cluster.view.history.periods.map(\.claims) == [55])
        #expect(cluster.view.json(after: cluster.view.cursor - 1_000, showsErrors: false)["activity"] != nil)
        #expect(cluster.view.json(after: cluster.view.cursor, showsErrors: false)["activity"] == nil)
        cluster.run(seconds: 3_600)
        #expect(cluster.view.history.periods == Array(repeating: Activity(), count: 360))
    }

    @Test("the operations during a gap in the reports are not counted")
    func gap() {
        var cluster = Cluster()
        var report = cluster.reports.removeValue(forKey: 3)
        cluster.run(seconds: 10)
        report?.totals.claims = 1_000
        cluster.reports[3] = report
        cluster.run(seconds: 1)
        #expect(cluster.view.history.current.claims == 0)
    }

    @Test("the history of another controller is converted to this one's time, unless it is invalid")
    func conversion() {
        var history = History(currentStart: .seconds(50))
        #expect(history.converted(from: .seconds(55), to: .seconds(7))?.currentStart == .seconds(2))
        #expect([49, 61, 1e15].allSatisfy { history.converted(from: .seconds($0), to: .zero) == nil })
        history.periods = Array(repeating: Activity(), count: 361)
        #expect(history.converted(from: .seconds(55), to: .zero) == nil)
    }

    @Test("percentiles are interpolated within a bucket")
    func percentiles() {
        let activity = Activity(latencies: [50, 0, 50])
        #expect([25, 100].map(activity.latency) == [0.000_5, 0.005] && Activity().latency(percentile: 50) == nil)
    }

    @Test("a controller whose digest differs at the same index causes an alarm", arguments: [7, 8] as [UInt64])
    func digests(index: UInt64) {
        var cluster = Cluster()
        for id: UInt64 in [1, 2] { cluster.reports[id]?.digest = StateDigest(index: 7, value: 1) }
        cluster.reports[3]?.digest = StateDigest(index: index, value: 2)
        cluster.run(seconds: 1)
        #expect(cluster.view.alarms.map(\.controller) == (index == 7 ? [3] : []))
    }

    @Test("a missing link counts as broken only while its other end runs", arguments: [false, true])
    func links(isRunning: Bool) {
        var cluster = Cluster()
        cluster.reports[3] = nil
        cluster.reports[1]?.links = [LinkStatus(id: 3, address: "host-3:2", connected: false)]
        cluster.reports[2]?.links = [LinkStatus(id: 3, address: "host-3:2", connected: isRunning)]
        cluster.run(seconds: 4)
        #expect(cluster.view.alarms.map(\.alert) == [isRunning ? "HoldfastLinkBroken" : "HoldfastControllerDown"])
        #expect(cluster.view.linkProblem == (isRunning ? "no link to controller 3 at host-3:2" : nil))
    }

    @Test(
        "a monitored lease raises an alarm after a minute without a holder or a long tenure, for the accounts of its model"
    )
    func monitoredLease() {
        var (cluster, lease) = (Cluster(), MonitoredLease())
        lease.longestTenure = .seconds(10)
        cluster.view.monitoredLeases = [.init(lease)]
        cluster.run(seconds: 60)
        #expect(cluster.view.alarms.isEmpty)
        cluster.run(seconds: 1)
        #expect(cluster.view.alarms.map(\.alert) == ["HoldfastLeaseWithoutHolder"])
        let hidden = cluster.view.json(after: nil, showsErrors: true) { _ in false }
        #expect(hidden["alarms"] == [] && hidden["monitored"] == [])
        for (seconds, alerts) in [(10.0, []), (11, ["HoldfastLeaseHeldTooLong"])] {
            cluster.view.monitoredLeases[0].tenureSeconds = seconds
            cluster.run(seconds: 1)
            #expect(cluster.view.alarms.map(\.alert) == alerts)
        }
    }
}
