import HoldfastUtilities
import Logging

/// Runs a manifold once: first its start function, and then the worker that this function returns. Reports to the
/// engine when they return or throw an error, and when the worker is ready.
///
/// The tasks of the worker run on `WorkerThreads`, except for the `run` of a service. The handle is their executor, so
/// that `WorkerThreads` knows which worker uses a thread.
final class WorkerHandle: TaskExecutor {
    let id: ManifoldID
    let manifold: SharedManifold
    let log: WorkerLog
    let engine: EngineRunner
    /// The permits, such as leases, that this worker works under because its direct or indirect providers hold them.
    let coverages: [Coverage]
    let tasks = WorkerTasks()
    let share = WorkerThreads.Share()

    var generation: Int { self.log.generation }
    var readiness: Readiness { self.manifold.readiness }

    init(id: ManifoldID, manifold: SharedManifold, log: WorkerLog, engine: EngineRunner, coverages: [Coverage] = []) {
        self.id = id
        self.manifold = manifold
        self.log = log
        self.engine = engine
        self.coverages = coverages
        for coverage in coverages { coverage.add(self) }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        WorkerThreads.shared.enqueue(job, of: self)
    }

    func setInputs(_ inputs: [InputValues.Entry]) { self.tasks.state.withLock { $0.inputs = inputs } }

    /// Creates the task that calls the start function and then runs the worker. See `EngineRunner.startLauncher`.
    func createTask() async {
        // Bind the task-local values here, so that the new task inherits them. Binding them inside the task would
        // enlarge the task's stack for as long as the worker runs.
        await withOwnGracefulShutdown { shutDown in
            self.callAtStop(shutDown)
            self.withContext { self.createTask(for: nil) }
        }
    }

    /// Calls `body` with the worker's logger, context and permits. The tasks that it creates inherit them.
    func withContext<Value>(_ body: () -> Value) -> Value {
        withLogger(self.log.makeLogger()) { _ in
            WorkerContext.$current.withValue(self.context()) {
                guard !self.coverages.isEmpty else { return body() }
                return Permits.$current.withValue(.current.adding(self.coverages), operation: body)
            }
        }
    }

    /// Creates a task that runs a worker. If `started` is nil, the task first calls the start function.
    private func createTask(for started: Manifold.StartedWorker?) {
        let task = Task(executorPreference: started?.usesSwiftThreads == true ? nil : self) { await self.run(started) }
        let isCancelled = self.tasks.state.withLock { state -> Bool in
            // Do not store this task if the worker already has a newer one. The task of the start function can create a
            // second task for the worker, and may have stored it before this code runs.
            guard state.stage != .ended, state.hasSecondTask == (started != nil) else { return false }
            state.task = task
            return state.isCancelled
        }
        // If the engine asked for a cancellation before the task was stored, it had no task to cancel. Cancel the task
        // now.
        if isCancelled { task.cancel() }
    }

    private func run(_ started: Manifold.StartedWorker?) async {
        do {
            guard let running = try await self.start(or: started) else { return }
            try await running.worker.run(self.context())
            self.end(self.tasks.phase == .running ? UnexpectedReturn() : nil, after: started)
        } catch {
            self.end(error, after: started)
        }
    }

    /// The user's `classify` and shutdown handlers may block, so a service must not call them on Swift's threads.
    @inline(never)
    private func end(_ error: (any Error)?, after started: Manifold.StartedWorker?) {
        guard started?.usesSwiftThreads == true, error != nil || self.tasks.state.withLock({ $0.shutDown != nil })
        else {
            return self.end(error)
        }
        WorkerThreads.shared.call(for: self) { self.withContext { self.end(error) } }
    }

    /// Stores the function that begins the worker's graceful shutdown. Calls it now if the stop was already requested.
    private func callAtStop(_ shutDown: @escaping @Sendable () -> Void) {
        self.tasks.state.withLock { $0.shutDown = shutDown }
        if self.tasks.phase == .stopping { self.beginGracefulShutdown() }
    }

    /// Begins the graceful shutdown, which runs the user's shutdown handlers. These may block. Only the first call has
    /// an effect.
    private func beginGracefulShutdown() {
        self.tasks.state.withLock { $0.shutDown.take() }?()
    }

    /// Asks the worker to finish its current work (`draining`) or to end (`stopping`).
    func request(_ phase: WorkerTasks.Phase) {
        self.tasks.advance(to: phase)
        guard phase == .stopping else { return }
        self.cancelProbe()
        WorkerThreads.shared.call(for: self) { self.asActivity { self.withContext(self.beginGracefulShutdown) } }
    }

    /// Cancels the start function or the worker, whichever runs now.
    ///
    /// - Parameter onlyStart: If true, a running worker is not cancelled.
    func cancel(onlyStart: Bool = false) {
        let task = self.tasks.state.withLock { state -> Task<Void, Never>? in
            guard state.stage == .startFunction || state.stage == .worker && !onlyStart else { return nil }
            state.isCancelled = true
            return state.task
        }
        self.cancelLater(task)
    }

    /// Cancels a task on one of the `WorkerThreads`. Its cancellation handlers are the user's code and may block, so
    /// they must not run on the engine's thread. The cancellation does not wait behind the worker's other tasks.
    func cancelLater<Result, Failure>(_ task: Task<Result, Failure>?) {
        if let task { self.cancelLater(blaming: self.log.manifold) { task.cancel() } }
    }

    /// - Parameter worker: is named if a cancellation handler crashes.
    func cancelLater(blaming worker: String, _ cancel: @escaping @Sendable () -> Void) {
        // A test clock must not move on before the cancellation has arrived.
        self.tasks.countAwake(1, isCheck: true)
        WorkerThreads.shared.call { [tasks = self.tasks] in
            attributingCrashes(to: worker, cancel)
            tasks.countAwake(-1, isCheck: true)
        }
    }

    // The following methods are not inlined, so that the frame of the worker's task stays small. See
    // `WorkerTasks.wait`.

    /// Returns the worker that the current task must run, if any. Calls the start function unless `started` is set.
    @inline(never)
    private func start(or started: Manifold.StartedWorker?) async throws -> Manifold.StartedWorker? {
        if let started { return started }
        // Pass the values of the inputs directly to the start function. A local variable would keep them in memory, but
        // they must be released before the worker runs.
        do {
            return self.begin(try await self.manifold.start(self.takeValues()))
        } catch let error where self.tasks.state.withLock({ $0.isCancelled || $0.phase == .stopping }) {
            try ignoreAfterCancellation(error, classify: self.manifold.classify, logger: .current)
            throw CancellationError()
        }
    }

    @inline(never)
    private func takeValues() -> InputValues {
        InputValues(entries: self.tasks.state.withLock { exchange(&$0.inputs, with: []) }, worker: self)
    }

    /// Reports that the start function has returned, and returns the worker that the caller must run.
    ///
    /// If the start function was cancelled, this method returns nil and runs the worker in a second task, so that the
    /// worker can clean up. A service always gets a second task, and the first one ends.
    @inline(never)
    private func begin(_ started: Manifold.StartedWorker) -> Manifold.StartedWorker? {
        let (wasCancelled, needsSecondTask): (Bool, Bool) = self.tasks.state.withLock { state in
            let wasCancelled: Bool = exchange(&state.isCancelled, with: false) || Task.isCancelled
            state.stage = .worker
            state.hasSecondTask = wasCancelled || started.usesSwiftThreads
            if state.hasSecondTask { state.task = nil }
            state.started = started
            return (wasCancelled, state.hasSecondTask)
        }
        if started.isStandby { self.send(.standby) } else { self.reportStart(started) }
        if self.readiness.isSignalled, self.tasks.state.withLock({ $0.hasCalledReady }) { self.reportReady() }
        // The loss of a permit has cancelled only the start function.
        if wasCancelled, self.coverages.contains(where: \.permit.isLost) { self.permitWasLost() }
        if needsSecondTask { self.createTask(for: started) }
        return needsSecondTask ? nil : started
    }

    var started: Manifold.StartedWorker? { self.tasks.state.withLock { $0.started } }

    /// Implements `WorkerContext.ready()`. The start function can call `ready()` before it has returned a worker. In
    /// that case, `begin` calls this method again once the worker exists.
    private func reportReady() {
        guard self.readiness.isSignalled else { return }
        guard !self.manifold.isJob else {
            return self.sendUnlessEnded(
                .warns("reported that it is ready, but a job is ready only when its work is done")
            )
        }
        self.tasks.state.withLock { $0.hasCalledReady = true }
        if let started = self.started { self.asActivity { self.sendUnlessEnded(.ready(output: started.output())) } }
    }

    private func reportStart(_ started: Manifold.StartedWorker) {
        self.send(.started(output: self.readiness == .started ? started.output() : nil))
        self.startChecks(started)
    }

    @inline(never)
    private func context() -> WorkerContext {
        WorkerContext(log: self.log, logger: .current, stop: StopSignal(state: self.tasks), manifold: self.manifold) {
            message in
            switch message {
            case .ready(output: nil): self.reportReady()
            case .started: self.started.map(self.reportStart)
            case .waits(let what, let onPurpose):
                self.sendUnlessEnded(.waits(for: KnownSecrets.hide(in: what), onPurpose: onPurpose))
            case .heartbeatLimit(let limit):
                self.tasks.state.withLock { $0.heartbeatLimit = limit }
                self.cancelProbe()
                self.started.map(self.startChecks)
            case .needsTime(let time):
                self.postponeHeartbeat(by: time)
                self.sendUnlessEnded(message)
            default: self.sendUnlessEnded(message)
            }
        }
    }

    @inline(never)
    private func end(_ error: (any Error)?) {
        // Begin the graceful shutdown even though the worker has ended, because tasks that it left behind may still
        // wait for that shutdown.
        self.beginGracefulShutdown()
        // The worker's deinitializer must not run while the lock is held.
        let started = self.started
        defer { withExtendedLifetime(started) {} }
        let error = self.tasks.state.withLock { state in
            state.stage = .ended
            state.task = nil
            state.started = nil
            state.error = state.phase == .stopping && error is CancellationError ? nil : error
            return state.error
        }
        self.cancelProbe()
        self.cancelLater(self.tasks.state.withLock { $0.reportTask.take() })
        self.endMainActivity(error.map { MachineFailure($0, classify: self.manifold.classify) })
    }

    /// Called when the worker has used a thread for some seconds without a pause. Only the first call has an effect.
    func reportBlockedThread() {
        let isFirst = self.tasks.state.withLock { state in
            defer { state.hasBlockedThread = true }
            return !state.hasBlockedThread
        }
        if isFirst {
            self.sendUnlessEnded(.warns("has used a thread for some seconds without a pause; see \"Code that blocks\""))
        }
    }

    /// Sends a message unless the worker has ended. After its end, the engine can use the worker's id for another
    /// manifold, which must not receive messages from the old worker's tasks.
    func sendUnlessEnded(_ message: WorkerMessage) {
        self.tasks.state.withLock { if $0.stage != .ended { self.send(message) } }
    }

    func send(_ message: WorkerMessage) {
        self.engine.post(.worker(self.id, generation: self.generation, message))
    }
}

/// The failure of a worker that has returned before the request to stop.
struct UnexpectedReturn: ExitError, CustomStringConvertible {
    let isNormalInShutdown = true
    let isEndOfBatch = false
    let description = "it returned although it was not asked to stop; declare work that finishes as a job"
}
