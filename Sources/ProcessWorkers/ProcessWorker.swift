import DependencyEngine
import Glibc
import HoldfastProcesses
import HoldfastUtilities
import Logging

/// The worker that runs one external program, and passes its sd_notify(3) messages on to the engine. If the program
/// needs a `Permit`, such as a lease, the worker waits for it as a standby.
///
/// If the program is a job, the worker becomes ready when the program has succeeded and its permit is released.
struct ProcessWorker: ReportingWorker, StandbyWorker, GuardedWorker {
    /// The guard process kills a program that has not stopped in time. The engine waits this much longer than the guard
    /// does, so that it receives the guard's report.
    static let killTime = Duration.seconds(2)

    private var program: Program
    private let stopTime: Duration
    /// The longest time that the engine can take to give up on a program that never becomes healthy, and to stop it.
    private let timeToFail: Duration
    private let waitsForReady: Bool
    private let isJob: Bool
    /// Whether the program counts as a service, because it has a probe or a floating IP address. A service should never
    /// end by itself. The command `lease run` uses the same rule.
    private let isService: Bool
    private var hasWatchdog = false
    private let process = Locked<GuardedProcess?>(nil)

    /// Starts the program at once, unless it must first wait for a `Permit`, such as a lease.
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
            // Waiting for a lease that another host holds is normally a healthy standby state. For a job it is not,
            // because each host must run the job itself.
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
            // `endStandby` starts the tasks of the health checks. Call it inside this closure, so that they too run
            // only while the permit is valid.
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
            self.program.adding(self.program.prepareStart?()),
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
            throw ProgramError(description: self.program.explain(.onRequest))
        }
        // If the program was stopped because its lease is ending, `forwardReports` has requested a restart. Wait for
        // the engine's stop request, which comes after the dependents have stopped.
        if process.state.current.isLate { await context.stop.wait() }
        // If the program has ended unexpectedly, record a failure for its lease, so that other hosts get the lease
        // first. The engine does not record this failure in all cases. It does not treat the exit as a failure if the
        // exit ends a batch of work or shuts the agent down.
        if !context.stop.isDraining, status != 0 || self.isService { context.stop.followsFailure = true }
        if self.isJob || self.program.onExit != nil, let hint = process.backgroundHint {
            context.logger.warning("it has \(hint)")
        }
        if let onExit = self.program.onExit, !context.stop.isDraining {
            if status != 0, let advice = process.adviceOnPrivileges {
                context.logger.warning("it has failed; \(advice)")
            }
            try onExit(status)
            return await context.stop.wait()
        }
        if context.stop.isRequested, let cause = process.killCause {
            throw ProgramError(status: 128 + SIGKILL, description: self.program.explain(cause))
        }
        // A job that is asked to stop is not expected to finish its work, so any exit status then counts as a clean
        // stop.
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
            if state.extensions.count != previous.extensions.count {
                let time = state.extensions.end - .sinceBoot()
                context.extendTimeLimit(by: context.stop.isRequested ? max(time, self.stopTime) + Self.killTime : time)
            }
            // Under systemd, a program needs no heartbeats after `STOPPING=1`, and gets its stop timeout instead.
            if state.hasAnnouncedStop, !previous.hasAnnouncedStop, self.hasWatchdog, !context.stop.isRequested {
                context.extendTimeLimit(by: max(state.extensions.end - .sinceBoot(), self.stopTime))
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
