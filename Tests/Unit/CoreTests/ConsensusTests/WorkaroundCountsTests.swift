import HoldfastConsensus
import Testing

@Suite struct WorkaroundCountsTests {
    @Test("each workaround has a counter with its name")
    func names() throws {
        let node = try CoreTestNode { $0.preVote = true }
        #expect(node.core.workaroundCounts == WorkaroundCounts())
        #expect(node.core.workaroundCounts.byName.count == LibraftWorkarounds.names.count)
        #expect(LibraftWorkarounds.all.rawValue == 1 << LibraftWorkarounds.names.count - 1)
        // The node is not a candidate, so this response to a pre-vote request arrives too late.
        try node.receive(.requestVoteResult(.init(term: 7, voteGranted: false, preVote: true)), from: 2)
        #expect(node.core.workaroundCounts[.lateVotes] == 1)
        #expect(node.core.workaroundCounts.byName["late_votes"] == 1)
        #expect(node.core.workaroundCounts.byName.values.reduce(0, +) == 1)
    }

    @Test("a message is counted only when the workaround changed it")
    func onlyWhatChanged() throws {
        let node = try CoreTestNode()
        func append(through last: LogIndex, commit: LogIndex) throws {
            let entries = (2...last).map { Entry.command("\($0)", term: 2) }
            try node.receive(
                .appendEntries(
                    AppendEntries(
                        term: 2,
                        previousIndex: 1,
                        previousTerm: 1,
                        leaderCommit: commit,
                        entries: entries
                    )
                ),
                from: 2
            )
        }
        try append(through: 5, commit: 5)
        try node.persist()
        #expect(node.core.workaroundCounts == WorkaroundCounts())
        try append(through: 2, commit: 6)
        #expect(node.core.workaroundCounts[.commitClamp] == 1)
        try node.compact(upTo: 4)
        try append(through: 5, commit: 5)
        #expect(node.core.workaroundCounts[.compactedPrefix] == 1)
        #expect(node.core.workaroundCounts[.commitClamp] == 1)
    }

    @Test("a workaround that is off is not counted")
    func off() throws {
        let node = try CoreTestNode(workarounds: .all.subtracting(.lateVotes)) { $0.preVote = true }
        try node.receive(.requestVoteResult(.init(term: 7, voteGranted: false, preVote: true)), from: 2)
        #expect(node.core.workaroundCounts == WorkaroundCounts())
    }

    @Test("the new term of a sole voter is counted when the node starts")
    func soleVoter() throws {
        #expect(try CoreTestNode(of: 1).core.workaroundCounts[.soleVoterTerm] == 1)
        #expect(try CoreTestNode(of: 3).core.workaroundCounts[.soleVoterTerm] == 0)
    }
}
