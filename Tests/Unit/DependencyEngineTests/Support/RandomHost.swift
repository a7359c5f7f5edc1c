import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// One of the two hosts of `RandomHosts`. Its workers react at once, unless they have a fault. It checks the delays and
/// the rounds with records of its own, and not with the machine's.
struct RandomHost {
    enum Fault: CaseIterable {
        case error, park, retry
        /// The worker, or its round, ignores the request to stop and the cancellation for a while.
        case slow
    }

    private struct Rounds {
        var began: Duration?
        var ends = Duration.zero
        var hasFailed = false
        /// The earliest and the latest time for the round that follows a success.
        var due = Duration.zero...Duration.zero
    }

    let seed: UInt64
    let declared: [Manifold]
    var rig: MachineRig
    var faults: [String: Fault] = [:]
    /// Whether the storage returns a time of the last round that lies far ahead.
    var hasWrongClock = false
    /// The manifolds that an operator has parked.
    private(set) var stopped: Set<String> = []
    private var quarantined: Set<String>
    /// The instances that run, each with the time of its end once it was asked to stop.
    private var instances: [String: Duration?] = [:]
    /// The end of the delay that the engine has announced after a failure. It is `longestDelay` after a park.
    private var notBefore: [String: Duration] = [:]
    /// The manifolds that have failed, or that an operator has changed, since they were last ready.
    private var repaired: Set<String> = ["database"]
    /// The manifolds whose inputs were repaired during their delay.
    private var excused: Set<String> = []
    private var rounds: [String: Rounds] = [:]

    init(_ declared: [Manifold], quarantined: Set<String>, seed: UInt64) throws {
        (self.seed, self.declared, self.quarantined) = (seed, declared, quarantined)
        self.rig = try MachineRig(
            declared.map { $0.with(\.parkReason, quarantined.contains($0.name) ? "quarantined" : nil) },
            seed: seed
        )
        self.rig.events = []
    }

    var workers: [String] { self.declared.map(\.name).filter { $0.hasPrefix("tenant/") } }
    var isCampaigning: Bool { self.rig.state("leader") == .started }
    var isHolder: Bool { self.rig.node("leader").hasHeldPermit && self.instances["leader"] != nil }

    var hasWork: Bool { self.workers.contains { self.rig.state($0) == .ready && self.rounds[$0]?.hasFailed != true } }

    /// Whether a worker would work if this host had the lease.
    var couldWork: Bool {
        self.hasWorker { name in
            self.faults[name] == nil && self.notBefore[name] ?? .zero <= self.rig.now
                && (self.instances[name] ?? nil) == nil
        }
    }

    /// Whether a worker and all its inputs meet the condition, and are neither stopped nor quarantined.
    private func hasWorker(where condition: (String) -> Bool) -> Bool {
        self.workers.contains { worker in
            self.withInputs(worker).allSatisfy {
                !self.stopped.contains($0) && !self.quarantined.contains($0) && condition($0)
            }
        }
    }

    mutating func grantLease() {
        self.rig.send(.holdsPermit, from: "leader")
        self.rig.send(.started(output: nil), from: "leader")
        self.rig.signalReady("leader")
        self.rig.send(.stepsDown(after: RandomHosts.leaseDuration), from: "leader")
        self.react()
    }

    mutating func request(_ request: OperatorRequest, _ name: String) throws {
        let names = self.declared.map(\.name).filter { $0 == name || $0.hasPrefix("\(name)/") }
        switch request {
        case .park: self.stopped.formUnion(names)
        case .resume:
            (self.stopped, self.quarantined) = (self.stopped.subtracting(names), self.quarantined.subtracting(names))
        case .bounce: if let due = self.rounds[name]?.due { self.rounds[name]?.due = .zero...due.upperBound }
        }
        self.repaired.formUnion(names)
        let isParked = names.filter { self.rig.state($0) == .parked }
        self.rig.send(try self.rig.machine.message(for: request, name: name))
        for name in names where request == .resume || request == .bounce && !isParked.contains(name) {
            self.notBefore[name] = nil
            self.excuseDependents(of: name)
        }
        self.react()
    }

    /// Lets one second pass.
    mutating func tick() {
        self.rig.advance(.seconds(1))
        self.react()
        self.rig.advance(.zero)
        if self.isCampaigning,
            !self.hasWorker(where: { self.excused.contains($0) || self.notBefore[$0] ?? .zero <= self.rig.now })
        {
            self.violation("the host campaigns, although no worker may start")
        }
        for name in self.declared.map(\.name) {
            if self.rounds[name]?.began != nil, self.rounds[name]?.ends ?? .zero <= self.rig.now { self.endRound(name) }
            if case let end?? = self.instances[name], end <= self.rig.now, self.rounds[name]?.began == nil {
                self.end(name, nil)
            } else if self.rig.state(name) == .ready, !self.rig.node(name).isJob, self.interval(of: name) == nil,
                let error = self.error(of: name)
            {
                self.end(name, error)
            }
            self.react()
            self.checkRounds(of: name)
        }
    }

    private mutating func react() {
        while !self.rig.lines.isEmpty || !self.rig.events.isEmpty {
            for event in exchange(&self.rig.events, with: []) { self.note(event) }
            guard !self.rig.lines.isEmpty else { return }
            let words = self.rig.lines.removeFirst().split(separator: " ").map(String.init)
            let name = words[words.count - 1]
            switch words[0] {
            case "start": self.start(name)
            case "round": self.beginRound(name)
            case "stop" where self.instances[name] != nil:
                self.instances[name] = self.rig.now + .seconds(self.faults[name] == .slow ? 40 : 0)
            default: break
            }
        }
    }

    private mutating func note(_ event: EngineEvent) {
        guard let name = event.manifold, name != "leader" else { return }
        if event.kind == .ready, self.repaired.remove(name) != nil || name == "database" {
            self.excuseDependents(of: name)
        }
        let isParkedByFailure = event.kind == .parked && self.rig.node(name).hold != .parkedOnRequest
        guard let delay = isParkedByFailure ? .longestDelay : event.retryIn else { return }
        self.notBefore[name] = event.at + delay
        if event.kind != .warning { self.repaired.insert(name) }
        if let interval = self.interval(of: name), self.manifold(name).declaredPolicy == nil,
            self.faults[name] == .error, delay > interval
        {
            self.violation("the delay of \(name) exceeds its interval")
        }
    }

    /// Lets the manifolds that need a repaired one make their next attempt at any time.
    private mutating func excuseDependents(of input: String) {
        guard input != "leader" else { return }
        for user in self.declared where user.edges.contains(where: { $0.name == input }) {
            if self.notBefore[user.name] != nil { self.excused.insert(user.name) }
            self.excuseDependents(of: user.name)
        }
    }

    private mutating func checkAttempt(of name: String) {
        if self.excused.remove(name) == nil, self.rig.now < self.notBefore[name] ?? .zero {
            self.violation("an attempt of \(name) comes before its delay has passed")
        }
        self.notBefore[name] = nil
    }

    private mutating func start(_ name: String) {
        if self.instances.updateValue(nil, forKey: name) != nil { self.violation("\(name) runs twice at once") }
        if name == "leader" { return self.rig.send(.standby, from: name) }
        guard let interval = self.interval(of: name) else {
            self.checkAttempt(of: name)
            if let error = self.error(of: name) { return self.end(name, error) }
            self.rig.started(name)
            return self.rig.signalReady(name)
        }
        self.rig.started(name)
        let stored = self.hasWrongClock ? self.rig.now + interval * 1_000 : nil
        self.rig.send(.awaitsRounds(Cadence(interval: interval, lastRun: stored)), from: name)
    }

    private mutating func end(_ name: String, _ error: (any Error)?) {
        self.instances.removeValue(forKey: name)
        self.rig.ended(name, error: error)
    }

    private mutating func beginRound(_ name: String) {
        self.checkAttempt(of: name)
        var rounds = self.rounds[name] ?? Rounds()
        if rounds.began != nil { self.violation("two rounds of \(name) run at once") }
        if self.rig.now < rounds.due.lowerBound { self.violation("\(name) repeats a round that has succeeded") }
        (rounds.began, rounds.ends) = (self.rig.now, self.rig.now + .seconds(self.faults[name] == .slow ? 90 : 0))
        self.rounds[name] = rounds
    }

    private mutating func endRound(_ name: String) {
        guard var rounds = self.rounds[name], let began = rounds.began.take(), let interval = self.interval(of: name)
        else { return }
        let error = self.error(of: name)
        let wasBounced = self.rig.machine.schedule(of: self.rig.id(name))?.isRequested == true
        if error == nil {
            let earliest = rounds.hasFailed || wasBounced ? .zero : began + interval - .seconds(2)
            rounds.due = earliest...(self.rig.now + interval)
        }
        rounds.hasFailed = error != nil
        self.rounds[name] = rounds
        self.rig.send(.roundEnded(error.map { MachineFailure($0) }), from: name)
    }

    private func checkRounds(of name: String) {
        guard let interval = self.interval(of: name), let since = self.rig.node(name).readySince,
            self.rig.state(name) == .ready
        else { return }
        let rounds = self.rounds[name] ?? Rounds()
        if let began = rounds.began {
            let isLate = self.rig.now - began > max(interval, .seconds(60))
            if isLate, self.rig.report[name]?.degraded == nil { self.violation("\(name) hangs, and looks well") }
        } else if !rounds.hasFailed, self.rig.now > max(since, rounds.due.upperBound) + .seconds(2) {
            self.violation("\(name) begins no round, although one is due")
        }
    }

    private func error(of name: String) -> (any Error)? {
        switch self.faults[name] {
        case .error: Broken()
        case .park: Verdict.park("the password is wrong")
        case .retry: Verdict.retry(after: .seconds(100), because: Broken())
        case .slow, nil: nil
        }
    }

    private func manifold(_ name: String) -> Manifold { self.declared.first { $0.name == name } ?? declare(name) }
    private func interval(of name: String) -> Duration? { self.manifold(name).interval }

    private func withInputs(_ name: String) -> [String] {
        [name] + self.manifold(name).edges.flatMap { self.withInputs($0.name) }
    }

    func violation(_ what: String) {
        Issue.record("\(what) at \(self.rig.now); repeat with HOLDFAST_SEED=\(self.seed)")
    }
}
