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

    private let reporter: SystemdReporter
    private let sink: LogSink
    private let reloads = SerialQueue()
    /// Ensures that only one report is created at a time. A worker answers only one request for its details at a time,
    /// so a concurrent report would lack the worker's process id.
    private let reports = SerialQueue()
    private let latestReport = Locked<(requestedAt: Uptime, json: [UInt8])?>(nil)
    /// The callers that wait for the end of the engine, and its result once it is known.
    private let end = Locked<(waiters: [FirstResult<Void>], result: Result<Void, any Error>?)>(([], nil))

    /// When a command that follows the log has last asked for new lines.
    private let lastFollowUp = Locked<Uptime?>(nil)

    init(reporter: SystemdReporter, sink: LogSink) { (self.reporter, self.sink) = (reporter, sink) }

    func reload() async throws -> String { try await self.reloads.run { try await self.reporter.reload().get() } }

    /// Answers the `stop` commands that wait for the engine to end. `problem` says why the shutdown was not clean, or
    /// is nil if it was clean.
    func engineHasEnded(problem: String?) {
        let result: Result<Void, any Error> = problem.map { .failure(ConfigurationError($0)) } ?? .success(())
        for waiter in self.end.withLock({ exchange(&$0, with: ([], result)).waiters }) { waiter.complete(result) }
    }

    /// Gives the commands that follow the log time to fetch its last lines. They ask five times a second.
    func waitForFollowers() async {
        guard !self.sink.usesJournal, let last = self.lastFollowUp.withLock({ $0 }), .sinceBoot() < last + .seconds(1)
        else { return }
        try? await EngineClock.real.sleep(for: .milliseconds(500))
    }

    func call(_ method: String, parameters: JSONValue) async throws -> [UInt8] {
        let (agent, encoder) = (self.reporter.agent, JSONEncoder())
        switch AgentMethod(rawValue: method) {
        case nil where method == EngineMethod.report.rawValue: return try await self.report()
        case nil:
            self.logChange(method, parameters: parameters)
            return try await agent.control.call(method, parameters: parameters.serialized)
        case .stop:
            try await self.stopAgent(waits: parameters["wait"]?.string != "no")
            return Array("{}".utf8)
        case .health:
            if let name = parameters["name"]?.string {
                return Array(try encoder.encode(await agent.control.status(of: name)))
            }
            let health = await agent.status(agent.control.engine.report())
            return Array(
                try encoder.encode(AgentStatus(healthy: health.isHealthy, text: self.reporter.text(of: health)))
            )
        case .reload:
            do { return Array(try encoder.encode(EngineText(text: await self.reload(), format: "text"))) } catch {
                throw ConfigurationError(KnownSecrets.hide(in: "nothing has changed: \(error.readableText)"))
            }
        case .logs:
            let worker = parameters["name"]?.string
            let cursor = parameters["after"]?.string.flatMap { Int($0) }
            if cursor != nil { self.lastFollowUp.withLock { $0 = .sinceBoot() } }
            // Reject the name of an unknown worker. The engine method `why` throws an error for such a name, and its
            // result is not needed. Skip this check if the agent logs to the journal, because the journal can also have
            // the lines of workers that no longer exist.
            if worker != nil, !self.sink.usesJournal {
                _ = try await agent.control.call(EngineMethod.why.rawValue, parameters: parameters.serialized)
            }
            var recent = self.recentLines(of: worker, after: cursor ?? 0)
            if self.sink.usesJournal {
                recent.unfinished = recent.lines.take()
                recent.unit = CurrentUnit.name.flatMap { $0.hasPrefix("user@") ? nil : $0 }
            }
            return Array(try encoder.encode(recent))
        }
    }

    /// Returns the engine's report as JSON. All requests that arrive while a report is being created share the next
    /// report.
    private func report() async throws -> [UInt8] {
        let arrival = Uptime.sinceBoot()
        return try await self.reports.run {
            if let latest = self.latestReport.withLock({ $0 }), latest.requestedAt > arrival { return latest.json }
            let now = Uptime.sinceBoot()
            let json = try await self.reporter.agent.control.call(
                EngineMethod.report.rawValue,
                parameters: Array("{}".utf8)
            )
            self.latestReport.withLock { $0 = (now, json) }
            return json
        }
    }

    private func logChange(_ method: String, parameters: JSONValue) {
        guard let method = EngineMethod(rawValue: method), method.changesWorker,
            let name = parameters["name"]?.string?.prefix(200)
        else { return }
        let line = self.reporter.agent.control.wording.line(
            for: method,
            worker: String(name),
            usesJournal: self.sink.usesJournal
        )
        self.reporter.logger.log(level: line.level, "\(line.text)", metadata: ["event": "worker-changed"])
    }

    private func stopAgent(waits: Bool) async throws {
        if let refusal = self.reporter.agent.reasonToKeepRunning { throw ConfigurationError(refusal) }
        self.reporter.agent.control.engine.shutdown()
        guard waits else { return }
        let waiter = FirstResult<Void>()
        self.end.withLock { end in
            if let result = end.result { waiter.complete(result) } else { end.waiters.append(waiter) }
        }
        try await waiter.value()
    }

    private func recentLines(of worker: String?, after cursor: Int) -> RecentLines {
        let batches = self.sink.console.recent(of: worker, after: cursor, onlyUnfinished: self.sink.usesJournal)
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
