import CoreMetrics
import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import MetricsTestKit
import Testing

/// Reports how many messages are waiting.
actor Outbox: ReportingWorker {
    private var waiting = 0

    func add() { self.waiting += 1 }

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }

    func report() async -> [String: String] { ["waiting": "\(self.waiting)"] }
}

/// Returns the state of each manifold with the details from its worker.
func status(of engine: Engine) async -> [String] {
    let report = await engine.detailedReport(within: .milliseconds(500))
    return report.manifolds.map { manifold in
        let details = manifold.details?.map { "\($0)=\($1)" }.sorted() ?? []
        return ([manifold.name, manifold.state.rawValue] + details).joined(separator: " ")
    }
}

/// Returns a picture of the last restart and the text of the first start.
func pictures(of engine: Engine) async -> (svg: String, text: String) {
    let timeline = await engine.timeline()
    return (timeline.svg(.bounce), timeline.text)
}

/// Uses the metrics backend of the program.
func measuredEngine() -> Engine {
    Engine(metrics: MetricsSystem.factory)
}

@Suite(.timeLimit(.minutes(1))) struct WatchingRecipe {
    @Test("a detailed report contains the details from a worker")
    func details() async throws {
        let outbox = Outbox()
        await outbox.add()
        try await withEngine([Manifold("outbox") { outbox }, .database]) { engine in
            try await engine.ready("outbox", "database")
            #expect(await status(of: engine) == ["database ready", "outbox ready waiting=1"])
        }
    }

    @Test("the timeline shows the last restart and the first start")
    func timeline() async throws {
        try await withEngine(application) { engine in
            try await engine.ready("web")
            try await engine.bounce("database")
            try await until(engine) { $0["web"]?.generation == 2 && $0["web"]?.state == .ready }
            let (svg, text) = await pictures(of: engine)
            #expect(svg.contains("<svg") && svg.contains("last restart"))
            #expect(text.hasPrefix("first start: 3 of 3 ready after"))
        }
    }

    @Test("the article lists all metrics of an engine")
    func metrics() async throws {
        let factory = TestMetrics()
        let clock = ManualClock()
        let engine = Engine(metrics: factory, clock: clock)
        try await engine.install([
            .computed(Resource<Void?>("degraded")) { WorkerContext.current?.degraded("so that its metric exists") },
            .periodic("periodic", every: .seconds(1)) {},
        ])
        let run = Task { try await engine.run() }
        try await engine.ready("degraded")
        try await clock.pass(.seconds(1))
        engine.shutdown()
        try await run.value
        let labels =
            factory.counters.map(\.label) + factory.timers.map(\.label) + factory.meters.map(\.label)
            + factory.recorders.map(\.label)
        let article = try #require(try Article.all().first { $0.name == "Concepts.md" })
        let table = article.lines.filter { $0.hasPrefix("| `engine_") }.compactMap {
            $0.split(separator: "`").dropFirst().first
        }
        #expect(Set(labels) == Set(table.map(String.init)))
        _ = measuredEngine()
    }
}
