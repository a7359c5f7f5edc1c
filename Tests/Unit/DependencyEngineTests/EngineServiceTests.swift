import DependencyEngine
import DependencyEngineTesting
import Logging
import ServiceLifecycle
import Testing

/// A service that runs until a graceful shutdown. If `failing` is `true`, it throws an error immediately.
private struct Server: Service {
    var journal: Journal
    var failing = false

    func run() async throws {
        self.journal.append("serve")
        if self.failing { throw Broken() }
        try await gracefulShutdown()
        self.journal.append("served, cancelled \(Task.isCancelled)")
    }
}

/// A service that reports that it is ready when the test opens `gate`.
private struct SlowServer: Service {
    var gate: Gate

    func run() async throws {
        await self.gate.pass()
        WorkerContext.current?.ready()
        try await gracefulShutdown()
    }
}

private struct NoLocals: Worker {
    @TaskLocal static var leak = "nothing"
    var journal: Journal

    func run(_ context: WorkerContext) async throws {
        self.journal.append("local: \(Self.leak)")
        await context.stop.wait()
    }
}

@Suite(.timeLimit(.minutes(1))) struct EngineServiceTests {
    @Test("a service is shut down gracefully for a bounce, and created again for the next start")
    func hosted() async throws {
        let journal = Journal()
        let manifold = Manifold.service(.a) {
            Server(journal: journal)
        } provides: { _ in
            "server"
        }
        let user = Manifold("user", needs: .a) { _ in Recording(name: "user", journal: journal) }
        try await withManualEngine([manifold, user]) { engine, _ in
            await journal.wait(for: "serve")
            try await engine.bounce("a")
            await journal.wait(for: "serve", count: 2)
            #expect(journal.count("served, cancelled false") == 1)
        }
        #expect(journal.count("served, cancelled false") == 2)
    }

    @Test("a service can report that it is ready")
    func signalling() async throws {
        let gate = Gate()
        let server = Manifold.service("server") { SlowServer(gate: gate) }.readiness(.signalled)
        try await withManualEngine([server]) { engine, _ in
            try await until(engine) { $0["server"]?.state == .started }
            gate.open()
            try await engine.ready(["server"])
        }
        #expect(WorkerContext.current?.manifold == nil)
    }

    @Test("an error of a service counts as a failure and is reported")
    func failing() async throws {
        let journal = Journal()
        let manifold = Manifold.service("server") { Server(journal: journal, failing: true) }.restart(.exact())
        try await withManualEngine([manifold]) { engine, clock in
            try await until(engine) { $0["server"]?.failureCount == 1 }
            #expect(await engine.report()["server"]?.lastError == "broken")
            clock.advance(by: .seconds(1))
            try await until(engine) { $0["server"]?.failureCount == 2 }
        }
    }

    @Test("a graceful shutdown of a service group stops the workers of its engine, dependents first")
    func inGroup() async throws {
        let journal = Journal()
        let engine = Engine(clock: ManualClock())
        try await engine.install(recordingChain(journal))
        let group = ServiceGroup(services: [engine], logger: Logger(label: "group"))
        let run = Task { try await group.run() }
        await journal.wait(for: "run c")
        await group.triggerGracefulShutdown()
        try await run.value
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
    }

    @Test("an engine can run as a service in another engine")
    func nested() async throws {
        let journal = Journal()
        let manifold = Manifold.service("inner") {
            let engine = Engine(clock: ManualClock())
            try await engine.install(recordingChain(journal))
            return engine
        }
        try await withManualEngine([manifold]) { engine, _ in
            await journal.wait(for: "run c")
            try await engine.bounce("inner")
            await journal.wait(for: "run c", count: 2)
        }
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
    }

    @Test("a worker does not inherit task-local values from the task that caused its start")
    func taskLocals() async throws {
        let journal = Journal()
        try await withManualEngine([]) { engine, _ in
            try await NoLocals.$leak.withValue("something") {
                try await engine.install([Manifold("x") { NoLocals(journal: journal) }])
            }
            await journal.wait(for: "local: nothing")
        }
    }
}
