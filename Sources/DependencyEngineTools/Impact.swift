public import DependencyEngine
import HeapModule
import HoldfastUtilities

extension Engine {
    /// Returns what would happen if `bounce(_:)` restarted a manifold now: which manifolds would stop and start, in
    /// which order, and how long that would take.
    ///
    /// Nothing is stopped or started. The simulation runs on a copy of the engine's state, so it does not delay the
    /// engine. A prefix stands for all manifolds under it.
    ///
    /// - Throws: `EngineError.Code.unknownManifold` if `name` is neither a manifold nor a prefix.
    @concurrent
    public func impact(_ name: String) async throws -> Impact {
        let (machine, now) = await self.runner.snapshot()
        return try await machine.impact(of: self.fullName(of: name), now: now)
    }

    /// Returns what would happen if the provider of `resource` restarted now.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func impact<Value>(_ resource: Resource<Value>) async throws -> Impact {
        try await self.impact(resource.name)
    }
}

/// The expected effect of restarting one manifold. Its JSON keys, such as `gap-ms`, do not change between versions.
///
/// The restart is simulated. In the simulation, each start and stop takes as long as it took the last time. If that
/// time is unknown, it counts as 0.
public struct Impact: Sendable, Hashable, Codable {
    /// A manifold that would stop or start.
    public struct Step: Sendable, Hashable, Codable {
        /// The name of the manifold.
        public var name: String
        /// How long the last stop of the manifold took (in `stops`), or its last start (in `starts`), in milliseconds.
        /// Nil if that is unknown.
        public var measuredInMilliseconds: Double?

        enum CodingKeys: String, CodingKey {
            case name
            case measuredInMilliseconds = "measured-ms"
        }
    }

    /// An input that may have no value for a while, although the worker that uses it continues to run. Only the inputs
    /// `deferred` and `after` allow this.
    public struct InterruptedInput: Sendable, Hashable, Codable {
        /// The name of the manifold that has the input.
        public var name: String
        /// The name of the provider.
        public var provider: String
        /// The kind of the input: `deferred` or `after`.
        public var kind: InputKind
    }

    /// The name of the manifold that would restart.
    public var name: String
    /// The current state of the manifold called `name`.
    public var state: ManifoldState
    /// The manifolds that would stop. A manifold is in a later array than all manifolds that use its output, because
    /// they stop first. If the manifold called `name` does not run now, it is in none of the arrays.
    public var stops: [[Step]]
    /// The manifolds that would start. A manifold is in a later array than all manifolds whose output it uses.
    public var starts: [[Step]]
    /// The inputs that may have no value for a while, although the workers that use them continue to run.
    public var interruptedInputs: [InterruptedInput]
    /// The time until the manifold called `name` is ready again, in milliseconds. Nil if that is unknown, or if it
    /// would not start.
    public var ownGapInMilliseconds: Double?
    /// The time until all manifolds in `starts` are ready again, in milliseconds. Nil if that is unknown, or if
    /// `starts` is empty.
    public var gapInMilliseconds: Double?
    /// Whether `gapInMilliseconds` is only a lower bound, because the duration of some starts or stops is unknown.
    public var isLowerBound: Bool

    enum CodingKeys: String, CodingKey {
        case name, state, stops, starts
        case interruptedInputs = "emptied"
        case ownGapInMilliseconds = "own-gap-ms"
        case gapInMilliseconds = "gap-ms"
        case isLowerBound = "least"
    }

    /// A summary as text, without a final newline. Long lists are shortened.
    public var text: String { self.text(wording: StandardWording()) }

    package func text(wording: any EngineWording) -> String {
        var lines = [self.headline(wording)]
        for (what, groups) in [("stop", self.stops), ("start", self.starts)] {
            for (index, group) in groups.prefix(8).enumerated() {
                let steps = group.map { step in
                    step.name + (step.measuredInMilliseconds.map { " (\($0.durationText))" } ?? "")
                }
                lines.append("\(what) \(index + 1): " + steps.abbreviated(to: 5))
            }
            if groups.count > 8 {
                lines.append("\(what) 9 to \(groups.count): \(groups.dropFirst(8).joined().count) more")
            }
        }
        if !self.interruptedInputs.isEmpty {
            let providers = Dictionary(grouping: self.interruptedInputs, by: \.name).mapValues { $0.map(\.provider) }
            let users = providers.sorted { $0.key < $1.key }.map { name, providers in
                providers == [self.name] ? name : "\(name) (\(providers.abbreviated(to: 3)))"
            }
            lines.append("continue to run, with an empty handle meanwhile: " + users.abbreviated())
        }
        return lines.joined(separator: "\n")
    }

    private func headline(_ wording: any EngineWording) -> String {
        let (stopping, starting) = (self.stops.joined().count, self.starts.joined().count)
        let bounce = wording.nouns.bounce
        var text =
            stopping == 0
            ? "\(self.name) is \(wording.name(of: self.state)): a \(bounce) stops nothing and starts \(starting)"
            : "a \(bounce) of \(self.name) stops \(stopping) and starts \(starting)"
        if let gap = self.gapInMilliseconds {
            text += "; all ready again after \(self.isLowerBound ? "at least" : "about") \(gap.durationText)"
            if let own = self.ownGapInMilliseconds, own != gap {
                text += ", \(self.name) after \(own.durationText)"
            }
        } else if starting > 0 {
            text += "; how long that takes is unknown"
        }
        return text
    }
}

extension EngineMachine {
    func impact(of name: String, now: Duration) throws(EngineError) -> Impact {
        let ids = try self.manifolds(called: name)
        var simulation = ImpactSimulation(self, now: now)
        simulation.run(.request(.bounce, ids))
        // During the simulation, other manifolds may stop or start for other reasons. Leave them out.
        let affected = self.transitiveDependents(of: ids)
        let stopped = simulation.stopped.filter { affected.contains($0) }
        let started = simulation.started.filter { affected.contains($0) }
        let readyTimes = simulation.readyAfter.filter { affected.contains($0.key) }
        let hasTimes = started.contains { self.history[$0].startDuration != nil }
        return Impact(
            name: name,
            state: ids.map(self.manifoldState).first { $0 != .ready } ?? .ready,
            stops: self.grouped(stopped, duration: { self.history[$0].stopDuration }) { id in
                (self.nodes[id].dependents + self.nodes[id].deferredDependents).map(\.manifold)
            },
            starts: self.grouped(started, duration: { self.history[$0].startDuration }) { id in
                self.nodes[id].inputs.filter { $0.kind != .deferred }.map(\.provider)
            },
            interruptedInputs: self.interruptedInputs(by: Set(stopped)),
            ownGapInMilliseconds: hasTimes ? ids.compactMap { readyTimes[$0] }.max()?.roundedMilliseconds : nil,
            gapInMilliseconds: hasTimes ? readyTimes.values.max()?.roundedMilliseconds : nil,
            isLowerBound: stopped.contains { self.history[$0].stopDuration == nil }
                || started.contains { self.history[$0].startDuration == nil }
        )
    }

    private func transitiveDependents(of ids: [ManifoldID]) -> Set<ManifoldID> {
        var (found, work) = (Set(ids), ids)
        while let next = work.popLast() {
            for dependent in self.nodes[next].dependents where found.insert(dependent.manifold).inserted {
                work.append(dependent.manifold)
            }
        }
        return found
    }

    /// Groups manifolds into consecutive stages of a stop or a start, with one array for each stage. Each manifold is
    /// in a later array than its predecessors, which are the manifolds that must stop or start before it.
    private func grouped(
        _ ids: [ManifoldID],
        duration: (ManifoldID) -> Duration?,
        predecessors: (ManifoldID) -> [ManifoldID]
    ) -> [[Impact.Step]] {
        var groupIndices: [ManifoldID: Int] = [:]
        var groups: [[Impact.Step]] = []
        for id in ids {
            let index = predecessors(id).compactMap { groupIndices[$0] }.max().map { $0 + 1 } ?? 0
            groupIndices[id] = index
            while groups.count <= index { groups.append([]) }
            groups[index].append(
                .init(name: self.nodes[id].name, measuredInMilliseconds: duration(id)?.roundedMilliseconds)
            )
        }
        return groups.map { $0.sorted { $0.name < $1.name } }
    }

    private func interruptedInputs(by stopped: Set<ManifoldID>) -> [Impact.InterruptedInput] {
        var interrupted: Set<Impact.InterruptedInput> = []
        for provider in stopped where self.nodes[provider].isPublished {
            for dependent in self.nodes[provider].deferredDependents + self.nodes[provider].dependents {
                let user = self.nodes[dependent.manifold]
                let input = user.inputs[dependent.input]
                guard !stopped.contains(dependent.manifold), user.hasInstance, input.isHandle
                else { continue }
                interrupted.insert(.init(name: user.name, provider: self.nodes[provider].name, kind: input.kind))
            }
        }
        return interrupted.sorted { ($0.name, $0.provider) < ($1.name, $1.provider) }
    }
}

/// Runs a copy of the `EngineMachine` with simulated workers. Each start and stop takes as long as it took the last
/// time.
private struct ImpactSimulation {
    /// A message that a simulated worker will send.
    private struct Reply: Comparable {
        let at: Duration
        let number: Int
        let manifold: ManifoldID
        let isEnd: Bool

        static func < (left: Reply, right: Reply) -> Bool { (left.at, left.number) < (right.at, right.number) }
    }

    /// The manifolds that were asked to stop, in order and without repetitions.
    private(set) var stopped: [ManifoldID] = []
    /// The manifolds that were started, in order and without repetitions.
    private(set) var started: [ManifoldID] = []
    /// The time from the beginning of the simulation until each manifold was ready again.
    private(set) var readyAfter: [ManifoldID: Duration] = [:]
    private var machine: EngineMachine
    private let begin: Duration
    private var now: Duration
    private var replies = Heap<Reply>()
    private var replyCount = 0
    private var seen: (stopped: Set<ManifoldID>, started: Set<ManifoldID>) = ([], [])

    init(_ machine: EngineMachine, now: Duration) {
        self.machine = machine
        self.begin = max(now, machine.now)
        self.now = self.begin
    }

    /// Processes a message and all its consequences, until no manifold is starting or stopping.
    mutating func run(_ message: EngineMessage) {
        for id in self.machine.nodes.indices {
            if self.machine.nodes[id].isStopRequested {
                self.addReply(from: id, isEnd: true)
            } else if self.machine.nodes[id].phase == .starting {
                self.addReply(from: id, isEnd: false)
            }
        }
        self.process(message)
        // Limit the number of steps, so that the simulation ends even if manifolds keep restarting. Usually, each
        // manifold starts and stops only a few times.
        var remaining = 64 * self.machine.nodes.count + 1_000
        while remaining > 0, self.advance() { remaining -= 1 }
    }

    private mutating func advance() -> Bool {
        let isMoving = self.machine.movingCount > 0 || !self.replies.isEmpty
        let deadline = isMoving ? self.machine.nextDeadline() : nil
        if let reply = self.replies.min, reply.at <= deadline ?? reply.at {
            self.replies.removeMin()
            self.now = max(self.now, reply.at)
            self.process(reply)
        } else if let deadline {
            self.now = max(self.now, deadline)
            self.process(.timer(deadline))
        } else {
            return false
        }
        return true
    }

    private mutating func process(_ reply: Reply) {
        let id = reply.manifold
        let generation = self.machine.nodes[id].generation
        if reply.isEnd { return self.process(.worker(id, generation: generation, .ended)) }
        self.process(.worker(id, generation: generation, .started(output: nil)))
        self.process(.worker(id, generation: generation, .ready(output: nil)))
    }

    private mutating func process(_ message: EngineMessage) {
        for action in self.machine.handle(message, now: self.now) {
            switch action {
            case .start(let id, _):
                if self.seen.started.insert(id).inserted { self.started.append(id) }
                self.addReply(from: id, isEnd: false)
            case .stop(let id):
                if self.seen.stopped.insert(id).inserted { self.stopped.append(id) }
                self.addReply(from: id, isEnd: true)
            case .publish(let id): self.readyAfter[id] = self.now - self.begin
            default: break
            }
        }
    }

    private mutating func addReply(from id: ManifoldID, isEnd: Bool) {
        let times = self.machine.history[id]
        let duration = (isEnd ? times.stopDuration : times.startDuration) ?? .zero
        self.replyCount += 1
        self.replies.insert(Reply(at: self.now + duration, number: self.replyCount, manifold: id, isEnd: isEnd))
    }
}
