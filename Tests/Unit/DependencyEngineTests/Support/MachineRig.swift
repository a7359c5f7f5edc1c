import Testing

@testable import DependencyEngine
@testable import DependencyEngineTools

/// Runs an `EngineMachine`, the state machine of the engine, without real workers and in simulated time. Stores the
/// actions that the machine requests as short texts, such as `start a`.
struct MachineRig {
    var machine: EngineMachine
    var now = Duration.zero
    var lines: [String] = []
    var events: [EngineEvent] = []
    var outcome: MachineOutcome?

    init(_ declarations: [Manifold] = [], running: Bool = true, seed: UInt64 = 1)
        throws
    {
        self.machine = EngineMachine(configuration: EngineConfiguration(seed: seed))
        try self.install(declarations)
        if running { self.send(.run) }
    }

    mutating func install(_ declarations: [Manifold]) throws {
        try self.update(installing: declarations)
    }

    mutating func update(removing: [String] = [], installing: [Manifold] = []) throws {
        try self.machine.update(removing: removing, installing: installing, now: self.now)
        self.keep(self.machine.takeActions())
    }

    mutating func send(_ message: EngineMessage) {
        self.keep(self.machine.handle(message, now: self.now))
    }

    mutating func send(_ message: WorkerMessage, from name: String) {
        self.send(.worker(self.id(name), generation: self.node(name).generation, message))
    }

    var report: EngineReport { self.machine.makeReport(now: self.now) }
    var timeline: Timeline { TimelineBuilder(self.machine).timeline(now: self.now) }

    func graph(_ format: GraphFormat) -> String { self.report.graph(format) }
    func impact(of name: String) -> Impact {
        do { return try self.machine.impact(of: name, now: self.now) } catch { preconditionFailure("\(error)") }
    }

    func id(_ name: String) -> ManifoldID {
        guard let id = self.machine.ids[name] else { preconditionFailure("the graph of this test has no \(name)") }
        return id
    }

    /// Returns the texts of the actions since the last call of this method.
    mutating func take() -> [String] {
        defer { self.lines = [] }
        return self.lines
    }

    /// Simulates that the start functions of these manifolds return workers.
    mutating func started(_ names: String...) {
        for name in names { self.send(.started(output: nil), from: name) }
    }

    mutating func signalReady(_ name: String) { self.send(.ready(output: nil), from: name) }

    /// Simulates that the workers or start functions of these manifolds end, with `error` if it is not `nil`.
    mutating func ended(_ names: String..., error: (any Error)? = nil) {
        for name in names { self.send(error.map { .failed(MachineFailure($0)) } ?? .ended, from: name) }
    }

    /// Simulates that the worker or start function of this manifold fails. `failure` also says how the engine must
    /// react.
    mutating func ended(_ name: String, failure: MachineFailure) { self.send(.failed(failure), from: name) }

    mutating func failed(_ name: String) { self.ended(name, error: Broken()) }

    /// Advances the simulated time by `delay`. The machine handles each deadline in this period at the exact time of
    /// the deadline.
    mutating func advance(_ delay: Duration) {
        let target = self.now + delay
        while let next = self.machine.nextDeadline(), next <= target {
            self.now = max(self.now, next)
            self.send(.timer(self.now))
        }
        self.now = target
    }

    func state(_ name: String) -> ManifoldState { self.machine.manifoldState(self.id(name)) }

    func node(_ name: String) -> MachineNode { self.machine.nodes[self.id(name)] }

    /// The time until the engine restarts a manifold, or `nil` if the manifold does not wait for a delayed restart.
    func retryIn(_ name: String) -> Duration? { self.node(name).retryAt.map { $0 - self.now } }

    mutating func keep(_ actions: [MachineAction]) {
        for action in actions {
            switch action {
            case .start(let id, _): self.line("start", id)
            case .publish(let id): self.line("publish", id)
            case .retract(let id): self.line("retract", id)
            case .drain(let id): self.line("drain", id)
            case .stop(let id): self.line("stop", id)
            case .cancelStart(let id): self.line("cancel start of", id)
            case .cancel(let id): self.line("cancel", id)
            case .abandon(let id): self.line("abandon", id)
            case .cancelLoans(let id): self.line("cancel loans of", id)
            case .abandonLoans(let id): self.line("abandon loans of", id)
            case .beginRound(let id): self.line("round of", id)
            case .ended, .obstacle, .stopsBegan, .roundFailed, .lastRunIsKnown: break
            case .event(let event): self.events.append(self.machine.engineEvent(from: event))
            case .finished(let outcome):
                #expect(self.outcome == nil, "the engine has ended twice")
                self.outcome = outcome
                self.lines.append("finished")
            }
        }
    }

    private mutating func line(_ what: String, _ id: ManifoldID) {
        self.lines.append("\(what) \(self.machine.nodes[id].name)")
    }
}

extension EngineMachine {
    /// Removes and adds manifolds in one step. A name in both lists is replaced, as after a reload that has changed its
    /// inputs.
    mutating func update(removing names: [String], installing manifolds: [Manifold], now: Duration) throws(EngineError)
    {
        var removal = GraphPlan()
        for name in names { removal.previous.formUnion(try self.plan(removing: name).previous) }
        let plan = try self.plan(Graph(manifolds), owner: .runTime, replacing: removal)
        _ = self.apply(GraphPlan(scopes: plan.scopes), now: now)
        self.change(removing: removal.previous.sorted(), installing: plan.manifolds, restarting: [])
    }
}

extension MachineNode {
    /// For each input, which start of the providing manifold (its generation number) produced the value that this
    /// worker received. The number is 0 if the worker received no value, and always for deferred and `after` inputs.
    var received: [Int] { self.inputs.map { $0.isInUse ? $0.generation : 0 } }
}

extension EngineMessage {
    static func request(_ request: OperatorRequest, _ id: ManifoldID) -> Self { .request(request, [id]) }
}

struct Broken: Error, CustomStringConvertible {
    var description: String { "broken" }
}

func declare(
    _ name: String,
    needs: [String] = [],
    optional: [String] = [],
    deferred: [String] = [],
    after: [String] = [],
    collects: [String] = [],
    joins: [String] = [],
    groupType: any Sendable.Type = Void.self,
    outputType: any Sendable.Type = Void.self,
    readiness: Readiness = .started,
    policy: RestartPolicy? = nil,
    deadlines: StopDeadlines = StopDeadlines(),
    startDeadline: Duration? = nil,
    draining: Duration? = nil,
    isJob: Bool = false,
    site: String? = nil,
    origin: String? = nil
) -> Manifold {
    func edges(_ names: [String], _ kind: InputKind) -> [InputEdge] {
        names.map { InputEdge(name: $0, kind: kind, valueType: Void.self) }
    }
    let site = site ?? "Graph/\(name).swift:1"
    return Manifold(
        name: name,
        site: site,
        origin: origin,
        edges: edges(needs, .required) + edges(optional, .optional) + edges(deferred, .deferred)
            + edges(after, .after)
            + collects.map { InputEdge(name: $0, kind: .optional, valueType: groupType, isGroup: true) },
        outputType: outputType,
        start: { _ in throw Broken() },
        readiness: readiness,
        deadlines: deadlines,
        startDeadline: startDeadline,
        drainDeadline: draining,
        declaredPolicy: policy,
        groups: joins.map { GroupEdge(group: $0, valueType: groupType, site: site) },
        form: isJob ? .job : .worker,
        hasProbe: readiness != .started && !readiness.isSignalled
    )
}

extension RestartPolicy {
    /// A policy without jitter, so that a test can compare exact times.
    static func exact(budget: Int? = 10, exhausted: Exhausted = .park) -> RestartPolicy {
        RestartPolicy(jitter: 0, budget: budget, exhausted: exhausted)
    }
}
