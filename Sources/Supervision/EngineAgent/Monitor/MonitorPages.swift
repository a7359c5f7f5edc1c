import DependencyEngine
import DependencyEngineTools
import FoundationEssentials
import HoldfastPrometheus
import HoldfastUtilities
import NIOHTTP1

/// The pages of the agent's HTTP server: the metrics, the health, and the overview of the workers.
struct MonitorPages: Sendable {
    typealias Page = (status: HTTPResponseStatus, type: String, body: [UInt8])

    let name: String
    let engine: Engine
    let metrics: MetricRegistry
    let health: @Sendable (EngineReport) async -> AgentHealth
    private let recentEvents = Locked<[String: [String]]>([:])

    private var wording: any EngineWording { self.engine.runner.wording }

    /// Keeps the last events of each worker, from now until the engine ends.
    func recordEvents() {
        Task(executorPreference: Engine.threads) { [events = self.engine.observe()] in
            for await event in events {
                guard let name = event.manifold else { continue }
                let line =
                    "\(Date().formatted(.iso8601)) "
                    + [self.wording.term(forEvent: event.kind.rawValue), event.reason, event.error].compactMap(\.self)
                    .joined(
                        separator: ": "
                    )
                self.recentEvents.withLock { recent in
                    recent[name] = recent[name, default: []].suffix(19) + [String(line.prefix(500))]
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
            return text(health.isHealthy ? .ok : .serviceUnavailable, health.text)
        case let path? where path.hasPrefix("/health/"):
            guard let health = try? await self.engine.runner.health(of: String(path.dropFirst("/health/".count))) else {
                return text(.notFound, "no \(self.wording.term("worker")) has this name")
            }
            return text(health.isServing ? .ok : .serviceUnavailable, health.text)
        case "/":
            do {
                let focus = url?.queryItems?.first { $0.name == "worker" }?.value
                let page = try await Terms.$wording.withValue(self.wording) { try await self.workers(focus: focus) }
                return (.ok, "text/html; charset=utf-8", Array(page.utf8))
            } catch { return text(.notFound, "\(error)") }
        default: return text(.notFound, "use /, /health, /health/NAME or /metrics")
        }
    }

    private func workers(focus: String?) async throws -> String {
        let all =
            await focus == nil ? self.engine.runner.labelledReport() : self.engine.detailedReport(within: .seconds(1))
        let health = await self.health(all)
        var (report, explanation) = (all.foldingPrefixes(except: focus), "")
        // Explain the state of the selected worker. Skip this if the name ends with a slash. Such a name is a prefix,
        // whose workers the overview normally folds into one row, and its page only unfolds that row.
        if let focus, !focus.hasSuffix("/") {
            explanation =
                "<h2>\(focus.escapedForMarkup)</h2><pre>\(try await self.engine.runner.text(of: self.engine.why(focus)).escapedForMarkup)</pre>"
            let details = all[focus]?.details?["pid"].map { ["pid: \($0)"] } ?? []
            let events = self.recentEvents.withLock { $0[focus] ?? [] }
            for (title, lines) in [("Process", details), ("Recent events", events)] where !lines.isEmpty {
                explanation += "<h3>\(title)</h3><pre>\(lines.joined(separator: "\n").escapedForMarkup)</pre>"
            }
            report = try report.focusing(on: focus)
        }
        let rows = (report.manifolds.filter { $0.reason != nil } + report.manifolds.filter { $0.reason == nil }).map {
            worker in
            var link = URLComponents()
            link.queryItems = [URLQueryItem(name: "worker", value: worker.name)]
            let cells = [
                worker.term, "\(worker.startCount)", "\(worker.failureCount)",
                worker.reason ?? "",
            ]
            return "<tr><td><a href=\"\((link.string ?? "").escapedForMarkup)\">\(worker.name.escapedForMarkup)</a>"
                + cells.map { "<td>\($0.escapedForMarkup)" }.joined()
        }
        let noun = self.wording.term("worker")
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
            <p>\(health.text.escapedForMarkup)
            <p><a href="?">All \(noun)s</a> · <a href="metrics">Metrics</a>
            \(explanation)
            <div>\(report.withoutImpliedEdges().graph(.svg))</div>
            <table><tr><th>Name<th>State<th>Starts<th>Failures<th>Reason
            \(rows.joined(separator: "\n"))
            </table>
            """
    }
}
