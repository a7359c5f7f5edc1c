import HoldfastLeases
import Testing

/// Tests which of the queued operations are in the next batch, and in which order.
@Suite struct QueueBatchTests {
    typealias Queue = OperationQueue<TestOperation>

    @Test("the batch of an empty queue is empty")
    func empty() {
        var queue = Queue()
        #expect(queue.nextNumbers() == [])
        #expect(queue.isEmpty)
        #expect(queue.nextExpiry == nil)
        #expect(queue.removeAll() == [])
        #expect(queue.durationPercent == 100)
        #expect(queue.load(now: .zero) == OperationLoad())
    }

    @Test("guarantee 5: the most important class comes first, and reads come last")
    func classes() {
        var queue = Queue()
        let classes: [OperationClass] = [.read, .claim, .extend, .critical]
        for (number, operationClass) in (classes + classes).enumerated() {
            #expect(queue.enqueue(number, .test(operationClass)) == true)
        }
        #expect(queue.count == 8)
        #expect(queue.nextNumbers() == [3, 7, 2, 6, 1, 5, 0, 4])
        #expect(queue.isEmpty)
    }

    @Test("guarantee 5: the extensions of an account are ordered by lease expiry")
    func leaseExpiry() {
        var queue = Queue()
        for (number, seconds) in [9, 3, 7, 1, 5, 3].enumerated() {
            queue.enqueue(number, .test(.extend, leaseLeft: .seconds(seconds)))
        }
        #expect(queue.nextNumbers() == [3, 1, 5, 4, 2, 0])
    }

    @Test("a batch has at most the given number of operations, and all reads in addition")
    func limit() {
        var queue = Queue()
        for number in 0..<5 {
            queue.enqueue(number, .test(.claim))
            queue.enqueue(10 + number, .test(.read))
        }
        #expect(queue.nextNumbers(3) == [0, 1, 2, 10, 11, 12, 13, 14])
        #expect(queue.nextNumbers(3) == [3, 4])
    }

    @Test("a batch has at most the given number of bytes, but at least one operation")
    func bytes() {
        var queue = Queue()
        for number in 0..<3 { queue.enqueue(number, .test(.extend, bytes: 60)) }
        #expect(queue.nextNumbers(bytes: 130) == [0, 1])
        #expect(queue.nextNumbers(bytes: 10) == [2])
    }

    @Test("guarantee 5: critical operations get a quarter of a batch first, and more after the extensions")
    func criticalShare() {
        var queue = Queue()
        for number in 0..<100 { queue.enqueue(number, .test(.critical)) }
        for number in 100..<400 { queue.enqueue(number, .test(.extend)) }
        for number in 400..<500 { queue.enqueue(number, .test(.claim)) }
        let batch = queue.nextNumbers(256)
        #expect(Array(batch[..<64]) == Array(0..<64))
        #expect(batch[64...].filter { $0 < 100 }.isEmpty)
        #expect(batch.filter { (100..<400).contains($0) }.count == 256 - 64 - 12)
    }

    @Test("guarantee 5: claims get a twentieth of a batch, but at least one slot, however many extensions are queued")
    func claimShare() {
        for (limit, share) in [(256, 12), (10, 1), (2, 1)] {
            var queue = Queue()
            for number in 0..<300 { queue.enqueue(number, .test(.extend)) }
            for number in 300..<400 { queue.enqueue(number, .test(.claim)) }
            let batch = queue.nextNumbers(limit)
            #expect(batch.count == limit)
            #expect(batch.filter { $0 >= 300 }.count == share)
        }
    }

    @Test("extensions may use the bytes that claims do not need")
    func unusedBytes() {
        var queue = Queue()
        for number in 0..<39 { queue.enqueue(number, .test(.extend, bytes: 50)) }
        queue.enqueue(39, .test(.claim, bytes: 10))
        #expect(queue.nextNumbers(bytes: 2_000).count == 40)
    }

    @Test("accounts take turns, and the claims of each account are served in the order of arrival")
    func fairness() {
        var queue = Queue()
        for number in 0..<60 { queue.enqueue(number, .test(.claim, account: 1, bytes: 128)) }
        for number in 60..<66 { queue.enqueue(number, .test(.claim, account: 2, bytes: 128)) }
        for number in 66..<72 { queue.enqueue(number, .test(.claim, account: 3, bytes: 128)) }
        let batch = queue.nextNumbers(18)
        #expect(batch.filter { $0 < 60 } == Array(0..<6))
        #expect(batch.filter { (60..<66).contains($0) } == Array(60..<66))
        #expect(batch.filter { $0 >= 66 } == Array(66..<72))
        #expect(queue.nextNumbers(100) == Array(6..<60))
    }

    // MARK: Deadlines and cancellation

    @Test("guarantee 3: an operation is rejected at its deadline and not proposed afterwards")
    func deadlines() {
        var queue = Queue()
        for (number, milliseconds) in [300, 100, 200, 400].enumerated() {
            queue.enqueue(number, .test(.claim, deadline: .milliseconds(milliseconds)))
        }
        queue.rejectExpired(now: .milliseconds(99))
        #expect(queue.takeRejected().isEmpty)
        queue.rejectExpired(now: .milliseconds(100))
        #expect(queue.takeRejected().map(\.payload.number) == [1])
        #expect(queue.nextNumbers(now: .milliseconds(300)) == [3])
        let rejected = queue.takeRejected()
        #expect(Set(rejected.map(\.payload.number)) == [0, 2])
        #expect(rejected.allSatisfy { $0.rejection.reason == .expired })
        #expect(queue.nextExpiry == nil)
    }

    @Test("operations of cancelled callers are rejected and not proposed")
    func cancelled() throws {
        var queue = Queue()
        for (number, operationClass) in OperationClass.allCases.enumerated() {
            try queue.enqueue(TestOperation(number: number, isCancelled: true), .test(operationClass), now: .zero)
            queue.enqueue(10 + number, .test(operationClass))
        }
        #expect(queue.nextNumbers() == [10, 11, 12, 13])
        let rejected = queue.takeRejected()
        #expect(rejected.map(\.payload.number).sorted() == [0, 1, 2, 3])
        #expect(rejected.allSatisfy { $0.rejection.reason == .cancelled })
        #expect(queue.isEmpty)
    }
}
