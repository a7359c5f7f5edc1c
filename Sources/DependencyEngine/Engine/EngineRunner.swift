import CoreMetrics
import Logging
import ServiceLifecycle

/// Runs an `EngineMachine`: passes messages from workers, timers and callers to it, and carries out the actions that it
/// returns.
///
/// This actor never waits for a worker, so it can react to the next message. Another task writes the events to the log.
package actor EngineRunner {
    /// The running worker of one manifold, and its output. Each manifold has the same index in `slots` and in
    /// `EngineMachine.nodes`.
    struct Slot {
        /// Nil until a worker needs the manifold as a deferred input.
        var cell: OutputCell?
        var handle: WorkerHandle?
        var output: (any Output)?
        /// Whether other workers may use `output`.
        var isPublished = false
        /// The ids of the `waiters` that wait for the end of `handle`.
        var endWaits: [UInt64] = []
        /// The loans of the latest output that have neither ended nor been abandoned, except those of `desk`.
        var loans: [ObjectIdentifier: Loan] = [:]
    }

    let logger: Logger
    var metrics: EngineMetrics?
    /// The clock of the engine. Its time begins when the engine is created.
    nonisolated let clock: EngineClock
    nonisolated let workerLog: EngineLog
    var machine: EngineMachine
    var slots: [Slot] = []
    /// Workers that have ended, and outputs that are no longer used, until `releaseEnded()` is called.
    var ended: (workers: [WorkerHandle], values: [any AnyObject & Sendable]) = ([], [])
    nonisolated let events = EventBroadcast()
    private nonisolated let mailbox = Mailbox()
    nonisolated let desk = LoanDesk()
    /// Whether `desk` can have offers or loans.
    var hasOffers = false
    private var timer = DeadlineTimer()
    /// A cell that changes each time the engine has processed messages. Each change wakes the readers of `changes()`.
    private nonisolated let turns = OutputCell(name: "turns")
    /// Called for each new manifold and prefix. Must not block.
    var parkReason: SavedParkReason?
    /// Nil until the first reload.
    var reloadOwner: ReloadOwner?
    /// The new workers whose tasks have not been created yet.
    var unlaunched: [WorkerHandle] = []
    private let launches = AsyncStream.makeStream(of: [WorkerHandle].self)
    var waiters: [UInt64: Waiter] = [:]
    var readyWaits = ReadyWaits()
    /// The ids of the `waiters` that wait for `Condition.settled`.
    var settleWaits: [UInt64] = []
    /// The `waiters` that must be checked again while workers stop.
    var checkedWaits = CheckedWaits()
    /// In a test, the real time after which a wait fails with an explanation.
    package var testWaitLimit: Duration?
    var lastWaiter: UInt64 = 0
    private var hasRun = false
    /// The priority of the task that called `run`.
    private(set) var callerPriority = TaskPriority.medium
    private var finishWaiter: CheckedContinuation<Void, Never>?

    package nonisolated let wording: any EngineWording

    /// All engines run on one thread, which no worker uses.
    package nonisolated var unownedExecutor: UnownedSerialExecutor { EngineThread.shared.asUnownedSerialExecutor() }

    init(
        configuration: EngineConfiguration,
        logger: Logger,
        metrics: (any MetricsFactory)?,
        clock: any Clock<Duration>,
        wording: any EngineWording = StandardWording()
    ) {
        self.logger = logger
        self.metrics = metrics.map { EngineMetrics($0) }
        let steppingClock = clock as? any SteppingClock
        let clock = EngineClock(clock)
        self.clock = clock
        self.workerLog = EngineLog(logger, clock: clock)
        self.testWaitLimit = clock.isReal ? nil : .seconds(45)
        self.wording = wording
        self.machine = EngineMachine(configuration: configuration, wording: wording)
        steppingClock?.addEngine { [weak self] in await self?.wakefulness(excusing: $0) }
    }

    func run() async throws {
        guard !self.hasRun else { throw EngineError.alreadyRun }
        if let problem = self.machine.configuration.problem { throw EngineError.badConfiguration(problem) }
        self.hasRun = true
        self.callerPriority = Task.currentPriority
        let (logEnd, endLog) = StopSignal.standalone()
        self.startLog(atEnd: endLog)
        self.startLauncher()
        if Task.isCancelled { self.process(.shutdown(.cancelled)) }
        self.process(.run)
        await withTaskCancellationHandler {
            await withGracefulShutdownHandler {
                await self.waitUntilFinished()
            } onGracefulShutdown: {
                self.post(.shutdown(.graceful))
            }
        } onCancel: {
            self.post(.shutdown(.cancelled))
        }
        self.timer.cancel()
        let errors =
            self.fatalErrors + (self.machine.failedStops.isEmpty ? [] : [.failedStops(self.machine.failedStops)])
        for other in errors.dropFirst() { self.warn("another error also shut down the engine", error: "\(other)") }
        self.events.finish()
        self.turns.finish()
        // Wait until the last log lines are written, but no longer than 5 seconds, because a log handler may block.
        let limit = self.clock.call(at: self.clock.elapsed + .seconds(5), endLog)
        // This task is detached, because `wait` would return early if the task of `run` was cancelled.
        await Task.detached(executorPreference: WorkerThreads.shared) { await logEnd.wait() }.value
        limit.cancel()
        if let error = errors.first { throw error }
    }

    package nonisolated func observe(capacity: Int) -> AsyncStream<EngineEvent> {
        self.events.observe(capacity: capacity)
    }

    /// Returns a sequence that yields one element immediately, and another whenever the result of `report()` may have
    /// changed. This includes changes that produce no `EngineEvent`.
    package nonisolated func changes() -> Changes<Void> { Changes(cell: self.turns) { (Int($0.version), ()) } }

    private func waitUntilFinished() async {
        await withCheckedContinuation { waiter in
            // Check the state inside this closure and not before it. The engine can process messages between the call
            // of `withCheckedContinuation` and this closure, so an earlier check could be outdated: Swift 6.3.1
            // suspends there if the actor has a custom executor and the task has an executor preference.
            if self.machine.state == .stopped { waiter.resume() } else { self.finishWaiter = waiter }
        }
    }

    /// Starts the launcher, a task that creates the tasks of all workers. Through the launcher, the workers inherit the
    /// task-local values of this method's caller.
    private nonisolated func startLauncher() {
        Task(executorPreference: WorkerThreads.shared) { [turns = self.launches.stream, clock = self.clock] in
            await EngineClock.$current.withValue(clock) {
                await withDiscardingTaskGroup { group in
                    for await workers in turns { group.addTask { for worker in workers { await worker.createTask() } } }
                }
            }
        }
    }

    private func startLog(atEnd: @escaping @Sendable () -> Void) {
        let logger = self.logger
        let entries = self.events.openLog(capacity: 4096)
        Task.detached(name: "engine log", executorPreference: WorkerThreads.shared) {
            for await entry in entries { entry.write(to: logger) }
            atEnd()
        }
    }
}

// MARK: Messages

extension EngineRunner {
    /// Sends a message to the engine from any thread, without waiting. Messages from one task are processed in the
    /// order in which they were sent.
    nonisolated func post(_ message: EngineMessage) {
        if self.mailbox.append(message) { self.scheduleTurn() }
    }

    nonisolated var hasMessages: Bool { !self.mailbox.isIdle }

    private nonisolated func scheduleTurn() {
        self.onThread { $0.processMailbox() }
    }

    /// Calls `body` on the engine's thread, without waiting for it.
    nonisolated func onThread(_ body: @escaping @Sendable (isolated EngineRunner) -> Void) {
        EngineThread.shared.call { self.assumeIsolated(body) }
    }

    /// Processes all messages, including those that arrive in the meantime. After 16 batches, this method schedules
    /// another call of itself and returns, so that calls such as `report()` can run in between.
    private func processMailbox() {
        var messages: [EngineMessage] = []
        for _ in 0..<16 {
            self.mailbox.takeAll(into: &messages)
            WorkerThreads.shared.inBatch {
                for message in messages { self.handle(message) }
                self.endTurn()
                messages.removeAll(keepingCapacity: true)
                self.releaseEnded()
            }
            if self.mailbox.endTurnIfEmpty(reusing: messages) { return }
        }
        self.scheduleTurn()
    }

    /// Processes a message immediately, without the mailbox.
    func process(_ message: EngineMessage) {
        self.handle(message)
        self.endTurn()
    }

    private func handle(_ message: EngineMessage) {
        self.takeOverLoans()
        switch message {
        case .timer(let deadline): self.timer.fired(at: deadline)
        case .worker(let id, let generation, .started(let output?)),
            .worker(let id, let generation, .ready(let output?)):
            // Ignore the output of an earlier or abandoned worker. Also ignore further outputs of a worker, because it
            // can call `ready()` repeatedly.
            if self.machine.isCurrent(id, generation), self.slots[id].output == nil {
                self.slots[id].output = output
            } else {
                self.ended.values.append(output)
            }
        default: break
        }
        let now = self.clock.elapsed
        let actions = self.machine.handle(message, now: now)
        if !self.machine.nameIndex.added.isEmpty { self.addSlots() }
        self.perform(actions)
    }

    /// Carries out the actions that follow from a change of the graph.
    func performChange() {
        let actions = self.machine.takeActions()
        self.addSlots()
        self.perform(actions)
        self.endTurn()
    }

    /// Adds a `Slot` for each manifold name that is new in `EngineMachine`. If a new name reuses the index of a removed
    /// name, its slot replaces the old slot.
    private func addSlots() {
        if self.machine.nodes.count > 2 * self.slots.count { self.slots.reserveCapacity(self.machine.nodes.count) }
        for id in self.machine.takeAddedIDs() {
            if id == self.slots.count {
                self.slots.append(Slot())
            } else {
                self.slots[id].cell?.finish()
                self.slots[id] = Slot()
            }
        }
    }

    /// Called after messages were processed. Launches the new workers, wakes the readers of `changes()`, and sets the
    /// timer for the next deadline.
    private func endTurn() {
        self.launchWorkers()
        self.turns.set(nil, generation: 0)
        guard let deadline = self.machine.nextWakeUp(), self.machine.state != .stopped else { return }
        self.timer.set(to: deadline, clock: self.clock) { [weak self] in self?.post(.timer($0)) }
    }

    private func launchWorkers() {
        if !self.unlaunched.isEmpty { self.launches.continuation.yield(exchange(&self.unlaunched, with: [])) }
    }

    /// Reports a problem of the engine itself, or of a prefix, as a warning event. The engine uses this method instead
    /// of logging directly, because a log handler may block.
    func warn(_ problem: String, about name: String? = nil, error: String? = nil) {
        let event = EngineEvent(
            at: self.clock.elapsed,
            kind: .warning,
            manifold: name,
            reason: problem,
            error: error,
            engineState: self.machine.state
        )
        self.events.log(LogEntry(event: event))
        self.events.send(event)
    }

    func fullName(of name: String, for caller: Caller) -> String { self.machine.fullName(of: name, for: caller) }

    /// Returns a copy of the state machine, so that tools can examine it without delaying the engine.
    package func snapshot() -> (machine: EngineMachine, now: Duration) {
        (self.machine, self.clock.elapsed)
    }

    func finish() {
        // Abandoned workers may block all of Swift's threads, so that the program could never end. Force the exit in
        // that case, except in a test, whose process must continue.
        let hasAbandoned = self.machine.nodes.contains { $0.abandoned.count > 0 }
        if hasAbandoned && self.testWaitLimit == nil {
            self.endProcessIfBlocked(self.fatalErrors.first)
        }
        for slot in self.slots { slot.cell?.finish() }
        self.launchWorkers()
        self.launches.continuation.finish()
        self.finishWaiter?.resume()
        self.finishWaiter = nil
    }

    func count(_ event: EngineEvent) {
        self.metrics?.record(event)
    }
}
