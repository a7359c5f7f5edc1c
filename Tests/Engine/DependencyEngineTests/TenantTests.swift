import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Logging
import ServiceLifecycle
import Testing

@Suite(.timeLimit(.minutes(5))) struct TenantTests {
    @TaskLocal static var user = "nobody"

    private let models = Manifold.nested("models") {
        Manifold.nested("shop") {
            Manifold("db") { () -> ClosureWorker in throw Broken() }.restart(.exact())
            Manifold.computed(.a) { Self.user }
            Manifold("web", needs: Resource<Void>("db")) { _ in ClosureWorker { await $0.stop.wait() } }
        }
    }

    @Test("nested workers appear by path, and their parents show that they are failing")
    func paths() async throws {
        try await withEngine([self.models]) { engine, _ in
            try await engine.ready(["models/shop/a"])
            let report = await engine.report()
            #expect(
                report.manifolds.map(\.name) == [
                    "models", "models/shop", "models/shop/a", "models/shop/db", "models/shop/web",
                ]
            )
            #expect(report["models"]?.reason == "nested workers are failing: models/shop/db")
            for name in ["models", "models/shop/web"] {
                #expect(try await engine.why(name).rootCauses.map(\.name) == ["models/shop/db"])
            }
            #expect(await engine.timeline().rows.contains { $0.name == "models/shop/a" })
            #expect(try await engine.impact("models/shop").nestedCount == 3)
            #expect(
                report.foldingNested().manifolds.count == 1
                    && report.foldingNested().graph(.svg).contains("1 failing inside")
            )
            try await engine.bounce("models/shop/db")
            try await until(engine) { $0["models/shop/db"]?.failureCount == 2 }
            await #expect(throws: EngineError.self) { try await engine.bounce("models/other/db") }
        }
    }

    @Test("workers inherit the task-local values of the caller of run, even in nested engines")
    func taskLocal() async throws {
        try await Self.$user.withValue("alice") {
            try await withEngine([self.models]) { engine, _ in
                let user = try await engine.value(of: Resource<String>("models/shop/a"))
                #expect(user == "alice")
                await #expect(throws: InstallError.self) { try await engine.value(of: Resource<Int>("models/shop/a")) }
            }
        }
    }

    @Test("stop waits for the end of a worker, throws its error, and frees its name")
    func stop() async throws {
        let worker = ClosureWorker { context in
            await context.stop.wait()
            throw Broken()
        }
        try await withEngine([.nested("models") {}]) { engine, _ in
            let models = try await engine.value(of: Resource<Engine>("models"))
            for _ in 1...2 {
                try await models.install([Manifold("shop") { worker }])
                try await engine.ready(["models/shop"])
                await #expect(throws: Broken.self) { try await engine.stop("models/shop") }
            }
        }
    }

    @Test("a service that returns without a request has failed")
    func returningService() async throws {
        struct Returning: Service { func run() {} }
        try await withEngine([.service("web") { Returning() }]) { engine, _ in
            try await until(engine) { $0["web"]?.state == .backingOff }
        }
    }

    @Test("the shutdown of an enclosing service group does not reach workers directly")
    func enclosingGroup() async throws {
        let journal = Journal()
        let engine = try await Engine(logger: .writing(to: Journal())) {
            Manifold("a") {
                ClosureWorker { context in
                    await context.stop.wait()
                    journal.append("\(Task.isShuttingDownGracefully)")
                }
            }
        }
        let group = ServiceGroup(services: [engine], logger: .writing(to: Journal()))
        async let running: Void = group.run()
        try await engine.ready(["a"])
        await group.triggerGracefulShutdown()
        try await running
        #expect(journal.lines == ["false"])
    }

    @Test("an abandoned worker stays in the report after its nested engine has ended")
    func abandoned() async throws {
        let gate = Gate()
        let tenant = Manifold.nested("shop") {
            Manifold("db") { ClosureWorker { _ in await Task.detached { await gate.pass() }.value } }.stopping(
                graceful: .zero,
                cancelled: .zero
            )
        }
        try await withEngine([tenant]) { engine, _ in
            try await engine.ready(["shop/db"])
            await #expect(throws: EngineError.self) { try await engine.stop("shop") }
            #expect(await engine.report()["shop/db"]?.abandoned == 1)
            gate.open()
            while await engine.report()["shop/db"] != nil { try Task.checkCancellation() }
        }
    }
}
