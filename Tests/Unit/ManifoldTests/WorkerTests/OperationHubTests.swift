import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

private final class Consumer: OperationConsumer {
    let wakes = Counter()

    func operationsAvailable() { self.wakes.add() }
}

@Suite(.timeLimit(.minutes(1))) struct OperationHubTests {
    let clock = VirtualClock()

    private func hub(_ limits: OperationLimits = .init()) -> OperationHubWorker {
        OperationHubWorker(clock: self.clock, limits: limits)
    }

    private func submission(
        _ outcomes: Outcomes,
        _ command: LeaseCommand = claim("db"),
        within time: Duration = .seconds(5),
        from caller: CancellationToken? = nil
    ) -> Submission {
        Submission(operation: operation(command), deadline: self.clock.now + time, cancellation: caller) {
            outcomes.append($0)
        }
    }

    @Test("without a consumer, an operation is rejected with tryAgain at its deadline")
    func withoutConsumer() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes)])
        self.clock.advance(by: .milliseconds(4_999))
        hub.submit([])
        #expect(outcomes.count == 0)
        self.clock.advance(by: .milliseconds(1))
        try await eventually { outcomes.count == 1 }
        #expect(outcomes.all == [.rejected(Rejection(.tryAgain))])
        try await worker.stop()
        #expect(outcomes.count == 1)
    }

    @Test("the load reports a full queue until the queue has space again")
    func loadOfFullQueue() {
        let (hub, outcomes) = (self.hub(), Outcomes())
        while outcomes.count == 0 { hub.submit([self.submission(outcomes)]) }
        #expect(hub.load.claimRetryAfterMilliseconds != nil)
        hub.rejectAll(Rejection(.tryAgain))
        #expect(hub.load == OperationLoad())
    }

    @Test("if the consumer is too slow, an operation is rejected with deadlineExceeded at its deadline")
    func withConsumer() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let consumer = Consumer()
        hub.attach(consumer)
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes)])
        self.clock.advance(by: .seconds(5))
        try await eventually { outcomes.count == 1 }
        #expect(outcomes.all == [.rejected(Rejection(.deadlineExceeded))])
        #expect(hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions.isEmpty)
        try await worker.stop()
    }

    @Test("an operation is rejected at its own deadline, even if that is earlier than those submitted before")
    func shorterDeadline() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let long = Outcomes()
        let short = Outcomes()
        hub.submit([self.submission(long, within: .seconds(9))])
        hub.submit([self.submission(short, within: .seconds(1))])
        self.clock.advance(by: .seconds(1))
        try await eventually { short.count == 1 }
        #expect(long.count == 0)
        self.clock.advance(by: .seconds(8))
        try await eventually { long.count == 1 }
        try await worker.stop()
    }

    @Test("the consumer is notified only when the first operation enters the empty queue")
    func edge() {
        let hub = self.hub()
        let consumer = Consumer()
        hub.attach(consumer)
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes), self.submission(outcomes)])
        hub.submit([self.submission(outcomes)])
        #expect(consumer.wakes.value == 1)
        #expect(hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions.count == 3)
        hub.submit([self.submission(outcomes)])
        #expect(consumer.wakes.value == 2)
    }

    @Test("a consumer is notified when it attaches to a filled queue, but not after it has detached")
    func attaching() {
        let hub = self.hub()
        let consumer = Consumer()
        let stranger = Consumer()
        hub.submit([self.submission(Outcomes())])
        hub.attach(consumer)
        #expect(consumer.wakes.value == 1)
        hub.detach(stranger)
        _ = hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions
        hub.submit([self.submission(Outcomes())])
        #expect(consumer.wakes.value == 2)
        hub.detach(consumer)
        _ = hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions
        hub.submit([self.submission(Outcomes())])
        #expect(consumer.wakes.value == 2)
    }

    @Test("guarantee 5: claims are rejected before extensions, and extensions before the controllers' own leases")
    func sheddingOrder() {
        var limits = OperationLimits()
        limits.claims = 1
        limits.extensions = 1
        limits.critical = 1
        let hub = self.hub(limits)
        let claims = Outcomes()
        let extensions = Outcomes()
        let singular = Outcomes()
        let own = LeaseCommand.extend(
            key("controller", namespace: "singular-controller"),
            holder: "controller-1",
            milliseconds: 60_000
        )
        hub.submit([self.submission(claims), self.submission(claims)])
        #expect(claims.count == 1)
        hub.submit([self.submission(extensions, extend("db")), self.submission(extensions, extend("db"))])
        #expect(extensions.count == 1)
        hub.submit([self.submission(singular, own)])
        #expect(singular.count == 0)
        for outcome in claims.all + extensions.all {
            guard case .rejected(let rejection) = outcome else {
                Issue.record("the operation should be rejected")
                continue
            }
            #expect(rejection.reason == .overloaded)
            #expect((rejection.retryAfterMilliseconds ?? 0) > 0)
        }
        #expect(
            hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions.compactMap(
                \.operation?.command
            )
                == [
                    own, extend("db"), claim("db"),
                ]
        )
    }

    @Test("guarantee 3: the queued operations of a cancelled caller are rejected and not proposed")
    func abandoned() {
        let hub = self.hub()
        let outcomes = Outcomes()
        let caller = CancellationToken()
        for command in [claim("a"), extend("b"), extend("b")] {
            hub.submit([self.submission(outcomes, command, from: caller)])
        }
        hub.submit([self.submission(Outcomes(), claim("c"))])
        caller.cancel()
        #expect(hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions.count == 1)
        #expect(outcomes.all == [OperationOutcome](repeating: .rejected(Rejection(.abandoned)), count: 3))
        #expect(hub.statistics[.claim].rejected(.cancelled) == 1)
        #expect(hub.load == OperationLoad())
    }

    @Test("when the hub stops, queued and later operations are rejected with the reason stopping")
    func stopping() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes), self.submission(outcomes)])
        try await worker.stop()
        #expect(outcomes.all == [.rejected(Rejection(.stopping)), .rejected(Rejection(.stopping))])
        hub.submit([self.submission(outcomes)])
        #expect(outcomes.count == 3)
        #expect(outcomes.all.last == .rejected(Rejection(.stopping)))
    }

    @Test("rejectAll rejects all queued operations with the same rejection")
    func refusingAll() {
        let hub = self.hub()
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes), self.submission(outcomes)])
        let rejection = Rejection(.notLeader, leader: Leader(id: 2, address: "b:17070"))
        hub.rejectAll(rejection)
        #expect(outcomes.all == [.rejected(rejection), .rejected(rejection)])
        #expect(hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now).submissions.isEmpty)
    }

    @Test("an operation whose deadline has passed is rejected instead of being part of the next batch")
    func lateBatch() {
        let hub = self.hub()
        hub.attach(Consumer())
        let outcomes = Outcomes()
        hub.submit([self.submission(outcomes, within: .seconds(1)), self.submission(outcomes, within: .seconds(3))])
        #expect(hub.nextBatch(limit: 10, byteLimit: 1 << 20, now: self.clock.now + .seconds(2)).submissions.count == 1)
        #expect(outcomes.all == [.rejected(Rejection(.deadlineExceeded))])
    }

    @Test("a reply closure can submit another operation, because it is called without a lock")
    func reentrant() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let outcomes = Outcomes()
        let again = self.submission(outcomes)
        hub.submit([
            Submission(operation: nil, deadline: self.clock.now + .seconds(1)) {
                outcomes.append($0)
                hub.submit([again])
            }
        ])
        hub.rejectAll(Rejection(.notLeader))
        #expect(outcomes.count == 1)
        #expect(hub.nextBatch(limit: 1, byteLimit: 1 << 20, now: self.clock.now).submissions.count == 1)
        try await worker.stop()
    }

    @Test("each submission gets exactly one reply, even if batches, rejections and deadlines are concurrent")
    func exactlyOnce() async throws {
        let hub = self.hub()
        let worker = RunningWorker(hub)
        let consumer = Consumer()
        hub.attach(consumer)
        let total = 2_000
        let replies = Locked([Int](repeating: 0, count: total))
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for number in 0..<total {
                    let deadline = self.clock.now + .milliseconds(number % 7)
                    hub.submit([
                        Submission(operation: nil, deadline: deadline) { _ in
                            replies.withLock { $0[number] += 1 }
                        }
                    ])
                    if number % 5 == 0 { self.clock.advance(by: .milliseconds(1)) }
                }
            }
            group.addTask {
                for _ in 0..<500 {
                    for submission in hub.nextBatch(limit: 3, byteLimit: 1 << 20, now: self.clock.now).submissions {
                        submission.reply(.applied(nil, index: 1))
                    }
                    await Task.yield()
                }
            }
            group.addTask {
                for _ in 0..<20 {
                    hub.rejectAll(Rejection(.notLeader))
                    await Task.yield()
                }
            }
        }
        try await worker.stop()
        #expect(replies.withLock { $0 } == [Int](repeating: 1, count: total))
    }
}
