import HoldfastLeases
import HoldfastUtilities
import Testing

struct TestOperation: QueuedPayload, Hashable {
    var number: Int
    var isCancelled = false
}

extension QueuedOperation {
    /// Creates the description of an operation for the queue, with defaults for tests.
    static func test(
        _ operationClass: OperationClass,
        account: Int = 0,
        bytes: Int = 100,
        sheddingBucket: UInt8 = 0,
        leaseLeft: Duration? = nil,
        deadline: Duration = .seconds(60)
    ) -> QueuedOperation {
        var assessment = Assessment(operationClass, bytes: bytes)
        assessment.remainingMilliseconds = leaseLeft.map { UInt64(clamping: $0.wholeMilliseconds) }
        return QueuedOperation(
            assessment,
            account: AccountID(account),
            sheddingBucket: sheddingBucket,
            deadline: deadline
        )
    }
}

extension OperationQueue<TestOperation> {
    /// Adds an operation to the queue. Returns `false` if the queue has rejected it.
    @discardableResult
    mutating func enqueue(_ number: Int, _ operation: QueuedOperation, now: Duration = .zero) -> Bool {
        (try? self.enqueue(TestOperation(number: number), operation, now: now)) != nil
    }

    /// Removes the next batch from the queue, and returns the numbers of its operations.
    mutating func nextNumbers(_ limit: Int = 100, bytes: Int = 1 << 20, now: Duration = .zero) -> [Int] {
        self.nextBatch(limit: limit, byteLimit: bytes, now: now).map(\.number)
    }
}

extension SeededGenerator {
    mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &self) < percent }
}
