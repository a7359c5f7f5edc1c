import HoldfastUtilities
public import Logging

/// Something that runs until it is asked to end.
///
/// The engine calls `run` exactly once for each worker that a start function returns, even if the worker is no longer
/// needed. So `run` can release everything that the start function has acquired.
///
/// If `run` returns before the worker was asked to end, the manifold has failed. For work that ends by itself, use
/// `Manifold.job`. The request to end also begins a graceful shutdown of swift-service-lifecycle.
///
/// If `run` throws an error, the manifold has failed, and the engine restarts it as its `RestartPolicy` says. To ask
/// for another reaction, throw a `Verdict`. An error after the request to end is logged, and makes a shutdown
/// fail. A `CancellationError` then counts as a normal end.
///
/// A Swift trap, such as a failed precondition, cannot be caught and ends the whole process.
public protocol Worker: Sendable {
    /// Does the work until `context.stop` asks the worker to end. This method does not run on the engine's actor.
    func run(_ context: WorkerContext) async throws
}

/// A worker that consists of one closure.
public struct ClosureWorker: Worker {
    private let body: @Sendable @concurrent (WorkerContext) async throws -> Void

    /// Creates a worker that runs `body`.
    public init(_ body: @escaping @Sendable @concurrent (WorkerContext) async throws -> Void) {
        self.body = body
    }

    /// Runs the closure.
    ///
    /// - Throws: The error of the closure.
    public func run(_ context: WorkerContext) async throws {
        try await self.body(context)
    }
}

/// A worker that adds details to `Engine.detailedReport(within:)`.
public protocol ReportingWorker: Worker {
    /// Returns details about the worker, as short names and values. Called on a separate task, usually while `run` is
    /// running.
    ///
    /// At most 32 details are used. Names are cut to 64 bytes and values to 256 bytes.
    @concurrent func report() async -> [String: String]
}

/// A worker that can begin as a standby, which waits for something such as a lease. It calls
/// `WorkerContext.endStandby()` when this wait is over.
///
/// The engine begins the worker's readiness and liveness checks, and their time limits, only after that call.
package protocol StandbyWorker: Worker {
    var beginsAsStandby: Bool { get }
}

/// A worker whose work is an external program. A separate guard process stops the program before its lease expires, so
/// the engine does not have to cancel this worker when the lease is lost.
package protocol GuardedWorker: Worker {}

/// What a running worker receives from the engine. It can be used from any task.
public struct WorkerContext: Sendable {
    /// The manifold's name.
    public var manifold: String { self.log.manifold }
    /// How often a manifold with this name has been started, including this time. This number distinguishes the
    /// worker from earlier workers of the manifold.
    public var generation: Int { self.log.generation }
    /// The number of the attempt to start: 1 for the first, 2 after a failure, 3 after two failures in a row, and so
    /// on. The count begins again, for example, after the manifold was ready for some time (see
    /// `RestartPolicy.healthyAfter`).
    public var attempt: Int { self.log.attempt }
    /// A logger that adds the name of the manifold, the generation and the attempt to each line. It is also
    /// `Logger.current` in the start function and the worker.
    public let logger: Logger
    /// Tells the worker when it must end.
    public let stop: StopSignal
    /// The engine's clock. Use it for pauses and time limits, so that a test can move the time forward.
    public var clock: EngineClock { self.log.engine.clock }

    /// The context of the worker that runs the current task. Nil outside a worker.
    ///
    /// Every form of worker has this value, in its start function, in `run`, and in their child tasks.
    @TaskLocal public static var current: WorkerContext?

    let log: WorkerLog
    private let declaration: SharedManifold?
    let send: @Sendable (WorkerMessage) -> Void

    var classify: (@Sendable (any Error) -> Verdict?)? { self.declaration?.classify }

    init(
        log: WorkerLog,
        logger: Logger,
        stop: StopSignal,
        manifold: SharedManifold? = nil,
        send: @escaping @Sendable (WorkerMessage) -> Void
    ) {
        self.log = log
        self.declaration = manifold
        self.logger = logger
        self.stop = stop
        self.send = send
    }

    /// Reports that the worker is ready. Only the first call has an effect, and only if the readiness of the manifold
    /// is `.signalled` or `.signalled(within:)`.
    public func ready() {
        self.send(.ready(output: nil))
    }

    /// Reports that the worker is making progress; see `Liveness.heartbeat(within:)`.
    public func heartbeat() {
        let now = self.clock.elapsed
        self.stop.state.state.withLock { $0.lastHeartbeat = now }
    }

    /// Reports that the worker has finished its current work. During a graceful shutdown, the engine waits for this
    /// call if the manifold was declared with `.draining(upTo:)`.
    package func finishedDraining() {
        self.send(.finishedDraining)
    }

    /// Runs `body`, and cancels it when the worker is asked to stop. Returns when `body` has ended.
    ///
    /// Use this for work that ends when it is cancelled, such as a loop that sleeps. After the request to stop, errors
    /// other than a `Verdict` are only logged, because libraries often report a cancellation as an error of their own.
    /// So if the worker must save data when it stops, do that after this call. In `body`, a failure to save would only
    /// be logged.
    ///
    /// - Returns: The result of `body`, even if it arrives after the request to stop. Nil if the cancellation has ended
    ///   `body`.
    /// - Throws: The error of `body` before the request to stop. After that request, only a `Verdict`.
    @discardableResult
    public func untilStopped<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws
        -> Value?
    {
        try await self.run(body, until: .stopping)
    }

    /// Runs `body`, and cancels it when the worker is asked to drain or to stop. Returns the result of `body`, or nil
    /// if it was cancelled. If the worker is already draining, returns nil without calling `body`.
    ///
    /// Use this to wait for the next piece of work. The method treats the errors of `body` as `untilStopped(_:)` does.
    package func untilDraining<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value? {
        self.stop.isDraining ? nil : try await self.run(body, until: .draining)
    }

    private func run<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value,
        until phase: WorkerTasks.Phase
    ) async throws -> Value? {
        let state = self.stop.state
        return try await withThrowingTaskGroup(of: Value?.self) { group in
            group.addTask {
                do {
                    return try await body()
                } catch let error where state.phase >= phase || error is CancellationError && Task.isCancelled {
                    try ignoreAfterCancellation(error, classify: self.classify, logger: self.logger)
                    return nil
                }
            }
            group.addTask {
                await state.wait(for: phase)
                return nil
            }
            defer { group.cancelAll() }
            let first = try await group.next() ?? nil
            group.cancelAll()
            let second = try await group.next() ?? nil
            return first ?? second
        }
    }

    /// Tells the engine what the worker waits for before it becomes ready, for example "the lease of this shard".
    ///
    /// Reports and `Engine.why(_:)` show this text. Call this method only before the worker is ready. To wait again
    /// later, the worker must restart by throwing `Verdict.bounce`.
    ///
    /// - Parameters:
    ///   - what: Completes a sentence that begins with "waits for".
    ///   - onPurpose: Whether this wait is normal and may last for any time. The worker and the workers that wait for
    ///     it then count as healthy *standbys*. While the worker waits on purpose, it has no deadline for becoming
    ///     ready. Calling this method with `false` restarts that deadline.
    public func waits(for what: String, onPurpose: Bool = false) {
        self.send(.waits(for: what, onPurpose: onPurpose))
    }

    /// Reports that the worker still runs, but does only a part of its work, or pass nil when it works fully again.
    ///
    /// Nothing restarts, and the worker stays ready and healthy. Reports and `Engine.why(_:)` show the latest reason
    /// until the worker stops. The log gets one line when this condition begins, and one when it ends. So you can call
    /// this method after each piece of work.
    ///
    /// An early call takes effect when the worker becomes ready. A job cannot be degraded, because it is ready only
    /// when its work is done.
    ///
    /// - Parameter reason: What does not work. Only its first 256 bytes are used.
    public func degraded(_ reason: String?) {
        self.send(.degraded(reason.map { KnownSecrets.hide(in: $0).cut(to: 256) }))
    }

    /// Creates a context without an engine, for a test of a worker. The context calls `ready` when the worker calls
    /// `ready()`.
    public static func standalone(
        manifold: String = "worker",
        logger: Logger = .current,
        stop: StopSignal = StopSignal.standalone().signal,
        clock: any Clock<Duration> = ContinuousClock(),
        ready: @escaping @Sendable () -> Void = {}
    ) -> WorkerContext {
        .standalone(manifold: manifold, logger: logger, stop: stop, clock: clock, ready: ready, finishedDraining: {})
    }

    /// Creates a context without an engine, for a test of a worker. The context calls `degraded` whenever the worker
    /// calls `degraded(_:)`.
    public static func standalone(
        manifold: String = "worker",
        logger: Logger = .current,
        stop: StopSignal = StopSignal.standalone().signal,
        clock: any Clock<Duration> = ContinuousClock(),
        ready: @escaping @Sendable () -> Void = {},
        degraded: @escaping @Sendable (String?) -> Void
    ) -> WorkerContext {
        .standalone(
            manifold: manifold,
            logger: logger,
            stop: stop,
            clock: clock,
            ready: ready,
            degraded: degraded,
            finishedDraining: {}
        )
    }

    package static func standalone(
        manifold: String = "worker",
        logger: Logger,
        stop: StopSignal,
        clock: any Clock<Duration> = ContinuousClock(),
        ready: @escaping @Sendable () -> Void,
        degraded: @escaping @Sendable (String?) -> Void = { _ in },
        finishedDraining: @escaping @Sendable () -> Void
    ) -> WorkerContext {
        let engine = EngineLog(logger, clock: EngineClock(clock))
        let log = WorkerLog(manifold: manifold, generation: 1, attempt: 1, engine: engine)
        return WorkerContext(log: log, logger: logger, stop: stop) { message in
            switch message {
            case .ready: ready()
            case .degraded(let reason): degraded(reason)
            case .finishedDraining: finishedDraining()
            default: break
            }
        }
    }
}

extension WorkerContext {
    /// Asks the engine to restart the worker, because its lease is running out. The engine stops the worker without
    /// waiting for the dependents that only have a `Deferred` handle to it.
    package func bounce(_ reason: String) {
        self.send(.requestsBounce(reason))
    }

    /// Makes the holder of a permit step down if none of the workers that need it works for this time.
    package func stepDownWithoutWork(after patience: Duration) { self.send(.stepsDown(after: patience)) }

    /// Reports that a `StandbyWorker` has finished waiting. The engine then begins to check whether the worker is
    /// ready, as the manifold's `Readiness` specifies.
    package func endStandby() { self.send(.started(output: nil)) }

    /// Gives the worker at least this much time from now to become ready, to stop, or to send its next heartbeat.
    package func extendTimeLimit(by time: Duration) { self.send(.needsTime(time)) }

    /// Replaces the time limit for heartbeats, or turns it off if `limit` is zero. Has no effect if the manifold uses
    /// `Liveness.probed` instead of heartbeats.
    package func expectHeartbeats(within limit: Duration) { self.send(.heartbeatLimit(limit)) }

    /// Registers a function that sends a Unix signal to the worker's external program, and returns whether a program
    /// has received it. `EngineRunner.signalSenders(of:)` returns this function.
    package func acceptSignals(_ send: (@Sendable (Int32) -> Bool)?) {
        self.stop.state.state.withLock { $0.sendSignal = send }
    }

    /// Makes the engine stop the worker, and count a failure.
    package func fail(_ problem: String) { self.send(.hasFailed(MachineFailure(kind: .failed, message: problem))) }

    /// Makes the engine stop the worker, and react as if it had thrown `error`.
    func fail(with error: any Error) {
        self.send(.hasFailed(MachineFailure(error, classify: self.classify)))
    }

    /// Reports that the work of a job is done, and provides its result to other manifolds.
    package func finishJob(_ result: some Sendable) { self.send(.ready(output: TypedOutput(result))) }
}
