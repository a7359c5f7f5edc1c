import DequeModule
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// Clients that wait for leases (*waiters*). Each of them waits until the lease is free, or until its condition is met.
struct WaitQueue: Sendable {
    typealias Completion = @Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void

    /// The maximum number of waiting clients, for all leases together.
    static let limit = 1_000_000
    /// A result for a client. `LeaseWaiters` delivers it after releasing its lock.
    struct Delivery: Sendable {
        var completion: Completion
        var result: Result<WaitOutcome, LeaseServiceError>
    }

    private struct Waiter: Sendable {
        /// Identifies this waiter. Clients that begin to wait later have larger numbers.
        var number: UInt64
        var condition: WaitCondition
        var timer: TimerID?
        var cancellation: CancellationToken?
        /// Receives the result. `nil` if the client already has its result. `takeCompletion` later removes this waiter
        /// from `waiters`.
        var completion: Completion?
    }

    /// The clients that wait for one lease.
    private struct Queue: Sendable {
        var waiters: Deque<Waiter> = []
        var count = 0

        func firstIndex(from number: UInt64) -> Int {
            var (low, high) = (0, self.waiters.count)
            while low < high {
                let middle = (low + high) / 2
                if self.waiters[middle].number < number { low = middle + 1 } else { high = middle }
            }
            return low
        }

        func index(of number: UInt64) -> Int? {
            let index = self.firstIndex(from: number)
            return index < self.waiters.count && self.waiters[index].number == number ? index : nil
        }

        /// Removes and returns the completion of the waiter at `index`, if it has no result yet.
        mutating func takeCompletion(at index: Int) -> Completion? {
            guard let completion = self.waiters[index].completion else { return nil }
            self.waiters[index].completion = nil
            self.waiters[index].cancellation = nil
            self.count -= 1
            while let first = self.waiters.first, first.completion == nil { self.waiters.removeFirst() }
            if self.waiters.count > 64 + 2 * self.count { self.waiters.removeAll { $0.completion == nil } }
            return completion
        }
    }

    private var queues: [LeaseKey: Queue] = [:]
    private var deadlines = TimerHeap<(key: LeaseKey, number: UInt64)>()
    /// The cancellation tokens of the waiters, and how many waiters have each of them. Waiters of one connection share
    /// a token.
    private var tokens: [ObjectIdentifier: (token: CancellationToken, waiters: Int)] = [:]
    /// The leases that `removeAbandoned` still has to check.
    private var uncheckedKeys: [LeaseKey] = []
    private(set) var lastNumber: UInt64 = 0
    private(set) var count = 0
    private(set) var wakeUps: UInt64 = 0

    /// The leases that clients wait for.
    var keys: [LeaseKey] { Array(self.queues.keys) }
    var leaseCount: Int { self.queues.count }
    /// Whether `removeAbandoned` has begun to look for disconnected clients, and has not checked all leases yet.
    var isSearching: Bool { !self.uncheckedKeys.isEmpty }

    func contains(_ key: LeaseKey) -> Bool { self.queues[key] != nil }

    /// Adds a client that waits for a lease, and returns its number. Returns `nil` if too many clients are waiting.
    mutating func add(
        _ key: LeaseKey,
        condition: WaitCondition,
        deadline: Uptime?,
        cancellation: CancellationToken?,
        _ completion: @escaping Completion
    ) -> UInt64? {
        guard self.count < Self.limit else { return nil }
        self.lastNumber += 1
        self.count += 1
        let waiter = Waiter(
            number: self.lastNumber,
            condition: condition,
            timer: deadline.map { self.deadlines.insert((key, self.lastNumber), at: $0) },
            cancellation: cancellation,
            completion: completion
        )
        self.queues[key, default: Queue()].waiters.append(waiter)
        self.queues[key]?.count += 1
        self.changeWaiters(of: cancellation, by: 1)
        return self.lastNumber
    }

    private mutating func remove(_ key: LeaseKey, at index: Int) -> Completion? {
        let cancellation = self.queues[key]?.waiters[index].cancellation
        self.deadlines.cancel(self.queues[key]?.waiters[index].timer)
        guard let completion = self.queues[key]?.takeCompletion(at: index) else { return nil }
        self.count -= 1
        self.changeWaiters(of: cancellation, by: -1)
        if self.queues[key]?.count == 0 { self.queues[key] = nil }
        return completion
    }

    private mutating func changeWaiters(of token: CancellationToken?, by difference: Int) {
        guard let token else { return }
        let waiters = (self.tokens[ObjectIdentifier(token)]?.waiters ?? 0) + difference
        self.tokens[ObjectIdentifier(token)] = waiters > 0 ? (token, waiters) : nil
    }

    // MARK: Waking

    /// Wakes the clients that wait for the lease `key`, if the lease is free or meets their condition. `lease` is `nil`
    /// if the lease is free. Only clients whose number is in `numbers` are woken.
    mutating func wake(_ key: LeaseKey, heldAs lease: Lease?, numbers: ClosedRange<UInt64> = 0...UInt64.max)
        -> [Delivery]
    {
        let outcome: WaitOutcome = lease == nil ? .free : .conditionMet
        let woken: [Waiter]? = self.queues[key].map { queue in
            queue.waiters[queue.firstIndex(from: numbers.lowerBound)...].prefix { $0.number <= numbers.upperBound }
                .filter { waiter in lease.map { waiter.condition.isMet(by: $0, of: key) } ?? true }
        }
        var deliveries: [Delivery] = []
        for waiter in woken ?? [] {
            guard let index = self.queues[key]?.index(of: waiter.number), let completion = self.remove(key, at: index)
            else { continue }
            let isCancelled = waiter.cancellation?.isCancelled == true
            deliveries.append(
                Delivery(completion: completion, result: isCancelled ? .failure(.abandoned) : .success(outcome))
            )
            if !isCancelled { self.wakeUps += 1 }
        }
        return deliveries
    }

    // MARK: Removing waiters

    /// The earliest deadline of a waiting client.
    var nextInstant: Uptime? { self.deadlines.nextTime }

    /// Removes the clients whose deadline has passed.
    mutating func expire(now: Uptime) -> [Delivery] {
        var deliveries: [Delivery] = []
        while let deadline = self.deadlines.popDue(now: now) {
            if let delivery = self.timeOut(deadline.key, number: deadline.number) { deliveries.append(delivery) }
        }
        return deliveries
    }

    /// Removes the clients that wait with a condition, such as a change of the holder, as if their deadline had passed.
    /// Clients that wait only for a free lease remain.
    mutating func expireConditionalWaits() -> [Delivery] {
        let waits = self.queues.flatMap { key, queue in
            queue.waiters.filter { $0.condition != .free }.map { (key: key, number: $0.number) }
        }
        return waits.compactMap { self.timeOut($0.key, number: $0.number) }
    }

    private mutating func timeOut(_ key: LeaseKey, number: UInt64) -> Delivery? {
        guard let index = self.queues[key]?.index(of: number), let completion = self.remove(key, at: index) else {
            return nil
        }
        return Delivery(completion: completion, result: .success(.timedOut))
    }

    /// Removes clients that have disconnected.
    ///
    /// Each call checks one lease after another, until it has checked at least `limit` clients. The next call continues
    /// with the remaining leases. A new pass over all leases begins only if some waiter's cancellation token is
    /// cancelled.
    mutating func removeAbandoned(limit: Int = 16_384) -> [Delivery] {
        if !self.isSearching, self.tokens.values.contains(where: \.token.isCancelled) {
            self.uncheckedKeys = self.keys
        }
        var deliveries: [Delivery] = []
        var checked = 0
        while checked < limit, let key = self.uncheckedKeys.popLast() {
            checked += self.queues[key]?.waiters.count ?? 0
            for number in self.abandonedWaiters(of: key) {
                guard let index = self.queues[key]?.index(of: number), let completion = self.remove(key, at: index)
                else { continue }
                deliveries.append(Delivery(completion: completion, result: .failure(.abandoned)))
            }
        }
        return deliveries
    }

    private func abandonedWaiters(of key: LeaseKey) -> [UInt64] {
        self.queues[key]?.waiters.filter { $0.cancellation?.isCancelled == true }.map(\.number) ?? []
    }

    /// Removes all clients, because the lease manager stops.
    mutating func removeAll(because reason: Rejection.Reason) -> [Delivery] {
        defer {
            self.queues = [:]
            self.tokens = [:]
            self.deadlines = TimerHeap()
            self.count = 0
        }
        return self.queues.values.flatMap { $0.waiters }.compactMap(\.completion).map {
            Delivery(completion: $0, result: .failure(LeaseServiceError(Rejection(reason))))
        }
    }
}

extension LeaseServiceError {
    /// The error for a client that has disconnected.
    static let abandoned = LeaseServiceError(Rejection(.abandoned))
}

extension [WaitQueue.Delivery] {
    /// Sends the results to the clients. Do not call this while holding a lock.
    func deliver() {
        for delivery in self { delivery.completion(delivery.result) }
    }
}
