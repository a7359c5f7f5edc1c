import DependencyEngine
import HoldfastExternalPrograms
import HoldfastUtilities
import Logging

/// The worker that does what a `JobRule` says. It is always ready, because neither a failed run nor an outage of the
/// store may restart it.
struct ScheduledWorker: ReportingWorker, GuardedWorker {
    /// The longest sleep without a look at the wall clock, in seconds.
    private static let clockInterval: Double = 30
    /// How many times a host retries a failed read or write of the record before it releases the job's lease.
    private static let mostAttempts: Int = 6
    /// The time for recording a result during a stop.
    private static let recordTime: Duration = .seconds(5)

    private static let unreadable: String = "cannot read its record"

    private let program: Program
    private let job: ScheduledJob
    private let stopTime: Duration
    private let process: Locked<GuardedProcess?> = .init(nil)

    init(_ program: Program, _ job: ScheduledJob, stopTime: Duration) {
        (self.program, self.job, self.stopTime) = (program, job, stopTime)
        job.state.withLock { $0.requests = [] }
    }

    @concurrent func report() async -> [String: String] {
        self.process.withLock { $0 }?.state.current.id.map { ["pid": "\($0)"] } ?? [:]
    }

    func run(_ context: WorkerContext) async throws {
        var backoff: ExponentialBackoff = .init(first: .seconds(1), longest: .seconds(30))
        while !context.stop.isDraining, !Task.isCancelled {
            let (wakeUps, start): (Int, UnixSeconds) = (self.job.wakeUps.watched.current, ScheduledJob.now)
            var retry: Duration?
            do {
                let step: JobRule.Step? = try await context.untilDraining { try await self.read().step }
                // The wait for the lease can be long, and the problem of the last attempt may be over.
                if self.job.state.withLock({ $0.problem })?.hasPrefix(Self.unreadable) == true { self.setProblem(nil) }
                switch step {
                case .write, .run: try await self.takeTurn(context)
                case .report:
                    try await self.followRule(context, hasLease: self.program.acquirePermit == nil)
                    continue
                case .wait, .blocked, nil: break
                }
                backoff.reset()
                self.setProblem(self.job.state.withLock { self.job.rule.obstacle($0.memory, now: ScheduledJob.now) })
            } catch {
                retry = backoff.next()
                if !context.stop.isDraining { self.setProblem(error.readableText) }
                for request in self.job.takeRequests() {
                    request.complete(.success("cannot run: \(error.readableText)"))
                }
            }
            context.degraded(self.job.status.problem)
            try await context.untilDraining { [retry] in
                await withTaskGroup(of: Void.self) { group in
                    group.addTask { _ = await self.job.wakeUps.watched.changes().first { $0 != wakeUps } }
                    group.addTask { try? await self.sleep(untilTimeAfter: start) }
                    if let retry { group.addTask { try? await EngineClock.real.sleep(for: retry) } }
                    await group.next()
                    group.cancelAll()
                }
            }
        }
        self.setProblem(nil)
        for request in self.job.state.withLock({ $0.requests.take() }) ?? [] {
            request.complete(.success("was stopped before its run"))
        }
        await context.stop.wait()
    }

    /// Sleeps until the first scheduled time after `start`, or until the wall clock is set back.
    private func sleep(untilTimeAfter start: UnixSeconds) async throws {
        let end: Double = Double(self.job.rule.schedule.next(after: start, in: self.job.rule.zone) ?? .max)
        while case let now = currentUnixTime, now < end, now >= Double(start) {
            // All jobs look at the clock at the same moments, so that the process wakes only once for them.
            let untilLook: Double = Self.clockInterval - now.truncatingRemainder(dividingBy: Self.clockInterval)
            try await EngineClock.real.sleep(for: .seconds(min(end - now, untilLook)))
        }
    }

    // MARK: The record

    private func read() async throws -> (step: JobRule.Step, version: String?) {
        let stored: VersionedText?
        do { stored = try await self.job.store().readRecord(self.job.recordName) } catch {
            throw ProgramError(description: "\(Self.unreadable): \(error.readableText)")
        }
        return self.job.state.withLock { state in
            let now: UnixSeconds = ScheduledJob.now
            state.memory.see(stored?.text, now: now)
            return (
                self.job.rule.step(state.memory, isRequested: state.requests?.isEmpty == false, now: now),
                stored?.version
            )
        }
    }

    /// Takes the job's own lease if it has one, and follows the rule until nothing is due.
    private func takeTurn(_ context: WorkerContext) async throws {
        try self.program.checkBeforeClaim()
        guard let acquire = self.program.acquirePermit else {
            return try await self.followRule(context, hasLease: true)
        }
        let request: PermitRequest = .init(timeToFail: .zero, hostProblem: { self.program.hostProblem }) { what, _ in
            self.job.state.withLock { $0.wait = what }
        }
        let permit: (any ProgramPermit)? = try await context.untilDraining {
            defer { self.job.state.withLock { $0.wait = nil } }
            return try await acquire(request)
        }
        guard let permit else { return }
        let coverage: Coverage = .init(permit)
        var failure: (any Error)?
        do {
            try await Permits.$current.withValue(.current.adding(own: coverage)) {
                try await self.followRule(context, hasLease: true)
            }
        } catch { failure = error }
        if context.stop.isRequested { context.extendTimeLimit(by: Permits.longestEnd) }
        await coverage.end(hasFailed: false)
        if let failure { throw failure }
    }

    private func followRule(_ context: WorkerContext, hasLease: Bool) async throws {
        var backoff: ExponentialBackoff = .init(first: .milliseconds(100), longest: .seconds(2))
        var mustEnd: Bool { context.stop.isDraining || Permits.current.all.contains { $0.isEnding || $0.isLost } }
        var stepCount: Int = 0
        while stepCount < 2 * Self.mostAttempts {
            stepCount += 1
            do {
                switch try await self.read() {
                case (.wait, _), (.blocked, _): return
                case (.report(let record), let version): try await self.write(record, replacing: version)
                case _ where !hasLease || context.stop.isDraining: return
                case _ where mustEnd: throw ProgramError(description: "its lease has ended")
                case (.run(let run), _):
                    await self.execute(run, context)
                    backoff.reset()
                    stepCount = 0
                case (.write(let record), let version):
                    if record.running != nil, let input: String = await self.program.missingInput?() {
                        throw ProgramError(description: "it waits for \(input)")
                    }
                    let previous: JobRecord.Run? = self.job.state.withLock { $0.memory.record?.last }
                    try await self.write(record, replacing: version)
                    if let last: JobRecord.Run = record.last, last != previous { self.log(last) }
                }
            } catch {
                guard !mustEnd, backoff.failures < Self.mostAttempts else { throw error }
                try await context.untilDraining { [delay = backoff.next()] in
                    try await EngineClock.real.sleep(for: delay)
                }
            }
        }
        throw ProgramError(description: "its record does not keep what was written")
    }

    private func write(_ record: JobRecord, replacing version: String?) async throws {
        do {
            guard try await self.job.store().writeRecord(record.text, to: self.job.recordName, replacing: version)
            else {
                throw ProgramError(description: "it has changed since it was read")
            }
        } catch { throw ProgramError(description: "cannot write its record: \(error.readableText)") }
    }

    private func setProblem(_ problem: String?) {
        guard self.job.state.withLock({ exchange(&$0.problem, with: problem) }) != problem, let problem else { return }
        Logger.current.warning("\(self.job.name) cannot follow its schedule: \(problem)")
    }

    private func log(_ run: JobRecord.Run, detail: String? = nil) {
        guard run.result != JobRecord.Run.succeeded else {
            return Logger.current.info("\(self.job.name): the run of \(run.text)", metadata: ["event": "finished"])
        }
        let success: String = self.job.state.withLock { $0.memory.record?.success?.localText } ?? "never"
        Logger.current.error(
            "\(self.job.name): the run of \(run.text) (last success: \(success))\(detail.map { ": \($0)" } ?? "")",
            metadata: ["event": "failed"]
        )
    }

    // MARK: The process

    private func execute(_ run: JobRecord.Run, _ context: WorkerContext) async {
        self.job.state.withLock { $0.memory.begin(run) }
        self.setProblem(nil)
        let requests: [ScheduledJob.Request] = self.job.takeRequests()
        var (run, detail): (JobRecord.Run, String?) = (run, nil)
        Logger.current.info("\(self.job.name): the run of \(run.time.localText) begins", metadata: ["event": "started"])
        do { (run.result, detail) = try await self.runProcess(at: run.time, context) } catch {
            let wasStopped: Bool = error is CancellationError || Permits.current.all.contains(where: \.isLost)
            (run.result, detail) = (wasStopped ? JobRecord.Run.interrupted : "cannot start", error.readableText)
        }
        self.job.state.withLock { [run, detail] in ($0.memory.ownRun, $0.ended) = (run, (run.id, detail)) }
        self.log(run, detail: detail)
        let problem: String? =
            run.result == JobRecord.Run.succeeded ? nil : run.outcome + (detail.map { ": \($0)" } ?? "")
        for request in requests { request.complete(.success(problem)) }
    }

    /// Returns the result for the record, and an explanation that only this host shows.
    private func runProcess(at time: UnixSeconds, _ context: WorkerContext) async throws -> (String, String?) {
        let program: Program = self.program.scheduled(at: time)
        let process: GuardedProcess = try await .init(program.adding(program.prepareStart?()), stopTime: self.stopTime)
        self.process.withLock { $0 = process }
        context.acceptSignals(process.send)
        defer {
            self.process.withLock { $0 = nil }
            context.acceptSignals(nil)
        }
        let cause: Locked<(String, String?)?> = .init(nil)
        @Sendable func stop(as result: String, _ detail: String) {
            guard !Task.isCancelled else { return }
            if !process.hasEnded { cause.withLock { $0 = $0 ?? (result, detail) } }
            process.requestStop()
        }
        async let _: Void = {
            await context.stop.wait()
            guard context.stop.isRequested else { return }
            context.extendTimeLimit(by: self.stopTime + ProcessWorker.killTime + Self.recordTime)
            stop(as: JobRecord.Run.interrupted, "it was stopped")
        }()
        async let _: Void = {
            guard let permit: any Permit = process.permits.own, (try? await permit.untilRequested()) != nil else {
                return
            }
            stop(as: JobRecord.Run.interrupted, permit.endReason)
        }()
        async let _: Void = {
            guard let limit: Duration = program.runTimeLimit else { return }
            try? await EngineClock.real.sleep(for: limit)
            stop(as: "timeout", #"if it needs longer, raise "start-timeout""#)
        }()
        let status: Int32 = try await withTaskCancellationHandler {
            try await process.status()
        } onCancel: {
            process.kill()
        }
        if let reason: String = process.lateReason { return (JobRecord.Run.interrupted, reason) }
        if let hint: String = process.backgroundHint { context.logger.warning("it has \(hint)") }
        return cause.withLock { $0 }
            ?? (status == 0 ? (JobRecord.Run.succeeded, nil) : ("status \(status)", process.error(status).description))
    }
}

extension Program {
    /// Returns a copy that gets the time of its run.
    package func scheduled(at time: UnixSeconds) -> Program { self.adding(["HOLDFAST_SCHEDULED": time.timestamp]) }
}
