import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct LeaseManagerTests {
    @Test("on the leader, operations are submitted to the operation hub with a deadline and a notAfter")
    func direct() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.raft.apply(clock: 50_000)
        let answers = test.performing(claim("db"))
        let submission = test.operations.submissions[0]
        #expect(submission.deadline == test.clock.now + .seconds(5))
        #expect(submission.operation == operation(claim("db"), notAfter: 50_000 + 5_000 + 5_000))
        submission.reply(.applied(granted, index: 7))
        #expect(answers.all == [.applied(granted, index: 7)])
        #expect(test.manager.statistics.openCalls == 0)
        try await test.stop()
    }

    @Test("on a follower, the transport forwards operations to the leader")
    func remote() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let first = test.performing(claim("a"), id: 1)
        let second = test.performing(claim("b"), id: 2)
        #expect(test.transport.submitted.map(\.leader) == [otherLeader, otherLeader])
        #expect(test.transport.submitted.map(\.submission.operation?.command) == [claim("a"), claim("b")])
        test.transport.submitted[1].submission.reply(.applied(.notHeld, index: 2))
        test.transport.submitted[0].submission.reply(.applied(granted, index: 1))
        #expect(first.all == [.applied(granted, index: 1)])
        #expect(second.all == [.applied(.notHeld, index: 2)])
        try await test.stop()
    }

    private let otherLeader = Leader(id: 2, address: "controller-2:17070")

    @Test("after a change of leader, a pending operation is sent to the new leader with the same id")
    func leaderChange() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let answers = test.performing(claim("db"))
        test.raft.lead(by: 3, term: 2)
        let again = try await test.transport.submittedItem(1)
        let first = test.transport.submitted[0]
        #expect(again.leader.id == 3 && again.submission.operation == first.submission.operation)
        // The old leader now rejects the operation. This rejection is ignored, because the operation has been sent to
        // the new leader.
        first.submission.reply(.rejected(Rejection(.stopping)))
        #expect(answers.count == 0)
        again.submission.reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        try await test.stop()
    }

    @Test("guarantee 3: a result from the log counts for any attempt, and the call completes only once")
    func lateAnswer() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let answers = test.performing(claim("db"))
        test.raft.lead(by: 3, term: 2)
        let again = try await test.transport.submittedItem(1)
        test.transport.submitted[0].submission.reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        again.submission.reply(.rejected(Rejection(.overloaded)))
        #expect(answers.count == 1)
        try await test.stop()
    }

    @Test("guarantee 3: if an attempt had no reply and the next one is rejected, the outcome is unknown")
    func unknownAfterChange() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let answers = test.performing(claim("db"))
        test.raft.lead(by: 3, term: 2)
        try await test.transport.submittedItem(1).submission.reply(
            .rejected(Rejection(.overloaded, retryAfterMilliseconds: 9))
        )
        #expect(answers.all == [.unknown(Rejection(.overloaded, retryAfterMilliseconds: 9))])
        try await test.stop()
    }

    @Test("when this controller becomes the leader, pending operations are submitted to its own operation hub")
    func becomesLeader() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let answers = test.performing(claim("db"))
        test.raft.lead(by: 1, term: 2, isServing: false)
        test.raft.lead(by: 1, term: 2)
        let submission = try await test.operations.submission(0)
        #expect(submission.operation?.id == id(1))
        submission.reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        try await test.stop()
    }

    @Test("without a known leader, a call waits until there is one")
    func waitsForLeader() async throws {
        let test = try await ManagerUnderTest(leader: nil)
        let answers = test.performing(claim("db"))
        try await test.advanceClock(by: .seconds(2))
        #expect(test.transport.count == 0 && test.operations.count == 0)
        test.raft.lead(by: 2, term: 2)
        let item = try await test.transport.submittedItem(0)
        #expect(item.submission.deadline == test.clock.now + .seconds(3))
        item.submission.reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        try await test.stop()
    }

    @Test(
        "guarantee 3: without a leader or without Raft, a call is rejected at its deadline",
        arguments: [true, false]
    )
    func noLeader(withRaft: Bool) async throws {
        let test = try await ManagerUnderTest(leader: nil, withRaft: withRaft)
        let answers = test.performing(claim("db"))
        #expect(answers.count == 0)
        try await test.advanceClock(by: .seconds(5))
        #expect(answers.all == [.rejected(Rejection(.tryAgain))])
        try await test.stop()
    }

    @Test("a call that starts while Raft is unavailable continues when Raft is available again")
    func raftComesBack() async throws {
        let test = try await ManagerUnderTest(leader: 1, withRaft: false)
        let answers = test.performing(claim("db"))
        try await test.advanceClock(by: .seconds(1))
        test.setRaft(test.raft)
        try await test.operations.submission(0).reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        try await test.stop()
    }

    @Test("guarantee 3: a call without a reply has an unknown outcome shortly after its deadline")
    func unanswered() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let answers = test.performing(claim("db"))
        // A result may still arrive shortly after the deadline, so the call has not ended yet.
        try await test.advanceClock(by: .seconds(5))
        #expect(answers.count == 0)
        try await test.advanceClock(by: Outbox.grace + LeaseManagerWorker.checkInterval)
        #expect(answers.all == [.unknown(Rejection(.tryAgain))])
        try await test.stop()
    }

    @Test("if some extensions of a bulk call are rejected because there is no leader, only these are sent again")
    func partialRetry() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let (answers, operations) = (Outcomes(), (0..<20).map { operation(extend("lease-\($0)"), id: UInt64($0)) })
        test.manager.perform(
            LeaseCall(operations: operations, timeout: .seconds(5)) { for outcome in $1 { answers.append(outcome) } }
        )
        let expected = (0..<20).map { OperationOutcome.applied(granted, index: $0) }
        for (index, item) in test.transport.submitted.enumerated() {
            item.submission.reply([3, 17].contains(index) ? .rejected(Rejection(.tryAgain)) : expected[index])
        }
        try await test.advanceClock(by: .milliseconds(50))
        let again = test.transport.submitted.dropFirst(20).map(\.submission)
        try #require(again.map(\.operation) == [operations[3], operations[17]])
        again[1].reply(expected[17])
        again[0].reply(expected[3])
        #expect(answers.all == expected)
        try await test.stop()
    }

    @Test("an operation that is rejected because there is no leader is sent again after a pause, with the same id")
    func tryAgain() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let answers = test.performing(claim("db"))
        test.operations.submissions[0].reply(.rejected(Rejection(.tryAgain)))
        #expect(test.operations.count == 1)
        try await test.advanceClock(by: .milliseconds(50))
        #expect(test.operations.count == 2)
        #expect(test.operations.submissions[1].operation == test.operations.submissions[0].operation)
        test.operations.submissions[1].reply(.applied(granted, index: 1))
        #expect(answers.all == [.applied(granted, index: 1)])
        #expect(test.manager.statistics.retries == 1)
        try await test.stop()
    }

    @Test("a bulk call completes once, with its outcomes in the order of its operations")
    func bulk() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let count = 60
        let operations = (0..<count).map { operation(claim("lease-\($0)"), id: UInt64($0), notAfter: 0) }
        let call = Task { await test.manager.perform(operations, timeout: .seconds(5)) }
        try await eventually { test.transport.count == count }
        for item in test.transport.submitted.reversed() {
            item.submission.reply(.applied(granted, index: item.submission.operation?.id.low ?? 0))
        }
        let outcomes = await call.value.1
        #expect(outcomes == operations.map { .applied(granted, index: $0.id.low) })
        try await test.stop()
    }

    @Test("if an operation expires because the replica's clock was behind, it is retried with a later notAfter")
    func laggingClock() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let answers = test.performing(claim("db"))
        test.raft.apply(clock: 500_000)
        test.operations.submissions[0].reply(.applied(.expired, index: 1))
        try await test.advanceClock(by: .milliseconds(50))
        let second = try await test.operations.submission(1)
        #expect(second.operation?.notAfter == GlobalTime(milliseconds: 510_000))
        second.reply(.applied(granted, index: 2))
        #expect(answers.all == [.applied(granted, index: 2)])
        try await test.stop()
    }

    @Test("guarantee 3: a notAfter from the client is not changed, even after it has passed")
    func givenNotAfter() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let answers = test.performing(claim("db"), notAfter: 77_000)
        let first = test.operations.submissions[0]
        #expect(first.operation?.notAfter == GlobalTime(milliseconds: 77_000))
        first.reply(.rejected(Rejection(.tryAgain)))
        try await test.advanceClock(by: .milliseconds(50))
        let second = try await test.operations.submission(1)
        #expect(second.operation == first.operation)
        test.raft.apply(clock: 77_001)
        second.reply(.applied(.expired, index: 1))
        #expect(answers.all == [.applied(.expired, index: 1)])
        #expect(test.operations.count == 2)
        try await test.stop()
    }

    @Test("guarantee 3: a notAfter that the lease manager chose is returned, so that the client can retry with it")
    func toldNotAfter() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.raft.apply(clock: 50_000)
        let call = Task { await test.manager.perform([operation(claim("db"), notAfter: 0)], timeout: .seconds(5)) }
        try await test.operations.submission(0).reply(.unknown(Rejection(.stopping)))
        try await test.advanceClock(by: .seconds(5))
        #expect(await call.value.0.map(\.notAfter) == [GlobalTime(milliseconds: 60_000)])
        try await test.stop()
    }

    @Test("a stopping manager ends all calls, waits and watches, and rejects new ones")
    func stopping() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        let sent = test.performing(claim("db"), id: 1)
        let waits = Locked<[Result<WaitOutcome, LeaseServiceError>]>([])
        let wait = { @Sendable () -> Void in
            test.manager.whenFree(key("db"), or: .free, timeout: nil, cancellation: nil) { result in
                waits.withLock { $0.append(result) }
            }
        }
        wait()
        let watching = Task {
            try await test.manager.watch(WatchQuery(namespace: nil, model: "model", limit: 9), timeout: .seconds(9))
        }
        try await eventually { test.manager.waiters.count == 1 && test.manager.watchers.count == 1 }
        try await test.stop()
        #expect(sent.all == [.unknown(Rejection(.stopping))])
        #expect(test.performing(claim("db"), id: 2).all == [.rejected(Rejection(.stopping))])
        await #expect(throws: LeaseServiceError(Rejection(.stopping))) { try await watching.value }
        await #expect(throws: LeaseServiceError(Rejection(.stopping))) {
            try await test.manager.check([key("db")], timeout: .seconds(5))
        }
        wait()
        #expect(
            waits.withLock { $0 }
                == Array(repeating: .failure(LeaseServiceError(Rejection(.stopping))), count: 2)
        )
    }

    @Test("the calls of a cancelled caller end at the next check and are not retried")
    func gone() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let caller = CancellationToken()
        let sent = test.performing(claim("a"), caller: caller)
        let refused = test.performing(claim("b"), caller: caller)
        test.transport.submitted[1].submission.reply(.rejected(Rejection(.tryAgain)))
        #expect(!test.transport.submitted[0].submission.isCancelled)
        caller.cancel()
        #expect(test.transport.submitted[0].submission.isCancelled)
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        // The first operation was sent and not rejected. It may be in the Raft log, so its outcome is unknown.
        #expect(sent.all == [.unknown(Rejection(.abandoned))])
        #expect(refused.all == [.rejected(Rejection(.abandoned))])
        #expect(test.transport.count == 2 && test.manager.statistics.openCalls == 0)
        try await test.stop()
    }
}
