import HoldfastLeases
import HoldfastUtilities

func percentile(_ part: Double, of values: [Int]) -> Int {
    values.isEmpty ? 0 : values.sorted()[min(values.count - 1, Int(Double(values.count) * part))]
}

/// Simulates the queue of a leader in virtual time. The leader commits one log entry after another while operations are
/// queued. Each entry takes `commitInterval` and contains up to `batchSize` operations.
///
/// Holders extend their leases after half of the granted time. Claims and critical operations arrive at fixed rates.
/// All times are in milliseconds.
struct LeaderModel {
    /// What happened during one call of `run`.
    struct Results {
        var served = 0
        var rejectedAtOnce: [OperationClass: Int] = [:]
        var rejectedLater: [OperationClass: Int] = [:]
        var expired: [OperationClass: Int] = [:]
        /// How long each rejected operation waited for its rejection. Expired operations are left out.
        var rejectionWaits: [Int] = []
        /// How long each claim waited for its result, separately for each of the two accounts.
        var claimWaits: [[Int]] = [[], []]
        var lostLeases: Set<Int> = []
        var longestQueue = 0
        var seconds = 0.0

        /// The number of operations that were served per second.
        var throughput: Double { Double(self.served) / max(self.seconds, 0.001) }
        var rejected: Int { self.rejectedAtOnce.values.reduce(0, +) + self.rejectedLater.values.reduce(0, +) }

        func failures(of operationClass: OperationClass) -> Int {
            [self.rejectedAtOnce, self.rejectedLater, self.expired].reduce(0) { $0 + $1[operationClass, default: 0] }
        }
    }

    struct Request: QueuedPayload {
        var operationClass: OperationClass
        /// For an extension, the index of its lease. For a claim, the index of its account. For a critical
        /// operation, 0.
        var number: Int
        var sentAt: Int
        var isCancelled: Bool { false }
    }

    private struct Holder {
        var leaseExpiry: Int
        var sheddingBucket: UInt8
        var isExtending = false
        /// How often the current extension was rejected.
        var rejections = 0
    }

    let commitInterval = 50
    let batchSize: Int
    private let leaseDuration = 10_000
    /// The number of claims per second, for each of the two accounts.
    var claimRates = [0.0, 0.0]
    var criticalRate = 0.0

    private(set) var queue = OperationQueue<Request>()
    private var random: SeededGenerator
    private var results = Results()
    private var now = 1_000_000
    private(set) var sent = 0
    private(set) var answered = 0
    /// The durations that the leader has granted, in percent of the requested duration.
    private(set) var durationPercents: Set<Int> = []
    private var holders: [Holder] = []
    /// The next extensions. The keys are the times at which they are sent, and the values are the indices of the
    /// leases.
    private var renewals: [Int: [Int]] = [:]
    private var inFlight: (doneAt: Int, requests: [Request], durationPercent: Int)?
    /// How many claims are due, for each account. At 100 claims per second, this grows by 0.1 per millisecond on
    /// average. When it reaches 1, a claim is sent.
    private var unsentClaims = [0.0, 0.0]
    private var unsentCritical = 0.0
    private var keptLeases = Int.max

    init(seed: UInt64, batchSize: Int = 256, leases: Int) {
        self.random = SeededGenerator(seed: seed)
        self.batchSize = batchSize
        for lease in 0..<leases {
            let renewal = self.now + Int.random(in: 0..<self.leaseDuration / 2, using: &self.random)
            let bucket = UInt8.random(in: 0..<128, using: &self.random)
            self.holders.append(Holder(leaseExpiry: renewal + self.leaseDuration / 2, sheddingBucket: bucket))
            self.renewals[renewal, default: []].append(lease)
        }
    }

    var load: OperationLoad { self.queue.load(now: .milliseconds(self.now)) }
    /// The number of operations that the leader can commit per second.
    var capacity: Double { Double(self.batchSize) * 1_000 / Double(self.commitInterval) }
    func sheddingBucket(of lease: Int) -> UInt8 { self.holders[lease].sheddingBucket }

    mutating func run(seconds: Double) -> Results {
        self.results = Results()
        self.results.seconds = seconds
        let end = self.now + Int(seconds * 1_000)
        while self.now < end { self.advanceOneMillisecond() }
        return self.results
    }

    /// Extends only the first `leases` leases from now on. The other leases expire.
    mutating func keepOnly(leases: Int) { self.keptLeases = leases }

    private mutating func advanceOneMillisecond() {
        self.now += 1
        if let inFlight, inFlight.doneAt <= self.now {
            self.inFlight = nil
            for request in inFlight.requests { self.served(request, durationPercent: inFlight.durationPercent) }
        }
        for lease in self.renewals.removeValue(forKey: self.now) ?? [] { self.extend(lease) }
        self.unsentCritical += self.criticalRate / 1_000
        while self.unsentCritical >= 1 {
            self.unsentCritical -= 1
            self.send(Request(operationClass: .critical, number: 0, sentAt: self.now))
        }
        for account in self.claimRates.indices {
            self.unsentClaims[account] +=
                self.claimRates[account] / 1_000 * Double.random(in: 0...2, using: &self.random)
            while self.unsentClaims[account] >= 1 {
                self.unsentClaims[account] -= 1
                self.send(Request(operationClass: .claim, number: account, sentAt: self.now))
            }
        }
        self.queue.rejectExpired(now: .milliseconds(self.now))
        self.answerRejected()
        self.results.longestQueue = max(self.results.longestQueue, self.queue.count)
        if self.inFlight == nil, !self.queue.isEmpty { self.propose() }
    }

    private mutating func propose() {
        let requests = self.queue.nextBatch(limit: self.batchSize, byteLimit: 1 << 20, now: .milliseconds(self.now))
        self.answerRejected()
        self.answered += requests.count
        self.durationPercents.insert(self.queue.durationPercent)
        if !requests.isEmpty {
            self.inFlight = (self.now + self.commitInterval, requests, self.queue.durationPercent)
        }
    }

    private mutating func send(_ request: Request) {
        self.sent += 1
        let holder = request.operationClass == .extend ? self.holders[request.number] : nil
        let operation = QueuedOperation.test(
            request.operationClass,
            account: holder == nil ? request.number : 0,
            bytes: 150,
            sheddingBucket: holder?.sheddingBucket ?? 0,
            leaseLeft: holder.map { .milliseconds($0.leaseExpiry - self.now) },
            deadline: .milliseconds(self.now + (holder == nil ? 3_000 : 4_000))
        )
        do {
            try self.queue.enqueue(request, operation, now: .milliseconds(self.now))
        } catch {
            self.results.rejectedAtOnce[request.operationClass, default: 0] += 1
            self.rejected(request, error)
        }
    }

    private mutating func answerRejected() {
        for (request, rejection) in self.queue.takeRejected() {
            if rejection.reason == .expired {
                self.results.expired[request.operationClass, default: 0] += 1
            } else {
                self.results.rejectedLater[request.operationClass, default: 0] += 1
            }
            self.rejected(request, rejection)
        }
    }

    // MARK: Holders

    private mutating func extend(_ lease: Int) {
        guard !self.holders[lease].isExtending, lease < self.keptLeases else { return }
        guard self.holders[lease].leaseExpiry > self.now else { return self.lose(lease) }
        self.holders[lease].isExtending = true
        self.send(Request(operationClass: .extend, number: lease, sentAt: self.now))
    }

    /// Records that a lease has expired. Another holder gets the lease after a second, so that the load stays the same.
    private mutating func lose(_ lease: Int) {
        self.results.lostLeases.insert(lease)
        self.holders[lease].rejections = 0
        self.holders[lease].leaseExpiry = self.now + 1_000 + self.leaseDuration
        self.renewals[self.now + 1_000 + self.leaseDuration / 2, default: []].append(lease)
    }

    /// Records a rejection. The holder of a lease repeats a rejected extension up to three times, and then lets the
    /// lease expire. Claims and critical operations are not repeated.
    private mutating func rejected(_ request: Request, _ rejection: QueueRejection) {
        self.answered += 1
        if rejection.reason != .expired { self.results.rejectionWaits.append(self.now - request.sentAt) }
        guard request.operationClass == .extend else { return }
        let lease = request.number
        self.holders[lease].isExtending = false
        self.holders[lease].rejections += 1
        let retry =
            self.holders[lease].rejections > 3
            ? self.holders[lease].leaseExpiry : self.now + Int(rejection.retryAfterMilliseconds)
        self.renewals[max(retry, self.now + 1), default: []].append(lease)
    }

    private mutating func served(_ request: Request, durationPercent: Int) {
        if request.operationClass == .claim {
            self.results.claimWaits[request.number].append(self.now - request.sentAt)
        }
        if request.operationClass == .extend {
            let lease = request.number
            self.holders[lease].isExtending = false
            guard self.holders[lease].leaseExpiry > self.now else { return self.lose(lease) }
            let duration = self.leaseDuration * durationPercent / 100
            self.holders[lease].rejections = 0
            self.holders[lease].leaseExpiry = max(self.holders[lease].leaseExpiry, self.now + duration)
            self.renewals[self.now + duration / 2, default: []].append(lease)
        }
        self.results.served += 1
    }
}
