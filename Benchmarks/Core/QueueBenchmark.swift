import LeaseQueue
import Leases

/// Measures the operation queue alone: the time to queue and propose an operation, and the time to reject one.
struct QueueBenchmark {
    let runs: Int
    private static let operations = 4_096

    private struct Payload: QueuedPayload {
        var index: Int
        var isCancelled: Bool { false }
    }

    func measure() -> [Figure] {
        var extensions: [Double] = []
        var claims: [Double] = []
        var rejections: [Double] = []
        for run in 0...self.runs {
            let figures = (Self.enqueueAndPropose(.extend), Self.enqueueAndPropose(.claim), Self.reject())
            // Discard the first run, which fills the caches.
            guard run > 0 else { continue }
            extensions.append(figures.0)
            claims.append(figures.1)
            rejections.append(figures.2)
        }
        return [
            Figure("queue.extend", unit: "ns", extensions),
            Figure("queue.claim", unit: "ns", claims),
            Figure("queue.refuse", unit: "ns", rejections),
        ]
    }

    /// Repeatedly adds operations to a queue and then removes a batch, as a leader does under load. Returns the mean
    /// time for one operation, in nanoseconds.
    private static func enqueueAndPropose(_ operationClass: OperationClass) -> Double {
        var queue = OperationQueue<Payload>()
        var now = Duration.seconds(1)
        var proposed = 0
        let rounds = 20
        let duration = ContinuousClock().measure {
            for round in 0..<rounds {
                for index in 0..<Self.operations / 2 {
                    let operation = Self.operation(operationClass, round * Self.operations + index, now)
                    try? queue.enqueue(Payload(index: index), operation, now: now)
                }
                now += .milliseconds(20)
                proposed += queue.nextBatch(limit: Self.operations, byteLimit: 1 << 20, now: now).count
            }
        }
        return duration.inMilliseconds * 1e6 / Double(max(proposed, 1))
    }

    private static func reject() -> Double {
        var queue = OperationQueue<Payload>()
        let now = Duration.seconds(1)
        var index = 0
        func enqueue() -> Bool {
            index += 1
            return (try? queue.enqueue(Payload(index: index), Self.operation(.claim, index, now), now: now)) != nil
        }
        while enqueue() {}
        let attempts = 100_000
        let duration = ContinuousClock().measure { for _ in 0..<attempts { _ = enqueue() } }
        return duration.inMilliseconds * 1e6 / Double(attempts)
    }

    private static func operation(_ operationClass: OperationClass, _ index: Int, _ now: Duration) -> QueuedOperation {
        let hash = UInt64(truncatingIfNeeded: index) &* 0x9E37_79B9_7F4A_7C15
        var assessment = Assessment(operationClass, bytes: 120)
        if operationClass == .extend { assessment.remainingMilliseconds = hash % 30_000 }
        return QueuedOperation(
            assessment,
            account: hash % 16,
            sheddingBucket: UInt8(hash >> 57),
            deadline: now + .seconds(5)
        )
    }
}
