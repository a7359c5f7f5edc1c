import DependencyEngine

/// One event of an `EngineRecording`: a message to the engine, its time, and the actions that resulted from it.
struct RecordedEvent: Codable, Sendable, Hashable {
    enum Kind: String, Codable, Sendable, Hashable {
        case run, timers, drain, shutdown, cancel, update, fail, ended, waits, warns
        case bounce, park, resume, uninstall
        case settingsChanged = "settings-changed"
        case startReturned = "start-returned"
        case signalledReady = "signalled-ready"
        case finishedDraining = "finished-draining"
        case asksForBounce = "asks-for-bounce"
    }

    struct Failure: Codable, Sendable, Hashable {
        var kind: MachineFailure.Kind
        var stuck: RecordedTime?
        var message: String
        var retryAfter: RecordedTime?
        var rank: Int?

        enum CodingKeys: String, CodingKey {
            case kind, stuck, message, rank
            case retryAfter = "retry-after"
        }
    }

    var at: RecordedTime
    var kind: Kind
    var manifold: String?
    var generation: Int?
    var failure: Failure?
    /// The reason for a requested restart, what a worker waits for, or what is wrong with it.
    var text: String?
    var removed: [String]?
    var installed: [RecordedManifold]?
    /// The resulting actions as short texts. See `MachineAction.line(in:)`.
    var actions: [String]
}

extension RecordedEvent {
    init(_ entry: MessageLog.Entry, _ machine: EngineMachine) {
        self.init(at: RecordedTime(entry.at), kind: .run, actions: entry.actions.map { $0.line(in: machine) })
        switch entry.input {
        case .update(let removed, let installed):
            self.kind = .update
            self.removed = removed.isEmpty ? nil : removed
            self.installed = installed.isEmpty ? nil : installed.map { RecordedManifold($0) }
        case .message(.run): self.kind = .run
        case .message(.timer): self.kind = .timers
        case .message(.drain): self.kind = .drain
        case .message(.shutdown(let kind)): self.kind = kind == .graceful ? .shutdown : .cancel
        case .message(.request(let request, let id)):
            self.kind =
                switch request {
                case .bounce: .bounce
                case .settingsChanged: .settingsChanged
                case .park: .park
                case .resume: .resume
                case .uninstall: .uninstall
                }
            self.manifold = machine.nodes[id].name
        case .message(.fail(let id, let failure)):
            self.kind = .fail
            self.manifold = machine.nodes[id].name
            self.failure = Failure(failure)
        case .message(.worker(let id, let generation, let message)):
            self.manifold = machine.nodes[id].name
            self.generation = generation
            self.set(message)
        }
    }

    private mutating func set(_ message: WorkerMessage) {
        switch message {
        case .started: self.kind = .startReturned
        case .ready: self.kind = .signalledReady
        case .finishedDraining: self.kind = .finishedDraining
        case .ended: self.kind = .ended
        case .failed(let failure):
            self.kind = .ended
            self.failure = Failure(failure)
        case .requestsBounce(let reason):
            self.kind = .asksForBounce
            self.text = String(reason.prefix(1000))
        case .waits(let what):
            self.kind = .waits
            self.text = String(what.prefix(1000))
        case .warns(let problem):
            self.kind = .warns
            self.text = String(problem.prefix(1000))
        }
    }

    /// Passes the recorded message to `machine` again, and returns the resulting actions.
    func replay(in machine: inout EngineMachine, index: Int) throws(ReplayError) -> [MachineAction] {
        let now = self.at.duration
        guard self.kind == .update else { return machine.handle(try self.message(machine, index), now: now) }
        do {
            try machine.update(
                removing: self.removed ?? [],
                installing: (self.installed ?? []).map(\.manifold),
                now: now
            )
        } catch {
            throw .damaged(index: index, problem: "\(error)")
        }
        return machine.takeActions()
    }

    private func message(_ machine: EngineMachine, _ index: Int) throws(ReplayError) -> EngineMessage {
        switch self.kind {
        case .run: return .run
        case .timers: return .timer(self.at.duration)
        case .drain: return .drain
        case .shutdown: return .shutdown(.graceful)
        case .cancel: return .shutdown(.cancelled)
        default: break
        }
        guard let name = self.manifold, let id = machine.ids[name] else {
            throw .damaged(index: index, problem: "no manifold is called \"\(self.manifold ?? "")\"")
        }
        if let request = OperatorRequest(rawValue: self.kind.rawValue) { return .request(request, id) }
        if self.kind == .fail {
            guard let failure = self.failure else { throw .damaged(index: index, problem: "it has no failure") }
            return .fail(id, failure.replayed)
        }
        guard let generation = self.generation else { throw .damaged(index: index, problem: "it has no generation") }
        let message: WorkerMessage =
            switch self.kind {
            case .startReturned: .started(output: nil)
            case .signalledReady: .ready(output: nil)
            case .finishedDraining: .finishedDraining
            case .asksForBounce: .requestsBounce(self.text ?? "")
            case .waits: .waits(for: self.text ?? "")
            case .warns: .warns(self.text ?? "")
            default: self.failure.map { .failed($0.replayed) } ?? .ended
            }
        return .worker(id, generation: generation, message)
    }
}

extension RecordedEvent.Failure {
    init(_ failure: MachineFailure) {
        self.kind = failure.kind
        self.stuck = failure.stuckFor.map { RecordedTime($0) }
        self.message = String(failure.message.prefix(1000))
        self.retryAfter = failure.retryAfter.map { RecordedTime($0) }
        self.rank = failure.rank == 0 ? nil : failure.rank
    }

    var replayed: MachineFailure {
        MachineFailure(
            kind: self.kind,
            message: self.message,
            retryAfter: self.retryAfter?.duration,
            rank: self.rank ?? 0,
            stuckFor: self.stuck?.duration
        )
    }
}

extension MachineAction {
    /// The action as a short text. For example, `start a 3` is the third start of the manifold `a`.
    ///
    /// These texts are part of the format of recordings. A change requires a new `EngineRecording.currentFormat`.
    func line(in machine: EngineMachine) -> String {
        func name(_ id: ManifoldID) -> String { machine.nodes[id].name }
        switch self {
        case .start(let id, let generation): return "start \(name(id)) \(generation)"
        case .publish(let id): return "publish \(name(id))"
        case .retract(let id): return "retract \(name(id))"
        case .deliver(let id, let input): return "deliver input \(input) to \(name(id))"
        case .drain(let id): return "drain \(name(id))"
        case .stop(let id): return "stop \(name(id))"
        case .cancelStart(let id): return "cancel-start \(name(id))"
        case .cancel(let id): return "cancel \(name(id))"
        case .abandon(let id): return "abandon \(name(id))"
        case .ended(let id): return "ended \(name(id))"
        case .finished(.completed): return "finished"
        case .finished(.fatal(let id, _)): return "finished fatal \(name(id))"
        case .finished(.budgetSpent(let id, let code, _)): return "finished budget-spent \(name(id)) \(code)"
        case .event(let machineEvent):
            // The causes of stops are left out, because they depend on the current state of `machine`.
            let event = machine.engineEvent(from: machineEvent, includingCauses: false)
            // The text of the error is left out, because it may be long.
            var line =
                event.kind == .engine
                ? "say engine \(event.engineState.rawValue)"
                : "say \(event.kind.rawValue) \(event.manifold) \(event.generation)/\(event.attempt)"
            if let (seconds, attoseconds) = event.retryIn?.components {
                line += " again in \(seconds) s \(attoseconds / 1_000_000_000) ns"
            }
            return line + (event.reason.map { ": \($0.prefix(200))" } ?? "")
        }
    }
}

/// A duration in a recording. It is encoded as a whole number of nanoseconds if possible, otherwise as
/// `[seconds, attoseconds]`.
struct RecordedTime: Codable, Sendable, Hashable {
    var duration: Duration

    init(_ duration: Duration) {
        self.duration = duration
    }

    init(from decoder: any Decoder) throws {
        if let nanoseconds = try? decoder.singleValueContainer().decode(Int64.self) {
            self.duration = .nanoseconds(nanoseconds)
            return
        }
        var pair = try decoder.unkeyedContainer()
        let (seconds, attoseconds) = (try pair.decode(Int64.self), try pair.decode(Int64.self))
        guard attoseconds.magnitude < 1_000_000_000_000_000_000, pair.isAtEnd else {
            throw DecodingError.dataCorruptedError(in: pair, debugDescription: "not a duration")
        }
        self.duration = Duration(secondsComponent: seconds, attosecondsComponent: attoseconds)
    }

    func encode(to encoder: any Encoder) throws {
        let (nanoseconds, rest) = self.duration.attoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
        if rest == 0, let nanoseconds = Int64(exactly: nanoseconds) {
            var single = encoder.singleValueContainer()
            return try single.encode(nanoseconds)
        }
        var pair = encoder.unkeyedContainer()
        try pair.encode(self.duration.components.seconds)
        try pair.encode(self.duration.components.attoseconds)
    }
}

/// The declaration of a manifold in a recording. Types are recorded by their names.
struct RecordedManifold: Codable, Sendable, Hashable {
    struct Edge: Codable, Sendable, Hashable {
        var name: String
        var kind: InputKind
        var type: String
        var isLive: Bool?

        enum CodingKeys: String, CodingKey {
            case name, kind, type
            case isLive = "live"
        }
    }

    struct Group: Codable, Sendable, Hashable {
        var name: String
        var type: String
        var site: String
    }

    struct Policy: Codable, Sendable, Hashable {
        var firstDelay: RecordedTime
        var factor: Double
        var maximumDelay: RecordedTime
        var jitter: Double
        var healthyAfter: RecordedTime
        /// Nil if the number of failures is not limited.
        var budget: Int?
        /// What happens after too many failures: `park` or `end-engine`. Only `end-engine` has a `code`.
        var exhausted: String
        var code: Int32?

        enum CodingKeys: String, CodingKey {
            case factor, jitter, budget, exhausted, code
            case firstDelay = "first-delay"
            case maximumDelay = "maximum-delay"
            case healthyAfter = "healthy-after"
        }
    }

    var name: String
    var site: String
    var type: String
    var edges: [Edge]
    var joins: [Group]?
    var collects: [Group]?
    var isSignalled: Bool?
    var isProbed: Bool?
    var readyWithin: RecordedTime?
    var policy: Policy
    var graceful: RecordedTime
    var cancelled: RecordedTime
    var startDeadline: RecordedTime?
    var drainDeadline: RecordedTime?
    var releasesInputs: Bool?
    var nested: Bool?
    var parked: String?

    enum CodingKeys: String, CodingKey {
        case name, site, type, edges, joins, collects, policy, nested, parked
        case isSignalled = "signalled"
        case isProbed = "probed"
        case readyWithin = "ready-within"
        case graceful = "stop-graceful"
        case cancelled = "stop-cancelled"
        case startDeadline = "start-deadline"
        case drainDeadline = "drain-deadline"
        case releasesInputs = "releases-inputs"
    }
}

extension RecordedManifold {
    init(_ manifold: Manifold) {
        func groups(_ edges: [GroupEdge]) -> [Group]? {
            edges.isEmpty ? nil : edges.map { Group(name: $0.group, type: "\($0.valueType)", site: $0.site) }
        }
        self.init(
            name: manifold.name,
            site: manifold.site,
            type: "\(manifold.outputType)",
            edges: manifold.edges.filter { !$0.isGroup }.map { edge in
                Edge(name: edge.name, kind: edge.kind, type: "\(edge.valueType)", isLive: edge.isLive ? true : nil)
            },
            joins: groups(manifold.groups),
            collects: groups(manifold.neededGroups),
            isSignalled: manifold.readiness.isSignalled ? true : nil,
            isProbed: manifold.readiness.isProbed ? true : nil,
            readyWithin: manifold.readiness.deadline.map { RecordedTime($0) },
            policy: Policy(manifold.policy),
            graceful: RecordedTime(manifold.deadlines.graceful),
            cancelled: RecordedTime(manifold.deadlines.cancelled),
            startDeadline: manifold.startDeadline.map { RecordedTime($0) },
            drainDeadline: manifold.drainDeadline.map { RecordedTime($0) },
            releasesInputs: manifold.releasesInputs ? true : nil,
            nested: manifold.isNested ? true : nil,
            parked: manifold.parkReason
        )
    }

    /// The declaration for a replay, which never calls the start function. A recording contains only the names of
    /// types, so all types are `Void` here. The replay cannot check the real types, but the recorded engine has already
    /// done that.
    var manifold: Manifold {
        let edges =
            self.edges.map {
                InputEdge(name: $0.name, kind: $0.kind, valueType: Void.self, isLive: $0.isLive ?? false)
            }
            + (self.collects ?? []).map {
                InputEdge(name: $0.name, kind: .optional, valueType: Void.self, isGroup: true)
            }
        var manifold = Manifold(self.name, needs: RecordedInputs(edges: edges)) { _ in ClosureWorker { _ in } }
        for group in self.joins ?? [] { manifold = manifold.joining(ResourceGroup<Void>(group.name)) }
        manifold.readiness = self.readiness
        manifold.policy = self.policy.replayed
        manifold.deadlines = StopDeadlines(graceful: self.graceful.duration, cancelled: self.cancelled.duration)
        manifold.startDeadline = self.startDeadline?.duration
        manifold.drainDeadline = self.drainDeadline?.duration
        manifold.releasesInputs = self.releasesInputs == true
        manifold.isNested = self.nested == true
        manifold.parkReason = self.parked
        return manifold
    }

    private var readiness: Readiness {
        let limit = self.readyWithin?.duration
        if self.isProbed == true { return limit.map { .probed(within: $0) } ?? .probed() }
        guard self.isSignalled == true else { return .started }
        return limit.map { .signalled(within: $0) } ?? .signalled
    }
}

/// The inputs of a recorded manifold. They have no values, because a replay does not start workers.
private struct RecordedInputs: Input {
    let edges: [InputEdge]

    func received(from values: InputValues) throws(InputError) {}
}

extension Readiness {
    fileprivate var isProbed: Bool { if case .probed = self { true } else { false } }
}

extension RecordedManifold.Policy {
    init(_ policy: RestartPolicy) {
        self.firstDelay = RecordedTime(policy.firstDelay)
        self.factor = policy.factor
        self.maximumDelay = RecordedTime(policy.maximumDelay)
        self.jitter = policy.jitter
        self.healthyAfter = RecordedTime(policy.healthyAfter)
        self.budget = policy.budget
        switch policy.exhausted {
        case .park: self.exhausted = "park"
        case .endEngine(let code):
            self.exhausted = "end-engine"
            self.code = code
        }
    }

    var replayed: RestartPolicy {
        RestartPolicy(
            firstDelay: self.firstDelay.duration,
            factor: self.factor,
            maximumDelay: self.maximumDelay.duration,
            jitter: self.jitter,
            healthyAfter: self.healthyAfter.duration,
            budget: self.budget,
            exhausted: self.code.map { .endEngine(code: $0) } ?? .park
        )
    }
}
