import HoldfastLeases
import Testing

/// Tests which operations the queue accepts, and which ones it rejects immediately.
@Suite struct QueueAdmissionTests {
    typealias Queue = OperationQueue<TestOperation>

    /// Creates a queue that accepts four operations of each class from one account.
    private func smallQueue() -> Queue {
        var limits = OperationLimits()
        (limits.critical, limits.extensions, limits.claims, limits.reads) = (5, 5, 5, 5)
        return Queue(limits: limits)
    }

    @Test("a new queue accepts the largest call of claims, and an idle one accepts a full batch")
    func idle() {
        var queue = Queue()
        #expect((0..<1_000).count { queue.enqueue($0, .test(.claim)) } == 1_000)
        #expect(queue.nextNumbers(4_096).count == 1_000)
        #expect((0..<4_096).count { queue.enqueue($0, .test(.claim), now: .seconds(10)) } == 4_096)
    }

    @Test("the limit for reads does not depend on other classes")
    func reads() {
        var queue = self.smallQueue()
        for number in 0..<4 { #expect(queue.enqueue(number, .test(.read, bytes: 0)) == true) }
        #expect(queue.enqueue(9, .test(.read, bytes: 0)) == false)
        #expect(queue.enqueue(9, .test(.claim)) == true)
    }

    @Test("a full queue drops operations of cancelled callers to accept a new one")
    func cancelled() throws {
        var queue = self.smallQueue()
        for number in 0..<4 {
            try queue.enqueue(TestOperation(number: number, isCancelled: number != 2), .test(.extend), now: .seconds(1))
        }
        #expect(queue.enqueue(4, .test(.extend), now: .seconds(1)) == true)
        #expect(queue.takeRejected().map(\.payload.number) == [0, 1, 3])
        #expect(queue.statistics[.extend].rejected(.full) == 0)
        #expect(queue.nextNumbers(now: .seconds(1)) == [2, 4])
    }

    @Test("a full queue accepts operations again after others were proposed, expired or removed")
    func capacityReturns() {
        var queue = self.smallQueue()
        for round in 0..<3 {
            for number in 0..<4 {
                #expect(queue.enqueue(number, .test(.extend, deadline: .seconds(9 + round))) == true)
            }
            #expect(queue.enqueue(9, .test(.extend)) == false)
            switch round {
            case 0: #expect(queue.nextNumbers(100) == [0, 1, 2, 3])
            case 1: queue.rejectExpired(now: .seconds(10))
            default: #expect(queue.removeAll().count == 4)
            }
        }
        #expect(queue.isEmpty)
    }

    // MARK: Estimates

    private let late = Duration.seconds(9_000)

    /// Returns an empty queue and the current time. Until now, the queue has proposed 10 operations every 50 ms. So it
    /// estimates that the leader can commit 200 operations per second.
    private func measuredQueue() -> (Queue, Duration) {
        var queue = Queue()
        var now = Duration.seconds(100)
        for _ in 0..<40 {
            queue.enqueue(0, .test(.critical, deadline: self.late), now: now + .milliseconds(1))
            now += .milliseconds(50)
            for number in 1..<10 { queue.enqueue(number, .test(.critical, deadline: self.late), now: now) }
            _ = queue.nextNumbers(10, now: now)
        }
        return (queue, now)
    }

    @Test("guarantee 5: a claim that would wait too long is rejected immediately, with a retry delay")
    func estimatedWait() {
        var (queue, now) = self.measuredQueue()
        #expect(abs(queue.statistics.commitInterval - 0.05) < 0.001)
        // Enqueue claims until the queue rejects one. This happens early, because the queue expects to propose only one
        // claim per batch: each batch reserves one place for claims, and in `measuredQueue` all other places were
        // filled by critical operations.
        var accepted = 0
        while queue.enqueue(accepted, .test(.claim, deadline: self.late), now: now) { accepted += 1 }
        #expect(accepted == 8, "each account can queue a few claims")
        #expect(queue.load(now: now).claimRetryAfterMilliseconds != nil)
        #expect(queue.enqueue(0, .test(.extend, deadline: self.late), now: now) == true)
        #expect(throws: QueueRejection.self) {
            do throws(QueueRejection) {
                try queue.enqueue(TestOperation(number: 0), .test(.claim, deadline: self.late), now: now)
            } catch {
                #expect((250...32_000).contains(error.retryAfterMilliseconds))
                throw error
            }
        }
        _ = queue.nextNumbers(10, now: now)
        #expect(queue.isEmpty)
        now += .milliseconds(50)
        #expect(queue.enqueue(0, .test(.claim, deadline: self.late), now: now) == true)
        #expect(queue.load(now: now).claimRetryAfterMilliseconds == nil)
        // This claim is rejected, because its deadline is less than two commit intervals away. The queue estimates that
        // it would be committed too late.
        #expect(queue.enqueue(0, .test(.claim, deadline: now + .milliseconds(90)), now: now) == false)
    }

    @Test("an empty queue accepts an operation even if the estimated wait is longer than its deadline")
    func emptyQueue() {
        var (queue, now) = self.measuredQueue()
        #expect(queue.enqueue(0, .test(.claim, deadline: now + .milliseconds(1)), now: now) == true)
        now += .seconds(1)
        #expect(queue.nextNumbers(10, now: now) == [])
        #expect(queue.takeRejected().count == 1)
    }

    @Test(
        "the retry delay grows during an overload, differs between callers, and is reset by an empty queue"
    )
    func retryDelay() {
        var (queue, now) = self.measuredQueue()
        func retryDelays(_ count: Int) -> [UInt32] {
            (0..<count).compactMap { number -> UInt32? in
                do throws(QueueRejection) {
                    try queue.enqueue(TestOperation(number: number), .test(.claim, deadline: self.late), now: now)
                    return nil
                } catch {
                    return error.retryAfterMilliseconds
                }
            }
        }
        var longest: UInt32 = 0
        for _ in 0..<100 {
            for number in 0..<30 { queue.enqueue(number, .test(.critical, deadline: self.late), now: now) }
            longest = max(longest, retryDelays(30).max() ?? 0)
            now += .milliseconds(50)
            _ = queue.nextNumbers(10, now: now)
        }
        #expect(longest > 2_000)
        while !queue.isEmpty {
            now += .milliseconds(50)
            _ = queue.nextNumbers(100, now: now)
        }
        let delays = Set(retryDelays(300))
        #expect(delays.count > 20 || delays == [250])
        #expect((delays.max() ?? 0) < 2_000)
    }

    @Test(
        "the leader counts queued operations against the limit of the state, and still accepts those that add nothing"
    )
    func stateLimit() {
        var (queue, assessment) = (OperationQueue<TestOperation>(), Assessment(.claim, bytes: 100))
        assessment.stateBytes = LeaseLimits.defaultStateBytes - 200
        let accepted = [100, 100, 1, 0].map { bytes in
            assessment.addedBytes = bytes
            return queue.enqueue(0, QueuedOperation(assessment, account: 1, sheddingBucket: 0, deadline: .seconds(60)))
        }
        #expect(accepted == [true, true, false, true])
    }

    @Test("guarantee 5: only a few copies of a due revoke go before the renewals of others")
    func copies() {
        var (queue, assessment) = (OperationQueue<TestOperation>(), Assessment(.critical, bytes: 100))
        assessment.token = 7
        for _ in 0..<10 {
            queue.enqueue(1, QueuedOperation(assessment, account: 1, sheddingBucket: 0, deadline: .seconds(60)))
        }
        queue.enqueue(2, .test(.extend, account: 2))
        #expect(queue.nextNumbers(6).contains(2))
    }
}
