import Glibc
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastPeerTesting
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.serialized, .timeLimit(.minutes(2))) struct RaftClusterTests {
    @Test("three controllers elect one leader and apply the same operations")
    func election() async throws {
        let cluster = try await TestCluster.start(3)
        let first = try await cluster.claim("one")
        let (result, index) = try await cluster.apply(.claim(key("two"), holder: "b", milliseconds: 60_000))
        guard case .granted(let second) = result, let first else {
            Issue.record("\(String(describing: result))")
            return
        }
        #expect(second.token > first.token)
        for controller in cluster.controllers {
            try await controller.raft.applied(index, deadline: .sinceBoot() + .seconds(20))
            let holders = controller.raft.read { state in
                [state.lease(key("one"))?.holder, state.lease(key("two"))?.holder]
            }
            #expect(holders == ["a", "b"])
        }
        let leading = cluster.controllers.map(\.raft.status).filter { $0.role == .leader }
        #expect(leading.count == 1)
        try await cluster.close()
    }

    @Test("a follower rejects an operation, and returns the leader's id and address")
    func notLeader() async throws {
        let cluster = try await TestCluster.start(3)
        let leader = try await cluster.leader()
        let follower = try #require(cluster.controllers.first { $0.id != leader.id })
        try await follower.wait { $0.leader?.id == leader.id }
        let outcome = await follower.operations.perform(nil)
        guard case .rejected(let rejection) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        #expect(rejection.reason == .notLeader)
        // The rejection names the current leader, which may have changed in the meantime. So only check that the id and
        // the address in the rejection belong to the same controller.
        let named = try #require(rejection.leader)
        #expect(named.address == cluster.controllers.first { $0.id == named.id }?.server.address)
        try await cluster.close()
    }

    @Test("a restarted controller catches up with the entries that it has missed")
    func restart() async throws {
        let cluster = try await TestCluster.start(3)
        _ = try await cluster.claim("before")
        let leader = try await cluster.leader()
        let follower = try #require(cluster.controllers.first { $0.id != leader.id })
        try await follower.stop()
        #expect(!follower.operations.hasConsumer)
        let (_, index) = try await cluster.apply(.claim(key("meanwhile"), holder: "b", milliseconds: 60_000))
        try await follower.start()
        try await follower.raft.applied(index, deadline: .sinceBoot() + .seconds(20))
        #expect(follower.raft.read { $0.lease(key("meanwhile"))?.holder } == "b")
        try await cluster.close()
    }

    @Test("after a restart of all controllers, leases keep their holders, and new tokens are larger")
    func durability() async throws {
        let cluster = try await TestCluster.start(3)
        let before = try #require(try await cluster.claim("kept"))
        for controller in cluster.controllers { try await controller.stop() }
        for controller in cluster.controllers { try await controller.start() }
        let refused = try #require(try await cluster.claim("kept", "b"))
        #expect(refused.holder == "a")
        #expect(refused.token == before.token)
        let after = try #require(try await cluster.claim("new", "b"))
        #expect(after.token > before.token)
        try await cluster.close()
    }

    @Test("before it replies, the leader records that the follower has the entry, whichever of them has written first")
    func recordsStoredEntries() async throws {
        let cluster = try await TestCluster.start(3)
        try await cluster.controllers[2].stop()
        let records = cluster.controllers.compactMap(\.identity.starts)
        for round in 0..<200 {
            let index = try await cluster.apply(.claim(key("lease-\(round)"), holder: "h", milliseconds: 60_000)).index
            try #require(max(records[0].acknowledged(by: 2), records[1].acknowledged(by: 1)) >= index)
        }
        try await cluster.close()
    }

    @Test("controllers that are restarted in turn, and miss entries, are not mistaken for old copies")
    func noFalseRefusal() async throws {
        let cluster = try await TestCluster.start(3)
        for controller in cluster.controllers {
            try await controller.stop()
            let index = try await cluster.apply(.claim(key("\(controller.id)"), holder: "h", milliseconds: 60_000))
                .index
            try await controller.start()
            for other in cluster.controllers where other.id != controller.id {
                controller.identity.starts?.require(other.identity.starts?.acknowledged(by: controller.id) ?? 0)
            }
            try await controller.raft.applied(index, deadline: .sinceBoot() + .seconds(60))
        }
        // `save` throws if a controller was marked as having an outdated disk, which must not happen here.
        for controller in cluster.controllers { try controller.identity.starts?.save() }
        try await cluster.close()
    }

    @Test("a leader transfers its leadership before it stops")
    func handover() async throws {
        let cluster = try await TestCluster.start(3)
        _ = try await cluster.claim("x")
        let leader = try await cluster.leader()
        try await leader.stop()
        let next = try await cluster.leader(except: leader.id)
        #expect(next.id != leader.id)
        #expect(try await cluster.claim("x", "b")?.holder == "a")
        try await cluster.close()
    }

    @Test("a draining leader transfers its leadership, reports this, and continues as a follower")
    func drain() async throws {
        let cluster = try await TestCluster.start(3)
        let leader = try await cluster.leader()
        try await leader.drain()
        let next = try await cluster.leader(except: leader.id)
        try await leader.wait { $0.leader?.id == next.id }
        let (_, index) = try await cluster.apply(.claim(key("after"), holder: "a", milliseconds: 60_000))
        try await leader.raft.applied(index, deadline: .sinceBoot() + .seconds(20))
        try await cluster.close()
    }

    @Test("leadership does not change while all threads of Swift's thread pool are blocked")
    func blockedPool() async throws {
        let options = RaftOptions(electionTimeout: .seconds(1), heartbeat: .milliseconds(50))
        let cluster = try await TestCluster.start(3, options: options)
        _ = try await cluster.claim("x")
        let term = try await cluster.leader().raft.status.term
        await withTaskGroup(of: Void.self) { group in
            // Block all threads of Swift's cooperative thread pool for longer than any election timeout.
            for _ in 0..<sysconf(CInt(_SC_NPROCESSORS_ONLN)) { group.addTask { usleep(2_500_000) } }
        }
        for controller in cluster.controllers { #expect(controller.raft.status.term == term) }
        try await cluster.close()
    }

    @Test("a follower that needs removed entries gets a snapshot, and its event readers get a gap")
    func snapshot() async throws {
        let cluster = try await TestCluster.start(3, options: RaftOptions(snapshotThreshold: 16, trailingEntries: 4))
        _ = try await cluster.claim("first")
        let leader = try await cluster.leader()
        let follower = try #require(cluster.controllers.first { $0.id != leader.id })
        try await follower.stop()
        var index: UInt64 = 0
        for round in 0..<60 {
            index = try await cluster.apply(
                .claim(key("lease-\(round)"), holder: "h", milliseconds: 60_000)
            ).index
        }
        let running = try await follower.start()
        let events = running.raft.events(handleDirectly: { _ in false })
        try await follower.raft.applied(index, deadline: .sinceBoot() + .seconds(30))
        let count = follower.raft.read { $0.count }
        #expect(count == 61)
        // Skip the first element, which only contains the index at which this reader starts.
        #expect(await events.dropFirst().first { _ in true }?.gap == true)
        try await cluster.close()
    }

    @Test("a follower gets entries that the leader has only on its disk")
    func entriesFromDisk() async throws {
        let cluster = try await TestCluster.start(3, options: RaftOptions(trailingBytes: 1_000))
        _ = try await cluster.claim("first")
        let leader = try await cluster.leader()
        let follower = try #require(cluster.controllers.first { $0.id != leader.id })
        try await follower.stop()
        var index: UInt64 = 0
        for round in 0..<100 {
            index = try await cluster.apply(.claim(key("lease-\(round)"), holder: "h", milliseconds: 60_000)).index
        }
        _ = try await follower.start()
        try await follower.raft.applied(index, deadline: .sinceBoot() + .seconds(30))
        #expect(follower.raft.read { $0.count } == 101)
        try await cluster.close()
    }

    @Test("peers stay connected when the API server stops, and event readers get all events in order")
    func apiServerGone() async throws {
        let cluster = try await TestCluster.start(3)
        _ = try await cluster.claim("warm")
        let leader = try await cluster.leader()
        for controller in cluster.controllers { controller.server.acceptPeers(nil) }
        let events = leader.raft.events(handleDirectly: { _ in false })
        for name in ["a", "b", "c"] { _ = try await cluster.claim(name) }
        var names: [String] = []
        for await entry in events.dropFirst() {
            #expect(!entry.gap)
            names += entry.events.map(\.key.name)
            if names.count == 3 { break }
        }
        #expect(names == ["a", "b", "c"])
        try await cluster.close()
    }

    @Test("simultaneous submissions share log entries, and each gets its own outcome")
    func batching() async throws {
        let cluster = try await TestCluster.start(1)
        let leader = try await cluster.leader()
        let before = leader.raft.status.appliedIndex
        let outcomes = await withTaskGroup(of: (Int, OperationOutcome).self) { group in
            for number in 0..<500 {
                group.addTask {
                    let operation = LeaseOperation(
                        id: OperationID(high: 1, low: UInt64(number)),
                        notAfter: GlobalTime(milliseconds: 60_000),
                        command: .claim(
                            key("n-\(number)"),
                            holder: "h-\(number)",
                            milliseconds: UInt64(60_000 + number)
                        )
                    )
                    return (number, await leader.operations.perform(number % 5 == 0 ? nil : operation))
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
        for (number, outcome) in outcomes {
            switch outcome {
            case .applied(.granted(let grant)?, _):
                #expect(grant.holder == "h-\(number)" && grant.remainingMilliseconds == 60_000 + number)
            case .applied(nil, _): #expect(number % 5 == 0)
            default: Issue.record("\(number): \(outcome)")
            }
        }
        #expect(leader.raft.status.appliedIndex - before < 500)
        try await cluster.close()
    }
}
