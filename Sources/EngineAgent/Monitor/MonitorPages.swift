import DependencyEngine
import DependencyEngineTools
import FoundationEssentials
import HoldfastUtilities
import HoldfastWire
import NIOHTTP1

/// The pages of the agent's HTTP server: the metrics, the health, and the overview of the workers.
///
/// The pages need no log-in, so they show only names and states. A reason or an error can quote a program's output.
struct MonitorPages: Sendable {
    typealias Page = (status: HTTPResponseStatus, type: String, body: [UInt8])

    let name: String
    let engine: Engine
    let metrics: MetricRegistry
    let health: @Sendable (EngineReport) async -> AgentHealth
    /// Whether the overview shows this worker while it works; see `Supervised.lists`.
    var lists: @Sendable (ManifoldReport) -> Bool = { _ in true }
    private let recentEvents = Locked<[String: [String]]>([:])

    private var wording: any EngineWording { self.engine.runner.wording }

    /// Keeps the last events of each worker, from now until the engine ends.
    func recordEvents() {
        Task(executorPreference: Engine.threads) { [events = self.engine.observe()] in
            for await event in events {
                guard let name = event.manifold else { continue }
                let line = "\(Date().formatted(.iso8601)) \(self.wording.name(of: event.kind))"
                self.recentEvents.withLock { recent in
                    recent[name] = recent[name, default: []].suffix(19) + [line]
                    if event.kind == .uninstalled { recent[name] = nil }
                }
            }
        }
    }

    func page(for request: HTTPRequestHead) async -> Page {
        func text(_ status: HTTPResponseStatus, _ line: String) -> Page {
            (status, "text/plain; charset=utf-8", Array("\(line)\n".utf8))
        }
        guard request.method == .GET || request.method == .HEAD else { return text(.methodNotAllowed, "use GET") }
        let url = URLComponents(string: request.uri)
        switch url?.path {
        case "/metrics":
            let format = MetricsFormat(accept: request.headers["accept"].joined(separator: ","))
            return (.ok, format.rawValue, self.metrics.text(format: format))
        case "/health":
            let health = await self.health(self.engine.report())
            return text(health.isHealthy ? .ok : .serviceUnavailable, await self.text(of: health))
        case let path? where path.hasPrefix("/health/"):
            let name = String(path.dropFirst("/health/".count))
            guard let health = try? await self.engine.runner.health(of: name) else {
                return text(.notFound, "no \(self.wording.nouns.worker) has this name")
            }
            return text(health.isServing ? .ok : .serviceUnavailable, health.states)
        case "/":
            do {
                let focus = url?.queryItems?.first { $0.name == "worker" }?.value
                let page = try await self.workers(focus: focus)
                return (.ok, "text/html; charset=utf-8", Array(page.utf8))
            } catch { return text(.notFound, "\(error)") }
        default: return text(.notFound, "use /, /health, /health/NAME or /metrics")
        }
    }

    private func text(of health: AgentHealth) async -> String {
        guard let worker = health.cause?.worker else { return health.summary }
        return "\(health.summary); \(await self.engine.runner.state(of: worker))"
    }

    private func workers(focus: String?) async throws -> String {
        var all = await self.engine.runner.labelledReport()
        let health = await self.health(all)
        all = all.hidingHealthy(Set(all.manifolds.filter { !self.lists($0) && $0.name != focus }.map(\.name)))
        var (report, explanation) = (all.withoutTexts.foldingPrefixes(except: focus), "")
        // Explain the state of the selected worker. Skip this if the name ends with a slash. Such a name is a prefix,
        // whose workers the overview normally folds into one row, and its page only unfolds that row.
        if let focus, !focus.hasSuffix("/") {
            let states = try await self.engine.runner.states(in: self.engine.why(focus))
            explanation = "<h2>\(focus.escapedForMarkup)</h2><pre>\(states.escapedForMarkup)</pre>"
            if let events = self.recentEvents.withLock({ $0[focus] }) {
                explanation += "<h3>Recent events</h3><pre>\(events.joined(separator: "\n").escapedForMarkup)</pre>"
            }
            report = try report.focusing(on: focus)
        }
        let rows = (report.manifolds.filter { $0.reason != nil } + report.manifolds.filter { $0.reason == nil }).map {
            worker in
            var link = URLComponents()
            link.queryItems = [URLQueryItem(name: "worker", value: worker.name)]
            let missing = worker.inputs.filter {
                worker.state == .waiting && $0.kind.isRequiredAtStart && !$0.available
            }
            let cells = [
                worker.degraded ?? worker.term, "\(worker.startCount)", "\(worker.failureCount)",
                missing.map(\.name).abbreviated(),
            ]
            return "<tr><td><a href=\"\((link.string ?? "").escapedForMarkup)\">\(worker.name.escapedForMarkup)</a>"
                + cells.map { "<td>\($0.escapedForMarkup)" }.joined()
        }
        let noun = self.wording.nouns.worker
        return """
            <!doctype html>
            <html lang="en">
            <meta name="viewport" content="width=device-width"><meta http-equiv="refresh" content="10">
            <title>\(self.name.escapedForMarkup)</title>
            <style>
            :root { color-scheme: light dark; font: 15px system-ui, sans-serif; margin: 1em }
            pre { overflow: auto } svg { max-width: 100%; height: auto } table { border-collapse: collapse }
            td, th { text-align: left; padding: .3em 1.5em .3em 0; border-bottom: 1px solid #8884 }
            </style>
            <h1>\(self.name.escapedForMarkup) is \(health.isHealthy ? "healthy" : "not healthy")</h1>
            <p>\(await self.text(of: health).escapedForMarkup)
            <p><a href="?">All \(noun)s</a> · <a href="metrics">Metrics</a>
            \(explanation)
            <div>\(report.withoutImpliedEdges().graph(.svg, wording: self.wording))</div>
            <table><tr><th>Name<th>State<th>Starts<th>Failures<th>Waits for
            \(rows.joined(separator: "\n"))
            </table>
            """
    }
}

extension EngineReport {
    /// A copy in which each reason and error is replaced with the state of its worker.
    fileprivate var withoutTexts: EngineReport {
        var report = self
        for (index, worker) in self.manifolds.enumerated() {
            report.manifolds[index].reason = worker.reason.map { _ in worker.term }
            report.manifolds[index].lastError = worker.lastError.map { _ in worker.term }
            report.manifolds[index].degraded = worker.degraded.map { _ in
                worker.term == "ready" ? "degraded" : worker.term
            }
        }
        return report
    }
}
