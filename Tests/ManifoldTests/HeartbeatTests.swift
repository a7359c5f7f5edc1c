import HoldfastResources
import Leases
import TestSupport
import Testing

@testable import LeaseManagerManifold

@Suite(.timeLimit(.minutes(1))) struct HeartbeatTests {
    private static let session = key("s1", namespace: LeaseNamespace.session)

    private static func heartbeat(by holder: Holder = "a", for milliseconds: UInt64 = 32_000) -> LeaseCommand {
        .extend(self.session, holder: holder, milliseconds: milliseconds)
    }

    /// Returns a follower with a session that ends at the global time 34,000. The follower has just completed a
    /// linearizable read at the global time 500, so it can answer heartbeats.
    private func followerAfterRead() async throws -> ManagerUnderTest {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(.claim(Self.session, holder: "a", milliseconds: 34_000), id: 100)])
        #expect(test.beating(Self.heartbeat()).count == 0)
        test.raft.apply(clock: 500)
        let read = try await test.transport.submittedItem(0).submission
        try #require(read.isRead)
        read.reply(.applied(nil, index: 2))
        return test
    }

    private func answer(_ remaining: UInt64) -> [OperationOutcome] {
        [.applied(.granted(Grant(holder: "", token: FencingToken(1), remainingMilliseconds: remaining)), index: 0)]
    }

    @Test(
        "only a frequent heartbeat is replicated immediately and with a reserve",
        arguments: [(2_000, 34_000), (2_001, 32_000)] as [(UInt64, UInt64)]
    )
    func reserve(passed: UInt64, expected: UInt64) async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(.claim(Self.session, holder: "a", milliseconds: 32_000), id: 100)])
        test.raft.apply(clock: passed)
        test.beating(Self.heartbeat())
        #expect(test.transport.submitted.contains { !$0.submission.isRead } == (expected > 32_000))
        try await test.advanceClock(by: LeaseManagerWorker.sessionDelay)
        #expect(test.transport.submitted.compactMap(\.submission.operation?.command) == [Self.heartbeat(for: expected)])
        try await test.stop()
    }

    @Test("the reserve does not make a session longer than the limit")
    func longestSession() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(.claim(Self.session, holder: "a", milliseconds: LeaseLimits.longest), id: 100)])
        let heartbeat = Self.heartbeat(for: LeaseLimits.longest)
        test.beating(heartbeat)
        #expect(test.transport.submitted.compactMap(\.submission.operation?.command) == [heartbeat])
        try await test.stop()
    }

    @Test("guarantee 2: an answer from the replica promises only committed time, even if the replica is behind")
    func answers() async throws {
        let test = try await self.followerAfterRead()
        #expect(test.beating(Self.heartbeat()).all == self.answer(33_488))
        // The global time of the replica does not advance.
        try await test.advanceClock(by: .milliseconds(400))
        #expect(test.beating(Self.heartbeat()).all == self.answer(33_088))
        #expect(test.beating(Self.heartbeat(for: 33_088)).all == self.answer(33_088))
        #expect(test.manager.statistics[.extend, .applied] == 3)
        #expect(test.beating(Self.heartbeat(for: 33_089)).count == 0)
        try await test.stop()
        #expect(test.beating(Self.heartbeat()).all == [.rejected(Rejection(.stopping))])
    }

    @Test("heartbeats share a call only if the controller can answer all of them", arguments: [true, false])
    func together(canAnswer: Bool) async throws {
        let test = try await self.followerAfterRead()
        let (before, outcomes) = (test.transport.count, Outcomes())
        let operations = [32_000, canAnswer ? 32_000 : 34_000].map { (milliseconds: UInt64) in
            var heartbeat = operation(Self.heartbeat(for: milliseconds))
            heartbeat.token = FencingToken(1)
            return heartbeat
        }
        let call = LeaseCall(operations: operations, timeout: .seconds(5)) {
            for outcome in $1 { outcomes.append(outcome) }
        }
        #expect(test.manager.performTogether(call) == canAnswer)
        #expect(outcomes.count == (canAnswer ? 2 : 0) && test.transport.count == before)
        try await test.stop()
    }

    @Test("a controller stops answering heartbeats one second after it has requested its last successful read")
    func withoutLeader() async throws {
        let test = try await self.followerAfterRead()
        let before = test.transport.count
        try await test.advanceClock(by: .milliseconds(999))
        for _ in 0..<3 { #expect(test.beating(Self.heartbeat()).count == 1) }
        #expect(test.transport.submitted[before...].map(\.submission.isRead) == [true])
        try await test.advanceClock(by: .milliseconds(1))
        #expect(test.beating(Self.heartbeat()).count == 0)
        try await test.stop()
    }

    @Test("the leader decides about heartbeats of other holders and other tenures, and about other leases")
    func others() async throws {
        let test = try await self.followerAfterRead()
        test.raft.apply([operation(claim("db", for: 60_000), id: 101)])
        #expect(test.beating(Self.heartbeat(by: "b")).count == 0)
        #expect(test.beating(Self.heartbeat(for: 1_999)).count == 0)
        #expect(test.beating(extend("db"), token: 2).count == 0)
        #expect(test.beating(Self.heartbeat(), token: 2).count == 0)
        #expect(test.beating(Self.heartbeat(), token: nil).count == 0)
        #expect(test.beating(Self.heartbeat()).count == 1)
        try await test.stop()
    }

    @Test("if one heartbeat of a call needs a log entry, all frequent ones are replicated with a reserve")
    func wholeCall() async throws {
        let test = try await self.followerAfterRead()
        let before = test.transport.count
        #expect(test.beating(Self.heartbeat(), Self.heartbeat(by: "b")).count == 0)
        #expect(
            test.transport.submitted[before...].map(\.submission.operation?.command) == [
                Self.heartbeat(for: 34_000), Self.heartbeat(by: "b"),
            ]
        )
        try await test.stop()
    }

    @Test("a replica that is older than the last read answers no heartbeats")
    func restartedRaft() async throws {
        let test = try await self.followerAfterRead()
        let restarted = FakeRaft(id: 1, leader: 2)
        restarted.apply([operation(.claim(Self.session, holder: "a", milliseconds: 34_000), id: 100)])
        test.setRaft(restarted)
        #expect(test.beating(Self.heartbeat()).count == 0)
        restarted.apply(clock: 500)
        #expect(test.beating(Self.heartbeat()).all == self.answer(33_488))
        try await test.stop()
    }

    @Test("the leader decides about the heartbeat of a revoked session", arguments: [false, true])
    func revoked(isForced: Bool) async throws {
        let test = try await self.followerAfterRead()
        test.raft.apply([operation(.revoke(Self.session, holder: nil, force: isForced), id: 101)])
        #expect(test.beating(Self.heartbeat()).count == 0)
        try await test.stop()
    }
}

extension ManagerUnderTest {
    /// Sends the commands as one call. Each operation gets the fencing token `token`.
    @discardableResult
    fileprivate func beating(_ commands: LeaseCommand..., token: UInt64? = 1) -> Outcomes {
        let outcomes = Outcomes()
        let operations = commands.map {
            LeaseOperation(id: id(1), notAfter: .zero, command: $0, token: token.map(FencingToken.init))
        }
        let call = LeaseCall(operations: operations, timeout: .seconds(5)) {
            for outcome in $1 { outcomes.append(outcome) }
        }
        self.manager.perform(call)
        return outcomes
    }
}
