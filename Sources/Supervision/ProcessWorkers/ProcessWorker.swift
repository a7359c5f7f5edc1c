import DependencyEngine
import Glibc
import HoldfastProcesses
import HoldfastUtilities
import Logging

/// Runs one program, and passes its notifications on to the engine. It is a standby while it waits for the program's
/// permit.
///
/// As a job, it becomes ready when the program has succeeded and its permit is released.
struct ProcessWorker: ReportingWorker, StandbyWorker, GuardedWorker {
    /// The guard kills a program after its stop time. The engine waits this much longer, so that it gets the guard's
    /// report.
    private static let killTime = Duration.seconds(2)

    private var program: Program
    private let stopTime: Duration
    /// The longest time until the engine has ended a program that never becomes healthy.
    private let timeToFail: Duration
    private let waitsForReady: Bool
    private let isJob: Bool
    /// Whether the program has a probe or a floating address. As in `lease run`, such a program should never end by
    /// itself.
    private let isService: Bool
    private var hasWatchdog = false
    private let process = Locked<GuardedProcess?>(nil)

    /// Starts the program, unless it needs a permit.
    init(_ program: Program, as manifold: Manifold) async throws {
        try program.checkBeforeClaim()
        self.program = program
        self.stopTime = manifold.deadlines.graceful
        self.timeToFail =
            (manifold.readiness.deadline ?? .zero) + (manifold.liveness?.detectionTime ?? .zero) + self.stopTime
        self.isJob = manifold.isJob
        self.isService = !self.isJob && (manifold.hasProbe || program.floatingAddress != nil)
        self.waitsForReady = manifold.readiness.isSignalled && !self.isJob
        if case .heartbeat(let limit) = manifold.liveness {
            self.program.environment["WATCHDOG_USEC"] = "\(limit.wholeMilliseconds)000"
            self.hasWatchdog = true
        }
        if !self.beginsAsStandby { try await self.start() }
    }

    var beginsAsStandby: Bool { self.program.acquirePermit != nil }

    func run(_ context: WorkerContext) async throws {
        try await self.runProgram(context)
        if self.isJob, !context.stop.isDraining { context.finishJob(()) }
        context.finishedDraining()
        await context.stop.wait()
    }

    private func runProgram(_ context: WorkerContext) async throws {
        guard let acquire = self.program.acquirePermit else { return try await self.supervise(context) }
        let request = PermitRequest(timeToFail: self.timeToFail, hostProblem: { self.program.hostProblem }) {
            // Each host must run a job itself, so a job that waits for its lease does not count as healthy.
            context.waits(for: $0, onPurpose: $1 && !self.isJob)
        }
        let permit = try await context.untilDraining {
            try await withTaskCancellationHandler {
                try await acquire(request)
            } onCancel: {
                context.extendTimeLimit(by: Permits.longestEnd)
            }
        }
        guard let permit else { return }
        try await context.run(under: permit) {
            guard !context.stop.isDraining else { return }
            try await self.start()
            // The tasks of the probes begin here, so they run under the permit too.
            context.endStandby()
            try await self.supervise(context)
        }
    }

    @concurrent func report() async -> [String: String] {
        let state = self.process.withLock { $0 }?.state.current
        return ["pid": state?.id.map { "\($0)" }, "status": state?.status].compactMapValues(\.self)
    }

    private func start() async throws {
        let process = try await GuardedProcess(
            self.program,
            stopTime: self.stopTime,
            usesNotifications: self.waitsForReady || self.hasWatchdog
        )
        self.process.withLock { $0 = process }
    }

    private func supervise(_ context: WorkerContext) async throws {
        guard let process = self.process.withLock({ $0 }) else { return }
        defer { self.process.withLock { $0 = nil } }
        context.acceptSignals(process.send)
        defer { context.acceptSignals(nil) }
        async let _: Void = self.forwardReports(of: process, to: context)
        async let _: Void = {
            await context.stop.wait()
            if context.stop.isRequested { context.extendTimeLimit(by: self.stopTime + Self.killTime) }
            process.requestStop()
        }()
        let status: Int32
        do {
            status = try await withTaskCancellationHandler {
                try await process.status()
            } onCancel: {
                process.kill()
            }
        } catch is CancellationError where process.killCause != nil {
            throw ProgramError(description: self.program.explain(.request))
        }
        // `forwardReports` requests a restart, for which the engine first stops the dependents.
        if process.state.current.isLate { await context.stop.wait() }
        // Record a failure for the lease, so that other hosts get the lease first. This is needed because the engine
        // does not count the end of a batch or of the whole stack as a failure.
        if !context.stop.isDraining, status != 0 || self.isService { context.stop.followsFailure = true }
        if self.isJob || self.program.onExit != nil, let hint = process.backgroundHint {
            context.logger.warning("it has \(hint)")
        }
        if let onExit = self.program.onExit, !context.stop.isDraining {
            try onExit(status)
            return await context.stop.wait()
        }
        if context.stop.isRequested, let cause = process.killCause {
            throw ProgramError(status: 128 + SIGKILL, description: self.program.explain(cause))
        }
        // A job cannot finish after a stop request, so any status is a clean stop then.
        if self.isJob, status == 0 || context.stop.isRequested { return }
        guard context.stop.isRequested, [0, 128 + self.program.stopSignal.number].contains(status) else {
            throw process.error(status)
        }
    }

    private func forwardReports(of process: GuardedProcess, to context: WorkerContext) async {
        var previous = GuardedProcess.State()
        for await state in process.state.changes() {
            if state.isLate, !previous.isLate { context.bounce(process.permits.endReason) }
            if let time = state.watchdogTime, time != previous.watchdogTime { context.expectHeartbeats(within: time) }
            if state.heartbeats != previous.heartbeats { context.heartbeat() }
            if state.extendedUntil != previous.extendedUntil {
                let time = state.extendedUntil - .sinceBoot()
                context.extendTimeLimit(by: context.stop.isRequested ? max(time, self.stopTime) + Self.killTime : time)
            }
            if self.waitsForReady, state.isReady, !previous.isReady { context.ready() }
            if state.hasTriggeredWatchdog, !previous.hasTriggeredWatchdog { context.fail("it sent WATCHDOG=trigger") }
            if self.waitsForReady, !state.isReady {
                context.waits(for: "READY=1" + (state.status.map { "; its status: \($0)" } ?? ""))
            }
            previous = state
        }
    }
}
