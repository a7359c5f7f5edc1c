import HoldfastConsensus
import Testing

/// Tests the `LibraftWorkarounds` for elections and timers.
///
/// `RaftCore` uses the C library libraft. Each workaround is for one bug of this library. Some tests also turn off a
/// workaround, to show the effect of the bug.
@Suite struct WorkaroundElectionTests {
    private func termAfterLateVote(_ workarounds: LibraftWorkarounds) throws -> Term {
        let node = try CoreTestNode(workarounds: workarounds) { $0.preVote = true }
        // The node is not a candidate, so this response to a pre-vote request arrives too late.
        let update = try node.receive(
            .requestVoteResult(.init(term: 7, voteGranted: false, preVote: true)),
            from: 2
        )
        #expect((update.termAndVote == nil) == (node.core.term == 1))
        return node.core.term
    }

    @Test("late votes: a vote that arrives after the election does not raise the term")
    func lateVotes() throws {
        #expect(try self.termAfterLateVote(.all) == 1)
        #expect(try self.termAfterLateVote(.all.subtracting(.lateVotes)) == 7)
    }

    @Test("late votes: a candidate still counts its votes")
    func votesCount() throws {
        let node = try CoreTestNode()
        let now = node.core.deadline
        try node.step(.timeout, now: now)
        try node.receive(.requestVoteResult(.init(term: 2, voteGranted: true)), from: 3, now: now)
        #expect(node.core.role == .leader)
    }

    private func answerToPreVote(_ workarounds: LibraftWorkarounds) throws -> RequestVoteResult {
        let start = DurableState(
            term: 9,
            votedFor: nil,
            snapshot: nil,
            firstIndex: 1,
            entries: DurableState.bootstrap(CoreTestNode.configuration(of: 3)).entries
        )
        let node = try CoreTestNode(start: start, workarounds: workarounds) { $0.preVote = true }
        let request = RequestVote(term: 3, candidate: ServerID(2), lastIndex: 8, lastTerm: 2, preVote: true)
        return try #require(try node.receive(.requestVote(request), from: 2).messages.votes.first)
    }

    @Test("pre-vote term: the rejection of a pre-vote contains the newer term")
    func preVoteTerm() throws {
        let kept = try self.answerToPreVote(.all)
        #expect(!kept.voteGranted && kept.preVote)
        #expect(kept.term == 9)
        #expect(try self.answerToPreVote(.all.subtracting(.preVoteTerm)).term == 3)
    }

    /// Returns whether two connected controllers elect a leader within a simulated minute. Only the first one can win,
    /// because its log is longer. But it starts with an older term.
    private func findsLeader(_ workarounds: LibraftWorkarounds) throws -> Bool {
        let configuration = CoreTestNode.configuration(of: 3)
        let entries = DurableState.bootstrap(configuration).entries
        let cluster = try CoreTestCluster(
            workarounds: workarounds,
            starts: [
                DurableState(
                    term: 2,
                    votedFor: nil,
                    snapshot: nil,
                    firstIndex: 1,
                    entries: entries + [.command("x", term: 2)]
                ),
                DurableState(term: 6, votedFor: nil, snapshot: nil, firstIndex: 1, entries: entries),
                DurableState(term: 6, votedFor: nil, snapshot: nil, firstIndex: 1, entries: entries),
            ]
        ) { $0.preVote = true }
        // Disconnect the third controller. To win, a candidate now needs the votes of both remaining controllers.
        cluster.isolated = [ServerID(3)]
        try cluster.run(for: 60_000)
        return cluster.leader != nil
    }

    @Test("pre-vote term: a server with the longest log and an old term can be elected")
    func preVoteLivelock() throws {
        #expect(try self.findsLeader(.all))
        #expect(try !self.findsLeader(.all.subtracting(.preVoteTerm)))
    }

    /// Simulates several early timeouts of a leader while ten entries are in flight, and then submits a new entry.
    /// Returns how many entries the leader then sends to its two followers in total.
    private func sentAgain(_ workarounds: LibraftWorkarounds) throws -> Int {
        let cluster = try CoreTestCluster(workarounds: workarounds)
        let leader = try cluster.elect()
        try leader.step(.submit([.command("a")]), now: cluster.now)
        try cluster.settle()
        try cluster.run(for: 50)
        // The test does not deliver these ten entries, so the followers do not acknowledge them.
        try leader.step(.submit((0..<10).map { .command("\($0)") }), now: cluster.now)
        #expect(leader.outbox.appends.map(\.count) == [10, 10])
        leader.outbox = []
        var now = cluster.now
        for _ in 0..<3 {
            now += 1
            try leader.step(.timeout, now: now)
        }
        // With the workaround, the leader sends only this new entry to each follower. Without the workaround, it also
        // sends the ten unacknowledged entries again.
        try leader.step(.submit([.command("new")]), now: now)
        try leader.step(.timeout, now: now + 100)
        return leader.outbox.appends.map(\.count).reduce(0, +)
    }

    @Test("timer clamp: early timeouts do not make a leader send entries again")
    func timerClamp() throws {
        #expect(try self.sentAgain(.all) == 2)
        #expect(try self.sentAgain(.all.subtracting(.timerClamp)) >= 20)
    }

    @Test("timer clamp: a leader's deadline is one heartbeat interval after its last timeout")
    func timerClampDeadline() throws {
        let cluster = try CoreTestCluster()
        let leader = try cluster.elect()
        let elected = cluster.now
        #expect(leader.core.deadline == elected + 100)
        try leader.step(.timeout, now: elected + 140)
        #expect(leader.core.deadline == elected + 240)
    }

    private func restartedSoleVoter(_ workarounds: LibraftWorkarounds) throws -> CoreTestNode {
        let configuration = CoreTestNode.configuration(of: 1)
        let entries = DurableState.bootstrap(configuration).entries + [.command("a", term: 4)]
        let start = DurableState(term: 4, votedFor: ServerID(1), snapshot: nil, firstIndex: 1, entries: entries)
        return try CoreTestNode(of: 1, start: start, workarounds: workarounds)
    }

    @Test("sole voter: every start begins a new term, which is stored first")
    func soleVoter() throws {
        let kept = try self.restartedSoleVoter(.all)
        #expect(kept.core.role == .leader)
        #expect(kept.core.startUpdate.termAndVote == .init(term: 5, votedFor: ServerID(1)))
        #expect(kept.core.term == 5)
        #expect(kept.core.commitIndex == 2)
        #expect(try kept.step(.submit([.command("b")])).entries?.entries.map(\.term) == [5])
        #expect(try kept.persist().commitIndex == 3)

        // Without the workaround, the restarted controller leads in its old term 4 instead of starting a new term. This
        // is unsafe: if a crash had lost its last log entry, a new entry could get the same index and term as the lost
        // one, which Raft forbids.
        let broken = try self.restartedSoleVoter(.all.subtracting(.soleVoterTerm))
        #expect(broken.core.role == .leader)
        #expect(broken.core.startUpdate.termAndVote == nil)
        #expect(try broken.step(.submit([.command("b")])).entries?.entries.map(\.term) == [4])
    }

    @Test("sole voter: a new cluster with one controller begins in term 2")
    func soleVoterBootstrap() throws {
        let node = try CoreTestNode(of: 1)
        #expect(node.termAndVote == .init(term: 2, votedFor: ServerID(1)))
        #expect(node.core.leader == ServerID(1))
    }
}
