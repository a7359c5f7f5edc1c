import HoldfastLoadReport
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

/// Generates the same load as Juju's own load tool. Units (instances of an application) claim the leadership of their
/// application through Juju's own API. Each unit has its own connection, and stops when a request fails.
///
/// The units begin to claim when all have connected, so that their TLS handshakes do not delay any renewals.
final class JujuWorkload: Workload {
    struct Plan: Sendable, Hashable {
        var unitsPerLease: Int
        var claimTime: TimeAmount
        var renewTime: TimeAmount

        /// Returns the application name and the login name (such as `unit-mysql-0`) of the simulated Juju unit with
        /// this index.
        func unit(_ index: Int, prefix: String) -> (application: String, tag: String) {
            let application = "\(prefix)-app\(index / self.unitsPerLease)"
            return (application, "unit-\(application)-\(index % self.unitsPerLease)")
        }
    }

    private struct Slot {
        var leadership = JujuLeadership()
        var hasStopped = false
        /// When the current request or pause began.
        var began = Instant(nanoseconds: 0)
        /// The time until which this simulated unit can rely on its application's lease. Nil unless the unit holds that
        /// lease.
        var safeUntil: Instant?
    }

    private let loop: LoadLoop
    private let plan: Plan
    private var slots: [Slot]
    /// The number of simulated Juju units that have not stopped yet.
    private var active: Int
    private var endTime: Instant?
    private var counted = Statistics(startingAt: .now)

    init(loop: LoadLoop, plan: Plan) {
        self.loop = loop
        self.plan = plan
        self.slots = loop.connections.map { _ in Slot() }
        self.active = loop.connections.count
    }

    var isDone: Bool { self.active == 0 }

    /// The counters of the run. After the run has ended, they also count a lease as lost if it had expired by then,
    /// even though no response has reported the loss.
    var statistics: Statistics {
        guard let end = self.endTime else { return self.counted }
        let margin = self.plan.claimTime - SafeTime.of(self.plan.claimTime)
        let expired = self.slots.compactMap(\.safeUntil).count { $0 + margin < end }
        var statistics = self.counted
        statistics.held -= expired
        statistics.lost += expired
        return statistics
    }

    func start(at start: Instant, now: Instant) {
        self.counted = Statistics(startingAt: start)
        let (leases, units) = (self.loop.options.leases, self.plan.unitsPerLease)
        // Start the units of each application in random order. The first unit usually gets the lease, and the units
        // connect to different controllers, so this spreads the holders over the controllers.
        let order = (0..<leases).flatMap { lease in
            (lease * units..<(lease + 1) * units).shuffled(using: &self.loop.random)
        }
        for (position, index) in order.enumerated() {
            let delay = self.loop.options.rampUp * (Double(position) / Double(order.count))
            self.loop.schedule(.workload, Int32(index), generation: 0, at: start + delay)
        }
        self.loop.flush(now)
    }

    func end(now: Instant) {
        self.endTime = now
        // Stop all units except those with an unanswered claim. Those stop when their answer arrives.
        for index in self.slots.indices where self.slots[index].leadership.state != .claiming { self.finish(index) }
    }

    private func finish(_ index: Int) {
        if !exchange(&self.slots[index].hasStopped, with: true) { self.active -= 1 }
    }

    func timerFired(_ index: Int32, generation: UInt32, now: Instant) { self.handle(index, .ready, now) }

    func received(_ answers: [Answer], for call: Call, now: Instant) {
        let answer = answers[0]
        if answer.outcome == .applied { self.loop.counts[call.operation].totals.granted += 1 }
        switch answer.outcome {
        case .applied: self.handle(call.owner, call.operation == .wait ? .released : .granted, now)
        case .held where call.operation == .claim: self.handle(call.owner, .denied, now)
        default: self.handle(call.owner, .failed(answer.reason ?? ""), now)
        }
    }

    func failed(_ call: Call, _ failure: CallFailure, now: Instant) {
        self.handle(call.owner, .failed(failure.reason), now)
    }

    private func handle(_ index: Int32, _ input: JujuLeadership.Input, _ now: Instant) {
        guard !self.slots[Int(index)].hasStopped,
            let (step, event) = self.slots[Int(index)].leadership.handle(input)
        else { return }
        if let event { self.count(event, of: &self.slots[Int(index)], now) }
        self.slots[Int(index)].began = now
        let connection = self.loop.connections[Int(index)]
        guard self.endTime == nil, step != .end else { return self.finish(Int(index)) }
        if step == .pause {
            self.loop.schedule(.workload, index, generation: 0, at: now + self.plan.renewTime)
        } else if !self.send(step, on: connection, now) {
            self.handle(index, .failed("connection is shut down"), now)
        }
    }

    private func send(_ step: JujuLeadership.Step, on connection: LoadConnection, _ now: Instant)
        -> Bool
    {
        let unit = self.plan.unit(Int(connection.index), prefix: self.loop.options.prefix)
        let operation = step == .claim ? LoadOperation.claim : .wait
        self.loop.counts[operation].totals.offered += 1
        let claim: JSONValue = [
            "application-tag": .string("application-\(unit.application)"), "unit-tag": .string(unit.tag),
            "duration": .double(self.plan.claimTime.inSeconds),
        ]
        return connection.send(
            operation,
            "LeadershipService",
            version: 2,
            step == .claim ? "ClaimLeadership" : "BlockUntilLeadershipReleased",
            step == .claim ? ["params": [claim]] : ["Name": .string(unit.application)],
            timeout: step == .claim ? .seconds(60) : .hours(24 * 365),
            now: now
        )
    }

    private func count(_ event: JujuLeadership.Event, of slot: inout Slot, _ now: Instant) {
        let safeTime = SafeTime.of(self.plan.claimTime)
        let previousEnd = slot.safeUntil.take()
        switch event {
        case .claimed:
            slot.safeUntil = slot.began + safeTime
            self.counted.claimsGranted += 1
            self.counted.held += 1
            self.counted.endGap(at: now)
        case .extended:
            slot.safeUntil = slot.began + safeTime
            // Count a renewal as failed if it was granted too late, which means after the time until which the unit
            // could rely on its lease. Do not count it if `--renewtime` is so long that every renewal is late, because
            // the cluster is not the cause then.
            if let previousEnd, now > previousEnd, self.plan.renewTime < safeTime { self.counted.extendsFailed += 1 }
            self.counted.extendsGranted += 1
            self.counted.endGap(at: now)
        case .lost:
            self.counted.lost += 1
            self.counted.held -= 1
        case .denied: self.counted.claimsDenied += 1
        case .blockFailed(let reason): self.counted.failures.add("wait: \(reason)")
        case .claimFailed(let reason):
            self.counted.failures.add("claim: \(reason)")
            guard previousEnd != nil else { return }
            self.counted.lost += 1
            self.counted.held -= 1
        }
    }
}

/// Decides what one simulated Juju unit does next: claim its application's lease (the leadership), pause before it
/// extends the lease, or wait until another unit releases the lease. This is a state machine without I/O.
struct JujuLeadership: Sendable, Hashable {
    enum State: Sendable, Hashable {
        case idle, claiming, pausing, blocking, ended
    }

    enum Input: Sendable, Hashable {
        /// It is time to claim or to extend the leadership.
        case ready
        case granted, denied
        /// The leader has released the leadership, or its lease has expired.
        case released
        case failed(String)
    }

    enum Step: Sendable, Hashable {
        case claim, pause
        /// Wait until the leadership is released.
        case block
        case end
    }

    enum Event: Sendable, Hashable {
        case claimed, extended, lost, denied
        case blockFailed(String)
        case claimFailed(String)
    }

    private(set) var state = State.idle
    private var isLeader = false

    /// Returns the next step and the event to report, or `nil` if the input does not apply to the current state.
    mutating func handle(_ input: Input) -> (step: Step, event: Event?)? {
        switch (self.state, input) {
        case (.idle, .ready), (.pausing, .ready):
            self.state = .claiming
            return (.claim, nil)
        case (.claiming, .granted):
            self.state = .pausing
            return (.pause, exchange(&self.isLeader, with: true) ? .extended : .claimed)
        case (.claiming, .denied):
            self.state = .blocking
            return (.block, exchange(&self.isLeader, with: false) ? .lost : .denied)
        case (.blocking, .released):
            self.state = .claiming
            return (.claim, nil)
        case (.claiming, .failed(let reason)):
            self.state = .ended
            return (.end, .claimFailed(reason))
        case (.blocking, .failed(let reason)):
            self.state = .ended
            return (.end, .blockFailed(reason))
        default: return nil
        }
    }
}
