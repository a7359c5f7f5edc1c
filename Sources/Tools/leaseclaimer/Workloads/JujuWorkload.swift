import HoldfastCommandLineSupport
import HoldfastJSON
import HoldfastLoadReport
import HoldfastRPC
import NIOCore

/// Generates the same load as Juju's own load tool. Units (instances of an application) claim the leadership of their
/// application through Juju's own API. Each unit has its own connection, and stops when a request fails.
final class JujuWorkload: Workload {
    struct Plan: Sendable, Hashable {
        var units: [JujuUnit]
        var claimTime: TimeAmount
        var renewTime: TimeAmount
    }

    private struct Slot {
        var leadership = JujuLeadership()
        var timer: UInt32 = 0
        var hasStopped = false
        /// When the current request or pause began.
        var began = Instant(nanoseconds: 0)
        /// Until when the unit can rely on its leadership. Nil unless it is the leader.
        var safeUntil: Instant?
    }

    /// The loop and this workload retain each other until `LoadLoop.stop()` releases the workload.
    private let loop: LoadLoop
    private let plan: Plan
    private let lines: LineWriter?
    private var slots: [Slot]
    /// The number of units that have not stopped.
    private var active: Int
    private var isEnding = false
    private(set) var statistics = Statistics(startingAt: .now)

    init(loop: LoadLoop, plan: Plan) {
        self.loop = loop
        self.plan = plan
        self.lines = loop.options.makeLineWriter(claimTime: plan.claimTime, renewTime: plan.renewTime)
        self.slots = plan.units.map { _ in Slot() }
        self.active = plan.units.count
    }

    var isDone: Bool { self.active == 0 }

    /// Always false, because all connections are opened during the measurement, as in Juju's tool.
    func needsFromStart(_ connection: LoadConnection) -> Bool { false }

    func start(at start: Instant, now: Instant) {
        self.statistics = Statistics(startingAt: start)
        for connection in self.loop.connections { connection.connect(now: now) }
    }

    func end(now: Instant) {
        self.isEnding = true
        for connection in self.loop.connections where connection.state != .abandoned {
            // Wait for the answer to a claim that was already sent.
            if connection.isOpen, self.slots[Int(connection.index)].leadership.state == .claiming { continue }
            self.finish(connection)
        }
    }

    private func finish(_ connection: LoadConnection) {
        self.active -= 1
        self.slots[Int(connection.index)].hasStopped = true
        // Closing thousands of connections at the end would delay the last answers, so leave that to `LoadLoop.stop`.
        if !self.isEnding || !connection.isOpen { connection.abandon() }
    }

    func connectionOpened(_ connection: LoadConnection, now: Instant) {
        let unit = self.plan.units[Int(connection.index)]
        self.lines?.writeConnected(unit.name, took: connection.connectTime, at: now)
        self.handle(connection.index, .ready, now)
    }

    func connectionAbandoned(_ connection: LoadConnection, reason: String, now: Instant) {
        Terminal.printError("\(self.plan.units[Int(connection.index)].name) could not connect: \(reason)")
        self.statistics.failures.add("connect: \(reason)")
        if !self.slots[Int(connection.index)].hasStopped { self.active -= 1 }
    }

    func timerFired(_ index: Int32, generation: UInt32, now: Instant) {
        if self.slots[Int(index)].timer == generation { self.handle(index, .ready, now) }
    }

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
            let (step, event) = self.slots[Int(index)].leadership.handle(input, now: now)
        else { return }
        let unit = self.plan.units[Int(index)]
        if let event {
            self.count(event, of: &self.slots[Int(index)], now)
            let took = now - self.slots[Int(index)].began
            self.lines?.write(event, lease: unit.application, unit: unit.name, took: took, at: now)
        }
        self.slots[Int(index)].began = now
        let connection = self.loop.connections[Int(index)]
        guard !self.isEnding, step != .end else { return self.finish(connection) }
        if step == .pause {
            self.slots[Int(index)].timer &+= 1
            let timer = self.slots[Int(index)].timer
            self.loop.schedule(.workload, index, generation: timer, at: now + self.plan.renewTime)
        } else if !self.send(step, unit, on: connection, now) {
            self.handle(index, .failed("connection is shut down"), now)
        }
    }

    private func send(_ step: JujuLeadership.Step, _ unit: JujuUnit, on connection: LoadConnection, _ now: Instant)
        -> Bool
    {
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

    private func count(_ event: LineWriter.Event, of slot: inout Slot, _ now: Instant) {
        let safeTime = SafeTime.of(self.plan.claimTime)
        let previousEnd = slot.safeUntil.take()
        switch event {
        case .claimed:
            slot.safeUntil = slot.began + safeTime
            self.statistics.claimsGranted += 1
            self.statistics.held += 1
            self.statistics.endGap(at: now)
        case .extended:
            slot.safeUntil = slot.began + safeTime
            // A unit that renews after its safe time is always late, whatever the cluster does.
            if let previousEnd, now > previousEnd, self.plan.renewTime < safeTime { self.statistics.extendsFailed += 1 }
            self.statistics.extendsGranted += 1
            self.statistics.endGap(at: now)
        case .lost:
            self.statistics.lost += 1
            self.statistics.held -= 1
        case .denied: self.statistics.claimsDenied += 1
        case .unblocked: break
        case .blockFailed(let reason): self.statistics.failures.add("wait: \(reason)")
        case .claimFailed(let reason):
            self.statistics.failures.add("claim: \(reason)")
            guard previousEnd != nil else { return }
            self.statistics.lost += 1
            self.statistics.held -= 1
        }
    }
}

/// A unit (one instance) of a Juju application, such as `mysql/0`.
struct JujuUnit: Sendable, Hashable {
    let name: String
    let application: String
    let number: Int

    /// Reads a name such as `mysql/0`. Returns `nil` if `name` does not have this form.
    init?(_ name: String) {
        let parts = name.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, !parts[0].isEmpty, parts[0].utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
            let number = Int(parts[1]), number >= 0
        else { return nil }
        self.name = name
        self.application = parts[0]
        self.number = number
    }

    /// The unit's account, such as `unit-mysql-0`.
    var tag: String { "unit-\(self.application)-\(self.number)" }
}

/// Decides what one unit does next: claim the leadership, pause before it extends the leadership, or wait until another
/// unit releases it. This is a state machine without I/O.
struct JujuLeadership: Sendable, Hashable {
    enum State: Sendable, Hashable {
        case idle, claiming, pausing, blocking, ended
    }

    enum Input: Sendable, Hashable {
        /// The connection is open, or it is time to extend the leadership.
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

    private(set) var state = State.idle
    /// When the unit became the leader.
    private var leaderSince: Instant?

    /// Returns the next step and the event to report, or `nil` if the input is outdated.
    mutating func handle(_ input: Input, now: Instant) -> (step: Step, event: LineWriter.Event?)? {
        let since = self.leaderSince
        switch (self.state, input) {
        case (.idle, .ready), (.pausing, .ready):
            self.state = .claiming
            return (.claim, nil)
        case (.claiming, .granted):
            self.state = .pausing
            self.leaderSince = since ?? now
            return (.pause, since.map { .extended(held: now - $0) } ?? .claimed)
        case (.claiming, .denied):
            self.state = .blocking
            self.leaderSince = nil
            return (.block, since.map { .lost(held: now - $0) } ?? .denied)
        case (.blocking, .released):
            self.state = .claiming
            return (.claim, .unblocked)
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
