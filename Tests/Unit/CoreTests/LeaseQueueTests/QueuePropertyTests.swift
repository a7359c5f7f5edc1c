import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

/// Tests the queue with random operations. The dictionary `expected` contains the operations that must be in the queue.
@Suite struct QueuePropertyTests {
    typealias Queue = OperationQueue<TestOperation>

    /// An operation that the queue has accepted, and must later propose or reject.
    private struct Queued {
        var operationClass: OperationClass
        var deadline: Duration
        var isCancelled: Bool
        var bytes: Int
    }

    private struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    /// Throws an error if `condition` is false. `#expect` would be too slow for millions of checks.
    private func check(_ condition: Bool, _ message: @autoclosure () -> String) throws {
        if !condition { throw Failure(description: message()) }
    }

    @Test(
        "guarantee 3: each accepted operation is proposed or rejected once, and never proposed after its deadline",
        arguments: seeds(count: 24)
    )
    func exactlyOnce(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var limits = OperationLimits()
        (limits.critical, limits.extensions, limits.claims, limits.reads) = (30, 300, 100, 20)
        var queue = Queue(limits: limits)
        var expected: [Int: Queued] = [:]
        var now = Duration.seconds(50)
        let isBusy = random.chance(50)
        for number in 0..<4_000 {
            now += .milliseconds(Int.random(in: 0...(random.chance(1) ? 3_000 : isBusy ? 2 : 9), using: &random))
            try self.enqueue(number, in: &queue, &expected, now, &random)
            try self.checkRejected(queue.takeRejected(), &expected, now)
            if random.chance(3) { try self.checkBatch(of: &queue, &expected, now, &random) }
            if random.chance(3) {
                queue.rejectExpired(now: now)
                try self.checkRejected(queue.takeRejected(), &expected, now)
                try self.check(expected.values.allSatisfy { $0.deadline > now }, "an expired operation is still queued")
                let earliest = expected.values.map(\.deadline).min()
                try self.check(
                    (queue.nextExpiry == nil) == (earliest == nil)
                        && (queue.nextExpiry ?? .zero) < (earliest ?? .zero) + .milliseconds(10),
                    "the next expiry does not match the earliest deadline, \(String(describing: earliest))"
                )
            }
            if random.chance(1), random.chance(20) {
                for operation in queue.removeAll() {
                    try self.check(expected.removeValue(forKey: operation.number) != nil, "removed twice")
                }
            }
            try self.check(queue.count == expected.count, "\(queue.count) instead of \(expected.count) are queued")
            for operationClass in OperationClass.allCases {
                let operations = expected.values.filter { $0.operationClass == operationClass }
                let statistics = queue.statistics[operationClass]
                try self.check(statistics.queued == operations.count, "wrong count of \(operationClass)")
                try self.check(statistics.queuedBytes == operations.reduce(0) { $0 + $1.bytes }, "wrong bytes")
            }
        }
        #expect(queue.removeAll().count == expected.count)
        #expect(queue.isEmpty)
    }

    private func enqueue(
        _ number: Int,
        in queue: inout Queue,
        _ expected: inout [Int: Queued],
        _ now: Duration,
        _ random: inout SeededGenerator
    ) throws {
        let operationClass =
            [OperationClass.critical, .extend, .claim, .read, .extend].randomElement(using: &random) ?? .read
        let leaseLeft = Duration.milliseconds(Int.random(in: 0...9_000, using: &random))
        let longest = random.chance(5) ? 90_000 : 900
        let operation = Queued(
            operationClass: operationClass,
            deadline: now + .milliseconds(Int.random(in: 0...longest, using: &random)),
            isCancelled: random.chance(5),
            bytes: Int.random(in: 1...300, using: &random)
        )
        let queued = QueuedOperation.test(
            operationClass,
            account: random.chance(50) ? 0 : Int.random(in: 0...9, using: &random),
            bytes: operation.bytes,
            sheddingBucket: UInt8.random(in: 0..<128, using: &random),
            leaseLeft: operationClass == .extend ? leaseLeft : nil,
            deadline: operation.deadline
        )
        let payload = TestOperation(number: number, isCancelled: operation.isCancelled)
        if (try? queue.enqueue(payload, queued, now: now)) != nil { expected[number] = operation }
    }

    private func checkRejected(
        _ rejected: [(payload: TestOperation, rejection: QueueRejection)],
        _ expected: inout [Int: Queued],
        _ now: Duration
    ) throws {
        for (payload, rejection) in rejected {
            guard let operation = expected.removeValue(forKey: payload.number) else {
                throw Failure(description: "\(payload.number) was rejected after it had left the queue")
            }
            let isJustified =
                switch rejection.reason {
                case .expired: operation.deadline <= now
                case .cancelled: operation.isCancelled
                case .full, .late, .unfair, .shed, .queuedTooLong:
                    operation.operationClass == .claim || operation.operationClass == .extend
                }
            try self.check(isJustified, "\(operation) was rejected: \(rejection)")
        }
    }

    private func checkBatch(
        of queue: inout Queue,
        _ expected: inout [Int: Queued],
        _ now: Duration,
        _ random: inout SeededGenerator
    ) throws {
        let limit = Int.random(in: 1...90, using: &random)
        let byteLimit = Int.random(in: 1_000...20_000, using: &random)
        let batch = queue.nextBatch(limit: limit, byteLimit: byteLimit, now: now)
        try self.checkRejected(queue.takeRejected(), &expected, now)
        var (count, bytes) = (0, 0)
        for payload in batch {
            guard let operation = expected.removeValue(forKey: payload.number) else {
                throw Failure(description: "\(payload.number) was proposed after it had left the queue")
            }
            try self.check(operation.deadline > now && !operation.isCancelled, "\(operation) was proposed")
            guard operation.operationClass != .read else { continue }
            count += 1
            bytes += operation.bytes
        }
        try self.check(count <= limit, "the batch has \(count) operations instead of \(limit)")
        try self.check(count <= 1 || bytes <= byteLimit + 300, "the batch has \(bytes) bytes instead of \(byteLimit)")
    }
}
