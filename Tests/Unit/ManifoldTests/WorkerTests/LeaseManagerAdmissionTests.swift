import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct LeaseManagerAdmissionTests {
    /// Starts a lease manager on a follower. In the replicated state, the holder `a` has the lease `db` for 30 more
    /// seconds.
    private func withHeldLease() async throws -> ManagerUnderTest {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(claim("db"), id: 9)], clock: 10_000)
        return test
    }

    private func isHeld(_ outcome: OperationOutcome?, by holder: Holder, for milliseconds: UInt64) -> Bool {
        guard case .applied(.held(let grant), _) = outcome else { return false }
        return grant.holder == holder && grant.remainingMilliseconds == milliseconds
    }

    @Test("a claim for a lease with another holder is answered locally, and the rest of the call is forwarded")
    func held() async throws {
        let test = try await self.withHeldLease()
        let answers = test.performing(claim("db", by: "b"), claim("free", by: "b"))
        #expect(test.transport.submitted.map(\.submission.operation?.command) == [claim("free", by: "b")])
        test.transport.submitted[0].submission.reply(.applied(granted, index: 8))
        #expect(self.isHeld(answers.all.first, by: "a", for: 30_000))
        #expect(answers.all.last == .applied(granted, index: 8))
        #expect(test.manager.statistics.heldLocally == 1)
        #expect(test.manager.statistics[.claim, .held] == 1 && test.manager.statistics[.claim, .applied] == 1)
        try await test.stop()
    }

    @Test("a follower denies no claim while it has not caught up")
    func notCaughtUp() async throws {
        let test = try await self.withHeldLease()
        var status = test.raft.status
        status.isCaughtUp = false
        test.raft.set(status)
        _ = test.performing(claim("db", by: "b"))
        #expect(test.transport.count == 1 && test.manager.statistics.heldLocally == 0)
        try await test.stop()
    }

    @Test("a follower denies no claim while its replica lacks a revoke that it has confirmed")
    func afterRevoke() async throws {
        let test = try await self.withHeldLease()
        _ = test.performing(.revoke(key("db"), holder: "a", force: false))
        test.transport.submitted[0].submission.reply(.applied(.revoked, index: test.raft.status.appliedIndex + 1))
        _ = test.performing(claim("db", by: "b"))
        #expect(test.transport.count == 2 && test.manager.statistics.heldLocally == 0)
        test.raft.apply([], clock: 10_000)
        #expect(self.isHeld(test.performing(claim("db", by: "b")).all.first, by: "a", for: 30_000))
        try await test.stop()
    }

    @Test("claims by the holder, claims for overdue leases, and all other commands are forwarded to the leader")
    func notHere() async throws {
        let test = try await self.withHeldLease()
        test.performing(claim("db"), id: 1)
        test.performing(extend("db", by: "b"), id: 2)
        test.performing(.revoke(key("db"), holder: "b", force: false), id: 3)
        #expect(test.transport.count == 3)
        test.raft.apply([operation(.pin(key("db"), entity: "e"), id: 8)], clock: 60_000)
        test.performing(claim("db", by: "b"), id: 4)
        #expect(test.transport.count == 4)
        try await test.stop()
    }

    @Test("a claim for a lease that an operator is revoking is forwarded to the leader")
    func revoking() async throws {
        let test = try await self.withHeldLease()
        test.raft.apply([operation(.revoke(key("db"), holder: nil, force: false), id: 8)])
        test.performing(claim("db", by: "b"))
        #expect(test.transport.count == 1)
        try await test.stop()
    }

    @Test("guarantee 3: a claim that may already have been applied is forwarded, not answered from the replica")
    func retried() async throws {
        let test = try await self.withHeldLease()
        // This claim must be forwarded to the leader, because it has a deadline (`notAfter`) that the client has
        // chosen. Such a claim may be a retry, and its first attempt may have been applied.
        test.performing(claim("db", by: "b"), id: 1, notAfter: 50_000)
        #expect(test.transport.count == 1)
        // Apply the claim with the id 2, and then give the lease to another holder. A retry of that claim must still be
        // forwarded to the leader, because the replicated state shows that the claim was applied.
        test.raft.apply([
            operation(claim("other", by: "b"), id: 2),
            operation(.revoke(key("other"), holder: "b", force: false), id: 7),
            operation(claim("other", by: "c"), id: 8),
        ])
        test.performing(claim("other", by: "b"), id: 2)
        #expect(test.transport.count == 2)
        // This claim is sent to the leader, and gets an unknown outcome. It may have been applied. So it is sent again,
        // although another holder has the lease now.
        let answers = test.performing(claim("new", by: "b"), id: 3)
        test.raft.apply([operation(claim("new", by: "c"), id: 10)])
        test.transport.submitted[2].submission.reply(.unknown(Rejection(.tryAgain)))
        try await test.advanceClock(by: .milliseconds(50))
        #expect(test.transport.count == 4 && answers.count == 0)
        try await test.stop()
    }

    @Test(
        "after a time without a known leader, operations are sent again only if the leader has changed",
        arguments: [2, 3] as [UInt64]
    )
    func leaderReturns(leader: UInt64) async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.performing(claim("db"))
        for next in [nil, leader] {
            test.raft.lead(by: next, term: 2)
            try await eventually { test.raft.isCaughtUp }
        }
        #expect(test.transport.count == (leader == 2 ? 1 : 2))
        try await test.stop()
    }

    @Test("without a known leader, a controller answers no claims from its replica")
    func noLeader() async throws {
        let test = try await self.withHeldLease()
        test.raft.lead(by: nil, term: 2)
        try await eventually { test.raft.isCaughtUp }
        let answers = test.performing(claim("db", by: "b"))
        #expect(answers.count == 0)
        try await test.stop()
    }
}
