import LeaseQueue
import Leases
import Testing
import Utilities

/// An operation in the tests. Extensions with the same `lease` can be merged, unless `lease` is 0.
struct TestOperation: QueuedPayload, Hashable {
    var number: Int
    var lease = 0
    var isCancelled = false

    func extendsSame(as other: TestOperation) -> Bool { self.lease == other.lease }
}

extension QueuedOperation {
    /// Describes an operation for the queue. The queue receives hashes of the lease and the model, so this method
    /// converts both numbers to random-looking ones.
    static func test(
        _ operationClass: OperationClass,
        lease: Int = 0,
        model: Int = 0,
        bytes: Int = 100,
        sheddingBucket: UInt8 = 0,
        leaseExpiry: Duration? = nil,
        notAfter: UInt64 = 0,
        deadline: Duration = .seconds(60)
    ) -> QueuedOperation {
        func mixed(_ number: Int) -> UInt64 {
            var random = SeededGenerator(seed: UInt64(number))
            return random.next()
        }
        return QueuedOperation(
            operationClass,
            bytes: bytes,
            sheddingBucket: sheddingBucket,
            modelHash: mixed(model),
            leaseAndHolderHash: lease == 0 ? 0 : mixed(lease),
            notAfter: notAfter,
            leaseExpiry: leaseExpiry,
            deadline: deadline
        )
    }
}

extension OperationQueue {
    typealias BatchItem = (payload: Payload, merged: [Payload])

    /// Removes the next batch from the queue, and returns it as an array.
    mutating func nextBatch(limit: Int = 100, byteLimit: Int = 1 << 20, now: Duration = .zero) -> [BatchItem] {
        var batch: [BatchItem] = []
        self.nextBatch(limit: limit, byteLimit: byteLimit, now: now) { batch.append(($0, $1)) }
        return batch
    }
}

extension OperationQueue<TestOperation> {
    /// Adds an operation to the queue. Returns `false` if the queue has rejected it.
    @discardableResult
    mutating func enqueue(_ number: Int, _ operation: QueuedOperation, lease: Int = 0, now: Duration = .zero) -> Bool {
        (try? self.enqueue(TestOperation(number: number, lease: lease), operation, now: now)) != nil
    }

    /// Removes the next batch from the queue, and returns the numbers of its operations.
    mutating func nextNumbers(_ limit: Int = 100, bytes: Int = 1 << 20, now: Duration = .zero) -> [Int] {
        self.nextBatch(limit: limit, byteLimit: bytes, now: now).map(\.payload.number)
    }
}

extension SeededGenerator {
    mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &self) < percent }
}

/// A new seed, printed so that a failed run can be repeated.
func randomSeed(_ test: String) -> UInt64 {
    let seed = UInt64.random(in: 0...UInt64.max)
    print("seed of \(test): \(seed)")
    return seed
}
