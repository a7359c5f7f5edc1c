import HoldfastConsensus
import Testing

@Suite struct NodeFaultTests {
    private let cluster: NodeTestCluster
    private let leader: Int
    private var followers: [Int] { (1...3).filter { $0 != self.leader } }

    init() throws {
        self.cluster = try NodeTestCluster(3)
        self.leader = self.cluster.elect()
        self.work(for: 500)
    }

    private subscript(id: Int) -> TestController { self.cluster.controllers[id - 1] }
    private var leaders: [Int] { (1...3).filter { self[$0].node.status.role == .leader } }
    private func server(_ id: Int) -> ServerID { ServerID(UInt64(id)) }
    private func isolate(_ id: Int?) { self.cluster.isCut = { Int($0) == id || Int($1) == id } }

    /// Proposes an entry every 100 ms.
    private func work(for milliseconds: Int) {
        for _ in 0..<milliseconds / 100 {
            for id in self.leaders { self.cluster.handle(id, .propose([1], tag: self.cluster.now)) }
            self.cluster.advance(100)
        }
    }

    @Test("followers do not wait for the time-out after the leader's process has ended")
    func stoppedLeader() {
        self.isolate(self.leader)
        for id in self.followers { self.cluster.handle(id, .peerStopped(self.server(self.leader))) }
        self.cluster.advance(30)
        #expect(self.leaders.contains(self.followers[0]))
    }

    @Test("one follower that wrongly considers the leader stopped causes no election")
    func wrongReport() {
        let term = self[self.leader].node.status.term
        self.cluster.isCut = { [leader, followers] in $0 == leader && $1 == followers[0] }
        self.cluster.handle(self.followers[0], .peerStopped(self.server(self.leader)))
        self.cluster.advance(2_000)
        #expect(self[self.leader].node.status.term == term && self.leaders == [self.leader])
    }

    @Test("a transfer's target that was cut off does not depose the leader, and keeps its time-out")
    func cutOffTarget() {
        let (target, term) = (self.followers[0], self[self.leader].node.status.term)
        self.cluster.isCut = { from, _ in from == target }
        self.cluster.handle(self.leader, .transferLeadership(to: self.server(target)))
        self.cluster.settle()
        #expect(self[target].node.status.role == .candidate)
        self.isolate(target)
        self.work(for: 10_000)
        #expect(self[target].node.electionTimeout == 400)
        self.isolate(nil)
        self.work(for: 1_000)
        #expect(self[target].node.status.term == term && self.leaders == [self.leader])
    }

    @Test("the time-out grows with each failed election, and returns to its setting after a commit")
    func failedElections() {
        self.isolate(self.leader)
        self.cluster.change = { message in
            guard case .requestVoteResult(var result) = message, !result.preVote else { return message }
            result.voteGranted = false
            return .requestVoteResult(result)
        }
        var timeouts: Set<Milliseconds> = []
        for _ in 0..<200 {
            self.cluster.advance(100)
            timeouts.insert(self[self.followers[0]].node.electionTimeout)
        }
        #expect(timeouts == [400, 800, 1_600, 3_200, 4_000])
        self.cluster.change = { $0 }
        self.work(for: 9_000)
        #expect(self[self.followers[0]].node.electionTimeout == 400)
    }

    @Test("the leader sends each entry only once to a follower that stores nothing")
    func noRepetition() {
        let follower = self.followers[0]
        self[follower].isDiskWorking = false
        self.cluster.isCut = { from, _ in from == follower }
        self.cluster.sent = []
        self.work(for: 3_000)
        var entries = 0
        for case (_, UInt64(follower), .appendEntries(let append)) in self.cluster.sent { entries += append.count }
        #expect(entries == 30)
    }

    @Test("a leader whose disk hangs hands over after two seconds, and recovers with its disk")
    func hungLeader() {
        self[self.leader].isDiskWorking = false
        self.work(for: 1_900)
        #expect(self.leaders == [self.leader])
        self.work(for: 400)
        #expect(
            self[self.leader].node.health == .diskStalled && self.leaders.count == 1 && self.leaders != [self.leader]
        )
        self[self.leader].isDiskWorking = true
        self.work(for: 3_500)
        #expect(self[self.leader].node.health == .healthy)
    }

    @Test("if all disks are slow, the leader stays and all controllers serve")
    func allSlow() {
        for _ in 0..<5 {
            for id in 1...3 { self[id].isDiskWorking = false }
            self.work(for: 3_000)
            for id in self.followers + [self.leader] {
                #expect(self[id].node.health == .diskSlow)
                self[id].isDiskWorking = true
                self.cluster.advance(60)
            }
        }
        #expect(self.leaders == [self.leader] && self[self.leader].node.electionTimeout == 4_000)
        self.work(for: 300)
        #expect(self[self.leader].node.electionTimeout == 400)
    }

    @Test("a follower reports why it cannot serve", arguments: [NodeHealth.diskStalled, .behind, .isolated])
    func follower(health: NodeHealth) {
        let follower = self.followers[0]
        if health == .diskStalled { self[follower].isDiskWorking = false } else { self.isolate(follower) }
        self.work(for: 300)
        if health == .behind { self.cluster.isCut = { from, _ in from == follower } }
        self.work(for: 7_500)
        #expect(self[follower].node.health == health && self[self.leader].node.health == .healthy)
    }
}
