import HoldfastLeases
import HoldfastUtilities

/// Simulates three controllers in virtual time. Controller 0 is the leader and commits up to 32 operations every 20 ms.
/// Clients send operations at a given rate, even if the controllers reject them.
/// All times are in milliseconds.
struct ClusterModel {
    /// What happened in one tenth of a second.
    struct Tenth {
        var served = 0
        var rejected: [OperationClass: Int] = [:]
        var expired = 0
        /// How long clients waited for the results of operations that they sent in this tenth of a second. Contains
        /// only applied operations.
        var waits: [Int] = []
        /// The lowest number of buckets whose extensions the leader accepted in this tenth of a second. The leader
        /// divides all leases into 128 buckets, so 128 means that it accepted all extensions.
        var admittedBuckets: UInt8 = 128
        /// Whether the leader began or stopped rejecting extensions because of overload in this tenth of a second.
        var sheddingChanged = false
    }

    struct Request: QueuedPayload {
        var operationClass: OperationClass
        var lease: Int
        var controller: Int
        var sentAt: Int
        var isCancelled: Bool { false }
    }

    private struct Lease {
        var expiry: Int
        var sheddingBucket: UInt8
        var isExtending = false
    }

    /// A message between two controllers.
    private enum Message {
        case request(Request)
        case reply(Request, isServed: Bool, durationPercent: Int)
    }

    /// The number of operations that the leader can commit per second.
    static let capacity = 1_600.0
    private static let commitInterval = 20
    private static let batchSize = 32
    private static let leaseDuration = 30_000

    /// The shares of claims and of critical operations among all operations. The rest are extensions.
    private let claimShare: Double
    private let criticalShare: Double

    private var queue = OperationQueue<Request>()
    private(set) var lostLeases: Set<Int> = []
    private var tenths: [Tenth] = []
    private var random: SeededGenerator
    private let start = 1_000_000
    private var now = 1_000_000
    private var leases: [Lease] = []
    private var nextLease = 0
    private var unsent = 0.0
    private var inFlight: (doneAt: Int, requests: [Request], durationPercent: Int)?
    private var messages: [Int: [Message]] = [:]
    private var isShedding = false

    init(seed: UInt64, leases: Int, claimShare: Double, criticalShare: Double) {
        self.random = SeededGenerator(seed: seed)
        self.claimShare = claimShare
        self.criticalShare = criticalShare
        for _ in 0..<leases {
            let bucket = UInt8.random(in: 0..<128, using: &self.random)
            self.leases.append(Lease(expiry: self.now + Self.leaseDuration, sheddingBucket: bucket))
        }
    }

    private var load: OperationLoad { self.queue.load(now: .milliseconds(self.now)) }

    /// Continues the simulation with `rate` operations per second. Returns what happened in each tenth of a second.
    mutating func run(seconds: Double, rate: Double) -> ArraySlice<Tenth> {
        let first = self.tenths.count
        let end = self.now + Int(seconds * 1_000)
        while self.now < end { self.advanceOneMillisecond(rate: rate) }
        return self.tenths[first...]
    }

    private mutating func advanceOneMillisecond(rate: Double) {
        if (self.now - self.start) % 100 == 0 { self.tenths.append(Tenth()) }
        self.now += 1
        for message in self.messages.removeValue(forKey: self.now) ?? [] {
            switch message {
            case .request(let request): self.submit(request)
            case .reply(let request, let isServed, let durationPercent):
                self.finish(request, isServed: isServed, durationPercent: durationPercent)
            }
        }
        if let inFlight, inFlight.doneAt <= self.now {
            self.inFlight = nil
            for request in inFlight.requests {
                self.reply(request, isServed: true, durationPercent: inFlight.durationPercent)
            }
        }
        self.unsent += rate / 1_000 * Double.random(in: 0...2, using: &self.random)
        while self.unsent >= 1 {
            self.unsent -= 1
            self.send()
        }
        self.queue.rejectExpired(now: .milliseconds(self.now))
        self.replyToRejected()
        if self.inFlight == nil, !self.queue.isEmpty {
            let requests = self.queue.nextBatch(limit: Self.batchSize, byteLimit: 1 << 20, now: .milliseconds(self.now))
            self.replyToRejected()
            if !requests.isEmpty {
                self.inFlight = (self.now + Self.commitInterval, requests, self.queue.durationPercent)
            }
        }
        let admittedBuckets = self.load.admittedBuckets
        self.recordTenth { $0.admittedBuckets = min($0.admittedBuckets, admittedBuckets) }
        if self.isShedding != (admittedBuckets < 128) {
            self.isShedding.toggle()
            self.recordTenth { $0.sheddingChanged = true }
        }
    }

    private mutating func recordTenth(_ change: (inout Tenth) -> Void) { change(&self.tenths[self.tenths.count - 1]) }

    // MARK: Clients and controllers

    private mutating func send() {
        let draw = Double.random(in: 0..<1, using: &self.random)
        let operationClass: OperationClass =
            draw < self.claimShare ? .claim : draw < self.claimShare + self.criticalShare ? .critical : .extend
        guard let lease = operationClass == .extend ? self.startExtension() : 0 else { return }
        let controller = Int.random(in: 0..<3, using: &self.random)
        let request = Request(operationClass: operationClass, lease: lease, controller: controller, sentAt: self.now)
        if controller == 0 {
            self.submit(request)
        } else {
            self.messages[self.now + 1, default: []].append(.request(request))
        }
    }

    /// Chooses the next lease that is not being extended yet, and returns its index. Returns `nil` if all leases are
    /// being extended. If the chosen lease has already expired, counts it as lost and treats it as claimed again.
    private mutating func startExtension() -> Int? {
        let count = self.leases.count
        let offset = self.leases.indices.first { !self.leases[($0 + self.nextLease) % count].isExtending }
        guard let lease = offset.map({ ($0 + self.nextLease) % count }) else { return nil }
        self.nextLease = lease + 1
        self.leases[lease].isExtending = true
        if self.leases[lease].expiry <= self.now {
            self.lostLeases.insert(lease)
            self.leases[lease].expiry = self.now + Self.leaseDuration
        }
        return lease
    }

    private mutating func finish(_ request: Request, isServed: Bool, durationPercent: Int = 100) {
        if isServed {
            self.recordTenth { $0.served += 1 }
            self.tenths[(request.sentAt - 1 - self.start) / 100].waits.append(self.now - request.sentAt)
        } else {
            self.recordTenth { $0.rejected[request.operationClass, default: 0] += 1 }
        }
        guard request.operationClass == .extend else { return }
        self.leases[request.lease].isExtending = false
        guard isServed else { return }
        let expiry = self.now + Self.leaseDuration * durationPercent / 100
        self.leases[request.lease].expiry = max(self.leases[request.lease].expiry, expiry)
    }

    // MARK: The leader

    private mutating func submit(_ request: Request) {
        let lease = request.operationClass == .extend ? self.leases[request.lease] : nil
        let operation = QueuedOperation.test(
            request.operationClass,
            bytes: 150,
            sheddingBucket: lease?.sheddingBucket ?? 0,
            leaseLeft: lease.map { .milliseconds($0.expiry - self.now) },
            deadline: .milliseconds(request.sentAt + 3_000)
        )
        do {
            try self.queue.enqueue(request, operation, now: .milliseconds(self.now))
        } catch {
            self.reply(request, isServed: false)
        }
    }

    private mutating func replyToRejected() {
        for (request, rejection) in self.queue.takeRejected() {
            if rejection.reason == .expired { self.recordTenth { $0.expired += 1 } }
            self.reply(request, isServed: false)
        }
    }

    private mutating func reply(_ request: Request, isServed: Bool, durationPercent: Int = 100) {
        if request.controller == 0 {
            self.finish(request, isServed: isServed, durationPercent: durationPercent)
        } else {
            let reply = Message.reply(request, isServed: isServed, durationPercent: durationPercent)
            self.messages[self.now + 1, default: []].append(reply)
        }
    }
}
