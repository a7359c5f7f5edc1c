import HoldfastUtilities

/// Tells a worker when it must end. It can be used from any task.
public struct StopSignal: Sendable {
    let state: WorkerTasks

    /// Whether the worker was asked to end.
    public var isRequested: Bool { self.state.phase == .stopping }

    /// Whether the worker must not begin new work, because it was asked to drain or to end.
    package var isDraining: Bool { self.state.phase >= .draining }

    /// Whether the worker must end because it has failed, or because an error shuts down the engine.
    package var followsFailure: Bool {
        get { self.state.state.withLock { $0.followsFailure } }
        nonmutating set { self.state.state.withLock { $0.followsFailure = newValue } }
    }

    /// Returns when the worker is asked to end, or when the current task is cancelled.
    public func wait() async {
        self.state.countAwake(-1)
        await self.state.wait(for: .stopping)
        self.state.countAwake(1)
    }

    /// Returns when the worker is asked to drain or to end, or when the current task is cancelled.
    package func drainRequested() async {
        await self.state.wait(for: .draining)
    }

    /// Creates a signal without an engine, for a test of a worker. The test calls `stop` to ask the worker to end.
    public static func standalone() -> (signal: StopSignal, stop: @Sendable () -> Void) {
        let state = WorkerTasks()
        return (StopSignal(state: state), { state.advance(to: .stopping) })
    }

    /// Asks the worker of a standalone signal to finish its current work.
    @Sendable package func drain() { self.state.advance(to: .draining) }
}

/// The state of one worker: whether it was asked to drain or to end, which tasks wait for this request, and which tasks
/// run the worker.
///
/// All of these values are stored together and share one lock, so that each worker needs less memory.
struct WorkerTasks: Sendable {
    enum Phase: UInt8, Comparable, Sendable {
        case running, draining, stopping

        static func < (left: Phase, right: Phase) -> Bool { left.rawValue < right.rawValue }
    }

    enum Stage: Sendable {
        case startFunction, worker, ended
    }

    /// The failure with which a worker has ended. This is a class, so that all other workers use less memory.
    final class LastWords: Sendable {
        let failure: MachineFailure

        init(_ failure: MachineFailure) { self.failure = failure }
    }

    struct State {
        var phase = Phase.running
        var stage = Stage.startFunction
        /// How many of the worker's activities run; see `WorkerHandle.beginActivity`.
        var activityCount: Int32 = 1
        /// How many of those activities are loans.
        var loanCount: Int32 = 0
        /// How much of the worker's external work is being stopped; see `ExternalWork`.
        var endingWorkCount: Int32 = 0
        /// What to report when the last activity has ended.
        var lastWords: LastWords?
        /// The task that currently runs the start function or the worker.
        var task: Task<Void, Never>?
        /// Whether the engine has cancelled the code that runs now, which is first the start function and later the
        /// worker. The flag is reset when the worker begins. So the worker can clean up even if its start function was
        /// cancelled.
        var isCancelled = false
        /// Whether the engine has cancelled loans of the worker's output.
        var hasCancelledLoans = false
        /// Whether the worker got a new task after its start function; see `WorkerHandle.begin`.
        var hasSecondTask = false
        /// The task that checks repeatedly whether the worker is ready, and then whether it is alive.
        var probeTask: Task<Void, Never>?
        /// The time of the latest heartbeat on the engine's clock. `postponeHeartbeat` can set a later time.
        var lastHeartbeat = Duration.zero
        /// The longest time between two heartbeats, if the worker has set it with
        /// `WorkerContext.expectHeartbeats(within:)`.
        @CompactDuration var heartbeatLimit: Duration?
        /// The error with which the start function or the worker has ended.
        var error: (any Error)?
        /// The worker that the start function has returned. Nil before that, and after the worker has ended.
        var started: Manifold.StartedWorker?
        var hasCalledReady = false
        /// Whether a periodic worker must begin a round.
        var isRoundDue = false
        var awake = AwakeTasks()
        /// Begins the worker's graceful shutdown. Nil once it was called.
        var shutDown: (@Sendable () -> Void)?
        /// Sends a Unix signal to the worker's external program; see `WorkerContext.acceptSignals`.
        var sendSignal: (@Sendable (Int32) -> Bool)?
        /// Whether the worker must end because it has failed, or because an error shuts down the engine.
        var followsFailure = false
        /// The permit that this worker holds; see `WorkerContext.run(under:_:)`.
        var ownCoverage: Coverage?
        /// The tenures that cover what this worker installs.
        var installTenures: [TenureID] = []
        /// Whether `StartedWorker.report` was called and has not returned yet.
        var isReporting = false
        /// The task of that call.
        var reportTask: Task<Void, any Error>?
        /// Whether the worker has used a thread for some seconds without a pause.
        var hasBlockedThread = false
        /// The values of the inputs, until `WorkerHandle` removes them from here and passes them to the start function.
        /// The closure of `task` does not capture them, because that would keep the outputs of other workers in memory
        /// for as long as this worker runs.
        var inputs: [InputValues.Entry] = []
        fileprivate var lastWaiter: UInt32 = 0
        /// One of the tasks that wait for a phase. `moreWaiters` contains the others. Usually there is only one such
        /// task, so `moreWaiters` is empty and needs no memory.
        fileprivate var waiter: Waiter?
        fileprivate var moreWaiters: [Waiter] = []
    }

    fileprivate struct Waiter {
        let id: UInt32
        let phase: Phase
        let endsAtRound: Bool
        let continuation: UnsafeContinuation<Void, Never>
    }

    let state = Locked(State())

    var phase: Phase { self.state.withLock { $0.phase } }

    /// Begins `phase`, and wakes the tasks that wait for it. Does nothing if this phase or a later one has already
    /// begun.
    func advance(to phase: Phase) {
        let (first, others) = self.state.withLock { state -> (Waiter?, [Waiter]) in
            guard phase > state.phase else { return (nil, []) }
            state.phase = phase
            var first: Waiter?
            if let waiter = state.waiter, waiter.phase <= phase {
                first = waiter
                state.waiter = nil
            }
            let others = state.moreWaiters.filter { $0.phase <= phase }
            state.moreWaiters.removeAll { $0.phase <= phase }
            return (first, others)
        }
        first?.continuation.resume()
        for waiter in others { waiter.continuation.resume() }
    }

    /// Makes `nextRound` return true.
    func beginRound() {
        let id = self.state.withLock { state in
            state.isRoundDue = true
            return state.waiter?.endsAtRound == true
                ? state.waiter?.id : state.moreWaiters.first(where: \.endsAtRound)?.id
        }
        id.flatMap(self.removeWaiter)?.continuation.resume()
    }

    /// Waits until a round is due. Returns false if the worker must end instead.
    @inline(__always)
    func nextRound() async -> Bool {
        self.countAwake(-1)
        await self.wait(for: .stopping, endsAtRound: true)
        self.countAwake(1)
        return self.state.withLock { exchange(&$0.isRoundDue, with: false) && $0.phase != .stopping }
            && !Task.isCancelled
    }

    /// Returns when `phase` has begun, or when the current task is cancelled.
    ///
    /// Most workers wait here. With inlining, their tasks need less memory.
    @inline(__always)
    func wait(for phase: Phase, endsAtRound: Bool = false) async {
        let id = self.state.withLock { state -> UInt32? in
            guard state.phase < phase else { return nil }
            state.lastWaiter &+= 1
            return state.lastWaiter
        }
        guard let id else { return }
        await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                let mustWait = self.state.withLock { state -> Bool in
                    // If the task is cancelled after this check, the cancellation handler finds the stored waiter and
                    // resumes the task.
                    guard state.phase < phase, !Task.isCancelled, !(endsAtRound && state.isRoundDue) else {
                        return false
                    }
                    let waiter = Waiter(id: id, phase: phase, endsAtRound: endsAtRound, continuation: continuation)
                    if state.waiter == nil { state.waiter = waiter } else { state.moreWaiters.append(waiter) }
                    return true
                }
                if !mustWait { continuation.resume() }
            }
        } onCancel: {
            self.removeWaiter(id)?.continuation.resume()
        }
    }

    private func removeWaiter(_ id: UInt32) -> Waiter? {
        self.state.withLock { state in
            if let waiter = state.waiter, waiter.id == id {
                state.waiter = nil
                return waiter
            }
            return state.moreWaiters.firstIndex { $0.id == id }.map { state.moreWaiters.remove(at: $0) }
        }
    }
}
