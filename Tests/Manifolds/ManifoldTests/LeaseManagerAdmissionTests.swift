import HoldfastResources
import Leases
import TestSupport
import Testing

@testable import LeaseManagerManifold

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
        // The client has chosen the `notAfter` of this claim. So this may be a retry, and the first attempt may have
        // been applied.
        test.performing(claim("db", by: "b"), id: 1, notAfter: 50_000)
        #expect(test.transport.count == 1)
        // The replicated state contains a result for the claim with the id 2, so this claim was applied earlier. Since
        // then, the lease has got another holder.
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
        let answers = test.performing(claim("db", by: "b"))
        #expect(answers.count == 0)
        try await test.stop()
    }

    @Test(
        "guarantee 5: during an overload, claims are rejected locally, but no extensions or singular claims"
    )
    func claims() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.operations.set(OperationLoad(claimRetryAfterMilliseconds: 1_000))
        var waits: Set<UInt64> = []
        var refused = 0
        for number in 0..<640 as Range<UInt64> {
            let answers = test.performing(claim("lease-\(number)"), id: number)
            guard case .rejected(let rejection) = answers.all.first else { continue }
            #expect(rejection.reason == .overloaded)
            refused += 1
            waits.insert(rejection.retryAfterMilliseconds ?? 0)
        }
        #expect(refused == 640 && test.operations.count == 0)
        #expect(waits.allSatisfy { (1_000..<2_000).contains($0) } && waits.count > 100)
        #expect(test.manager.statistics.rejectedLocally == UInt64(refused))
        let passed = test.operations.count
        for number in 0..<64 as Range<UInt64> {
            test.performing(extend("lease-\(number)"), id: 1_000 + number)
            test.performing(
                .claim(key("m", namespace: LeaseNamespace.singularController), holder: "c", milliseconds: 30_000),
                id: 2_000 + number
            )
        }
        #expect(test.operations.count == passed + 128)
        try await test.stop()
    }

    @Test(
        "guarantee 5: extensions that the leader would reject are rejected locally, and can be retried in time"
    )
    func extensions() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.operations.set(OperationLoad(claimRetryAfterMilliseconds: 64_000, admittedBuckets: 64))
        test.raft.apply([operation(claim("lease-1", for: 2_000), id: 9)], clock: 10_000)
        var refusals = 0
        for number in 0..<256 as Range<UInt64> {
            let answers = test.performing(extend("lease-\(number)"), id: number)
            guard case .rejected(let rejection) = answers.all.first else { continue }
            refusals += 1
            #expect(rejection.reason == .overloaded)
            #expect((1..<1_000).contains(rejection.retryAfterMilliseconds ?? 0))
            // `lease-1` expires in 2,000 ms. The retry delay is a quarter of this time.
            if number == 1 { #expect(rejection.retryAfterMilliseconds == 500) }
        }
        let sent = Set(test.operations.submissions.compactMap(\.operation?.command.key))
        let below = (0..<256).filter { key("lease-\($0)").sheddingBucket < 64 }
        #expect(below.allSatisfy { sent.contains(key("lease-\($0)")) })
        #expect(sent.count == below.count && below.count < 180)
        #expect(refusals == 256 - sent.count && test.manager.calls.count == sent.count)
        try await test.stop()
    }

    @Test(
        "a follower rejects claims at once while the leader is overloaded, and asks for a new report with one read at a time"
    )
    func elsewhere() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        test.transport.set(OperationLoad(claimRetryAfterMilliseconds: 1_000))
        for number in 0..<64 as Range<UInt64> { #expect(test.performing(claim("b"), id: number).count == 1) }
        let read = try await test.transport.submittedItem(0).submission
        try await test.advanceClock(by: .milliseconds(1))
        #expect(read.isRead && test.transport.count == 1)
        read.reply(.applied(nil, index: 1))
        #expect(test.performing(claim("b"), id: 100).count == 1)
        #expect(test.manager.statistics[.claim, .shed] == 65 && test.manager.statistics.rejectedLocally == 65)
        #expect(try await test.transport.submittedItem(1).submission.isRead)
        test.transport.set(OperationLoad())
        for number in 0..<64 as Range<UInt64> { test.performing(claim("b"), id: 200 + number) }
        #expect(test.transport.count == 2 + 64)
        try await test.stop()
    }

    @Test("after the leader has rejected claims of a bulk call, others are rejected while too many are in progress")
    func claimWindow() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        func start(claims count: Int, in namespace: String = "lease") -> ArraySlice<Submission> {
            let operations = (0..<count).map {
                operation(
                    .claim(key("lease-\($0)", namespace: namespace), holder: "a", milliseconds: 30_000),
                    id: UInt64($0)
                )
            }
            test.manager.perform(LeaseCall(operations: operations, timeout: .seconds(60)) { _, _ in })
            return test.operations.submissions.suffix(count)
        }
        let overloaded = OperationOutcome.rejected(Rejection(.overloaded))
        let (first, second) = (start(claims: ClaimWindow.bulkClaims), start(claims: ClaimWindow.bulkClaims))
        start(claims: ClaimWindow.bulkClaims - 1).reply(overloaded)
        #expect(!test.rejectsBulkClaims())
        first.reply(overloaded)
        #expect(test.rejectsBulkClaims())
        // Smaller calls and claims of the controllers' own leases do not keep a bulk call from starting.
        _ = start(claims: ClaimWindow.bulkClaims, in: LeaseNamespace.singularController)
        _ = start(claims: ClaimWindow.bulkClaims - 1)
        second.reply(overloaded)
        #expect(!test.rejectsBulkClaims())
        for _ in 0..<ClaimWindow.quietTicks { try await test.advanceClock(by: LeaseManagerWorker.checkInterval) }
        _ = start(claims: ClaimWindow.bulkClaims)
        #expect(!test.rejectsBulkClaims())
        try await test.stop()
    }

    @Test("a controller limits its claims in progress even before the first rejection", arguments: [1, 2] as [UInt64])
    func fixedLimit(leader: UInt64) async throws {
        let test = try await ManagerUnderTest(leader: leader)
        for first in stride(from: 0, to: ClaimWindow.fixedLimit, by: 512) {
            #expect(!test.rejectsBulkClaims())
            let operations = (first..<first + 512).map { operation(claim("lease-\($0)"), id: UInt64($0)) }
            test.manager.perform(LeaseCall(operations: operations, timeout: .seconds(60)) { _, _ in })
        }
        #expect(test.rejectsBulkClaims())
        #expect(test.manager.statistics.rejectedLocally == 16)
        for call in test.manager.calls.all.filter({ $0.bulkClaims > 0 }).prefix(1) { call.finish(.abandoned) }
        #expect(!test.rejectsBulkClaims())
        try await test.stop()
    }

    @Test(
        "during an overload, bulk calls are registered immediately, and up to a limit are sent in the background",
        arguments: [true, false]
    )
    func backgroundStart(isOverloaded: Bool) async throws {
        let test = try await ManagerUnderTest(leader: 2)
        if isOverloaded { test.transport.set(OperationLoad(claimRetryAfterMilliseconds: 1_000)) }
        let operations = (0..<LeaseManagerWorker.backgroundLimit / 8).map {
            operation(extend("lease-\($0)"), id: UInt64($0))
        }
        // The second round shows that calls no longer count towards the limit after they were sent.
        for round in 0..<2 {
            let before = test.transport.count
            // While this timer runs, the lease manager's task cannot send anything.
            let counts = await withCheckedContinuation { continuation in
                test.manager.timers.schedule(at: test.manager.now) {
                    for _ in 0..<9 {
                        test.manager.perform(LeaseCall(operations: operations, timeout: .seconds(5)) { _, _ in })
                    }
                    continuation.resume(returning: (open: test.manager.calls.count, sent: test.transport.count))
                }
            }
            #expect(counts.open == 9 * (round + 1) && counts.sent - before == operations.count * (isOverloaded ? 1 : 9))
            _ = try await test.transport.submittedItem(before + 9 * operations.count - 1)
        }
        try await test.stop()
    }

    @Test("the window is busy with 1,024 claims in progress, and after a rejection")
    func busyWindow() {
        var window = ClaimWindow()
        window.started(1_023)
        #expect(!window.isBusy)
        window.started(1)
        #expect(window.isBusy)
        window.ended(repeatElement(.shed, count: 1_024))
        #expect(window.isBusy)
    }

    @Test("without further rejections, the limit for claims in progress doubles a few times and then ends")
    func claimWindowEnd() {
        var window = ClaimWindow()
        window.started(200)
        window.ended(repeatElement(.shed, count: 100))
        window.ended(repeatElement(.unknown, count: 100))
        for expected in [1, 1, 1, 2, 4, 8, 16, ClaimWindow.fixedLimit / 100 + 1] {
            window.tick()
            var (copy, calls) = (window, 0)
            while copy.admitsCall {
                copy.started(100)
                calls += 1
            }
            #expect(calls == expected)
        }
    }

    @Test("time does not raise the limit for claims in progress while the limit is reached")
    func fullClaimWindow() {
        var window = ClaimWindow()
        window.started(200)
        window.ended(repeatElement(.shed, count: 100))
        for _ in 0..<ClaimWindow.quietTicks { window.tick() }
        #expect(!window.admitsCall)
    }

    @Test("a rejection lowers a limit that has grown far beyond the claims in progress")
    func unusedClaimWindow() {
        var window = ClaimWindow()
        window.started(32_300)
        window.ended(repeatElement(.shed, count: 100))
        window.ended(repeatElement(.applied, count: 32_000))
        #expect(window.admitsCall)
        window.ended(repeatElement(.shed, count: 100))
        #expect(!window.admitsCall)
    }

    @Test(
        "the limit for claims in progress grows only with claims that get a result",
        arguments: [
            (.applied, Array(repeating: 1, count: 32) + [2, 2]), (.unknown, Array(repeating: 1, count: 34)),
        ] as [(LeaseStatistics.Outcome, [Int])]
    )
    func claimWindowGrowth(outcome: LeaseStatistics.Outcome, expected: [Int]) {
        var window = ClaimWindow()
        window.started(1_000)
        window.ended(repeatElement(.shed, count: 1_000))
        let calls = expected.map { _ in
            var count = 0
            while window.admitsCall {
                window.started(100)
                count += 1
            }
            window.ended(repeatElement(outcome, count: 100 * count))
            return count
        }
        #expect(calls == expected)
    }
}
