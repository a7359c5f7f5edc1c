import HoldfastResources
import Leases
import Testing
import Utilities

@testable import LeaseManagerManifold

@Suite(.timeLimit(.minutes(1))) struct CombinedCallTests {
    private func call(_ first: LeaseCommand, _ second: LeaseCommand) -> LeaseCall {
        LeaseCall(operations: [operation(first, id: 1), operation(second, id: 2)], timeout: .seconds(5)) { _, _ in }
    }

    @Test(
        "extensions share a call unless a lease ends within a second or the leader is overloaded",
        arguments: [(1_000, false, true), (999, false, false), (1_000, true, false)] as [(UInt64, Bool, Bool)]
    )
    func extensions(remaining: UInt64, isOverloaded: Bool, isShared: Bool) async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(claim("db"), id: 9)])
        test.raft.apply(clock: 30_000 - remaining)
        if isOverloaded { test.transport.set(OperationLoad(claimRetryAfterMilliseconds: 1_000)) }
        #expect(test.manager.performTogether(self.call(extend("other"), extend("db"))) == isShared)
        #expect(test.transport.count == (isShared ? 2 : 0) && test.manager.calls.count == (isShared ? 1 : 0))
        try await test.stop()
    }

    @Test("at most 15 extensions share a call", arguments: [(15, true), (16, false)] as [(UInt64, Bool)])
    func limit(count: UInt64, isShared: Bool) async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let operations = (1...count).map { operation(extend("db-\($0)"), id: $0) }
        let call = LeaseCall(operations: operations, timeout: .seconds(5)) { _, _ in }
        #expect(test.manager.performTogether(call) == isShared)
        try await test.stop()
    }

    @Test("extensions that share a call are retried after the shortest delay that the leader has requested")
    func retries() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        var call = self.call(extend("a"), extend("b"))
        call.progress = { _, _ in }
        try #require(test.manager.performTogether(call))
        for (item, delay) in zip(test.transport.submitted, [100, 900] as [UInt64]) {
            item.submission.reply(.rejected(Rejection(.overloaded, retryAfterMilliseconds: delay)))
        }
        try await test.advanceClock(by: .milliseconds(100))
        #expect(test.transport.count == 4)
        try await test.stop()
    }

    @Test("an extension of a shared call is not retried if its own lease ends before the retry")
    func retryAfterExpiry() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(claim("db"), id: 9)])
        test.raft.apply(clock: 29_000)
        var call = self.call(extend("other"), extend("db"))
        call.progress = { _, _ in }
        try #require(test.manager.performTogether(call))
        test.transport.submitted[0].submission.reply(.applied(granted, index: 8))
        test.transport.submitted[1].submission.reply(.rejected(Rejection(.overloaded, retryAfterMilliseconds: 2_000)))
        #expect(test.manager.calls.count == 0)
        try await test.stop()
    }

    @Test("each extension of a shared call counts towards the load at which extensions wait")
    func batching() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let call = self.call(extend("a"), extend("b"))
        for _ in 0..<32 { #expect(test.manager.performTogether(call)) }
        try await test.advanceClock(by: .milliseconds(100))
        #expect(test.manager.performTogether(call) && test.transport.count == 64)
        try await test.stop()
    }

    @Test("the next check reports the outcomes of an unfinished call")
    func progress() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let reported = Locked<[OperationOutcome?]>([])
        var call = self.call(claim("a"), claim("b"))
        call.progress = { _, outcomes in reported.withLock { $0 = outcomes } }
        try #require(test.manager.performTogether(call))
        test.transport.submitted[1].submission.reply(.applied(granted, index: 8))
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(reported.withLock { $0 } == [nil, .applied(granted, index: 8)])
        try await test.stop()
    }
}
