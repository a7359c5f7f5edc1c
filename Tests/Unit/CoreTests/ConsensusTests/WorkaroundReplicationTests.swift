import HoldfastConsensus
import Testing

/// Tests the `LibraftWorkarounds` for replication.
///
/// `RaftCore` uses the C library libraft. Each workaround is for one bug of this library. Some tests also turn off a
/// workaround, to show the effect of the bug.
@Suite struct WorkaroundReplicationTests {
    private func append(
        term: Term = 2,
        after index: LogIndex,
        _ previous: Term,
        through last: LogIndex,
        commit: LogIndex
    ) -> Message {
        .appendEntries(
            AppendEntries(
                term: term,
                previousIndex: index,
                previousTerm: previous,
                leaderCommit: commit,
                entries: last <= index ? [] : (index + 1...last).map { .command("\($0)", term: term) }
            )
        )
    }

    /// Sends a delayed message of the leader to a follower. Returns the follower's commit index afterwards, and the new
    /// commit index that `RaftCore` reported for this message, if any.
    private func commitAfterDelayedMessage(
        _ workarounds: LibraftWorkarounds
    ) throws -> (index: LogIndex, reported: LogIndex?) {
        let node = try CoreTestNode(workarounds: workarounds)
        try node.receive(self.append(after: 1, 1, through: 5, commit: 5), from: 2)
        try node.persist()
        #expect(node.core.commitIndex == 5)
        let update = try node.receive(self.append(after: 1, 1, through: 2, commit: 6), from: 2)
        return (node.core.commitIndex, update.commitIndex)
    }

    @Test("commit clamp: a delayed message does not lower the commit index")
    func commitClamp() throws {
        let kept = try self.commitAfterDelayedMessage(.all)
        #expect(kept.index == 5)
        #expect(kept.reported == nil)
        let broken = try self.commitAfterDelayedMessage(.all.subtracting(.commitClamp))
        #expect(broken.index == 2)
        #expect(broken.reported == 2)
    }

    @Test("commit clamp: a message that continues from the commit index still raises it")
    func commitClampLetsProgressThrough() throws {
        let node = try CoreTestNode()
        try node.receive(self.append(after: 1, 1, through: 5, commit: 3), from: 2)
        try node.persist()
        #expect(node.core.commitIndex == 3)
        #expect(try node.receive(self.append(after: 3, 2, through: 5, commit: 9), from: 2).commitIndex == 5)
    }

    /// A follower rejects an entry and then acknowledges it, but the rejection reaches the leader last. Returns the
    /// messages that the leader sends after it has received the rejection.
    private func sentAfterStaleRejection(_ workarounds: LibraftWorkarounds) throws -> [AppendEntries] {
        let cluster = try CoreTestCluster(workarounds: workarounds)
        let leader = try cluster.elect()
        for number in 0..<3 {
            try leader.step(.submit([.command("\(number)")]), now: cluster.now)
            try cluster.settle()
        }
        let match = leader.core.lastIndex
        #expect(leader.core.matchIndex(of: ServerID(3)) == match)
        // Disconnect the follower for a while, to provoke a bug of libraft. The bug is in the handling of a late
        // rejection of an entry that the follower has since acknowledged. While the follower keeps responding, libraft
        // correctly ignores such a rejection.
        cluster.isolated = [ServerID(3)]
        try cluster.run(for: 300)
        try leader.step(.submit([.command("more")]), now: cluster.now)
        try cluster.settle()
        leader.outbox = []
        let stale = AppendEntriesResult(term: leader.core.term, rejectedIndex: match, lastIndex: match - 1)
        let update = try leader.receive(.appendEntriesResult(stale), from: 3, now: cluster.now)
        return update.messages.appends
    }

    @Test("stale reject: a rejection that is older than an acknowledgement is ignored")
    func staleReject() throws {
        #expect(try self.sentAfterStaleRejection(.all).isEmpty)
        let broken = try self.sentAfterStaleRejection(.all.subtracting(.staleReject))
        // Without the workaround, the leader sends a message for an earlier position in the log, although the follower
        // has already acknowledged the entries after it. The message contains no entries.
        let message = try #require(broken.first)
        #expect(message.previousIndex < 4)
        #expect(message.count == 0)
    }

    @Test("stale reject: a rejection of a newer term still ends the leadership")
    func staleRejectLearnsTerm() throws {
        let cluster = try CoreTestCluster()
        let leader = try cluster.elect()
        let term = leader.core.term + 1
        try leader.receive(
            .appendEntriesResult(.init(term: term, rejectedIndex: 1, lastIndex: 0)),
            from: 3,
            now: cluster.now
        )
        #expect(leader.core.role == .follower)
        #expect(leader.core.term == term)
    }

    private func compactedFollower(_ workarounds: LibraftWorkarounds) throws -> CoreTestNode {
        let snapshot = Snapshot(
            index: 10,
            term: 2,
            configuration: CoreTestNode.configuration(of: 3),
            configurationIndex: 1,
            data: []
        )
        return try CoreTestNode(
            start: DurableState(term: 2, votedFor: nil, snapshot: snapshot, firstIndex: 11, entries: []),
            workarounds: workarounds
        )
    }

    @Test("compacted prefix: only the entries after the snapshot are appended")
    func compactedPrefix() throws {
        let kept = try self.compactedFollower(.all)
        let update = try kept.receive(self.append(after: 7, 2, through: 12, commit: 10), from: 2)
        #expect(update.entries == .init(at: 11, entries: [.command("11", term: 2), .command("12", term: 2)]))
        let broken = try self.compactedFollower(.all.subtracting(.compactedPrefix))
        let refused = try broken.receive(self.append(after: 7, 2, through: 12, commit: 10), from: 2)
        #expect(refused.entries == nil)
        #expect(refused.messages.results.map(\.rejectedIndex) == [7])
    }

    @Test("compacted prefix: entries that the snapshot covers are acknowledged and not appended", arguments: [0, 4, 9])
    func coveredEntries(previous: LogIndex) throws {
        let node = try self.compactedFollower(.all)
        var entries = (previous + 1...10).map { Entry.command("\($0)", term: 2) }
        if previous == 0 { entries[0] = Entry(term: 1, kind: .configuration, payload: node.configuration.encoded()) }
        let update = try node.receive(
            .appendEntries(
                .init(
                    term: 2,
                    previousIndex: previous,
                    previousTerm: previous == 0 ? 0 : 2,
                    leaderCommit: 10,
                    entries: entries
                )
            ),
            from: 2
        )
        #expect(update.entries == nil)
        #expect(update.messages.results == [.init(term: 2, rejectedIndex: 0, lastIndex: 10, features: 1)])
        #expect(node.core.lastIndex == 10)
    }

    @Test("compacted prefix: a leader with another entry at the end of the snapshot stops the core")
    func contradictsSnapshot() throws {
        let node = try self.compactedFollower(.all)
        let error = #expect(throws: RaftCoreError.self) {
            try node.receive(self.append(term: 3, after: 8, 2, through: 12, commit: 10), from: 2)
        }
        #expect(error?.code == .conflictingHistory)
    }

    @Test("compacted prefix: a message that ends inside the snapshot is acknowledged up to the snapshot")
    func endsInsideSnapshot() throws {
        let node = try self.compactedFollower(.all)
        let update = try node.receive(self.append(after: 3, 2, through: 5, commit: 10), from: 2)
        #expect(update.entries == nil)
        #expect(update.messages.results.map(\.lastIndex) == [10])
    }
}
