import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Runs an `EngineMachine` with a random graph, simulated workers and simulated time. The seed determines everything,
/// so a test can be repeated exactly.
///
/// An instance is one start of a manifold: the start function and the worker that it returns. Instances take random
/// times, fail in all possible ways, and may ignore requests to stop. The tests also bounce, park and replace manifolds
/// at random. After each step, `check` tests the state of the machine.
struct RandomWorld {
    /// What a simulated worker or start function does next.
    enum Event {
        case startReturns, startThrows(any Error), signals, drains, ends((any Error)?), asksForBounce, waits,
            endsStandby, lends, loanEnds, roundEnds
    }

    struct Instance {
        var received: [(provider: ManifoldID, generation: Int)]
        var isRunning = false
        var isDeaf: Bool
        var stopRequests = 0
        var isAbandoned = false
        var hasFailedLivenessCheck = false
        var wasReady = false
        var isInRound = false
        /// Whether this instance depends on a lease that is about to expire.
        var hasLostLease = false
        /// The versions of the settings that this instance uses, directly or through its required inputs.
        var versions: Set<UInt64> = []
        /// The manifolds that have used this instance without interruption since the machine decided to stop it.
        /// Manifolds in a cycle with the instance are left out.
        var users: Set<ManifoldID>?
    }

    struct Key: Hashable {
        var id: ManifoldID
        var generation: Int
    }

    let seed: UInt64
    let size: Int
    /// The maximum delay of an event. Calls of `schedule` can set another maximum for a single event.
    let defaultEventDelay: Duration
    /// Whether errors of workers can end the engine.
    let allowsFatalErrors: Bool
    var machine: EngineMachine
    var random: SeededGenerator
    var now = Duration.zero
    var isHealed = false
    /// All instances that have not ended, including abandoned ones.
    var instances: [Key: Instance] = [:]
    var outcome: MachineOutcome?
    var shutdownBegan: Duration?
    /// The declarations of all manifolds, including removed ones.
    var declared: [Manifold] = []
    var starts = 0
    /// The manifolds that had a fatal error, in order.
    var fatalErrors: [ManifoldID] = []
    /// The number of loans of each instance that have neither ended nor been abandoned.
    private(set) var loans: [Key: Int] = [:]
    /// The manifolds as they were before the current step.
    private(set) var before: [MachineNode] = []
    private var begun: [ManifoldID: Int] = [:]
    private var queue: [(at: Duration, key: Key, event: Event)] = []

    init(seed: UInt64, failing: Bool = true, allowsFatalErrors: Bool = false) throws {
        self.seed = seed
        self.random = SeededGenerator(seed: seed)
        self.size = Int.random(in: 2...14, using: &self.random)
        self.defaultEventDelay = .milliseconds([5, 200, 200, 3000].randomElement(using: &self.random) ?? 200)
        let isChosen = self.random.nextUnit() < 0.2
        self.allowsFatalErrors = allowsFatalErrors && isChosen
        let limit: Duration? = self.random.nextUnit() < 0.4 ? .seconds(1 + self.random.nextUnit() * 30) : nil
        let configuration = EngineConfiguration(shutdownDeadline: limit, seed: seed)
        self.machine = EngineMachine(configuration: configuration)
        self.isHealed = !failing
        for index in 0..<self.size { self.declared.append(self.randomDeclaration(index)) }
        try self.update(removing: [], installing: self.declared.shuffled(using: &self.random))
    }

    mutating func chance(_ probability: Double) -> Bool { self.random.nextUnit() < probability }

    mutating func send(_ message: EngineMessage) { self.step { [now] in $0.handle(message, now: now) } }

    /// Lets the machine take one step, and checks the result.
    mutating func step(_ body: (inout EngineMachine) throws -> [MachineAction]) rethrows {
        self.before = self.machine.nodes
        let actions = try body(&self.machine)
        self.noteRequiredOrder()
        if self.machine.state == .stopping, self.shutdownBegan == nil { self.shutdownBegan = self.now }
        self.perform(actions)
        self.check()
    }

    private mutating func send(_ message: WorkerMessage, from key: Key) {
        self.send(.worker(key.id, generation: key.generation, message))
    }

    mutating func update(removing names: [String], installing declarations: [Manifold]) throws {
        try self.step { [now] machine in
            try machine.update(removing: names, installing: declarations, now: now)
            return machine.takeActions()
        }
    }

    /// Processes all events and deadlines until `end`.
    mutating func run(until end: Duration) {
        while self.outcome == nil {
            let nextEvent = self.queue.indices.min { self.queue[$0].at < self.queue[$1].at }
            let eventAt = nextEvent.map { self.queue[$0].at }
            let timerAt = self.machine.nextDeadline()
            guard let at = [eventAt, timerAt].compactMap({ $0 }).min(), at <= end else { break }
            self.now = max(self.now, at)
            if let nextEvent, eventAt == at {
                let (_, key, event) = self.queue.remove(at: nextEvent)
                self.happen(key, event)
            } else {
                self.send(.timer(self.now))
            }
        }
        self.now = max(self.now, end)
    }

    private mutating func schedule(_ key: Key, _ event: Event, within: Duration? = nil) {
        self.queue.append((self.now + (within ?? self.defaultEventDelay) * self.random.nextUnit(), key, event))
    }

    private mutating func happen(_ key: Key, _ event: Event) {
        if case .loanEnds = event { return self.endLoan(of: key) }
        guard let instance = self.instances[key] else { return }
        switch event {
        case .loanEnds: break
        case .lends: self.lend(key)
        case .startReturns:
            guard !instance.isRunning else { return }
            self.instances[key]?.isRunning = true
            if instance.stopRequests > 0, !instance.isDeaf { self.schedule(key, .ends(nil)) }
            let isCurrent = self.machine.isCurrent(key.id, key.generation)
            let isPeriodic = isCurrent && self.machine.nodes[key.id].manifold?.form == .periodic
            let isStandby = self.chance(0.1) && !isPeriodic
            self.schedule(key, isStandby ? .endsStandby : .signals)
            if self.chance(0.2) { self.schedule(key, .waits) }
            while !self.isHealed && self.chance(0.3) { self.schedule(key, .lends, within: .seconds(10)) }
            if !self.isHealed && self.chance(0.1) { self.schedule(key, .asksForBounce, within: .seconds(10)) }
            if !self.isHealed && self.chance(0.3) {
                self.schedule(key, .ends(self.randomError()), within: .seconds(20))
            }
            self.send(isStandby ? .standby : .started(output: nil), from: key)
            if isPeriodic { self.send(.awaitsRounds(self.randomCadence()), from: key) }
        case .roundEnds:
            self.instances[key]?.isInRound = false
            let failure = !self.isHealed && self.chance(0.3) ? self.classified(self.randomError()) : nil
            if failure?.kind == .fatal, self.machine.isCurrent(key.id, key.generation) {
                self.fatalErrors.append(key.id)
            }
            self.send(.roundEnded(failure), from: key)
        case .endsStandby:
            self.schedule(key, .signals)
            self.send(.started(output: nil), from: key)
        case .startThrows(let error):
            guard !instance.isRunning else { return }
            self.end(key, instance, error)
        case .signals:
            self.send(.ready(output: nil), from: key)
            let isCurrent = self.machine.isCurrent(key.id, key.generation)
            let node = self.machine.nodes[key.id]
            // A job that is done no longer uses its inputs.
            if isCurrent, node.isReady, node.manifold?.isJob == true { self.instances[key]?.received = [] }
        case .asksForBounce:
            self.loseLease(key)
            self.send(.requestsBounce("changed"), from: key)
        case .waits: self.send(.waits(for: "something", onPurpose: self.chance(0.5)), from: key)
        case .drains: self.send(.finishedDraining, from: key)
        case .ends(let error):
            guard instance.isRunning, !self.isHealed || instance.stopRequests > 0 || instance.isAbandoned else {
                return
            }
            self.end(key, instance, error)
        }
    }

    /// Begins a loan for a random worker, if the machine allows it. Some loans last longer than the time for a stop.
    private mutating func lend(_ key: Key) {
        let borrower = Borrower(
            workers: [self.machine.nodes.indices.randomElement(using: &self.random) ?? 0],
            lenders: self.loans.keys.map(\.id).sorted()
        )
        guard self.machine.isCurrent(key.id, key.generation), self.machine.canLend(key.id, to: borrower) else { return }
        self.loans[key, default: 0] += 1
        self.schedule(key, .loanEnds, within: .seconds(self.chance(0.8) ? 3 : 40))
        self.step { machine in
            machine.beginLoan(of: key.id)
            return machine.takeActions()
        }
    }

    private mutating func endLoan(of key: Key) {
        guard let count = self.loans[key] else { return }
        self.loans[key] = count > 1 ? count - 1 : nil
        self.send(.loanEnded(key.id, wasAbandoned: false))
    }

    private mutating func end(_ key: Key, _ instance: Instance, _ error: (any Error)?) {
        self.instances[key] = nil
        let failure = error.map { self.classified($0) }
        let expected = self.expectFailures(key, instance, failure)
        self.send(failure.map { .failed($0) } ?? .ended, from: key)
        self.checkFailures(key.id, expected, failure)
    }

    /// Reports a random failure to the machine, as `Engine.fail` does. The machine must count it in the same way as an
    /// error that the worker throws.
    mutating func injectFailure(_ id: ManifoldID) {
        let key = self.key(id)
        var failure = self.classified(self.randomError())
        guard let instance = self.instances[key], !instance.isAbandoned else {
            return self.send(.fail(id, failure))
        }
        if self.chance(0.3) {
            failure.stuckFor = .seconds(1)
            self.instances[key]?.hasFailedLivenessCheck = true
        }
        let expected = self.expectFailures(key, instance, failure)
        self.send(.fail(id, failure))
        self.checkFailures(id, expected, failure)
    }

    private mutating func perform(_ actions: [MachineAction]) {
        for action in actions {
            switch action {
            case .start(let id, _): self.begin(id)
            case .stop(let id): self.stop(self.key(id))
            case .cancelStart(let id), .cancel(let id): self.cancel(self.key(id))
            case .abandon(let id): self.abandon(self.key(id))
            case .drain(let id): self.schedule(self.key(id), .drains, within: .seconds(3))
            case .finished(let outcome):
                if self.outcome != nil { self.violation("the engine ends twice") }
                self.outcome = outcome
            case .publish(let id): self.instances[self.key(id)]?.wasReady = true
            case .beginRound(let id): self.beginRound(self.key(id))
            case .abandonLoans(let id): self.loans[self.key(id)] = nil
            case .retract, .ended, .obstacle, .event, .cancelLoans, .stopsBegan, .roundFailed, .lastRunIsKnown: break
            }
        }
    }

    /// Identifies the latest instance of a manifold that `begin` has created. Do not use the machine's own `generation`
    /// for this, because it increases before `begin` is called.
    private func key(_ id: ManifoldID) -> Key { Key(id: id, generation: self.begun[id] ?? 0) }

    private mutating func begin(_ id: ManifoldID) {
        self.starts += 1
        let generation = self.machine.nodes[id].generation
        let received = self.checkBegin(id)
        self.begun[id] = generation
        let key = self.key(id)
        // Remove old events that have the same key as the new instance. They can exist because a new manifold can reuse
        // the index of a removed one, and keys contain this index.
        self.queue.removeAll { $0.key == key }
        let isDeaf = !self.isHealed && self.chance(0.03)
        self.instances[key] = Instance(received: received, isDeaf: isDeaf, versions: self.versions(of: id))
        if !self.isHealed && self.chance(0.15) {
            self.schedule(key, .startThrows(self.randomError()))
        } else if !isDeaf || self.chance(0.5) {
            self.schedule(key, .startReturns)
        }
    }

    private mutating func beginRound(_ key: Key) {
        if self.instances[key]?.isInRound != false { self.violation("a round overlaps another, or has no worker") }
        if self.instances[key]?.stopRequests != 0 || self.machine.state != .running {
            self.violation("a round begins during a stop")
        }
        self.instances[key]?.isInRound = true
        self.schedule(key, .roundEnds, within: .seconds(self.chance(0.8) ? 1 : 30))
    }

    private mutating func stop(_ key: Key) {
        guard var instance = self.instances[key] else { return }
        self.checkOrder(ofStop: key, instance)
        instance.stopRequests += 1
        if instance.stopRequests != 1 { self.violation("a worker was asked to stop twice") }
        self.instances[key] = instance
        guard instance.isRunning, !instance.isDeaf else { return }
        let error: any Error = self.isHealed ? Broken() : self.randomError()
        self.schedule(key, .ends(self.chance(0.4) ? error : nil), within: .seconds(2))
    }

    private mutating func cancel(_ key: Key) {
        guard let instance = self.instances[key], !instance.isDeaf else { return }
        self.schedule(key, instance.isRunning ? .ends(CancellationError()) : .startThrows(CancellationError()))
    }

    /// Simulates that the engine no longer waits for this instance. The instance may still end later.
    private mutating func abandon(_ key: Key) {
        self.instances[key]?.isAbandoned = true
        if self.chance(0.3) { self.schedule(key, .startReturns, within: .seconds(30)) }
        if self.chance(0.5) { self.schedule(key, .ends(self.randomError()), within: .seconds(60)) }
    }

    /// Waits until each stop has ended or was abandoned, and then lets the abandoned instances end.
    mutating func endAbandonedInstances() {
        self.run(until: self.now + .seconds(300))
        for (key, instance) in self.instances.sorted(by: {
            ($0.key.id, $0.key.generation) < ($1.key.id, $1.key.generation)
        })
        where instance.isAbandoned { self.end(key, instance, nil) }
    }

    func violation(_ what: String) {
        Issue.record("\(what); repeat with HOLDFAST_SEED=\(self.seed)")
    }
}
