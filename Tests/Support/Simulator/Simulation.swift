import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// Simulates a whole cluster with its network, disks, clocks and clients, in one thread. Time is virtual: it advances
/// to the time of the next event without waiting. All random choices depend on the seed, so a run can be repeated
/// exactly.
///
/// The controllers run the same `Node`, `Outbox`, `PendingRequests`, `OperationQueue`, `Proposer` and `LeaseState` as
/// real controllers. Everything else is simulated.
///
/// Not thread-safe: only the thread that runs the simulation may use it.
package final class Simulation {
    /// An event that happens at a virtual time. Controllers and clients are identified by their indexes.
    ///
    /// `startCount` is the value of `SimulatedController.startCount` when the event was scheduled. If the controller
    /// has been started again since then, the event is ignored.
    enum Event {
        case timer(Int, startCount: Int)
        case deliver(Message, from: Int, to: Int)
        case diskDone(Int, startCount: Int, count: Int)
        case node(Int, startCount: Int, NodeEvent)
        case encoded(Int, startCount: Int, LogIndex, [UInt8])
        case snapshotEnded(Int, startCount: Int, to: Int, delivered: Bool)
        case tick(Int, startCount: Int)
        case deadline(Int, startCount: Int)
        case stop(Int, startCount: Int)
        case restart(Int, startCount: Int)
        case changeFaults
        case changeMembers
        case heal
        case jump(Int)
        case request(Int, SimulatedController.ClientOperation)
        case flood
        case sendRead
        case read(Int)
        case leaseRequest(LeaseRequest, from: Int, to: Int)
        case leaseResponse(LeaseResponse, from: Int, to: Int)
        case reply(Int, OperationID, Reply)
        case client(Int, wake: Int)
        case program(Int, SimulatedProgram.Event)

        /// The index of the controller whose process handles the event.
        var controller: Int? {
            switch self {
            case .timer(let index, _), .deliver(_, _, let index), .diskDone(let index, _, _), .node(let index, _, _),
                .encoded(let index, _, _, _), .snapshotEnded(let index, _, _, _), .tick(let index, _),
                .deadline(let index, _), .request(let index, _), .read(let index), .leaseRequest(_, _, let index),
                .leaseResponse(_, _, let index):
                index
            default: nil
            }
        }
    }

    /// The reply of a controller to an operation that a client has sent.
    struct Reply {
        enum Outcome {
            case applied(OperationResult)
            /// This attempt was rejected, and did not add the operation to a log.
            case never
            case unknown
        }
        var outcome: Outcome
        var globalTime: GlobalTime
        var sharedRenewal: UInt64?
    }

    let options: SimulationOptions
    let configuration: ClusterConfiguration
    let nodeOptions: NodeOptions
    let keys: [LeaseKey]
    /// The maximum number of operations in one log entry.
    let batchLimit: Int
    let outboxLimits: Outbox.Limits
    /// The capacity of a leader's queue. It is often so small that operations are rejected.
    let limits: OperationLimits
    /// The maximum size of the operations in one log entry, in bytes. An entry with only one operation can be larger.
    let byteLimit: Int
    /// The interval at which a leader checks whether it must propose an empty entry, so that global time advances. Like
    /// all times here, the interval is virtual and in milliseconds.
    let tickInterval: UInt64
    /// The time at which the random faults end.
    let healAt: UInt64
    /// The time at which the clients stop sending new operations.
    let quietAt: UInt64
    let endAt: UInt64

    var random: SeededGenerator
    var now: UInt64 = 0
    var queue = EventQueue<Event>()
    var controllers: [SimulatedController] = []
    var clients: [SimulatedClient] = []
    /// All simulated programs, including those that have ended. Where an operation identifies its sender by a client
    /// index, the programs are numbered after the last element of `clients`.
    var programs: [SimulatedProgram] = []
    /// The largest fencing token that a program has used for each lease.
    var usedTokens: [LeaseKey: UInt64] = [:]
    var faults: FaultProfile
    var slowness: Slowness
    /// The clients begin no operation before this time. Reads and programs continue.
    var silentUntil: UInt64 = 0
    var consensus = ConsensusChecker()
    var leases = LeaseChecker()
    /// For each log entry that contains a `LeaseBatch`, the output of the first controller that has applied it. All
    /// other controllers must have the same output. `previous` is the index of the last earlier entry with a
    /// `LeaseBatch`.
    var outputs: [LogIndex: (output: SimulatedLeaseMachine.Output, previous: LogIndex)] = [:]
    var lastCommand: LogIndex = 0
    /// When a leader first got a request for an entry since the latest entry was applied.
    var oldestEntryRequest: UInt64?
    var hasProposedNewestFormats = false
    var report: SimulationReport
    var appliedAfterHeal = 0
    /// The current members, which are those in the newest committed configuration.
    var members: ClusterConfiguration
    var membersIndex: LogIndex = 0

    package init(_ options: SimulationOptions) {
        self.options = options
        self.slowness = options.slowness
        var random = SeededGenerator(seed: options.seed)
        let count = options.controllers ?? random.choose([1, 3, 3, 3, 5, 5])
        self.configuration = ClusterConfiguration(
            servers: (1...count).map { Server(id: ServerID(UInt64($0)), address: "10.0.0.\($0):17070") }
        )
        self.members = self.configuration
        var core = RaftCoreOptions(seed: 0)
        core.preVote = !random.chance(permille: 150) || options.isCalm
        core.snapshotTrailing = random.choose([0, 0, 2, 8, 50])
        core.inFlightEntries = random.choose([1, 8, 32, 256, 1024])
        core.workarounds = options.workarounds
        var node = NodeOptions(core: core)
        node.core.installSnapshotTimeout = random.choose([200, 2_000])
        node.pauseAfterRestart = 2_000
        node.snapshotThreshold = 4 + random.below(60)
        node.maximumUncommittedEntries = random.choose([16, 256])
        node.maximumMessageBytes = random.choose([256, 4096, 1 << 20])
        node.maximumMessageEntries = random.choose([1, 4, 64, 256])
        node.snapshotAnswerTimeout = random.choose([500, 5_000])
        self.nodeOptions = node
        self.keys = (0..<12).map { LeaseKey(namespace: "lease", model: "simulated", name: "key-\($0)") }
        self.batchLimit = random.choose([4, 16, 16, 256])
        var outboxLimits = Outbox.Limits()
        outboxLimits.window = random.choose([4, outboxLimits.window])
        outboxLimits.claimWindow = random.choose([4...16, outboxLimits.claimWindow])
        outboxLimits.bytes = random.choose([16 << 10, outboxLimits.bytes])
        self.outboxLimits = outboxLimits
        var limits = OperationLimits()
        limits.critical = random.choose([2, 8, 1_024])
        limits.extensions = random.choose([8, 65_536, 65_536])
        limits.claims = random.choose([4, 16, 8_192])
        limits.storedResults = random.choose([1_000, limits.storedResults])
        self.limits = limits
        // If the cluster is always slow, avoid the smallest limit. With only one operation in each entry, the cluster
        // could not keep up with its clients.
        self.byteLimit = random.choose(options.slowness.commitTime > 0 ? [512, 1 << 20] : [128, 512, 1 << 20])
        self.tickInterval = 200 + UInt64(random.below(800))
        self.endAt = UInt64(options.virtualSeconds) * 1000
        // The length of the period without faults at the end of the run. It is longer if the run has
        // `SimulatedProgram`s, because some of their checks need a healthy cluster for a long time.
        let healthyTime: UInt64 = options.runsPrograms ? 30_000 : 14_000
        self.healAt = self.endAt - min(self.endAt / 2, healthyTime)
        self.quietAt = self.endAt - min(4_000, self.endAt / 6)
        self.random = random
        self.faults = FaultProfile(controllers: count)
        self.report = SimulationReport(seed: options.seed, controllers: count)
        // Begin with a snapshot, as real clusters do, so that a new member has to install one.
        var state =
            options.changesMembers && self.random.chance(permille: 500)
            ? SimulatedLeaseMachine(seed: options.seed).encodedSnapshot() : nil
        if self.beginsRestored {
            state = LeaseState().restored(Founding(date: 0, salt: options.seed), backupDate: 0).encodedSnapshot()
            self.leases.grantsBegin = .distantFuture
        }
        if let state { try? self.consensus.snapshot(state, at: 1, by: ServerID(1)) }
        let start = DurableState.bootstrap(self.configuration, machineState: state)
        for (index, server) in self.configuration.servers.enumerated() {
            self.controllers.append(
                SimulatedController(
                    index: index,
                    server: server,
                    clock: SimulatedClock(random: &self.random),
                    disk: SimulatedDisk(start)
                )
            )
        }
        // Create ten clients that share three holder names. In half of the runs, six of the clients also get a unique
        // instance id. The cluster treats each of those as a separate holder, despite the shared name.
        let instances = self.random.choose([0, 6])
        for index in 0..<10 {
            let name = Holder("client-\(index % 3)", instance: index < instances ? "\(index)" : nil)
            self.clients.append(SimulatedClient(name: name, clock: SimulatedClock(random: &self.random)))
        }
    }

    /// Whether the cluster was restored from a backup, so that one of the clients must open it.
    var beginsRestored: Bool {
        self.options.seed % 8 == 3 && !self.options.runsPrograms && !self.options.isCalm
    }

    /// Runs a simulation until it ends or a check finds a violation.
    package static func run(_ options: SimulationOptions) -> SimulationReport {
        let simulation = Simulation(options)
        do {
            try simulation.run()
        } catch {
            simulation.report.violation = error
        }
        simulation.report.endedAt = simulation.now
        simulation.report.totals += simulation.leases.totals
        simulation.report.totals[.elections] = simulation.consensus.elections
        simulation.report.totals[.commits] = Int(simulation.consensus.commitIndex)
        return simulation.report
    }

    private func run() throws(Violation) {
        for controller in self.controllers { try self.start(controller) }
        for client in self.clients.indices {
            self.queue.schedule(.client(client, wake: 0), at: self.random.pick(100...600))
        }
        if self.options.runsPrograms { self.startPrograms() }
        if !self.options.isCalm { self.queue.schedule(.changeFaults, at: self.random.pick(500...2000)) }
        if !self.options.isCalm, self.random.chance(permille: 300) { self.queue.schedule(.flood, at: 1_000) }
        self.queue.schedule(.sendRead, at: 1_000)
        if self.options.changesMembers { self.queue.schedule(.changeMembers, at: 1_000) }
        self.queue.schedule(.heal, at: self.options.isCalm ? self.quietAt : self.healAt)
        while let (time, event) = self.queue.next(until: self.endAt) {
            self.now = time
            self.report.totals[.steps] += 1
            try self.handle(event)
        }
        self.now = self.endAt
        try self.checkConvergence()
    }

    private func handle(_ event: Event) throws(Violation) {
        if let index = event.controller, index < self.controllers.count, self.now < self.controllers[index].pausedUntil
        {
            // A process that continues finds its sockets and timers ready, and handles them in any order.
            // Favor reads, to test that a replaced leader gives no stale answer before it learns of its successor.
            let delay: UInt64 = if case .read = event { self.random.pick(0...2) } else { self.random.pick(1...3) }
            return self.queue.schedule(event, at: self.controllers[index].pausedUntil + delay)
        }
        switch event {
        case .timer(let index, let startCount):
            if let controller = self.running(index, startCount) { try self.timer(controller) }
        case .deliver(let message, let from, let to):
            try self.drive(self.controllers[to], .received(message, from: self.controllers[from].server.id))
        case .diskDone(let index, let startCount, let count):
            if let controller = self.running(index, startCount) { try self.diskDone(controller, count: count) }
        case .node(let index, let startCount, let event):
            if let controller = self.running(index, startCount) { try self.drive(controller, event) }
        case .encoded(let index, let startCount, let at, let data):
            if let controller = self.running(index, startCount) {
                try self.drive(controller, .snapshotEncoded(index: at, data: data))
            }
        case .snapshotEnded(let index, let startCount, let peer, let delivered):
            if let controller = self.running(index, startCount) {
                try self.drive(controller, .snapshotTransferEnded(to: ServerID(UInt64(peer + 1)), delivered: delivered))
            }
        case .tick(let index, let startCount):
            if let controller = self.running(index, startCount) { try self.tick(controller) }
        case .deadline(let index, let startCount):
            if let controller = self.running(index, startCount) { try self.deadline(controller) }
        case .stop(let index, let startCount):
            if let controller = self.running(index, startCount) { try self.crash(controller) }
        case .restart(let index, let startCount):
            if !self.controllers[index].isUp, !self.controllers[index].isGone,
                self.controllers[index].startCount == startCount
            {
                try self.start(self.controllers[index])
            }
        case .changeFaults: try self.changeFaults()
        case .changeMembers: try self.changeMembers()
        case .heal: self.heal()
        case .jump(let index): self.controllers[index].clockJumps += 3_000
        case .flood: try self.flood()
        case .sendRead: self.sendRead()
        case .read(let index): try self.read(at: self.controllers[index])
        case .leaseRequest(let request, let from, let to):
            try self.receive(request, from: from, at: self.controllers[to])
        case .leaseResponse(let response, let from, let to):
            try self.receive(response, from: from, at: self.controllers[to])
        case .request(let index, let waiting): try self.request(self.controllers[index], waiting)
        case .program(let index, let event): try self.handle(event, self.programs[index])
        case .reply(let client, let id, let reply) where client >= self.clients.count:
            try self.handle(.reply(id, reply), self.programs[client - self.clients.count])
        case .reply(let client, let id, let reply): try self.reply(client, id, reply)
        case .client(let client, let wake): try self.wake(client, wake)
        }
    }

    /// Returns the controller with this index, or nil if it has crashed since the event was scheduled.
    private func running(_ index: Int, _ startCount: Int) -> SimulatedController? {
        let controller = self.controllers[index]
        return controller.isUp && controller.startCount == startCount ? controller : nil
    }
}
