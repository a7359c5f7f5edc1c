import HoldfastConsensus
import HoldfastSimulator
import Testing

@Suite struct NodeRestartTests {
    /// Starts controllers whose disks are in this term, with a pause of two seconds after a restart.
    private func cluster(_ count: Int, term: Term) throws -> NodeTestCluster {
        var disk = DurableState.bootstrap(NodeTestCluster.configuration(of: count))
        disk.term = term
        return try NodeTestCluster(count, start: disk) { $0.pauseAfterRestart = 2_000 }
    }

    @Test("restarted controllers send nothing for two seconds, so that a successor's call comes first")
    func pause() throws {
        let cluster = try self.cluster(3, term: 5)
        cluster.advance(1_999)
        #expect(cluster.sent.isEmpty)
        #expect(cluster.elect() != 0 && cluster.now < 3_000)
    }

    @Test("a new cluster and a single controller do not pause", arguments: [(3, 1), (1, 5)] as [(Int, Term)])
    func withoutPause(count: Int, term: Term) throws {
        let cluster = try self.cluster(count, term: term)
        #expect(cluster.elect() != 0 && cluster.now < 2_000)
    }

    @Test("the pause ends with the first message of a peer, so it delays no failover")
    func failover() throws {
        let cluster = try self.cluster(3, term: 5)
        try cluster.start(1, from: cluster.controllers[0].disk.durable)
        #expect(cluster.elect() == 1)
        cluster.advance(100)
        cluster.isCut = { $0 == 1 || $1 == 1 }
        for id in [2, 3] { cluster.handle(id, .peerStopped(ServerID(1))) }
        cluster.advance(50)
        #expect(cluster.controllers[1].node.status.role == .leader && cluster.now < 2_000)
    }
}
