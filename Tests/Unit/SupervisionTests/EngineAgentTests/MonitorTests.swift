import DependencyEngine
import DependencyEngineTesting
import HoldfastTestSupport
import HoldfastWire
import NIOHTTP1
import Testing

@testable import EngineAgent

@Test("only essential workers determine the health", arguments: [nil, ["good"]])
func monitorPages(essential: [String]?) async throws {
    let bad = Manifold("bad") { () -> ClosureWorker in throw ConfigurationError("broken") }
    try await withEngine(
        [.constant(Resource<Int>("good"), 1), bad, .job("job") {}],
        clock: ManualClock(),
        failing: ["*"]
    ) { engine in
        try await until(engine) {
            $0["job"]?.state == .ready && $0["good"]?.state == .ready && $0["bad"]?.state == .backingOff
        }
        let pages = MonitorPages(
            name: "shop",
            engine: engine,
            metrics: MetricRegistry(prefix: "")
        ) { await engine.runner.health($0, HealthRules(essential: essential)) }
        func request(_ method: HTTPMethod, _ path: String) async -> MonitorPages.Page {
            await pages.page(for: .init(version: .http1_1, method: method, uri: path))
        }
        #expect(await request(.GET, "/health").status == (essential == nil ? .serviceUnavailable : .ok))
        for (name, status) in [("good", 200), ("bad", 503), ("job", 503), ("nothing", 404), ("", 404)] {
            #expect(await request(.GET, "/health/\(name)").status.code == status, "\(name)")
        }
        #expect(await request(.POST, "/").status == .methodNotAllowed)
    }
}

@Test("the pages show names and states as text, and nothing that a worker has said", arguments: [0, 1, 2, 3])
func pagesWithoutTexts(kind: Int) async throws {
    let name = "<b>"
    let teller = Manifold(Resource<Void>(name)) {
        ClosureWorker { context in
            switch kind {
            case 0: throw ConfigurationError("swordfish")
            case 1: throw Verdict.park("swordfish")
            case 2: context.waits(for: "swordfish")
            default:
                context.degraded("swordfish")
                context.ready()
            }
            await context.stop.wait()
        }
    }
    let graph = Graph {
        teller.readiness(.signalled)
        Graph(prefix: "north") { Manifold.job("user", needs: Resource<Void>(name)) { _ in } }
    }
    try await withEngine(Graph(), clock: ManualClock(), failing: ["*"]) { engine in
        let pages = MonitorPages(name: "shop", engine: engine, metrics: MetricRegistry(prefix: "")) {
            await engine.runner.health($0, HealthRules(essential: nil))
        }
        func page(_ path: String) async -> String {
            String(
                decoding: await pages.page(for: .init(version: .http1_1, method: .GET, uri: path)).body,
                as: UTF8.self
            )
        }
        pages.recordEvents()
        try await engine.install(graph)
        try await until(engine) { $0[name]?.reason?.contains("swordfish") == true }
        let state = ["backing-off", "parked", "started", "degraded"][kind]
        let lastEvent = kind == 0 ? "failed" : state
        try await eventually { await page("/?worker=%3Cb%3E").contains("Z \(lastEvent)") }
        for path in ["/", "/?worker=%3Cb%3E", "/?worker=north", "/?worker=north/", "/?worker=north/user"] {
            let text = await page(path)
            #expect(text.contains("&lt;b&gt;") && !text.contains(name) && !text.contains("swordfish"), "\(path)")
        }
        for path in ["/health", "/health/%3Cb%3E", "/health/north/user"] {
            #expect(await !page(path).contains("swordfish"), "\(path)")
        }
        #expect(await page("/health").hasSuffix("; <b>: \(state)\n"))
        #expect(await engine.runner.health(engine.report(), HealthRules(essential: nil)).text.contains("swordfish"))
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
        let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
        #expect(health.isReady && health.text == "0 of 3 workers are ready, 3 on standby")
    }
}

@Test("an agent with a degraded worker is healthy, and its status gives the reason")
func healthyWhileDegraded() async throws {
    let mailer = Manifold("mailer") {
        ClosureWorker { context in
            context.degraded("the second server is down")
            await context.stop.wait()
        }
    }
    try await withEngine([mailer]) { engine in
        try await until(engine) { $0["mailer"]?.degraded != nil }
        let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
        #expect(health.isHealthy && health.isReady)
        #expect(health.text == "1 of 1 workers are ready, 1 degraded; mailer: degraded: the second server is down")
        #expect(try await engine.runner.health(of: "mailer").isServing)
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
        let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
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
        #expect(await !engine.runner.health(engine.report(), HealthRules(essential: nil)).isReady)
        #expect(await engine.runner.health(engine.report(), HealthRules(essential: ["import"])).isReady)
    }
}

@Test("plugins determine the health only if the agent has no other work", arguments: [nil, "program-leases", "own"])
func onlyPlugins(own: String?) async throws {
    struct Broken: Error {}
    let manifolds: [Manifold] = own.map { [.job($0) {}] } ?? []
    try await withEngine(Graph(manifolds), clock: ManualClock(), failing: ["plugin"]) { engine in
        func expectHealth() async {
            let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
            #expect(health.isReady && health.isHealthy == (own == "own"))
            #expect(await engine.runner.health(engine.report(), HealthRules(essential: [])).isHealthy)
        }
        try await until(engine) { $0.state == .running && $0.manifolds.allSatisfy { $0.state == .ready } }
        await expectHealth()
        try await engine.install(Graph([Manifold.job("plugin") { throw Broken() }.quarantinable()]))
        try await until(engine) { $0["plugin"]?.state == .backingOff }
        await expectHealth()
    }
}

@Test("the health needs a new report without an event only while its text contains a countdown")
func idleHealth() async throws {
    struct Broken: Error {}
    try await withEngine([.job("import") { throw Broken() }], clock: ManualClock(), failing: ["import"]) { engine in
        try await until(engine) { $0["import"]?.state == .backingOff }
        #expect(await engine.runner.health(engine.report(), HealthRules(essential: nil)).changesWithTime)
        try await engine.park("import")
        #expect(await !engine.runner.health(engine.report(), HealthRules(essential: nil)).changesWithTime)
    }
}
