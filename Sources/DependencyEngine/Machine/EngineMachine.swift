import HoldfastUtilities

/// Decides which workers the engine must start, stop or restart, and when. This is a value without side effects: it
/// receives messages and the current time, and returns the actions that the engine must carry out. It has no clock,
/// task, lock or logger, and never calls the functions of a manifold. `EngineMachine+Transitions.swift` lists all
/// transitions.
///
/// The time to process a message from a worker depends only on the manifolds that the message affects and on their
/// inputs and dependents, not on the size of the whole graph.
package struct EngineMachine: Sendable {
    package let configuration: EngineConfiguration
    package var nodes: [MachineNode] = []
    package var ids: [String: ManifoldID] = [:]
    var nameIndex = NameIndex()
    var missingNames = MissingNames()
    var scopes = Scopes()
    var groups: [MachineGroup] = []
    var groupIDs: [String: Int] = [:]
    /// The indices in `groups` that new groups can use.
    var freeGroups: [Int] = []
    var replacements = Replacements()
    package var state = EngineState.idle
    var stopping = Stopping()
    /// The sum of `MachineNode.Loans.count` over all nodes.
    var loanCount = 0
    /// The schedules of the periodic manifolds, by their names.
    var schedules: [String: Schedule] = [:]
    var repeatedJobs = RepeatedJobs()
    var postponements = Postponements()
    /// The tenures that have not ended.
    var tenures: [TenureID: Tenure] = [:]
    var lastTenure = 0
    /// The tenures that have ended since the last call of `removeInstallsOfEndedTenures()`.
    var endedTenures: [Tenure] = []
    /// Nil unless the other workers wait for the start of the outermost ones.
    var firstStarts: FirstStarts?
    var leaderChecks = LeaderChecks()
    var shutdown = ShutdownProgress()
    /// The errors that end the engine, in the order in which they occurred.
    var fatalErrors: [FatalError] = []
    /// Why each manifold is parked, if there is a special reason such as a quarantine. An entry is removed when its
    /// manifold is resumed.
    var parkReasons: [ManifoldID: String] = [:]
    /// What went wrong during the shutdown, by the name of the manifold.
    var failedStops: [String: String] = [:]
    /// The time at which the current message is processed, as the duration since the engine was created.
    package var now = Duration.zero
    var actions: [MachineAction] = []
    var timers = MachineTimers()
    /// Earlier changes of the manifolds' states, for timelines and impact analysis. `EngineMachine` itself never reads
    /// them.
    package var history = TransitionHistory()
    var random: SeededGenerator
    /// The number of running workers and start functions. Abandoned ones are not counted.
    private(set) var instanceCount = 0
    /// The number of manifolds that are starting, stopping or waiting for more changes of their optional inputs. See
    /// `MachineNode.isMoving`.
    package private(set) var movingCount = 0

    let wording: any EngineWording

    package init(configuration: EngineConfiguration, wording: any EngineWording = StandardWording()) {
        self.configuration = configuration
        self.wording = wording
        self.random = SeededGenerator(seed: configuration.seed)
    }

    /// Whether no start function is running, no worker is stopping, and no manifold waits for more changes of its
    /// optional inputs. Some manifolds may still not be ready, for example because their next attempt after a failure
    /// is delayed. False before the engine runs.
    var isSettled: Bool { self.state != .idle && self.movingCount == 0 && self.firstStarts == nil }

    /// Whether the start function or worker of this generation runs. False if it was abandoned.
    func isCurrent(_ id: ManifoldID, _ generation: Int) -> Bool {
        self.nodes[id].generation == generation && self.nodes[id].hasInstance
    }

    package mutating func takeActions() -> [MachineAction] { exchange(&self.actions, with: []) }

    mutating func run() {
        guard self.state == .idle else { return }
        self.state = .running
        self.history.noteRun(now: self.now)
        self.reportEngineState()
        self.beginFirstStarts()
        for id in self.nodes.indices {
            self.startIfPossible(id)
        }
        let mayLackNames = !self.groups.isEmpty || self.nodes.indices.contains { self.nodes[$0].manifold == nil }
        if mayLackNames { for id in self.nodes.indices { self.checkForMissingNames(of: id) } }
    }

    /// Changes a node, and updates `instanceCount` and `movingCount`. Every change that affects `hasInstance` or
    /// `isMoving` must use this method.
    mutating func changeNode(_ id: ManifoldID, _ body: (inout MachineNode) -> Void) {
        let (hadInstance, wasMoving) = (self.nodes[id].hasInstance, self.nodes[id].isMoving)
        body(&self.nodes[id])
        let (hasInstance, isMoving) = (self.nodes[id].hasInstance, self.nodes[id].isMoving)
        if hasInstance != hadInstance { self.instanceCount += hasInstance ? 1 : -1 }
        if isMoving != wasMoving { self.movingCount += isMoving ? 1 : -1 }
        self.leaderChecks.check(at: self.now)
        if !self.postponements.isEmpty { self.wakePostponed(after: id) }
    }

    /// Moves a manifold to another state, and cancels the timer of the previous state.
    mutating func setState(_ id: ManifoldID, _ state: MachineNode.State) {
        self.changeNode(id) {
            $0.state = state
            $0.stateTimer = nil
            ($0.isStandby, $0.offReason) = (false, nil)
        }
    }

    /// Sets or removes the reason why a manifold must not start. If its worker is still stopping, the reason applies
    /// after the worker has ended. Does nothing if the manifold is running.
    mutating func setHold(_ id: ManifoldID, _ hold: MachineNode.Hold?) {
        switch hold {
        case .backingOff, nil: break
        default: self.actions.append(.obstacle(id))
        }
        switch self.nodes[id].state {
        case .down: self.setDown(id, hold)
        case .running: break
        case .stopping(let phase, var stop):
            stop.hold = hold
            self.nodes[id].state = .stopping(phase, stop)
        }
    }

    /// Moves a manifold to the state `down`. If `hold` is `backingOff`, sets the timer for the next attempt to start.
    mutating func setDown(_ id: ManifoldID, _ hold: MachineNode.Hold?) {
        guard case .backingOff(let until, _)? = hold else { return self.setState(id, .down(hold)) }
        // The restart delay began at the failure, so it may have passed while the worker was still stopping. In that
        // case, the manifold may start immediately.
        self.setState(id, .down(until > self.now ? hold : nil))
        if until > self.now { self.nodes[id].stateTimer = self.timers.insert(id, at: until) }
    }
}
