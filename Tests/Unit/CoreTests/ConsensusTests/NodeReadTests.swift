import HoldfastConsensus
import Testing

@Suite struct NodeReadTests {
    private func confirmations(_ controller: TestController) -> [UInt64: LogIndex] {
        var indexes: [UInt64: LogIndex] = [:]
        for case .leadershipConfirmed(let tag, let index) in controller.actions { indexes[tag] = index }
        return indexes
    }

    @Test("a check of the leadership returns the commit index, and writes nothing", arguments: [1, 3, 5])
    func confirmed(count: Int) throws {
        let cluster = try NodeTestCluster(count)
        let leader = cluster.elect()
        cluster.handle(leader, .propose([1], tag: 1))
        cluster.advance(200)
        let writes = cluster.controllers.map(\.writes.count)
        cluster.handle(leader, .checkLeadership(tag: 2))
        cluster.settle()
        let controller = cluster.controllers[leader - 1]
        #expect(self.confirmations(controller) == [2: controller.node.log.lastIndex])
        #expect(cluster.controllers.map(\.writes.count) == writes)
    }

    @Test("a lost check is repeated, and an earlier confirmation does not count for it")
    func repeated() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        cluster.advance(200)
        cluster.handle(leader, .checkLeadership(tag: 1))
        cluster.settle()
        cluster.isCut = { _, _ in true }
        cluster.handle(leader, .checkLeadership(tag: 2))
        cluster.settle()
        #expect(Set(self.confirmations(cluster.controllers[leader - 1]).keys) == [1])
        cluster.isCut = { _, _ in false }
        cluster.advance(150)
        #expect(Set(self.confirmations(cluster.controllers[leader - 1]).keys) == [1, 2])
    }

    @Test("a leader that has been replaced without knowing it gets no confirmation")
    func replaced() throws {
        let cluster = try NodeTestCluster(3)
        let old = cluster.elect()
        cluster.advance(200)
        // The old leader's messages arrive, but it hears nothing of the election that it has requested.
        cluster.isCut = { _, to in to == old }
        cluster.handle(old, .transferLeadership(to: ServerID(UInt64(old % 3 + 1))))
        cluster.settle()
        try #require(cluster.controllers.count { $0.node.status.isServing } == 2)
        cluster.isCut = { _, _ in false }
        cluster.handle(old, .checkLeadership(tag: 1))
        cluster.advance(200)
        #expect(self.confirmations(cluster.controllers[old - 1]).isEmpty)
        #expect(cluster.controllers[old - 1].proposalFailures == [1: .notLeader(nil)])
    }
}
