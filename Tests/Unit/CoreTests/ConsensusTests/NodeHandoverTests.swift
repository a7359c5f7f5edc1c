import HoldfastConsensus
import Testing

@Suite struct NodeHandoverTests {
    @Test("leadership is transferred to the named peer without an election timeout", arguments: [3, 5])
    func named(count: Int) throws {
        let cluster = try NodeTestCluster(count)
        let old = cluster.elect()
        cluster.advance(200)
        let target = old % count + 1
        cluster.handle(old, .transferLeadership(to: ServerID(UInt64(target))))
        cluster.advance(100)
        #expect(cluster.controllers[old - 1].handovers == [true])
        #expect(cluster.controllers[target - 1].node.status.isServing)
    }

    @Test("a transfer of leadership waits until the peer has the whole log")
    func waits() throws {
        let cluster = try NodeTestCluster(3)
        let old = cluster.elect()
        cluster.advance(200)
        let target = old % 3 + 1
        cluster.controllers[target - 1].isDiskWorking = false
        cluster.handle(old, .propose([1], tag: 1))
        cluster.settle()
        cluster.handle(old, .transferLeadership(to: ServerID(UInt64(target))))
        cluster.advance(300)
        #expect(cluster.controllers[old - 1].node.status.isServing)
        #expect(!cluster.sent.contains { if case .timeoutNow = $0.message { true } else { false } })
        cluster.controllers[target - 1].isDiskWorking = true
        cluster.advance(150)
        #expect(cluster.controllers[target - 1].node.status.isServing)
    }

    @Test("proposals are rejected during a transfer of leadership, and accepted again after it has failed")
    func refusing() throws {
        let cluster = try NodeTestCluster(3) { $0.transferTimeout = 300 }
        let leader = cluster.elect()
        cluster.advance(200)
        let target = leader % 3 + 1
        cluster.controllers[target - 1].isDiskWorking = false
        cluster.handle(leader, .propose([1], tag: 1))
        cluster.handle(leader, .transferLeadership(to: ServerID(UInt64(target))))
        cluster.handle(leader, .propose([2], tag: 2))
        cluster.advance(299)
        #expect(cluster.controllers[leader - 1].proposalFailures == [2: .draining])
        #expect(cluster.controllers[leader - 1].handovers.isEmpty)
        cluster.advance(2)
        #expect(cluster.controllers[leader - 1].handovers == [false])
        cluster.handle(leader, .propose([3], tag: 3))
        cluster.advance(10)
        #expect(cluster.controllers[leader - 1].appliedTags == [1, 3])
    }

    @Test("a draining leader transfers its leadership to any peer and rejects all later proposals")
    func drain() throws {
        let cluster = try NodeTestCluster(3)
        let old = cluster.elect()
        cluster.advance(200)
        cluster.handle(old, .drain)
        cluster.advance(150)
        #expect(cluster.controllers[old - 1].handovers == [true])
        #expect(cluster.controllers.contains { $0.node.status.isServing })
        #expect(!cluster.controllers[old - 1].node.status.isServing)
    }

    @Test("a node that is elected while it drains transfers its leadership again")
    func drainedAndElected() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        cluster.advance(200)
        let drained = leader % 3 + 1
        cluster.handle(drained, .drain)
        cluster.handle(leader, .transferLeadership(to: ServerID(UInt64(drained))))
        cluster.advance(500)
        #expect(cluster.controllers[drained - 1].handovers == [true, true])
        #expect(cluster.controllers[drained - 1].node.status.role == .follower)
        #expect(cluster.controllers.contains { $0.node.status.isServing })
    }

    @Test("a transfer of leadership by the only voter fails immediately")
    func nobody() throws {
        let cluster = try NodeTestCluster(1)
        _ = cluster.elect()
        cluster.handle(1, .drain)
        #expect(cluster.controllers[0].handovers == [false])
        cluster.handle(1, .propose([1], tag: 1))
        #expect(cluster.controllers[0].proposalFailures == [1: .draining])
    }

    @Test("a transfer ends immediately on a follower, and fails for an unknown server")
    func nothing() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        cluster.advance(100)
        cluster.handle(leader % 3 + 1, .transferLeadership(to: nil))
        #expect(cluster.controllers[leader % 3].handovers == [true])
        cluster.handle(leader, .transferLeadership(to: ServerID(9)))
        #expect(cluster.controllers[leader - 1].handovers == [false])
    }

    @Test("a transfer to a silent peer does not interrupt proposals")
    func silent() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        let target = leader % 3 + 1
        cluster.isCut = { from, _ in from == target }
        cluster.advance(500)
        cluster.handle(leader, .transferLeadership(to: ServerID(UInt64(target))))
        cluster.handle(leader, .propose([1], tag: 1))
        cluster.settle()
        #expect(cluster.controllers[leader - 1].handovers == [false])
        #expect(cluster.controllers[leader - 1].appliedTags == [1])
    }

    @Test("successful transfers can follow each other without a pause")
    func backAndForth() throws {
        let cluster = try NodeTestCluster(3)
        let first = cluster.elect()
        let second = first % 3 + 1
        cluster.advance(200)
        for (old, new) in [(first, second), (second, first), (first, second)] {
            cluster.handle(old, .transferLeadership(to: ServerID(UInt64(new))))
            cluster.advance(100)
            #expect(cluster.controllers[new - 1].node.status.isServing)
        }
    }

    @Test("a leader serves for three seconds after a failed transfer, and then accepts another one")
    func repeated() throws {
        let cluster = try NodeTestCluster(3) { $0.transferTimeout = 300 }
        let leader = cluster.elect()
        cluster.advance(200)
        let target = leader % 3 + 1
        let request = NodeEvent.transferLeadership(to: ServerID(UInt64(target)))
        cluster.controllers[target - 1].isDiskWorking = false
        cluster.handle(leader, .propose([1], tag: 0))
        cluster.handle(leader, request)
        cluster.advance(300)
        cluster.controllers[target - 1].isDiskWorking = true
        for tag in 1...30 as ClosedRange<UInt64> {
            cluster.handle(leader, request)
            cluster.handle(leader, .propose([1], tag: tag))
            cluster.advance(100)
        }
        #expect(cluster.controllers[leader - 1].appliedTags == Array(0...30))
        cluster.handle(leader, request)
        cluster.advance(100)
        #expect(cluster.controllers[target - 1].node.status.isServing)
    }

    @Test("a leader says why it refuses a transfer to itself, to a standby, or without followers")
    func refusals() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        cluster.handle(leader, .propose([1], tag: 1))
        cluster.advance(200)
        cluster.handle(leader, .changeMembers(MemberChange(.add(address: "new:1", peerAddress: "")), tag: 2))
        cluster.advance(100)
        let controller = cluster.controllers[leader - 1]
        #expect(controller.node.transferRefusal(to: ServerID(UInt64(leader)), now: cluster.now) == .unknownTarget)
        #expect(controller.node.transferRefusal(to: ServerID(4), now: cluster.now) == .standby)
        #expect(controller.node.transferRefusal(to: nil, now: cluster.now) == nil)

        let single = try NodeTestCluster(1)
        _ = single.elect()
        #expect(single.controllers[0].node.transferRefusal(to: nil, now: single.now) == .onlyVoter)
    }
}
