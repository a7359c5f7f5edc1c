import DependencyEngine
import FoundationEssentials
import HoldfastAPIMessages
import HoldfastJSON
import HoldfastSystemd
import HoldfastUtilities

/// Answers the requests on the agent's socket. Thread-safe.
struct AgentRequests: Sendable {
    /// These limits keep a response small enough for the commands.
    private static let mostLines = 5_000
    private static let mostBytes = 4 << 20

    private let reporter: SystemdReporter
    private let sink: LogSink
    private let reloads = AsyncStream.makeStream(of: FirstResult<String>.self)

    /// Starts the task that carries out one reload after the other.
    init(reporter: SystemdReporter, sink: LogSink) {
        (self.reporter, self.sink) = (reporter, sink)
        Task(executorPreference: Engine.threads) { [reloads = self.reloads.stream] in
            for await result in reloads { result.complete(await reporter.reload()) }
        }
    }

    func reload() async throws -> String {
        let result = FirstResult<String>()
        self.reloads.continuation.yield(result)
        return try await result.value()
    }

    func call(_ method: String, parameters: JSONValue) async throws -> [UInt8] {
        let (agent, encoder) = (self.reporter.agent, JSONEncoder())
        switch AgentMethod(rawValue: method) {
        case nil: return try await agent.control.call(method, parameters: parameters.serialized)
        case .health:
            let health = await agent.status(agent.control.engine.report())
            return Array(
                try encoder.encode(AgentStatus(healthy: health.isHealthy, text: self.reporter.text(of: health)))
            )
        case .reload:
            do { return Array(try encoder.encode(EngineText(text: await self.reload(), format: "text"))) } catch {
                throw ConfigurationError(KnownSecrets.hide(in: "nothing has changed: \(error)"))
            }
        case .logs:
            var recent = RecentLines()
            if self.sink.destination == .journal {
                recent.unit = CurrentUnit.name.flatMap { $0.hasPrefix("user@") ? nil : $0 }
            } else {
                let worker = parameters["name"]?.string
                // This throws for an unknown name.
                if worker != nil {
                    _ = try await agent.control.call(EngineMethod.why.rawValue, parameters: parameters.serialized)
                }
                recent = self.recentLines(of: worker, after: parameters["after"]?.string.flatMap { Int($0) } ?? 0)
            }
            return Array(try encoder.encode(recent))
        }
    }

    private func recentLines(of worker: String?, after cursor: Int) -> RecentLines {
        let batches = self.sink.console.recent(of: worker, after: cursor)
        var (lines, size) = ([RecentLines.Line](), 0)
        for batch in batches.reversed() where lines.count < Self.mostLines && size < Self.mostBytes {
            size += batch.bytes.count
            lines += batch.bytes.dropLast().split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
                .reversed().map {
                    .init(
                        time: batch.time.timeIntervalSince1970,
                        worker: batch.worker,
                        message: String(decoding: $0.visibleText(keepingColours: false), as: UTF8.self)
                    )
                }
        }
        var recent = RecentLines()
        (recent.lines, recent.cursor) = (lines.prefix(Self.mostLines).reversed(), batches.last?.number ?? cursor)
        return recent
    }
}
