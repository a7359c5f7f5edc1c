import HoldfastSimulator
import Testing

@testable import HoldfastConsensus

@Suite struct NodeSnapshotTests {
    @Test("a snapshot is taken after enough entries, and then the log keeps only the trailing entries")
    func threshold() throws {
        let cluster = try NodeTestCluster(1) {
            $0.snapshotThreshold = 10
            $0.core.snapshotTrailing = 3
        }
        _ = cluster.elect()
        for tag in 1...25 as ClosedRange<UInt64> {
            cluster.handle(1, .propose([UInt8(tag)], tag: tag))
            cluster.settle()
        }
        let controller = cluster.controllers[0]
        let snapshot = try #require(controller.node.log.snapshot)
        #expect(snapshot.index >= 20)
        #expect(controller.node.log.firstIndex == snapshot.index - 3 + 1)
        #expect(controller.disk.durable.snapshot == snapshot)
        #expect(controller.disk.durable.firstIndex == controller.node.log.firstIndex)
    }

    @Test(
        "large entries cause a snapshot before the entry threshold, and only a few of them stay in the log"
    )
    func bytes() throws {
        let cluster = try NodeTestCluster(3) {
            $0.snapshotThreshold = 1_000_000
            $0.snapshotBytes = 2_000
            $0.trailingBytes = 1_000
        }
        let leader = cluster.elect()
        var most = 0
        for tag in 1...60 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose(Array(repeating: 1, count: 200), tag: tag))
            cluster.settle()
            let log = cluster.controllers[leader - 1].node.log
            most = max(most, Int(log.lastIndex - log.firstIndex) + 1)
        }
        cluster.advance(200)
        for controller in cluster.controllers {
            let log = controller.node.log
            let snapshot = try #require(log.snapshot)
            #expect(snapshot.index >= 40)
            #expect(log.firstIndex == snapshot.index - 5 + 1)
            #expect(controller.disk.durable.firstIndex == log.firstIndex)
            #expect(controller.halts.isEmpty)
        }
        // `most` is the largest number of entries that the log contained. The log keeps 5 entries from before the
        // latest snapshot, and all entries after it. In this test, the next snapshot follows after about 40 entries at
        // the latest.
        #expect(most <= 5 + 40 + 2)
    }

    @Test(
        "after a quiet period, a node frees the memory of a large log, and of a snapshot whose state has become small"
    )
    func quiet() throws {
        let cluster = try NodeTestCluster(1) { $0.snapshotBytes = 48_000 }
        let controller = cluster.controllers[cluster.elect() - 1]
        for tag in 1...40 as ClosedRange<UInt64> {
            cluster.handle(1, .propose(Array(repeating: 1, count: 250), tag: tag))
        }
        cluster.advance(5_000)
        #expect(controller.node.log.snapshot == nil)
        cluster.advance(4_000)
        #expect(controller.disk.durable.snapshot?.data.count == 10_041 && controller.disk.durable.entries.count == 4)
        cluster.handle(1, .propose([254, 254], tag: 41))
        cluster.advance(4_000)
        #expect(controller.node.log.snapshot?.data == [42])
    }

    @Test("`snapshotDelayPercent` delays only the first snapshot")
    func delayed() throws {
        var entries: [[Int]] = []
        for percent in [0, 20, 60] {
            let cluster = try NodeTestCluster(1) {
                $0.snapshotThreshold = 1_000_000
                $0.snapshotBytes = 10_000
                $0.snapshotDelayPercent = percent
            }
            _ = cluster.elect()
            var snapshots: [Int] = []
            var last: LogIndex = 0
            for proposed in 1...400 as ClosedRange<UInt64> {
                cluster.handle(1, .propose(Array(repeating: 1, count: 100), tag: proposed))
                cluster.settle()
                guard let index = cluster.controllers[0].node.log.snapshot?.index, index > last else { continue }
                last = index
                snapshots.append(Int(proposed))
            }
            entries.append(snapshots)
        }
        // Each pair belongs to one value of `snapshotDelayPercent`, and has the numbers of commands after which the
        // node took its first and its second snapshot. The setting delays only the first snapshot. The second follows
        // when the total size of the newer commands reaches the size of the first snapshot.
        #expect(entries == [[100, 202], [120, 242], [160, 322]])
    }

    @Test("a large state is not written again for a few small entries")
    func largeState() throws {
        let cluster = try NodeTestCluster(1) {
            $0.snapshotThreshold = 10
            $0.snapshotBytes = 1_000
        }
        _ = cluster.elect()
        var tag: UInt64 = 0
        func propose(_ count: Int, of bytes: Int) {
            for _ in 0..<count {
                tag += 1
                cluster.handle(1, .propose(Array(repeating: 1, count: bytes), tag: tag))
                cluster.settle()
            }
        }
        let controller = cluster.controllers[0]
        for _ in 0..<100 where controller.node.log.snapshot?.data.count ?? 0 <= 5_000 { propose(1, of: 250) }
        let large = try #require(controller.node.log.snapshot)
        #expect(large.data.count > 5_000)
        propose(12, of: 1)
        #expect(controller.node.log.snapshot == large)
        propose(120, of: 1)
        #expect(try #require(controller.node.log.snapshot).index > large.index)
    }

    @Test("a follower receives the snapshot if the entries it needs exceeded the size limit")
    func bytesBehind() throws {
        let cluster = try NodeTestCluster(3) {
            $0.snapshotBytes = 2_000
            $0.trailingBytes = 1_000
        }
        let leader = cluster.elect()
        let late = UInt64(leader % 3 + 1)
        cluster.advance(100)
        cluster.isCut = { $0 == late || $1 == late }
        for tag in 1...40 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose(Array(repeating: 1, count: 200), tag: tag))
            cluster.settle()
        }
        cluster.isCut = { _, _ in false }
        cluster.advance(3_000)
        #expect(cluster.controllers.allSatisfy { $0.node.machine.commands.count == 40 && $0.halts.isEmpty })
    }

    @Test("no snapshot contains entries that are not on this node's disk")
    func notPersisted() throws {
        let cluster = try NodeTestCluster(3) { $0.snapshotThreshold = 5 }
        let leader = cluster.elect()
        cluster.advance(200)
        let follower = cluster.controllers[leader % 3]
        follower.isDiskWorking = false
        for tag in 1...20 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose([1], tag: tag))
            cluster.advance(60)
        }
        #expect(follower.node.status.appliedIndex > 10)
        let durable = follower.disk.durable.lastIndex
        #expect(follower.node.log.snapshot?.index ?? 0 <= durable)
        follower.isDiskWorking = true
        cluster.advance(200)
        #expect(try #require(follower.node.log.snapshot).index > durable)
        #expect(follower.halts.isEmpty)
    }

    @Test("a restarted node continues from its snapshot and log")
    func restart() throws {
        let cluster = try NodeTestCluster(1) { $0.snapshotThreshold = 10 }
        _ = cluster.elect()
        for tag in 1...17 as ClosedRange<UInt64> {
            cluster.handle(1, .propose([UInt8(tag)], tag: tag))
            cluster.settle()
        }
        let state = cluster.controllers[0].disk.durable
        #expect(state.snapshot != nil)
        let again = try NodeTestCluster(1, start: state)
        #expect(again.elect() == 1)
        #expect(again.controllers[0].node.machine.commands == (1...17).map { [UInt8($0)] })
        #expect(again.controllers[0].node.status.term > state.term)
    }

    @Test("a log that ends before the snapshot is removed, also from the disk")
    func obsoleteLog() throws {
        let configuration = NodeTestCluster.configuration(of: 1)
        var state = DurableState.bootstrap(configuration)
        state.snapshot = Snapshot(
            index: 8,
            term: 1,
            configuration: configuration,
            configurationIndex: 1,
            data: [42, 1, 9]
        )
        let cluster = try NodeTestCluster(1, start: state)
        #expect(cluster.elect() == 1)
        let controller = cluster.controllers[0]
        #expect(controller.node.log.firstIndex == 9)
        #expect(controller.disk.durable.firstIndex == 9)
        #expect(controller.node.machine.commands == [[9]])
        cluster.handle(1, .propose([10], tag: 1))
        cluster.settle()
        #expect(controller.node.machine.commands == [[9], [10]])
    }

    @Test("a node with an unreadable snapshot does not start")
    func corrupt() throws {
        let configuration = NodeTestCluster.configuration(of: 1)
        var state = DurableState.bootstrap(configuration)
        state.snapshot = Snapshot(index: 8, term: 1, configuration: configuration, configurationIndex: 1, data: [0])
        let error = #expect(throws: NodeError.self) { _ = try NodeTestCluster(1, start: state) }
        #expect(error?.code == .corruptSnapshot)
        #expect(try #require(error).description.contains("snapshot at 8"))
    }

    @Test("a follower receives a snapshot once, and applies nothing until it is on its disk")
    func install() throws {
        let cluster = try NodeTestCluster(3) {
            $0.snapshotThreshold = 10
            $0.core.snapshotTrailing = 0
        }
        let leader = cluster.elect()
        let other = leader % 3 + 1
        let behind = cluster.controllers[other - 1]
        cluster.isCut = { from, to in from == UInt64(other) || to == UInt64(other) }
        for tag in 1...40 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose([UInt8(tag)], tag: tag))
            cluster.settle()
        }
        behind.isDiskWorking = false
        cluster.isCut = { _, _ in false }
        cluster.advance(2500)
        let installs = cluster.sent.filter { if case .installSnapshot = $0.message { true } else { false } }
        #expect(installs.count == 1)
        #expect(behind.node.machine.commands.isEmpty)
        behind.isDiskWorking = true
        cluster.advance(500)
        #expect(behind.node.machine.commands == (1...40).map { [UInt8($0)] })
        #expect(behind.actions.contains { if case .restored = $0 { true } else { false } })
        #expect(behind.halts.isEmpty)
    }

    @Test(
        "an unreadable snapshot of the leader halts the node before anything is written",
        arguments: [0, 43] as [UInt8]
    )
    func unreadableInstall(first: UInt8) throws {
        let cluster = try NodeTestCluster(3) {
            $0.snapshotThreshold = 10
            $0.core.snapshotTrailing = 0
        }
        let leader = cluster.elect()
        let other = leader % 3 + 1
        let behind = cluster.controllers[other - 1]
        cluster.isCut = { from, to in from == UInt64(other) || to == UInt64(other) }
        for tag in 1...40 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose([UInt8(tag)], tag: tag))
            cluster.settle()
        }
        let log = behind.node.log.lastIndex
        cluster.change = { message in
            guard case .installSnapshot(var install) = message else { return message }
            install.snapshot.data[0] = first
            return .installSnapshot(install)
        }
        cluster.isCut = { _, _ in false }
        cluster.advance(2500)
        let halt = try #require(behind.halts.first)
        #expect(halt.reason.contains("snapshot at"))
        #expect(halt.isRetryable == (first == 0))
        #expect(!behind.writes.contains { if case .install = $0 { true } else { false } })
        #expect(behind.disk.durable.snapshot == nil)
        #expect(behind.node.log.snapshot == nil)
        #expect(behind.node.log.lastIndex == log)
        #expect(!cluster.sent.contains { $0.from == UInt64(other) && $0.message.isAcknowledgement(of: 41...) })
    }

    @Test("a snapshot is sent again only after a failed, acknowledged or expired transfer")
    func transfers() {
        var transfers = SnapshotTransfers()
        let peer = ServerID(2)
        self.expect(transfers.begin(to: peer, index: 10, now: 0), true)
        self.expect(transfers.begin(to: peer, index: 10, now: 3_600_000), false)
        self.expect(transfers.begin(to: ServerID(3), index: 10, now: 50), true)
        transfers.acknowledged(by: peer, upTo: 9)
        self.expect(transfers.begin(to: peer, index: 10, now: 60), false)
        transfers.ended(to: peer, answerBy: nil)
        self.expect(transfers.begin(to: peer, index: 10, now: 61), true)
        transfers.ended(to: peer, answerBy: 70)
        self.expect(transfers.begin(to: peer, index: 10, now: 70), true)
        transfers.acknowledged(by: peer, upTo: 10)
        self.expect(transfers.begin(to: peer, index: 12, now: 71), true)
    }

    @Test("while a peer receives a snapshot, the leader sends it neither entries nor another copy")
    func slowTransfer() throws {
        let cluster = try NodeTestCluster(3) {
            $0.snapshotThreshold = 10
            $0.core.snapshotTrailing = 3
        }
        let leader = cluster.elect()
        let peer = UInt64(leader % 3 + 1)
        cluster.isCut = { $0 == peer || $1 == peer }
        for tag in 1...25 as ClosedRange<UInt64> {
            cluster.handle(leader, .propose([1], tag: tag))
            cluster.settle()
        }
        // Replace each snapshot message with a heartbeat, so that the snapshot never arrives. The follower rejects this
        // heartbeat.
        cluster.change = {
            guard case .installSnapshot(let install) = $0 else { return $0 }
            return .appendEntries(
                AppendEntries(term: install.term, previousIndex: 20, previousTerm: install.term, leaderCommit: 0)
            )
        }
        cluster.isCut = { _, _ in false }
        cluster.advance(70_000)
        let sent = cluster.sent.filter { $0.to == peer }.map(\.message)
        let later = sent.drop { if case .installSnapshot = $0 { false } else { true } }.dropFirst()
        #expect(later.count > 100)
        #expect(later.allSatisfy { if case .appendEntries(let append) = $0 { append.entries.isEmpty } else { false } })
    }

    private func expect(_ began: Bool, _ expected: Bool, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(began == expected, sourceLocation: sourceLocation)
    }

    @Test("a node reads the commands that its start has left on the disk, unless the leader has replaced them")
    func replay() throws {
        let cluster = try NodeTestCluster(3)
        let old = cluster.elect()
        cluster.handle(old, .propose([1], tag: 1))
        cluster.advance(200)
        cluster.isCut = { $0 == old || $1 == old }
        for tag in 2...4 as ClosedRange<UInt64> { cluster.handle(old, .propose([2, 2, 2], tag: tag)) }
        cluster.advance(5_000)
        let stored = cluster.controllers[Int(old) - 1].disk.durable
        var start = stored
        start.releasedSizes = stored.entries.map(\.payload.count)
        for index in start.entries.indices where start.entries[index].kind == .command {
            start.entries[index].payload = []
        }
        try cluster.start(Int(old), from: start)
        cluster.controllers[Int(old) - 1].node.readEntry = { stored.entries[Int($0 - stored.firstIndex)] }
        cluster.isCut = { _, _ in false }
        cluster.handle(cluster.elect(), .propose([3], tag: 5))
        cluster.advance(2_000)
        for controller in cluster.controllers { #expect(controller.node.machine.commands == [[1], [3]]) }
    }
}

extension Message {
    fileprivate func isAcknowledgement(of indexes: PartialRangeFrom<LogIndex>) -> Bool {
        guard case .appendEntriesResult(let result) = self else { return false }
        return result.rejectedIndex == 0 && indexes.contains(result.lastIndex)
    }
}
