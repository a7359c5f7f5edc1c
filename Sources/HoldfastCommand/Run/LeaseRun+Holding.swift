import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities

// How `lease run` holds its leases while the command runs.
extension LeaseRun {
    /// Claims the leases, and runs the command while they are held. Throws an error only if the command was not
    /// started.
    func run(
        _ source: LeaseSource,
        _ commandGuard: GuardConnection,
        _ unit: UnitReporter?,
        _ stage: Locked<Stage>
    ) async throws -> Termination {
        let contender = Contender(self.terms)
        let deadline = self.noWait ? .now : self.timeout.map { ContinuousClock.now + $0.duration }
        let claims = RunClaims(
            source: source,
            contender: contender,
            deadline: deadline,
            isQuiet: self.quiet,
            unit: unit,
            hostProblem: { self.hostProblem?.reason },
            statusFile: self.statusFile
        )
        let leases = try self.names.flatMap { try self.scope.lease($0).slots(self.slots) }
        let record = try await claims.failureRecord(of: leases[0])
        let held = try await claims.hold(leases, areSlots: self.slots > 1, after: record?.penalty)
        let slot = 1 + (leases.firstIndex(of: held[0].lease) ?? 0)
        if let problem = await self.commandProbe?.problemBeforeStart(with: Self.environment(held, slot: slot)) {
            record?.serviceStarted(timeToFail: self.timeToFail)
            await held.release()
            await record?.serviceEnded(hasFailed: true)
            throw LaunchError("the command was not started, because \(problem)")
        }
        var status = RunStatus(state: .held, leases: held.map { RunStatus.Grant($0, slot: slot) })
        self.report(status)

        let job = CommandGuard.Job(
            launch: .init(
                arguments: self.command,
                environment: Self.environment(held, slot: slot),
                service: self.service,
                deadlines: Self.deadlines(of: held),
                usesNotifications: unit != nil,
                isolation: nil
            ),
            leases: status.leases,
            duration: contender.duration,
            statusFile: self.statusFile
        )
        let terminal = TerminalState()
        let hasStarted = stage.withLock { stage in
            guard case .waiting = stage else { return false }
            stage = .running(isStopping: false)
            commandGuard.start(job)
            return true
        }
        guard hasStarted else {
            await held.release()
            throw CancellationError()
        }
        record?.serviceStarted(timeToFail: self.timeToFail)
        let warning = Task { [status] in try await self.reportSurvivors(of: held, status) }
        let probing = Task {
            try await self.stopIfUnhealthy(Self.environment(held, slot: slot), commandGuard, unit, stage)
        }
        let reported = await Self.sendDeadlines(of: held, to: commandGuard) { [status] in
            unit?.handle($0)
            self.warn(about: $0, under: held, status, stage)
        }
        if reported == nil { self.service.floatingAddress?.remove() }
        let outcome =
            reported
            ?? .withoutGuard(
                "the process \(CommandGuard.name) was killed; the command was killed too",
                deadlines: Self.deadlines(of: held),
                now: .sinceBoot()
            )
        probing.cancel()
        var lastStage = stage.withLock { exchange(&$0, with: .waiting) }
        if case .blocked(let isStopping) = lastStage { lastStage = .running(isStopping: isStopping) }
        warning.cancel()
        _ = await warning.result

        (status.state, status.commandStatus) = (.released, outcome.termination?.exitStatus)
        var termination = outcome.termination ?? .exited(ExitStatus.failure)
        let kill = outcome.kill.map { "the command \(self.service.explain($0, spell: Self.option))" }
        if outcome.isLate {
            let lost = held.min { $0.commandDeadlines.stop < $1.commandDeadlines.stop } ?? held[0]
            (status.state, termination) = (.lost, .exited(ExitStatus.lost))
            status.reason = "\(lost.lossDescription); \(kill ?? "the command has exited")"
        } else if let problem = try? await probing.value {
            (status.state, termination) = (.unhealthy, .exited(ExitStatus.unhealthy))
            status.reason = "the command was stopped, because \(problem)"
        } else if outcome.termination == nil || outcome.error != nil {
            (status.state, termination) = (.failed, .exited(ExitStatus.failure))
            status.reason = outcome.error
        }
        if status.state != .lost, let kill { status.reason = (status.reason.map { "\($0); " } ?? "") + kill }
        let hasFailed: Bool = self.hasFailed(status, lastStage)
        terminal?.restore(includingModes: status.state != .released)
        self.report(status)
        if hasFailed, termination != .exited(0),
            let advice = outcome.adviceOnPrivileges(option: "--allow-new-privileges")
        {
            Notices.print("the command has failed; \(advice)")
        }
        // Only a signal ends a long attempt to release. systemd sends none after `STOPPING=1`, or after an earlier one.
        var mayWait: Bool = unit?.hasAnnouncedStop.withLock { $0 } != true
        if status.state == .lost, case .running(isStopping: true) = lastStage { mayWait = false }
        if mayWait, source.client == nil {
            // A slow store can need longer than a cluster. After the duration, the lease is free anyway.
            await held.release(within: min(contender.duration, .seconds(60)))
        } else if mayWait, status.state == .lost {
            // Leases do not expire during an outage, so the cluster still lists this process as the holder afterwards.
            await held.release(within: contender.longestRelease)
        } else {
            await held.release()
        }
        await record?.serviceEnded(hasFailed: hasFailed)
        return termination
    }

    /// Whether the command has ended because of a problem on this host. A requested stop and a lost lease do not count.
    private func hasFailed(_ status: RunStatus, _ lastStage: Stage) -> Bool {
        guard status.state == .released else { return status.state != .lost }
        // If a signal has asked `lease run` to stop, count that as a failure only if the command died of SIGABRT.
        // systemd's watchdog sends that signal to a service that hangs.
        if case .running(isStopping: true) = lastStage { return status.commandStatus == 128 + SIGABRT }
        return status.commandStatus != 0 || self.isService
    }

    /// Stops the command if it fails its probe, and returns the reason. Returns nil if there is no probe, or if the
    /// user has stopped the command first.
    private func stopIfUnhealthy(
        _ environment: [String: String],
        _ commandGuard: GuardConnection,
        _ unit: UnitReporter?,
        _ stage: Locked<Stage>
    ) async throws -> String? {
        guard var probe = self.commandProbe else { return nil }
        probe.environment = environment
        let problem = try await probe.watch { unit?.probeSucceeded() }
        defer { commandGuard.send(.received(SIGTERM, isForGroup: false)) }
        guard case .running(isStopping: false) = stage.withLock({ $0 }) else { return nil }
        Notices.print("stopping the command because of its probe")
        unit?.handle(.late)
        return problem
    }

    /// Tells the user about a process that the guard cannot end.
    private func warn(about report: GuardReport, under held: [HeldLease], _ status: RunStatus, _ stage: Locked<Stage>) {
        let isEnding = held.contains { $0.reasonToHandOver != nil }
        guard let warning = report.warning(lease: isEnding ? .ending : .held) else { return }
        guard case .survivor = report else { return Notices.print("warning: \(warning)") }
        stage.withLock { if case .running(let isStopping) = $0 { $0 = .blocked(isStopping: isStopping) } }
        Notices.print(warning)
        // The end of process 1 makes the kernel kill all other processes of its container.
        if getpid() == 1 { self.exitWithoutRelease() }
        // The file may be on the disk that keeps the process from ending.
        RunStatus(state: .unhealthy, leases: status.leases, reason: warning).writeInBackground(to: self.statusFile)
    }

    /// Warns if the command still runs a second after a lease was lost. This happens if one of its processes cannot be
    /// killed.
    private func reportSurvivors(of held: [HeldLease], _ status: RunStatus) async throws {
        let lost: HeldLease? = try await withThrowingTaskGroup { group in
            for lease in held {
                group.addTask {
                    while lease.isSafe { try await Task.sleep(until: lease.safeUntil, clock: .continuous) }
                    return lease
                }
                // A forced revoke ends the lease before that time.
                group.addTask {
                    for await _ in lease.changes() where !lease.isSafe { return lease }
                    throw CancellationError()
                }
            }
            defer { group.cancelAll() }
            return try await group.next()
        }
        try await Task.sleep(for: .seconds(1), clock: .continuous)
        let reason = "the lease \(lost?.lease ?? "") was lost, but a process of the command is still running"
        self.report(RunStatus(state: .lost, leases: status.leases, reason: reason))
    }

    /// After each change of a lease, sends the guard process the new times by which it must stop the command. Returns
    /// the command's outcome when the command has ended.
    private static func sendDeadlines(
        of held: [HeldLease],
        to commandGuard: GuardConnection,
        onReport: @escaping @Sendable (GuardReport) -> Void
    )
        async -> ProgramOutcome?
    {
        await withDiscardingTaskGroup { group in
            group.addTask(executorPreference: commandGuard.thread) {
                await ProgramDeadlines.follow(held.map { $0.changes() }) {
                    if let deadlines = Self.deadlines(of: held) { commandGuard.send(.event(.deadlines(deadlines))) }
                }
            }
            for lease in held {
                group.addTask(executorPreference: commandGuard.thread) { await Self.reportRequest(for: lease) }
            }
            defer { group.cancelAll() }
            return await commandGuard.outcome(onReport: onReport)
        }
    }

    /// Waits until an operator or a waiting client asks this holder to give the lease up, and then tells the user.
    private static func reportRequest(for lease: HeldLease) async {
        for await _ in lease.changes() where lease.isRevoked {
            let remaining = seconds(lease.safeUntil.timeLeft)
            return Notices.print(
                "the lease \(lease.lease) ends: \(lease.expiryReason); the command has at most \(remaining) to stop"
            )
        }
    }

    private static func deadlines(of held: [HeldLease]) -> ProgramDeadlines? {
        ProgramDeadlines(earliestOf: held.map(\.commandDeadlines))
    }

    private static func environment(_ held: [HeldLease], slot: Int) -> [String: String] {
        let leases = held.map { $0.asSeenByProgram(slot: slot) }
        return LeaseEnvironment(own: leases, all: leases).variables
    }
}

extension HeldLease {
    fileprivate var commandDeadlines: ProgramDeadlines { self.programDeadlines(stopsOnRequest: true) }
}
