import DependencyEngine
import FoundationEssentials
import HoldfastExternalPrograms
import HoldfastSystemd
import HoldfastUtilities
import HoldfastWire
import Logging

/// Answers the requests on the agent's socket. Thread-safe.
struct AgentRequests: Sendable {
    /// These limits keep a response small enough for the commands.
    private static let mostLines = 5_000
    private static let mostBytes = 4 << 20

    /// How long a command waits before it says what it waits for.
    static let patience = Duration.seconds(3)

    let reporter: SystemdReporter
    private let sink: LogSink
    private let reloads = SerialQueue()
    let reloadCount: Locked<Int> = .init(0)
    /// A queue for each program, because two rolling restarts at once could stop all its copies.
    let rollingRestarts = Locked<[String: SerialQueue]>([:])
    /// Ensures that only one report is created at a time. A worker answers only one request for its details at a time,
    /// so a concurrent report would lack the worker's process id.
    private let reports = SerialQueue()
    private let latestReport = Locked<(requestedAt: Uptime, report: EngineReport)?>(nil)
    /// Nil until the engine has ended. Then it holds the reason why the shutdown was not clean, if there is one.
    private let end = Watched<String??>.make(nil)

    /// When a command that follows the log has last asked for new lines.
    private let lastFollowUp = Locked<Uptime?>(nil)

    init(reporter: SystemdReporter, sink: LogSink) { (self.reporter, self.sink) = (reporter, sink) }

    var control: EngineControl { self.reporter.agent.control }

    func reload() async throws -> ReloadResult {
        try await self.reloads.run {
            defer { self.reloadCount.withLock { $0 += 1 } }
            return try await self.reporter.reload().get()
        }
    }

    /// Answers the `stop` commands that wait for the engine to end. `problem` says why the shutdown was not clean, or
    /// is nil if it was clean.
    func engineHasEnded(problem: String?) { self.end.setter.set(.some(problem)) }

    /// Gives the commands that follow the log time to fetch its last lines. They ask five times a second.
    func waitForFollowers() async {
        guard !self.sink.usesJournal, let last = self.lastFollowUp.withLock({ $0 }), .sinceBoot() < last + .seconds(1)
        else { return }
        try? await EngineClock.real.sleep(for: .milliseconds(500))
    }

    func call(_ method: String, parameters: JSONValue, notify: @escaping Notify) async throws -> [UInt8] {
        do { return try await self.answer(method, parameters: parameters, notify: notify) } catch {
            throw await self.control.failure(for: error)
        }
    }

    private func answer(_ method: String, parameters: JSONValue, notify: @escaping Notify) async throws -> [UInt8] {
        let (name, waits) = (parameters["name"]?.string, parameters["wait"]?.bool != false)
        let names = parameters["names"]?.array?.compactMap(\.string) ?? []
        switch AgentMethod(rawValue: method) {
        case nil where method == EngineMethod.report.rawValue: return try await self.report().encoded
        case nil:
            self.logChange(EngineMethod(rawValue: method), of: name)
            return try await self.control.call(method, parameters: parameters.serialized)
        case .stop: return try await self.stopAgent(waits: waits, notify: notify).encoded
        case .status: return try await self.status(of: name, isJSON: parameters["json"]?.bool == true).serialized
        case .reload: return try await self.reload(waits: waits, notify: notify).encoded
        case .change:
            let method = EngineMethod(rawValue: parameters["method"]?.string ?? "") ?? .report
            if method == .resume { return try await self.start(names, waits: waits, notify: notify).encoded }
            return try await self.change(names, with: method, waits: waits, notify: notify).encoded
        case .logs:
            let cursor = parameters["after"]?.string.flatMap { Int($0) }
            if cursor != nil { self.lastFollowUp.withLock { $0 = .sinceBoot() } }
            // Reject the name of an unknown worker. The engine method `why` throws an error for such a name, and its
            // result is not needed. Skip this check if the agent logs to the journal, because the journal can also have
            // the lines of workers that no longer exist.
            for name in names where !self.sink.usesJournal { _ = try await self.control.engine.why(name) }
            var recent = self.recentLines(of: names, after: cursor ?? 0)
            if self.sink.usesJournal {
                recent.unfinished = recent.lines.take()
                recent.unit = CurrentUnit.name.flatMap { $0.hasPrefix("user@") ? nil : $0 }
            }
            return try recent.encoded
        }
    }

    /// Returns the engine's detailed report. All requests that arrive while a report is being created share the next
    /// one.
    private func report() async throws -> EngineReport {
        let arrival = Uptime.sinceBoot()
        return try await self.reports.run {
            if let latest = self.latestReport.withLock({ $0 }), latest.requestedAt > arrival { return latest.report }
            let now = Uptime.sinceBoot()
            let report = await self.control.engine.detailedReport(within: .seconds(1))
            self.latestReport.withLock { $0 = (now, report) }
            return report
        }
    }

    private func status(of name: String?, isJSON: Bool) async throws -> JSONValue {
        let (runner, wording) = (self.control.engine.runner, isJSON ? self.control.wording : StandardWording())
        guard let name else {
            let report = try await self.report()
            let health = await self.reporter.agent.status(report)
            let status = AgentStatus(healthy: health.isHealthy, text: self.reporter.text(of: health))
            let workers: [ManifoldReport] = report.manifolds.filter(self.reporter.agent.lists)
            return try await wording.json(of: status, workers: self.addingRecords(to: workers).reports)
        }
        let health = try await runner.health(of: name)
        let report = try await self.reports.run {
            try await runner.detailedReport(of: runner.workers(for: .bounce, names: [name]), within: .seconds(1))
        }
        let (workers, failing): ([ManifoldReport], Set<String>) = await self.addingRecords(to: report.manifolds)
        guard await runner.summary(of: name)?.isScheduled == true, let job: ManifoldReport = workers.first else {
            return try wording.json(of: AgentStatus(healthy: health.isServing, text: health.text), workers: workers)
        }
        // The outcome is a success if the job is scheduled here, or if this host is a standby.
        let outcome: ChangeOutcome? = await runner.outcomes(of: [name], mustStop: false, wording: wording)[name]
        let isHealthy: Bool = failing.isEmpty && outcome?.succeeded == true
        let text: String = job.reason.map { "\(name): \($0)" } ?? "\(name) is scheduled"
        return try wording.json(of: AgentStatus(healthy: isHealthy, text: text), workers: workers)
    }

    /// Logs and applies a request. Returns false if it applies, but could not be saved.
    func apply(_ method: EngineMethod, to names: [String]) async throws -> Bool {
        for name in names { self.logChange(method, of: name) }
        return try await self.control.apply(OperatorRequest(method), to: names)
    }

    private func logChange(_ method: EngineMethod?, of name: String?) {
        guard let method, method.changesWorker, let name else { return }
        let line = self.control.wording.line(
            for: method,
            worker: String(name.prefix(200)),
            usesJournal: self.sink.usesJournal
        )
        self.reporter.logger.log(level: line.level, "\(line.text)", metadata: ["event": "worker-changed"])
    }

    private func stopAgent(waits: Bool, notify: @escaping Notify) async throws -> ChangeOutcome {
        if let refusal = self.reporter.agent.reasonToKeepRunning {
            return ChangeOutcome(succeeded: false, text: refusal)
        }
        self.control.engine.shutdown()
        let agent = self.control.wording.nouns.engine
        guard waits else { return ChangeOutcome(succeeded: true, text: "the \(agent) is stopping") }
        async let _: Void = {
            try await EngineClock.real.sleep(for: Self.patience)
            let names = await self.control.engine.runner.runningWorkers.filter(\.isRunningExternally).map(\.name)
            if !names.isEmpty { notify("waiting for \(names.joined(separator: ", ")) to stop") }
        }()
        let problem = await self.end.watched.changes().first { $0 != nil }?.flatMap { $0 }
        return ChangeOutcome(succeeded: problem == nil, text: problem ?? "the \(agent) has stopped")
    }

    private func recentLines(of workers: [String], after cursor: Int) -> RecentLines {
        let batches = self.sink.console.recent(of: workers, after: cursor, onlyUnfinished: self.sink.usesJournal)
        var (lines, size) = ([RecentLines.Line](), 0)
        for batch in batches.reversed() where lines.count < Self.mostLines && size < Self.mostBytes {
            size += batch.bytes.count
            lines += batch.bytes.dropLast().split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
                .reversed().map {
                    .init(
                        time: batch.time.timeIntervalSince1970,
                        worker: batch.worker,
                        message: String(decoding: $0.visibleText(keepingColours: false), as: UTF8.self),
                        isUnfinished: batch.isUnfinished,
                        isEvent: batch.isEvent
                    )
                }
        }
        var recent = RecentLines()
        (recent.lines, recent.cursor) = (lines.prefix(Self.mostLines).reversed(), batches.last?.number ?? cursor)
        return recent
    }
}
