import HoldfastLoadReport
import HoldfastUtilities
import NIOCore

/// Sends operations as an open loop: each one is sent when it is due, even if earlier ones have no response yet. If an
/// operation cannot be sent, for example because too many others have no response, it is dropped and counted.
final class OpenWorkload: Workload {
    struct Plan: Sendable {
        /// The number of operations per second. If the rate is always 0, the workload instead sends a new call whenever
        /// an earlier one ends.
        var schedule: RateSchedule
        var mix: OperationMix
        /// The duration of the leases that are claimed before the measurement and extended during it. Claims of the
        /// kind `LoadOperation.critical` use the same duration.
        var claimTime: TimeAmount
        /// The duration of the new leases that are claimed during the measurement.
        var newLeaseDuration: TimeAmount
        /// The maximum number of unanswered operations.
        var outstanding: Int
        var timeout: TimeAmount
    }

    private enum TimerIndex: Int32 {
        case arrival, expiry, preparation
    }

    /// Calls with at least this many operations are sent immediately, instead of being buffered with other calls.
    private static let largeCall = 16

    private let loop: LoadLoop
    private let plan: Plan
    private let bulk: Int
    private var held: HeldLeases
    private var counted: Statistics
    private var random: SeededGenerator
    /// The times at which the next calls are due. `nil` before the start and after the end.
    private var arrivals: Arrivals?
    private var isEnding = false
    private var nextConnection = 0

    /// The leases that must still be claimed before the measurement, so that they can be extended during it.
    private var unclaimed: [Int32]
    /// The number of unanswered calls that claim leases from `unclaimed`.
    private var preparing = 0
    /// The earliest time at which more leases from `unclaimed` may be claimed. A claim that is not granted moves this
    /// time into the future.
    private var preparationPause: Instant
    private var preparationFailure: LoadError?

    private var freshLease: Int32 = 0
    private var criticalLease: Int32 = 0
    /// A bit that is set in `Call.owner` for leases that are newly claimed during the measurement. It distinguishes
    /// them from the leases that are repeatedly extended, which can have the same numbers.
    private static let freshMark: Int32 = 1 << 30

    init(loop: LoadLoop, plan: Plan) {
        self.loop = loop
        self.plan = plan
        self.bulk = loop.options.bulk
        let leases = plan.mix.share(of: .extend) > 0 ? loop.options.leases : 0
        self.held = HeldLeases(count: leases)
        self.unclaimed = (0..<Int32(leases)).reversed()
        self.random = SeededGenerator(seed: loop.random.next())
        self.preparationPause = .now
        self.counted = Statistics(startingAt: .now)
    }

    var statistics: Statistics {
        var statistics = self.counted
        statistics.held = self.held.held
        statistics.lost = self.held.lost
        statistics.tokenViolations = self.held.tokensOutOfOrder
        return statistics
    }

    var isDone: Bool { self.isEnding && self.loop.outstanding == 0 }

    // MARK: Preparing

    /// Claims the leases that will be extended, with up to a hundred leases in each call.
    func prepare(now: Instant) throws(LoadError) -> Bool {
        if let failure = self.preparationFailure { throw failure }
        while now >= self.preparationPause, self.preparing < 16, !self.unclaimed.isEmpty,
            let connection = self.connection()
        {
            let owners = Array(self.unclaimed.suffix(100))
            self.unclaimed.removeLast(owners.count)
            self.preparing += 1
            self.send(.claim, owners, on: connection, due: now, timeout: .seconds(10), now)
        }
        self.loop.flush(now)
        return self.preparing == 0 && self.unclaimed.isEmpty
    }

    private func prepared(_ call: Call, _ answers: [Answer]?, _ now: Instant) {
        self.preparing -= 1
        for position in 0..<call.count {
            let (index, answer) = (call.owner(position), answers?[position])
            if answer?.outcome == .applied {
                let safeUntil = call.sent + SafeTime.of(self.plan.claimTime)
                self.held.granted(index, token: answer?.token ?? 0, safeUntil: safeUntil)
                continue
            }
            self.unclaimed.append(index)
            self.preparationPause = max(
                self.preparationPause,
                now + max(answer?.retryAfter ?? .zero, .milliseconds(50))
            )
            if answer?.outcome == .held {
                self.preparationFailure = LoadError(
                    "a lease that will be extended is held by another holder: use another --prefix"
                )
            }
        }
    }

    // MARK: Sending operations when they are due

    func start(at start: Instant, now: Instant) {
        self.counted = Statistics(startingAt: start)
        let calls = self.plan.schedule.scaled(by: 1 / Double(self.bulk))
        self.arrivals = Arrivals(calls, start: start, seed: self.random.next())
        self.timerFired(TimerIndex.arrival.rawValue, generation: 0, now: now)
        self.timerFired(TimerIndex.expiry.rawValue, generation: 0, now: now)
        self.loop.flush(now)
    }

    func end(now: Instant) {
        self.isEnding = true
        self.arrivals = nil
    }

    func timerFired(_ index: Int32, generation: UInt32, now: Instant) {
        guard !self.isEnding else { return }
        if index == TimerIndex.expiry.rawValue {
            self.expire(now)
            while self.isClosedLoop, self.offer(now, now) {}
            self.loop.schedule(.workload, index, generation: 0, at: now + .milliseconds(200))
        } else {
            while let due = self.arrivals?.next, due <= now {
                self.arrivals?.removeFirst()
                // Send a large call immediately. Otherwise its latency would include the time to create the later
                // calls.
                if self.offer(due, now), self.bulk >= Self.largeCall { self.loop.flushConnections() }
            }
            guard let next = self.arrivals?.next else { return }
            self.loop.schedule(.workload, index, generation: 0, at: next, isExact: true)
        }
    }

    private func expire(_ now: Instant) {
        let expired = self.held.expire(now: now)
        guard expired > 0 else { return }
        self.counted.extendsFailed += expired
        self.counted.failures.add("lost: not extended in time", count: expired)
    }

    private var isClosedLoop: Bool { self.arrivals != nil && self.plan.schedule.phases.allSatisfy { $0.rate == 0 } }

    func callEnded(on connection: LoadConnection, now: Instant) {
        if self.isClosedLoop, connection.isOpen { _ = self.offer(now, now, on: connection) }
    }

    /// Sends one call with a randomly chosen kind of operation. Returns false if nothing was sent, for example because
    /// too many operations are unanswered.
    private func offer(_ due: Instant, _ now: Instant, on connection: LoadConnection? = nil) -> Bool {
        let hasRoom = self.loop.outstanding + self.bulk <= self.plan.outstanding
        guard hasRoom || !self.isClosedLoop else { return false }
        let operation = self.plan.mix.draw(using: &self.random)
        self.loop.counts[operation].totals.offered += self.bulk
        var sent = 0
        if hasRoom, let connection = connection ?? self.connection() {
            let owners = self.owners(operation)
            if !owners.isEmpty {
                self.send(operation, owners, on: connection, due: due, timeout: self.plan.timeout, now)
            }
            sent = owners.count
        }
        self.loop.counts[operation].totals.notSent += self.bulk - sent
        return sent > 0
    }

    /// Returns the indices of the leases for the next call. Returns fewer than `bulk` indices if too few leases are
    /// available for an extension.
    private func owners(_ operation: LoadOperation) -> [Int32] {
        switch operation {
        case .extend: return self.held.next(self.bulk)
        case .critical:
            let leases = Int32(max(16, self.bulk))
            let first = self.criticalLease
            self.criticalLease = (first + Int32(self.bulk)) % leases
            return (0..<Int32(self.bulk)).map { (first + $0) % leases }
        case .claim, .wait, .login, .ping:
            let first = self.freshLease
            self.freshLease = (first + Int32(self.bulk)) % Self.freshMark
            return (0..<Int32(self.bulk)).map { (first + $0) % Self.freshMark | Self.freshMark }
        }
    }

    /// Returns the next open connection that can send another call.
    private func connection() -> LoadConnection? {
        let connections = self.loop.connections
        for _ in connections.indices {
            self.nextConnection = (self.nextConnection + 1) % connections.count
            let connection = connections[self.nextConnection]
            if connection.isOpen, !connection.calls.isFull { return connection }
        }
        return nil
    }

    private func send(
        _ operation: LoadOperation,
        _ owners: [Int32],
        on connection: LoadConnection,
        due: Instant,
        timeout: TimeAmount,
        _ now: Instant
    ) {
        let call = Call(
            operation: operation,
            owner: owners[0],
            owners: owners.count > 1 ? owners : [],
            due: due,
            sent: now,
            deadline: now + timeout
        )
        let isFresh = call.owner & Self.freshMark != 0
        let terms = LeaseRequestWriter.Terms(
            group: operation == .critical ? "s" : isFresh ? "c" : "x",
            duration: isFresh ? self.plan.newLeaseDuration : self.plan.claimTime
        )
        self.loop.send(call, terms, on: connection) { owner in
            Int(owner & ~Self.freshMark)
        }
    }

    // MARK: Answers

    func received(_ answers: [Answer], for call: Call, now: Instant) {
        if call.isPreparation { return self.prepared(call, answers, now) }
        if answers.contains(where: { $0.outcome == .applied }) { self.counted.endGap(at: now) }
        if call.operation == .extend {
            let before = self.counted.extendsGranted
            for position in answers.indices { self.extended(call, call.owner(position), answers[position], now) }
            self.loop.counts[.extend].totals.granted += self.counted.extendsGranted - before
            return
        }
        let duration = call.operation == .critical ? self.plan.claimTime : self.plan.newLeaseDuration
        let isUseful = now < call.sent + SafeTime.of(duration)
        answers.forEachSeries { answer, count in
            guard answer.outcome == .applied else {
                return self.countFailure(call.operation, answer.reasonText, count: count)
            }
            self.counted.claimsGranted += count
            if isUseful { self.loop.counts[call.operation].totals.granted += count }
        }
    }

    private func extended(_ call: Call, _ index: Int32, _ answer: Answer, _ now: Instant) {
        switch answer.outcome {
        case .applied:
            // Compute the granted duration, which an overloaded cluster makes longer than requested. The answer
            // recommends the next extension after half of the granted duration, so multiply that time by two.
            let duration = max(self.plan.claimTime, (answer.nextRenewal ?? .zero) * 2)
            let safeUntil = call.sent + SafeTime.of(duration)
            guard self.held.granted(index, token: answer.token ?? 0, safeUntil: safeUntil) else { return }
            self.counted.extendsGranted += 1
        case .held: self.lose(index, "held by another")
        case .never where answer.reason == "not-held": self.lose(index, "not held")
        case .refused, .never, .unknown, .error:
            self.countFailure(.extend, answer.reasonText)
            self.held.notExtended(index)
        }
    }

    private func lose(_ index: Int32, _ reason: String) {
        if self.held.lose(index) { self.counted.failures.add("lost: \(reason)") }
    }

    private func countFailure(_ operation: LoadOperation, _ reason: String, count: Int = 1) {
        self.counted.failures.add("\(operation.name): \(reason)", count: count)
    }

    func failed(_ call: Call, _ failure: CallFailure, now: Instant) {
        if call.isPreparation { return self.prepared(call, nil, now) }
        self.countFailure(call.operation, failure.reason, count: call.count)
        guard call.operation == .extend else { return }
        for position in 0..<call.count { self.held.notExtended(call.owner(position)) }
    }
}

extension Call {
    /// Whether `prepare` has sent this call, to claim leases that will be extended. All later claims are for new
    /// leases, which have the bit `freshMark` in `owner`.
    fileprivate var isPreparation: Bool { self.operation == .claim && self.owner < 1 << 30 }
}
