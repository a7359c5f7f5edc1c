import HoldfastResources
import LeaseQueue
import Leases
import Testing
import Utilities

@testable import LeaseTransportManifold
@testable import OperationHubManifold

@Suite struct BulkSubmissionTests {
    private let clock = VirtualClock()
    private let receiver = RecordingReceiver()

    private func extensions(_ count: Int) -> [LeaseCommand] { (0..<count).map { extend("lease-\($0)") } }

    /// Returns submissions whose outcomes have the indices from 100 on.
    private func submissions(_ commands: [LeaseCommand], to receiver: RecordingReceiver? = nil) -> [Submission] {
        Submission.submissions(
            for: commands.enumerated().map { operation($1, id: UInt64($0)) }[...],
            deadline: self.clock.now + .seconds(5),
            address: ReplyAddress(receiver ?? self.receiver, index: 100)
        )
    }

    /// Returns the number of operations in each submission of the next batch.
    private func nextCounts(_ hub: OperationHubWorker, bytes: Int = 1 << 20, after time: Duration = .zero) -> [Int] {
        hub.nextBatch(limit: 80, byteLimit: bytes, now: self.clock.now + time).submissions.map(\.count)
    }

    /// Returns a hub that knows the limits of a log entry, which has space for 80 operations.
    private func hub(bytes: Int = 1 << 20) -> OperationHubWorker {
        let hub = OperationHubWorker(clock: self.clock)
        _ = self.nextCounts(hub, bytes: bytes)
        return hub
    }

    @Test("only sixteen or more extensions form a bulk submission")
    func forming() {
        #expect(self.submissions(self.extensions(16)).map(\.count) == [16])
        #expect(self.submissions(self.extensions(15)).count == 15)
        #expect(self.submissions(self.extensions(16) + [claim("a")]).count == 17)
        #expect(self.submissions([]).map(\.isRead) == [true])
    }

    @Test("each operation of a bulk submission gets one outcome with its own index", arguments: [false, true])
    func outcomes(isSplit: Bool) {
        let submissions = self.submissions(self.extensions(16)).flatMap { isSplit ? $0.singles : [$0] }
        #expect(submissions.flatMap(\.operations).map(\.command) == self.extensions(16))
        submissions.reply(.rejected(Rejection(.tryAgain)))
        #expect(self.receiver.slots == [Array(100..<116)])
    }

    @Test("the queue keeps a bulk submission of up to a quarter of a log entry, and counts each operation")
    func quarter() {
        let hub = self.hub()
        hub.submit(self.submissions(self.extensions(20)))
        #expect(hub.statistics[.extend].queued == 20)
        #expect(self.nextCounts(hub) == [20])
        let statistics = hub.statistics[.extend]
        #expect([statistics.accepted, statistics.proposed, statistics.waits.count] == [20, 20, 20])
        #expect(statistics.queued == 0 && statistics.queuedBytes == 0)
        hub.submit(self.submissions(self.extensions(21)))
        #expect(self.nextCounts(hub).count == 21)
    }

    @Test(
        "the queue splits a bulk submission that has more than a quarter of the bytes of a log entry",
        arguments: [0, 1]
    )
    func bytes(missing: Int) {
        let submissions = self.submissions(self.extensions(16))
        let bytes = 4 * submissions[0].approximateBytes - missing
        let hub = self.hub(bytes: bytes)
        hub.submit(submissions)
        #expect(self.nextCounts(hub, bytes: bytes).count == (missing == 0 ? 1 : 16))
    }

    @Test("the queue splits a bulk submission if the next log entry is full")
    func full() {
        let hub = self.hub()
        for _ in 0..<5 { hub.submit(self.submissions(self.extensions(20))) }
        #expect(self.nextCounts(hub) == [20, 20, 20, 20])
        #expect(self.nextCounts(hub).count == 20)
    }

    @Test("guarantee 5: bulk submissions leave space for critical operations and claims, and never exceed the limit")
    func otherClasses() {
        let hub = self.hub()
        for _ in 0..<4 { hub.submit(self.submissions(self.extensions(20))) }
        hub.submit(self.submissions([claim("a"), .revoke(key("b"), holder: "a", force: false)]))
        #expect(self.nextCounts(hub) == [1, 20, 20, 20, 1])
        #expect(self.nextCounts(hub) == [20])
    }

    @Test("critical operations with many bytes leave space for a bulk submission")
    func largeCriticalOperations() {
        let bulk = self.submissions(self.extensions(16))
        let bytes = 4 * bulk[0].approximateBytes
        let hub = self.hub(bytes: bytes)
        hub.submit(bulk)
        let revoke = LeaseCommand.revoke(key(String(repeating: "x", count: 500)), holder: "a", force: false)
        hub.submit(self.submissions(Array(repeating: revoke, count: 20)))
        #expect(self.nextCounts(hub, bytes: bytes).contains(16))
    }

    @Test("rejectAll rejects each operation of a bulk submission")
    func rejectAll() {
        let hub = self.hub()
        hub.submit(self.submissions(self.extensions(16)))
        hub.rejectAll(Rejection(.notLeader))
        #expect(self.receiver.slots == [Array(100..<116)])
        #expect(hub.statistics[.extend].queued == 0)
    }

    @Test("guarantee 3: all operations of a late or cancelled bulk submission are rejected", arguments: [false, true])
    func rejected(isCancelled: Bool) {
        let (hub, receiver) = (self.hub(), RecordingReceiver(isCancelled: isCancelled))
        hub.submit(self.submissions(self.extensions(16), to: receiver))
        #expect(self.nextCounts(hub, after: isCancelled ? .zero : .seconds(5)).isEmpty)
        let rejection = Rejection(isCancelled ? .abandoned : .deadlineExceeded)
        #expect(receiver.outcomes == Array(repeating: .rejected(rejection), count: 16))
        #expect(hub.statistics[.extend].rejected(isCancelled ? .cancelled : .expired) == 16)
    }

    @Test("each extension of a bulk submission gets the expiry of its own lease if the queue needs it")
    func expiries() {
        let hub = OperationHubWorker(clock: self.clock)
        hub.submit(self.submissions(self.extensions(16)), expiriesFrom: FakeRaft(id: 1, leader: 1), now: self.clock.now)
        let batch = hub.nextBatch(limit: 80, byteLimit: 1 << 20, now: self.clock.now)
        #expect(batch.submissions.compactMap(\.leaseExpiry).count == 16)
    }

    @Test(
        "a long queue keeps a bulk submission of up to a twentieth of an entry whole, unless a lease is urgent",
        arguments: [(16, 5_001, true), (16, 5_000, false), (17, 5_001, false)] as [(Int, UInt64, Bool)]
    )
    func longQueue(count: Int, shortest: UInt64, isWhole: Bool) {
        let (hub, raft, now) = (self.hub(), FakeRaft(id: 1, leader: 1), self.clock.now)
        func next() -> [Submission] { hub.nextBatch(limit: 320, byteLimit: 1 << 20, now: now).submissions }
        _ = raft.apply((0..<17).map { operation(claim("lease-\($0)", for: $0 == 3 ? shortest : 30_000), id: $0) })
        _ = next()
        for _ in 0..<4 { hub.submit(self.submissions(self.extensions(80))) }
        hub.submit(self.submissions(self.extensions(count)), expiriesFrom: raft, now: now)
        #expect(next().map(\.count) == [80, 80, 80, 80])
        let expiries = [shortest] + repeatElement(30_000, count: isWhole ? 0 : count - 1)
        #expect(next().map(\.leaseExpiry) == expiries.map { now + .milliseconds($0) })
    }

    @Test(
        "a long queue divides a large bulk submission and sorts the parts by expiry, and each operation keeps its index",
        arguments: [[20], [19, 20], [17, 18, 18, 18], [1, 1] + Array(repeating: 16, count: 15)]
    )
    func parts(sizes: [Int]) {
        let (hub, raft, now) = (self.hub(), FakeRaft(id: 1, leader: 1), self.clock.now)
        func next() -> [Submission] { hub.nextBatch(limit: 400, byteLimit: 1 << 20, now: now).submissions }
        let count = sizes.reduce(0, +)
        // The last lease expires first.
        _ = raft.apply((0..<UInt64(count)).map { operation(claim("lease-\($0)", for: 30_000 - $0), id: $0) })
        _ = next()
        for _ in 0..<4 { hub.submit(self.submissions(self.extensions(100))) }
        hub.submit(self.submissions(self.extensions(count)), expiriesFrom: raft, now: now)
        _ = next()
        let parts = next()
        #expect(parts.map(\.count) == sizes)
        #expect(parts.reversed().flatMap(\.operations).map(\.command) == self.extensions(count))
        parts.reversed().reply(.rejected(Rejection(.tryAgain)))
        #expect(self.receiver.slots.joined().map { Int($0) } == Array(100..<100 + count))
    }

    @Test("a short queue divides a bulk submission with too many bytes into parts")
    func partsByBytes() {
        let submissions = self.submissions(self.extensions(32))
        let bytes = 3 * submissions[0].approximateBytes
        let hub = self.hub(bytes: bytes)
        hub.submit(submissions)
        #expect(self.nextCounts(hub, bytes: bytes) == [16, 16])
    }

    @Test("guarantee 5: the hub splits bulk submissions before the queue begins to reject extensions")
    func beforeShedding() {
        let (hub, bulk) = (self.hub(), self.submissions(self.extensions(16))[0])
        hub.submit(self.submissions(self.extensions(5 * 320)))
        _ = hub.nextBatch(limit: 320, byteLimit: 1 << 20, now: self.clock.now)
        #expect(hub.keepsWhole(bulk))
        // At one batch a second, the remaining extensions need three of the five seconds that they can wait.
        _ = hub.nextBatch(limit: 320, byteLimit: 1 << 20, now: self.clock.now + .seconds(1))
        #expect(!hub.keepsWhole(bulk))
        #expect(hub.load.admittedBuckets == 128)
    }

    @Test("the hub reports a large batch from 256 operations up to one full log entry, and notifies Raft of it once")
    func largeBatch() {
        final class Consumer: OperationConsumer {
            let calls = Locked(0)

            func operationsAvailable() { self.calls.withLock { $0 += 1 } }
        }
        let (hub, consumer) = (self.hub(), Consumer())
        _ = hub.nextBatch(limit: 300, byteLimit: 1 << 20, now: self.clock.now)
        hub.attach(consumer)
        for (count, isLarge, calls) in [(1, false, 1), (254, false, 1), (1, true, 2), (44, true, 2), (1, false, 2)] {
            hub.submit(self.submissions(self.extensions(count)))
            #expect(hub.hasLargeBatch == isLarge)
            #expect(consumer.calls.withLock { $0 } == calls)
        }
    }

    @Test("a follower rejects each operation of a bulk submission that exceeds its limit", arguments: [28, 29])
    func forwardingLimit(count: Int) {
        var pending = PendingRequests(limit: 32)
        _ = pending.submit(
            self.submissions(self.extensions(count)),
            to: Leader(id: 1, address: ""),
            now: self.clock.now
        )
        self.deliverOutcomes(of: &pending)
        #expect(self.receiver.slots == (count == 28 ? [] : [Array(100..<129)]))
        #expect(pending.statistics.queued == (count == 28 ? 28 : 0))
    }

    private func deliverOutcomes(of pending: inout PendingRequests) {
        var batcher = ReplyBatcher()
        for reply in pending.takeReplies() { batcher.reply(reply.outcome, to: reply.address) }
        batcher.flush()
    }

    private func forward(_ submissions: [Submission], with pending: inout PendingRequests) -> [LeaseRequest] {
        _ = pending.submit(submissions, to: Leader(id: 1, address: ""), now: self.clock.now)
        return pending.nextRequests(now: self.clock.now).requests
    }

    @Test(
        "a follower keeps each bulk submission separate, and combines single operations with the same class and deadline"
    )
    func forwarded() throws {
        var pending = PendingRequests()
        let calls = [
            [claim("a")], self.extensions(2), self.extensions(1), self.extensions(16), self.extensions(17),
            self.extensions(2), [], [],
        ]
        var submissions = calls.flatMap { self.submissions($0) }
        submissions[7].deadline += .seconds(1)
        let items = try LeaseRequest(decoding: self.forward(submissions, with: &pending)[0].encoded).items
        #expect(items.map(\.operations.count) == [1, 3, 16, 17, 1, 1, 0, 0])
        #expect(items.flatMap(\.operations).map(\.command) == Array(calls.joined()))
    }

    @Test(
        "a follower splits a bulk submission only if no request can hold it",
        arguments: [(1_008, [1_024]), (1_009, [16, 1_009]), (1_025, [1_024, 17])]
    )
    func fullRequest(count: Int, expected: [Int]) {
        var pending = PendingRequests()
        let requests = self.forward([16, count].flatMap { self.submissions(self.extensions($0)) }, with: &pending)
        #expect(requests.map(\.count) == expected)
    }

    @Test("a bulk submission with too many bytes is sent in several requests, and its outcomes keep their indices")
    func oversized() {
        var pending = PendingRequests()
        let commands = Array(repeating: extend(String(repeating: "a", count: 512)), count: 1_000)
        let requests = self.forward(self.submissions(commands), with: &pending)
        #expect(requests.map(\.items.count) == [1, 1, 1])
        for request in requests { pending.sendingFailed(request.id, now: self.clock.now) }
        self.deliverOutcomes(of: &pending)
        #expect(self.receiver.slots == [Array(100..<1_100)])
    }

    @Test("only a bulk submission keeps its extensions packed", arguments: [1, 15, 16])
    func unpacking(count: Int) throws {
        var pending = PendingRequests()
        let bulk = self.submissions(self.extensions(16))[0]
        let packed = try LeaseRequest(decoding: self.forward([bulk], with: &pending)[0].encoded).items[0].operations
        let submissions = Submission.submissions(
            for: packed.suffix(count),
            deadline: bulk.deadline,
            address: bulk.address
        )
        #expect(submissions.flatMap(\.operations).map(\.isPacked) == Array(repeating: count == 16, count: count))
    }

    @Test("the operations of forwarded bulk submissions get their own outcomes and time-outs")
    func forwardedOutcomes() {
        var pending = PendingRequests(firstID: 1)
        let other = RecordingReceiver()
        var submissions = self.submissions(self.extensions(16)) + self.submissions(self.extensions(16), to: other)
        submissions[0].deadline += .seconds(9)
        _ = self.forward(submissions, with: &pending)
        let outcomes = [3, 31, 31, 32].map { IndexedOutcome(index: $0, outcome: .applied(granted, index: 1)) }
        pending.receive(LeaseResponse(id: 1, outcomes: outcomes), from: 1, now: self.clock.now)
        _ = pending.check(now: self.clock.now + .seconds(6))
        self.deliverOutcomes(of: &pending)
        #expect(self.receiver.slots == [[103]])
        #expect(other.slots == [[115] + Array(100..<115)])
        #expect(pending.statistics.inFlight == 15)
    }
}
