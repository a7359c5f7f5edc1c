import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Logging
import ServiceLifecycle
import Testing

@Suite(.timeLimit(.minutes(5))) struct TenantTests {
    @TaskLocal static var user = "nobody"

    private let models = Graph(prefix: "models") {
        Graph(prefix: "shop") {
            Manifold("db") { () -> ClosureWorker in throw Broken() }.restart(.exact())
            Manifold.computed(.a) { Self.user }
            Manifold("web", needs: Resource<Void>("db")) { _ in ClosureWorker { await $0.stop.wait() } }
        }
    }

    @Test("workers under a prefix are explained by their full names, and can be folded and parked together")
    func names() async throws {
        try await withEngine(self.models, clock: ManualClock(), failing: ["models"]) { engine in
            try await until(engine) { $0["models/shop/db"]?.state == .backingOff }
            #expect(try await engine.why("models/shop/web").rootCauses.map(\.name) == ["models/shop/db"])
            #expect(await engine.report().foldingPrefixes()["models/"]?.lastError == "broken")
            #expect(await engine.report().foldingPrefixes(except: "models/").manifolds.map(\.name) == ["models/shop/"])
            try await engine.park("models/shop")
            try await until(engine) { $0.manifolds.allSatisfy { $0.state == .parked } }
            await #expect(throws: EngineError.self) { try await engine.bounce("models/sho") }
        }
    }

    @Test("an input refers to the graph's own manifold or group first, and otherwise to the outer one")
    func scopes() async throws {
        let (own, shared) = (ResourceGroup<String>("own"), ResourceGroup<String>("shared"))
        let graph = Graph {
            Manifold.constant(.a, "outer a").joining(own)
            Manifold.constant(.b, "outer b")
            Manifold.computed(.c, needs: .all(of: shared)) { $0.joined(separator: "; ") }
            for name in ["x", "y"] {
                Graph(prefix: name) {
                    Manifold.constant(.a, name).joining(own)
                    Manifold.computed(.c, needs: .a, .a.after, .b, .all(of: own)) {
                        "\($0) \($1.current ?? "") \($2) \($3.joined())"
                    }.joining(shared)
                }
            }
        }
        // Replace the manifold `y/a` with a fake value. The fake must be a member of the same resource group as the
        // manifold that it replaces.
        let value = try await withEngine(graph.replacing(.a.under("y"), with: "z"), clock: ManualClock()) {
            try await $0.value(of: .c)
        }
        #expect(value == "x x outer b x; z z outer b z")
    }

    @Test("workers inherit the task-local values of the caller of run")
    func taskLocal() async throws {
        try await Self.$user.withValue("alice") {
            try await withEngine(self.models, failing: ["models/shop/db"]) { engine in
                let user = try await engine.value(of: .a.under("models/shop"))
                #expect(user == "alice")
                await #expect(throws: EngineError.self) { try await engine.value(of: Resource<Int>("models/shop/a")) }
            }
        }
    }

    @Test("uninstall waits for the end of the workers, reports their errors, and frees their names")
    func uninstall() async throws {
        let worker = ClosureWorker { context in
            await context.stop.wait()
            throw Broken()
        }
        try await withEngine(failing: ["shop"]) { engine in
            for _ in 1...2 {
                try await engine.install(Graph(prefix: "shop") { Manifold("db") { worker } })
                try await engine.ready(["shop"])
                let error = await #expect(throws: EngineError.self) { try await engine.uninstall("shop") }
                #expect(error?.description == "workers did not stop cleanly: shop/db (broken)")
            }
        }
    }

    @Test("uninstall also waits for a worker that an earlier update has removed")
    func earlierRemoval() async throws {
        let gate = Gate()
        let slow = ClosureWorker { _ in
            await gate.pass()
            throw Broken()
        }
        try await withEngine([.constant(.a.under("other"), "")], failing: ["shop"]) { engine in
            try await engine.update(prefix: "shop") {
                Manifold.constant(.a, "")
                Graph(prefix: "eu") { Manifold("slow") { slow } }
            }
            try await engine.ready(["shop"])
            try await engine.update(prefix: "shop") { Manifold.constant(.b, "") }
            let removal = Task { try await engine.uninstall("shop") }
            try await until(engine) { $0["shop/b"] == nil }
            gate.open()
            let error = await #expect(throws: EngineError.self) { try await removal.value }
            #expect(error?.description == "workers did not stop cleanly: shop/eu/slow (broken)")
        }
    }

    @Test("the shutdown of an enclosing service group reaches a worker only after its users have ended")
    func enclosingGroup() async throws {
        let journal = Journal()
        let engine = try await Engine(logger: .writing(to: Journal())) {
            Manifold("a") {
                ClosureWorker { _ in
                    try await gracefulShutdown()
                    journal.append("end a")
                }
            }
            Manifold("b", needs: Resource<Void>("a")) { _ in Recording(name: "b", journal: journal) }
        }
        let group = ServiceGroup(services: [engine], logger: .writing(to: Journal()))
        async let running: Void = group.run()
        try await engine.ready(["b"])
        await group.triggerGracefulShutdown()
        try await running
        #expect(journal.ends == ["end b", "end a"])
    }

    @Test("an abandoned worker stays in the report after its graph was removed")
    func abandoned() async throws {
        let gate = Gate()
        let tenant = Graph(prefix: "shop") {
            Manifold("db") { ClosureWorker { _ in await Task.detached { await gate.pass() }.value } }.stopping(
                graceful: .zero,
                cancelled: .zero
            )
        }
        try await withManualEngine { engine, _ in
            try await engine.install(tenant)
            try await engine.ready(["shop/db"])
            await #expect(throws: EngineError.self) { try await engine.uninstall("shop") }
            #expect(await engine.report()["shop/db"]?.abandoned == 1)
            gate.open()
            while await engine.report()["shop/db"] != nil { try Task.checkCancellation() }
        }
    }
}
