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
    let essentialWorkers: [String]?
    let engine: Engine
    let metrics: MetricRegistry
    var plugins: ExternalWorkers?
    private let recentEvents = Locked<[String: [String]]>([:])

    /// Keeps the last events of each worker, from now until the engine ends.
    func recordEvents() {
        Task(executorPreference: Engine.threads) { [events = self.engine.observe()] in
            for await event in events {
                let line =
                    "\(Date().formatted(.iso8601)) "
                    + [event.kind.rawValue, event.reason, event.error].compactMap(\.self).joined(separator: ": ")
                self.recentEvents.withLock { recent in
                    recent[event.manifold] = recent[event.manifold, default: []].suffix(19) + [String(line.prefix(500))]
                    if event.kind == .uninstalled { recent[event.manifold] = nil }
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
            let health = await self.engine.runner.health(
                self.engine.report(),
                essential: self.essentialWorkers,
                plugins: self.plugins
            )
            return text(health.isHealthy ? .ok : .serviceUnavailable, health.text)
        case "/":
            do {
                let page = try await self.workers(focus: url?.queryItems?.first { $0.name == "worker" }?.value)
                return (.ok, "text/html; charset=utf-8", Array(page.utf8))
            } catch { return text(.notFound, "\(error)") }
        default: return text(.notFound, "use /, /health or /metrics")
        }
    }

    private func workers(focus: String?) async throws -> String {
        let all = await focus == nil ? self.engine.report() : self.engine.detailedReport(within: .seconds(1))
        let health = await self.engine.runner.health(all, essential: self.essentialWorkers, plugins: self.plugins)
        var (report, explanation) = (all.foldingPrefixes(except: focus), "")
        // Explain the state of the selected worker. Skip this if the name ends with a slash. Such a name is a prefix,
        // whose workers the overview normally folds into one row, and its page only unfolds that row.
        if let focus, !focus.hasSuffix("/") {
            explanation =
                "<h2>\(focus.escapedForMarkup)</h2><pre>\(try await self.engine.why(focus).text.escapedForMarkup)</pre>"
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
            let cells = [worker.state.rawValue, "\(worker.startCount)", "\(worker.failureCount)", worker.reason ?? ""]
            return "<tr><td><a href=\"\((link.string ?? "").escapedForMarkup)\">\(worker.name.escapedForMarkup)</a>"
                + cells.map { "<td>\($0.escapedForMarkup)" }.joined()
        }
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
            <p><a href="?">All workers</a> · <a href="metrics">Metrics</a>
            \(explanation)
            <div>\(report.withoutImpliedEdges().graph(.svg))</div>
            <table><tr><th>Worker<th>State<th>Starts<th>Failures<th>Reason
            \(rows.joined(separator: "\n"))
            </table>
            """
    }
}
