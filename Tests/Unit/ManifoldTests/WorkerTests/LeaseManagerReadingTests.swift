import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct LeaseManagerReadingTests {
    @Test("a check gets a read index from the leader, and reads the replica after that index is applied")
    func check() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let call = Task { try await test.manager.check([key("db"), key("other")], timeout: .seconds(5)) }
        let item = try await test.transport.submittedItem(0)
        #expect(item.leader.id == 2 && item.submission.operation == nil)
        item.submission.reply(.applied(nil, index: 2))
        test.raft.apply(clock: 10_000)
        test.raft.apply([operation(claim("db"))])
        let records = try await call.value
        #expect(records.map { $0?.grant?.holder } == ["a", nil])
        #expect(records[0]?.key == key("db") && records[0]?.isPinned == false)
        try await test.stop()
    }

    @Test("reads that start while a read index request is in flight share the next request")
    func coalesced() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let answered = Counter()
        let deadline = test.clock.now + .seconds(5)
        for _ in 0..<3 { test.manager.whenCurrent(deadline: deadline) { _ in answered.add() } }
        #expect(test.operations.count == 1)
        test.operations.submissions[0].reply(.applied(nil, index: 0))
        #expect(answered.value == 1 && test.operations.count == 2)
        test.operations.submissions[1].reply(.applied(nil, index: 0))
        #expect(answered.value == 3 && test.operations.count == 2)
        #expect(test.manager.statistics.readIndexRequests == 2 && test.manager.statistics.linearizableReads == 3)
        try await test.stop()
    }

    @Test("a check succeeds although Raft restarts before the replica is read")
    func restart() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let call = Task { try await test.manager.check([key("db")], timeout: .seconds(5)) }
        let barrier = try await test.operations.submission(0)
        barrier.reply(.applied(nil, index: 1))
        test.raft.stop()
        test.setRaft(nil)
        let next = FakeRaft(id: 1, leader: 2)
        next.apply([operation(claim("db", by: "b"))])
        test.setRaft(next)
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(try await call.value[0]?.grant?.holder == "b")
        try await test.stop()
    }

    @Test("without a leader, each read fails soon after its own deadline")
    func noLeader() async throws {
        let test = try await ManagerUnderTest(leader: nil)
        let call = Task { try await test.manager.check([key("db")], timeout: .seconds(5)) }
        try await eventually { test.manager.statistics.readIndexRequests == 1 }
        let early = Counter()
        test.manager.whenCurrent(deadline: test.clock.now + .seconds(2)) { _ in early.add() }
        try await test.advanceClock(by: .seconds(2) + LeaseManagerWorker.checkInterval)
        #expect(early.value == 1)
        try await test.advanceClock(by: .seconds(3))
        await #expect(throws: LeaseServiceError(Rejection(.tryAgain))) { try await call.value }
        try await test.stop()
    }

    @Test("a list contains the replica's leases in key order, starting after the requested key")
    func list() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.raft.apply(["c", "a", "b", "x"].enumerated().map { operation(claim($0.element), id: UInt64($0.offset)) })
        let query = LeaseQuery(namespace: "lease", model: nil, after: key("a"), limit: 2)
        let call = Task { try await test.manager.list(query, timeout: .seconds(5)) }
        try await test.operations.submission(0).reply(.applied(nil, index: 1))
        #expect(try await call.value.map(\.key.name) == ["b", "c"])
        // Raft was blocked only while it created a frozen copy of its state. The list was then made from this copy.
        #expect(test.raft.lastRead is FrozenState.Type)
        try await test.stop()
    }

    @Test("the statistics count calls and their outcomes, but not the lease manager's own reads")
    func statistics() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.performing(extend("b"), claim("a"))
        test.manager.whenCurrent(deadline: test.clock.now + .seconds(5)) { _ in }
        test.operations.submissions[0].reply(.applied(.notHeld, index: 1))
        test.operations.submissions[1].reply(.applied(granted, index: 1))
        test.operations.submissions[2].reply(.applied(nil, index: 1))
        let statistics = test.manager.statistics
        #expect(statistics.calls == 1 && statistics.openCalls == 0)
        #expect(statistics[.claim, .applied] == 1 && statistics[.extend, .denied] == 1)
        #expect(statistics.operations.reduce(0, +) == 2)
        try await test.stop()
    }
}
