import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// The clients that wait for leases. Adds a lock and a timer to `WaitQueue`. Thread-safe.
final class LeaseWaiters: Sendable {
    private struct State: Sendable {
        var queue = WaitQueue()
        /// Leases that may be free. The leader was asked whether they are, but the request has failed and must be
        /// repeated.
        var unconfirmedKeys: Set<LeaseKey> = []
        var lastMemberID: UInt64?
        var isClosed = false
    }

    private let timers: Timers
    private let timer: SoonestTimer
    private let state = Locked(State())

    init(timers: Timers) {
        self.timers = timers
        self.timer = SoonestTimer(timers)
    }

    var keys: [LeaseKey] { self.state.withLock { $0.queue.keys } }
    var count: Int { self.state.withLock { $0.queue.count } }

    func report(to statistics: inout LeaseStatistics) {
        self.state.withLock { state in
            statistics.waiters = state.queue.count
            statistics.awaitedLeases = state.queue.leaseCount
            statistics.wakeUps = state.queue.wakeUps
        }
    }

    /// Returns the leases in `keys` for which clients wait.
    func awaited(of keys: some Sequence<LeaseKey>) -> [LeaseKey] {
        self.state.withLock { state in state.queue.count == 0 ? [] : keys.filter(state.queue.contains) }
    }

    /// Adds a client that waits for a lease, and returns its number. If that is not possible, passes an error to
    /// `completion` and returns `nil`.
    func add(
        _ key: LeaseKey,
        condition: WaitCondition,
        timeout: Duration?,
        cancellation: CancellationToken?,
        _ completion: @escaping WaitQueue.Completion
    ) -> UInt64? {
        let deadline = timeout.map { self.timers.clock.now + max($0, .zero) }
        var rejection = Rejection(.overloaded, retryAfterMilliseconds: 5_000)
        let number = self.state.withLock { state -> UInt64? in
            guard !state.isClosed else {
                rejection = Rejection(.stopping)
                return nil
            }
            return state.queue.add(
                key,
                condition: condition,
                deadline: deadline,
                cancellation: cancellation,
                completion
            )
        }
        if number == nil { completion(.failure(LeaseServiceError(rejection))) } else { self.armTimer() }
        return number
    }

    /// Wakes the clients whose wait is over according to the given states of their leases. A `lease` of `nil` means
    /// that the lease is free.
    ///
    /// - Parameter numbers: the clients that may be woken. For clients that began to wait later, the lookup may be too
    ///   old.
    func update(_ leases: [(key: LeaseKey, lease: Lease?)], numbers: ClosedRange<UInt64> = 0...UInt64.max) {
        let deliveries: [WaitQueue.Delivery] = self.state.withLock { state in
            leases.flatMap { state.queue.wake($0, heldAs: $1, numbers: numbers) }
        }
        notify(deliveries.count) { deliveries.deliver() }
    }

    /// Records that the leader must be asked again whether a lease is free.
    func addUnconfirmed(_ key: LeaseKey) {
        self.state.withLock { state in if state.queue.contains(key) { state.unconfirmedKeys.insert(key) } }
    }

    /// Removes and returns the leases about which the leader must be asked again.
    func takeUnconfirmedKeys() -> Set<LeaseKey> {
        self.state.withLock { state in
            defer { state.unconfirmedKeys = [] }
            return state.unconfirmedKeys
        }
    }

    /// The number of the client that most recently began to wait. Clients are numbered in ascending order.
    var lastNumber: UInt64 { self.state.withLock { $0.queue.lastNumber } }

    func removeAbandoned() { self.change { $0.queue.removeAbandoned() } }

    /// If a controller has joined the cluster since the last call, ends all waits that have a `WaitCondition`, as if
    /// they had timed out. Lease holders and standbys use such waits, and make few other calls. The early response lets
    /// these clients learn the new controller's address in time.
    func update(lastMemberID id: UInt64) {
        self.change { state in
            let previous = state.lastMemberID ?? id
            state.lastMemberID = max(previous, id)
            return id > previous ? state.queue.expireConditionalWaits() : []
        }
    }

    /// Sends an error to all waiting clients. With the reason `stopping`, also rejects later waits.
    func endAll(because reason: Rejection.Reason) {
        self.change { state in
            if reason == .stopping { state.isClosed = true }
            return state.queue.removeAll(because: reason)
        }
    }

    /// Changes the state with the lock held. After releasing the lock, sends the results to the clients.
    private func change(_ body: (inout State) -> [WaitQueue.Delivery]) {
        let deliveries = self.state.withLock { body(&$0) }
        self.armTimer()
        deliveries.deliver()
    }

    private func armTimer() {
        self.timer.arm(self.state.withLock { $0.isClosed ? nil : $0.queue.nextInstant }) { [weak self] in
            self?.timerFired()
        }
    }

    private func timerFired() {
        let now = self.timers.clock.now
        self.change { $0.queue.expire(now: now) }
    }
}
