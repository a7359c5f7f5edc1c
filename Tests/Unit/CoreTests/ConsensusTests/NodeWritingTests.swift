import Testing

@testable import HoldfastConsensus

@Suite struct NodeWritingTests {
    @Test("a failed write halts the node, which then ignores all events")
    func failedWrite() throws {
        let cluster = try NodeTestCluster(1)
        _ = cluster.elect()
        let controller = cluster.controllers[0]
        controller.isDiskWorking = false
        cluster.handle(1, .propose([1], tag: 1))
        cluster.handle(1, .writeFailed("no space left on device"))
        #expect(controller.halts.count == 1)
        #expect(controller.halts[0].reason.contains("no space left on device"))
        #expect(controller.proposalFailures == [1: .unknown])
        #expect(controller.node.status.role == .unavailable)
        let count = controller.actions.count
        cluster.handle(1, .propose([1], tag: 2))
        cluster.handle(1, .written(WriteTicket(1000)))
        cluster.advance(3000)
        #expect(controller.actions.count == count)
    }

    @Test("of several durable writes, only the last is reported")
    func coalesced() {
        var writes = PendingWrites()
        let first = writes.append(at: 2, last: 3, now: 0)
        let second = writes.append(at: 4, last: 4, now: 0)
        let third = writes.append(at: 5, last: 9, now: 0)
        #expect(first < second)
        self.expect(writes.remove(upTo: second), [.entries(4)])
        self.expect(writes.remove(upTo: second), [])
        self.expect(writes.remove(upTo: third), [.entries(9)])
    }

    @Test("a write is not reported if some of its entries have been removed since")
    func truncated() {
        var writes = PendingWrites()
        let kept = writes.append(at: 2, last: 3, now: 0)
        let cut = writes.append(at: 4, last: 6, now: 0)
        let cutToo = writes.append(at: 7, last: 8, now: 0)
        let new = writes.append(at: 5, last: 5, now: 0)
        self.expect(writes.remove(upTo: kept), [.entries(3)])
        self.expect(writes.remove(upTo: cut), [])
        self.expect(writes.remove(upTo: cutToo), [])
        self.expect(writes.remove(upTo: new), [.entries(5)])
    }

    @Test("writes before an installed snapshot are not reported")
    func installed() {
        var writes = PendingWrites()
        _ = writes.append(at: 2, last: 30, now: 0)
        _ = writes.install(20, now: 0)
        _ = writes.addUnreported(now: 0)
        let last = writes.append(at: 21, last: 22, now: 0)
        self.expect(writes.remove(upTo: last), [.snapshot(20), .entries(22)])
    }

    private func expect(
        _ reports: [PendingWrites.Report],
        _ expected: [PendingWrites.Report],
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        #expect(reports == expected, sourceLocation: sourceLocation)
    }

    @Test("a large append is split into several messages")
    func splitting() throws {
        let cluster = try NodeTestCluster(3) {
            $0.maximumMessageBytes = 100
            $0.maximumMessageEntries = 5
        }
        let leader = cluster.elect()
        let other = leader % 3 + 1
        cluster.isCut = { from, to in from == UInt64(other) || to == UInt64(other) }
        for tag in 1...30 as ClosedRange<UInt64> {
            let size = tag % 10 == 0 ? 120 : 25
            cluster.handle(leader, .propose(Array(repeating: UInt8(tag), count: size), tag: tag))
            cluster.settle()
        }
        cluster.isCut = { _, _ in false }
        cluster.advance(1000)
        #expect(cluster.controllers[other - 1].node.machine.commands.count == 30)
        var isSplit = false
        for (_, _, message) in cluster.sent {
            guard case .appendEntries(let append) = message else { continue }
            #expect(append.entries.count == append.count)
            #expect(append.count <= 5)
            let bytes = append.entries.reduce(0) { $0 + $1.payload.count }
            #expect(bytes <= 100 || append.count == 1)
            if append.count > 1 { isSplit = true }
        }
        #expect(isSplit)
    }
}
