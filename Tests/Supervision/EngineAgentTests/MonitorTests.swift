import DependencyEngine
import DependencyEngineTesting
import HoldfastPrometheus
import NIOHTTP1
import Testing

@testable import EngineAgent

@Test("only essential workers determine the health, and the page escapes their errors", arguments: [nil, ["good"]])
func monitorPages(essential: [String]?) async throws {
    let bad = Manifold("bad") { () -> ClosureWorker in throw ConfigurationError("<script>") }
    try await withEngine([.constant(Resource<Int>("good"), 1), bad], clock: ManualClock(), failing: ["*"]) { engine in
        try await engine.runner.settled()
        let pages = MonitorPages(
            name: "shop",
            essentialWorkers: essential,
            engine: engine,
            metrics: MetricRegistry(prefix: "")
        )
        func request(_ method: HTTPMethod, _ path: String) async -> MonitorPages.Page {
            await pages.page(for: .init(version: .http1_1, method: method, uri: path))
        }
        #expect(await request(.GET, "/health").status == (essential == nil ? .serviceUnavailable : .ok))
        #expect(await request(.POST, "/").status == .methodNotAllowed)
        let page = String(decoding: await request(.GET, "/?worker=bad").body, as: UTF8.self)
        #expect(page.contains("&lt;script&gt;") && !page.contains("<script>"))
    }
}

@Test("a standby and the workers that wait for it are healthy")
func healthyStandby() async throws {
    struct Standby: StandbyWorker {
        let beginsAsStandby = true

        func run(_ context: WorkerContext) async {
            context.waits(for: "a lease", onPurpose: true)
            await context.stop.wait()
        }
    }
    let manifolds: [Manifold] = [
        Manifold("c") { Standby() }, .job("b", needs: Resource<Void>("c")) { _ in },
        .job("a", needs: Resource<Void>("b")) { _ in },
    ]
    try await withEngine(Graph(manifolds)) { engine in
        try await until(engine) { $0["c"]?.standby == true }
        let health = await engine.runner.health(engine.report(), essential: nil)
        #expect(health.isReady && health.text == "0 of 3 workers are ready, 3 on standby")
    }
}

@Test("the health names a tenant whose lease waits for the cluster")
func blockedTenant() async throws {
    struct Standby: StandbyWorker {
        let beginsAsStandby = true

        func run(_ context: WorkerContext) async {
            context.waits(for: "the lease: no controller has answered")
            await context.stop.wait()
        }
    }
    try await withEngine([.job("shared") {}]) { engine in
        try await engine.install(Graph(prefix: "north") { Manifold("leader") { Standby() } })
        try await until(engine) {
            $0["north/leader"]?.reason?.contains("controller") == true && $0["shared"]?.state == .ready
        }
        let health = await engine.runner.health(engine.report(), essential: nil)
        #expect(health.isReady && health.text.contains("north/leader: ") && health.text.hasSuffix("has answered"))
    }
}

@Test("a worker that has ended makes the agent unhealthy, but a finished job does not")
func endedWorker() async throws {
    try await withEngine(
        [.job("import") {}, Manifold("consumer") { ClosureWorker { _ in } }],
        clock: ManualClock(),
        failing: ["consumer"]
    ) { engine in
        try await until(engine) { $0["consumer"]?.state == .backingOff && $0["import"]?.state == .ready }
        #expect(await !engine.runner.health(engine.report(), essential: nil).isReady)
        #expect(await engine.runner.health(engine.report(), essential: ["import"]).isReady)
    }
}

@Test("the health needs a new report without an event only while its text contains a countdown")
func idleHealth() async throws {
    struct Broken: Error {}
    try await withEngine([.job("import") { throw Broken() }], clock: ManualClock(), failing: ["import"]) { engine in
        try await until(engine) { $0["import"]?.state == .backingOff }
        #expect(await engine.runner.health(engine.report(), essential: nil).changesWithTime)
        try await engine.park("import")
        #expect(await !engine.runner.health(engine.report(), essential: nil).changesWithTime)
    }
}
