import DependencyEngine
import DependencyEngineTesting
import HoldfastUtilities
import MetricsTestKit
import Testing

@Suite(.timeLimit(.minutes(1))) struct DegradationTests {
    private let context = Resource<WorkerContext>("context")

    private var graph: Graph {
        Graph(prefix: "north") {
            Manifold.computed(self.context) { try #require(WorkerContext.current) }
            Manifold("user", needs: self.context) { _ in IdleWorker() }
        }
    }

    @Test("a degraded worker stays ready, and its report and explanations show the latest reason")
    func reports() async throws {
        try await withEngine(self.graph) { engine in
            try await engine.ready("north")
            let context = try await engine.value(of: self.context.under("north"))
            context.degraded("slow")
            context.degraded("no replica")
            try await until(engine) { $0["north/context"]?.reason == "degraded: no replica" }
            #expect(try await engine.why("north/context").text == "north/context: ready: degraded: no replica")
            #expect(try await engine.why("north").reason.hasSuffix("are ready; north/context: degraded: no replica"))
            context.degraded(nil)
            try await until(engine) { $0["north/context"]?.reason == nil }
            #expect(await engine.report().manifolds.allSatisfy { $0.state == .ready && $0.generation == 1 })
        }
    }

    @Test("only the beginning and the end of a degradation are events")
    func events() throws {
        var rig = try MachineRig([declare("a")])
        rig.send(.run)
        rig.send(.started(output: nil), from: "a")
        for reason in [nil, "slow", "slow", "slower", nil, nil] { rig.send(.degraded(reason), from: "a") }
        let events = rig.events.filter { [.degraded, .recovered].contains($0.kind) }
        #expect(events.map(\.kind) == [.degraded, .recovered] && events.map(\.reason) == ["slow", nil])
    }

    @Test("a degradation begins only when the worker is ready, and never for a job")
    func early() async throws {
        let graph = Graph {
            Manifold.job("job") { WorkerContext.current?.degraded("slow") }
            Manifold("server") {
                ClosureWorker { context in
                    context.degraded("slow")
                    context.ready()
                    await context.stop.wait()
                }
            }
            .readiness(.signalled)
        }
        try await withEngine { engine in
            let events = engine.observe()
            try await engine.install(graph)
            try await engine.ready("job", "server")
            #expect(await engine.report().manifolds.map(\.degraded) == [nil, "slow"])
            var kinds: [EngineEvent.Kind] = []
            for await event in events where event.manifold == "server" {
                kinds.append(event.kind)
                if event.kind == .degraded { break }
            }
            #expect(kinds.suffix(2) == [.ready, .degraded])
        }
    }

    @Test("a restart ends a degradation and resets its metric, and the old worker cannot begin another")
    func restart() async throws {
        let metrics = TestMetrics()
        let engine = Engine(metrics: metrics)
        try await engine.install(self.graph)
        let run = Task { try await engine.run() }
        let old = try await engine.value(of: self.context.under("north"))
        old.degraded("slow")
        try await until(engine) { $0["north/context"]?.degraded == "slow" }
        let meter = try metrics.expectMeter("engine_degraded", [("manifold", "north/context")])
        #expect(meter.lastValue == 1)
        try await engine.bounce("north/context")
        try await until(engine) { $0["north/context"]?.generation == 2 && $0["north/context"]?.state == .ready }
        old.degraded("late")
        #expect(await engine.report()["north/context"]?.reason == nil && meter.lastValue == 0)
        engine.shutdown()
        try await run.value
    }

    @Test("a reason is cut to 256 bytes, and shows no secret")
    func limit() async throws {
        KnownSecrets.add("password-of-a-replica")
        try await withEngine(self.graph) { engine in
            let context = try await engine.value(of: self.context.under("north"))
            context.degraded("password-of-a-replica" + String(repeating: "x", count: 1_000))
            try await until(engine) { $0["north/context"]?.degraded != nil }
            let reason = try #require(await engine.report()["north/context"]?.degraded)
            #expect(reason.hasPrefix("<secret>x") && reason.utf8.count == 256)
        }
    }

    @Test("a standalone context reports each degradation")
    func standalone() {
        let journal = Journal()
        let context = WorkerContext.standalone(degraded: { journal.append($0 ?? "fine") })
        context.degraded("slow")
        context.degraded(nil)
        #expect(journal.lines == ["slow", "fine"])
    }
}
