import DependencyEngine
import HoldfastUtilities

/// Runs one program, and passes its notifications on to the engine. It is a standby while it waits for the program's permit.
///
/// As a job, it becomes ready when the program has succeeded and its permit is released.
struct ProcessWorker: ReportingWorker, StandbyWorker {
    /// The time for giving up a permit, which does not count as the program's stop time.
    private static let releaseTime = Duration.seconds(6)

    private var program: Program
    private let stopTime: Duration
    private let waitsForReady: Bool
    private let isJob: Bool
    private var hasWatchdog = false
    private let process = Locked<GuardedProcess?>(nil)

    /// Starts the program, unless it needs a permit.
    init(_ program: Program, as manifold: Manifold) async throws {
        try program.checkBeforeClaim()
        self.program = program
        self.stopTime = manifold.deadlines.graceful
        self.isJob = manifold.isJob
        self.waitsForReady = manifold.readiness.isSignalled && !self.isJob
        if case .heartbeat(let limit) = manifold.liveness {
            self.program.environment["WATCHDOG_USEC"] = "\(limit.wholeMilliseconds)000"
            self.hasWatchdog = true
        }
        if !self.beginsAsStandby { try await self.start(permit: nil) }
    }

    var beginsAsStandby: Bool { self.program.acquirePermit != nil }

    func run(_ context: WorkerContext) async throws {
        try await self.runProgram(context)
        if self.isJob, !context.stop.isDraining { context.finishJob(()) }
        context.finishedDraining()
        await context.stop.wait()
    }

    private func runProgram(_ context: WorkerContext) async throws {
        defer { self.process.withLock { $0 = nil } }
        guard let acquire = self.program.acquirePermit else { return try await self.supervise(permit: nil, context) }
        let permit = try await context.untilDraining {
            try await withTaskCancellationHandler {
                // Each host must run a job itself, so a job that waits for its lease does not count as healthy.
                try await acquire(context.attempt - 1) { context.waits(for: $0, isActiveElsewhere: $1 && !self.isJob) }
            } onCancel: {
                context.extendTimeLimit(by: Self.releaseTime)
            }
        }
        try await permit?.use {
            defer { context.extendTimeLimit(by: Self.releaseTime) }
            guard !context.stop.isDraining else { return }
            try await self.start(permit: permit)
            context.endStandby()
            try await self.supervise(permit: permit, context)
        }
    }

    @concurrent func report() async -> [String: String] {
        let state = self.process.withLock { $0 }?.state.current
        return ["pid": state?.id.map { "\($0)" }, "status": state?.status].compactMapValues(\.self)
    }

    private func start(permit: (any Permit)?) async throws {
        let process = try await GuardedProcess(
            self.program,
            permit: permit,
            stopTime: self.stopTime,
            usesNotifications: self.waitsForReady || self.hasWatchdog
        )
        self.process.withLock { $0 = process }
    }

    private func supervise(permit: (any Permit)?, _ context: WorkerContext) async throws {
        guard let process = self.process.withLock({ $0 }) else { return }
        context.acceptSignals(process.send)
        defer { context.acceptSignals(nil) }
        async let _: Void = self.forwardReports(of: process, permit, to: context)
        async let _: Void = {
            await context.stop.wait()
            process.requestStop()
        }()
        let status = try await withTaskCancellationHandler {
            try await process.status()
        } onCancel: {
            process.kill()
        }
        // `forwardReports` requests a restart, for which the engine first stops the dependents.
        if process.state.current.isLate { await context.stop.wait() }
        if let onExit = self.program.onExit, !context.stop.isDraining {
            try onExit(status)
            return await context.stop.drainRequested()
        }
        // A job cannot finish after a stop request, so any status is a clean stop then.
        if self.isJob, status == 0 || context.stop.isRequested { return }
        guard context.stop.isRequested, [0, 128 + self.program.stopSignal.number].contains(status) else {
            throw process.error(status)
        }
    }

    private func forwardReports(of process: GuardedProcess, _ permit: (any Permit)?, to context: WorkerContext) async {
        var previous = GuardedProcess.State()
        for await state in process.state.changes() {
            if let permit, state.isLate, !previous.isLate { context.bounce(permit.endReason) }
            if let time = state.watchdogTime, time != previous.watchdogTime { context.expectHeartbeats(within: time) }
            if state.heartbeats != previous.heartbeats { context.heartbeat() }
            if state.extendedUntil != previous.extendedUntil {
                context.extendTimeLimit(by: state.extendedUntil - .sinceBoot())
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
