import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct LeaseManagerWaitingTests {
    /// Starts a lease manager on a follower. In the replicated state, the lease `db` is held for 30 more seconds.
    private func withHeldLease() async throws -> ManagerUnderTest {
        let test = try await ManagerUnderTest(leader: 2)
        test.raft.apply([operation(claim("db"), id: 90)], clock: 10_000)
        try await eventually { test.raft.isCaughtUp }
        return test
    }

    /// Records the number and the result of each wait, in the order in which the waits end.
    private final class Ends: Sendable {
        private let box = Locked<[(number: Int, isFree: Bool?)]>([])

        var numbers: [Int] { self.box.withLock { $0.map(\.number) } }
        var all: [Bool?] { self.box.withLock { $0.map(\.isFree) } }

        func append(_ number: Int, _ result: Result<WaitOutcome, LeaseServiceError>) {
            self.box.withLock { $0.append((number, try? result.get() != .timedOut)) }
        }
    }

    @Test(
        "a follower ends its waits if it cannot serve",
        arguments: [NodeHealth.diskSlow, .diskStalled, .behind, .isolated]
    )
    func unhealthy(health: NodeHealth) async throws {
        let test = try await self.withHeldLease()
        let (ends, outcomes) = (self.wait(test), test.performing(claim("other"), id: 1))
        var status = test.raft.status
        status.health = health
        test.raft.set(status)
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(ends.all == (health == .diskSlow ? [] : [nil]))
        #expect(outcomes.count == (health == .diskStalled || health == .behind ? 1 : 0))
        try await test.stop()
    }

    @Test("a new member ends the waits of candidates, but not those for a free lease")
    func newMember() async throws {
        let test = try await self.withHeldLease()
        let (plain, candidate) = (self.wait(test), self.wait(test, orHeldBy: "candidate"))
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        var status = test.raft.status
        status.lastMemberID = 4
        test.raft.set(status)
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(plain.all == [] && candidate.all == [false])
        try await test.stop()
    }

    @discardableResult
    private func wait(
        _ test: ManagerUnderTest,
        _ number: Int = 0,
        orHeldBy holder: Holder? = nil,
        timeout: Duration? = nil,
        caller: CancellationToken? = nil,
        _ ends: Ends = Ends()
    ) -> Ends {
        test.manager.whenFree(
            key("db"),
            or: holder.map { .held(by: $0) } ?? .free,
            timeout: timeout,
            cancellation: caller
        ) {
            ends.append(number, $0)
        }
        return ends
    }

    @Test("a waiter is woken when the lease expires, without a request to the leader")
    func expiry() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test)
        #expect(test.manager.waiters.count == 1 && test.transport.count == 0)
        test.raft.apply(clock: 40_001)
        try await eventually { ends.all == [true] }
        #expect(test.manager.waiters.count == 0 && test.transport.count == 0)
        try await test.stop()
    }

    @Test("a waiter is woken when the lease is revoked")
    func revoke() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test)
        test.raft.apply([operation(.revoke(key("db"), holder: "a", force: false), id: 2)])
        try await eventually { ends.all == [true] }
        try await test.stop()
    }

    @Test("when a lease is free, all waiters are woken in the order in which they began to wait")
    func order() async throws {
        let test = try await self.withHeldLease()
        let ends = Ends()
        for number in 0..<30 { self.wait(test, number, ends) }
        test.raft.apply(clock: 40_001)
        try await eventually { ends.numbers == Array(0..<30) }
        #expect(test.manager.statistics.wakeUps == 30 && test.manager.statistics.awaitedLeases == 0)
        try await test.stop()
    }

    @Test("a candidate is woken when it gets the lease, and the other candidates keep waiting")
    func candidate() async throws {
        let test = try await self.withHeldLease()
        let ends = Ends()
        for (number, holder) in (["b", "c"] as [Holder]).enumerated() {
            self.wait(test, number, orHeldBy: holder, ends)
            let candidate = LeaseCommand.candidate(
                key("db"),
                holder: holder,
                milliseconds: 60_000,
                priority: 0,
                requestsHandover: false
            )
            test.raft.apply([operation(candidate, id: UInt64(number) + 2)])
        }
        test.raft.apply([operation(.revoke(key("db"), holder: "a", force: false), id: 4)])
        try await eventually { ends.all == [true] }
        #expect(ends.numbers == [0] && test.manager.waiters.count == 1)
        // This waiter waits until the lease is free or held by `b`. It begins to wait when `b` already has the lease.
        self.wait(test, 2, orHeldBy: "b", ends)
        test.transport.submitted[0].submission.reply(.applied(nil, index: 2))
        #expect(ends.numbers == [0, 2])
        try await test.stop()
    }

    @Test("a waiter is not woken if another lease ends, or if its lease gets a new holder in the same log entry")
    func notWoken() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test, timeout: .seconds(60))
        test.raft.apply([operation(claim("other", for: 2_000), id: 2)])
        test.raft.apply(clock: 20_000)
        test.raft.apply(
            [
                operation(.revoke(key("db"), holder: "a", force: false), id: 3),
                operation(claim("db", by: "b"), id: 4),
            ])
        try await eventually { test.raft.isCaughtUp }
        #expect(test.manager.waiters.count == 1)
        try await test.advanceClock(by: .seconds(60))
        try await eventually { ends.all == [false] }
        try await test.stop()
    }

    @Test("a wait ends if the lease ended without an event, after the leader has confirmed it")
    func lostWakeUp() async throws {
        let test = try await self.withHeldLease()
        // Let the lease expire without sending an event to the lease manager. When the wait begins, the manager's local
        // copy of the state shows the lease as free, so the manager asks the leader to confirm this.
        test.raft.apply(clock: 40_001, sendsEvents: false)
        let ends = self.wait(test)
        #expect(test.transport.count == 1 && ends.all.isEmpty)
        test.transport.submitted[0].submission.reply(.applied(nil, index: 2))
        #expect(ends.all == [true])
        try await test.stop()
    }

    @Test("a wait continues if an outdated replica shows the lease as free but the leader's log does not")
    func lagging() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let ends = self.wait(test, timeout: .seconds(60))
        test.transport.submitted[0].submission.reply(.applied(nil, index: 1))
        #expect(ends.all.isEmpty)
        test.raft.apply([operation(claim("db"))], clock: 10_000)
        #expect(ends.all.isEmpty && test.manager.waiters.count == 1)
        test.raft.apply(clock: 40_001)
        try await eventually { ends.all == [true] }
        try await test.stop()
    }

    @Test("one request to the leader confirms all waits that started before it, and later waits share the next request")
    func coalesced() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let ends = Ends()
        self.wait(test, 0, ends)
        for number in 1..<50 { self.wait(test, number, ends) }
        #expect(test.transport.count == 1)
        test.transport.submitted[0].submission.reply(.applied(nil, index: 0))
        #expect(ends.numbers == [0])
        #expect(test.transport.count == 2)
        try await test.advanceClock(by: .milliseconds(100))
        #expect(ends.numbers == [0])
        test.transport.submitted[1].submission.reply(.applied(nil, index: 0))
        for _ in 0..<5 { try await test.advanceClock(by: .milliseconds(100)) }
        try await eventually { ends.numbers == Array(0..<50) }
        #expect(test.transport.count == 2)
        try await test.stop()
    }

    @Test("a failed request to the leader is repeated")
    func askedAgain() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let ends = self.wait(test)
        test.transport.submitted[0].submission.reply(.rejected(Rejection(.deadlineExceeded)))
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        try await test.transport.submittedItem(1).submission.reply(.applied(nil, index: 0))
        #expect(ends.all == [true])
        try await test.stop()
    }

    @Test("guarantee 6: after a gap in the events, all awaited leases are looked up again")
    func gap() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test)
        test.raft.apply(clock: 40_001, sendsEvents: false)
        test.raft.sendGap()
        try await eventually { ends.all == [true] }
        try await test.stop()
    }

    @Test("after a change of leader, all awaited leases are looked up again")
    func roleChange() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test)
        test.raft.apply(clock: 40_001, sendsEvents: false)
        test.raft.lead(by: 3, term: 2)
        try await eventually { ends.all == [true] }
        try await test.stop()
    }

    @Test("after a restart of Raft, all awaited leases are looked up again")
    func raftRestart() async throws {
        let test = try await self.withHeldLease()
        let ends = self.wait(test)
        test.setRaft(nil)
        test.raft.stop()
        let next = FakeRaft(id: 1, leader: 2)
        test.setRaft(next)
        try await eventually { ends.all == [true] }
        try await test.stop()
    }

    @Test("each wait ends at its own timeout", arguments: [Duration.seconds(1), .milliseconds(10_010)])
    func timeout(step: Duration) async throws {
        let test = try await self.withHeldLease()
        let ends = Ends()
        for (number, steps) in [3, 1, 2].enumerated() { self.wait(test, number, timeout: step * steps, ends) }
        for expected in [[1], [1, 2], [1, 2, 0]] {
            try await test.advanceClock(by: step)
            try await eventually { ends.numbers == expected }
        }
        #expect(ends.all == [false, false, false] && test.manager.waiters.count == 0)
        try await test.stop()
    }

    @Test("a cancelled waiter is skipped when the lease ends, and is removed at the next check")
    func left() async throws {
        let test = try await self.withHeldLease()
        let caller = CancellationToken()
        let ends = Ends()
        self.wait(test, 0, caller: caller, ends)
        self.wait(test, 1, ends)
        caller.cancel()
        test.raft.apply(clock: 40_001)
        try await eventually { ends.numbers == [0, 1] }
        #expect(ends.all == [nil, true])
        self.wait(test, 2, caller: caller, ends)
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(test.manager.waiters.count == 0 && ends.numbers.last == 2)
        try await test.stop()
    }

    @Test(
        "every waiter receives one result, and those of one lease are woken in order",
        arguments: 1...20 as ClosedRange<UInt64>
    )
    func randomSteps(_ seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var queue = WaitQueue()
        let results = Locked<[Int: [Int]]>([:])
        var now = Uptime.zero
        var count = 0
        for number in 0..<2_000 {
            let lease = Int.random(in: 0..<5, using: &random)
            let name = key("lease-\(lease)")
            switch Int.random(in: 0..<6, using: &random) {
            case 0, 1, 2:
                count += 1
                let timeout = Duration.milliseconds(Int.random(in: 0..<2_000, using: &random))
                let deadline = Int.random(in: 0..<3, using: &random) == 0 ? now + timeout : nil
                _ = queue.add(name, condition: .free, deadline: deadline, cancellation: nil) { result in
                    let isWoken = (try? result.get()) == .free
                    results.withLock { $0[isWoken ? lease : -1, default: []].append(number) }
                }
            case 3: queue.wake(name, heldAs: nil).deliver()
            case 4:
                queue.wake(
                    name,
                    heldAs: Lease(
                        holder: "a",
                        token: FencingToken(1),
                        end: .zero,
                        remainingMilliseconds: 1,
                        isPinned: false,
                        isRevoking: false
                    )
                )
                .deliver()
            default:
                now += .milliseconds(60)
                queue.expire(now: now).deliver()
            }
        }
        queue.removeAll(because: .stopping).deliver()
        let all = results.withLock { $0 }
        #expect(all.values.reduce(0) { $0 + $1.count } == count, "seed \(seed)")
        #expect(Set(all.values.flatMap { $0 }).count == count, "seed \(seed)")
        for (lease, numbers) in all where lease >= 0 { #expect(numbers == numbers.sorted(), "seed \(seed)") }
    }

    @Test("waiters of disconnected clients are removed, a limited number of leases at a time")
    func removesAbandoned() {
        var queue = WaitQueue()
        let disconnected = CancellationToken()
        for number in 0..<100 {
            let token = number.isMultiple(of: 10) ? disconnected : CancellationToken()
            _ = queue.add(key("lease-\(number)"), condition: .free, deadline: nil, cancellation: token) { _ in }
        }
        #expect(queue.removeAbandoned(limit: 10).isEmpty && !queue.isSearching)
        disconnected.cancel()
        let removed = (0..<10).map { _ in queue.removeAbandoned(limit: 10).count }
        #expect(removed.reduce(0, +) == 10 && removed.allSatisfy { $0 <= 10 })
        #expect(queue.count == 90)
        #expect(queue.removeAbandoned(limit: 10).isEmpty && !queue.isSearching)
    }

    @Test("there is no search for disconnected clients whose waits have ended")
    func noSearch() {
        var queue = WaitQueue()
        let token = CancellationToken()
        for name in ["a", "b"] { _ = queue.add(key(name), condition: .free, deadline: nil, cancellation: nil) { _ in } }
        for name in ["expires", "free"] {
            _ = queue.add(key(name), condition: .free, deadline: .seconds(1), cancellation: token) { _ in }
        }
        #expect(queue.wake(key("free"), heldAs: nil).count == 1)
        #expect(queue.expire(now: .seconds(1)).count == 1)
        token.cancel()
        #expect(queue.removeAbandoned(limit: 1).isEmpty && !queue.isSearching)
    }
}
