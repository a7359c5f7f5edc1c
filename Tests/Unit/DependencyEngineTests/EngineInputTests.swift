import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Testing

/// A worker that passes the engine to the closure `act`, and then runs until the engine stops it.
private struct Insider: Worker {
    var engine: Engine
    var act: @Sendable (Engine) async throws -> Void = { _ in }

    func run(_ context: WorkerContext) async throws {
        try await self.act(self.engine)
        await context.stop.wait()
    }
}

/// Writes a line to the journal when it is deallocated. Tests use this to check that an engine releases its workers.
private final class Canary: Sendable {
    let journal: Journal

    init(_ journal: Journal) { self.journal = journal }
    deinit { self.journal.append("let go") }
}

@Suite(.timeLimit(.minutes(1))) struct EngineInputTests {
    @Test("the engine as an input is always available and adds no edge to the graph")
    func noEdge() async throws {
        let manifold = Manifold("insider", needs: .engine) { Insider(engine: $0) }
        #expect(manifold.edges.isEmpty)
        try await withManualEngine([manifold]) { engine, _ in
            try await engine.ready(["insider"])
            #expect(await engine.report()["insider"]?.inputs.isEmpty == true)
            #expect(await !engine.graph(.dot).contains("->"))
        }
    }

    @Test("a worker receives the engine that runs it, in addition to its other inputs")
    func same() async throws {
        let journal = Journal()
        let insider = Manifold("insider", needs: .a, .engine) { a, engine in
            Insider(engine: engine) { journal.append("\(a) \(ObjectIdentifier($0.runner))") }
        }
        try await withManualEngine([recordingChain(Journal())[0], insider]) { engine, _ in
            await journal.wait(for: "a \(ObjectIdentifier(engine.runner))")
        }
    }

    @Test("a worker can read the report of its own engine")
    func reports() async throws {
        let journal = Journal()
        let insider = Manifold("insider", needs: .engine) { engine in
            Insider(engine: engine) { engine in
                try await engine.ready(["insider"])
                journal.append("\(await engine.report()["insider"]?.state.rawValue ?? "nothing")")
                journal.append(try await engine.why("insider").reason)
            }
        }
        try await withManualEngine([insider]) { _, _ in await journal.wait(for: "running") }
        #expect(journal.lines == ["ready", "running"])
    }

    @Test("a worker can install other manifolds, which run independently of it")
    func installs() async throws {
        let journal = Journal()
        let insider = Manifold("insider", needs: .engine) { engine in
            Insider(engine: engine) { try await $0.install(recordingChain(journal)) }
        }
        try await withManualEngine([insider]) { engine, _ in
            await journal.wait(for: "run c")
            try await engine.uninstall("insider")
            try await engine.runner.settled()
            #expect(await engine.report()["c"]?.state == .ready)
        }
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
    }

    @Test("an invalid install by a worker throws an error in that worker, and affects no other manifold")
    func refused() async throws {
        let insider = Manifold("insider", needs: .engine) { engine in
            Insider(engine: engine) { try await $0.install([Manifold("insider") { IdleWorker() }]) }
        }
        try await withManualEngine([insider.restart(.exact())] + recordingChain(Journal())) { engine, _ in
            try await until(engine) { $0["insider"]?.state == .backingOff && $0["c"]?.state == .ready }
            let error = await engine.report()["insider"]?.lastError
            #expect(error?.contains("insider declared at DependencyEngineTests/EngineInputTests.swift") == true)
            #expect(await engine.report()["c"]?.startCount == 1)
        }
    }

    @Test("an engine that is provided as a resource satisfies the inputs of others")
    func provided() async throws {
        let supervisor = Resource<Engine>("supervisor")
        let journal = Journal()
        let manifolds = [
            Manifold("user", needs: supervisor) { engine in
                Insider(engine: engine) { journal.append("\(ObjectIdentifier($0.runner))") }
            },
            Manifold(supervisor, needs: .engine) {
                Insider(engine: $0)
            } provides: {
                $0.engine
            },
        ]
        try await withManualEngine(manifolds) { engine, _ in
            await journal.wait(for: "\(ObjectIdentifier(engine.runner))")
        }
    }

    @Test("a hundred workers can install manifolds at the same time, and each starts once")
    func stress() async throws {
        let parents = (0..<100).map { number in
            Manifold("parent \(number)", needs: .engine) { engine in
                Insider(engine: engine) { engine in
                    try await engine.install([
                        Manifold("child \(number)", needs: Resource<Void>("parent \(number)")) { _ in IdleWorker() }
                    ])
                }
            }
        }
        try await withManualEngine(parents) { engine, _ in
            try await until(engine) { report in
                report.manifolds.count == 200 && report.manifolds.allSatisfy { $0.state == .ready }
            }
            #expect(await engine.report().manifolds.allSatisfy { $0.startCount == 1 && $0.failureCount == 0 })
        }
    }

    @Test("exactly one of a hundred concurrent installs of the same name succeeds")
    func race() async throws {
        try await withManualEngine { engine, _ in
            let tasks = (0..<100).map { _ in
                Task { try await engine.install([Manifold("same") { IdleWorker() }]) }
            }
            var refused = 0
            for task in tasks {
                if case .failure(let error) = await task.result, case EngineError.Code.nameInUse = error {
                    refused += 1
                }
            }
            #expect(refused == 99)
            try await engine.ready(["same"])
            #expect(await engine.report()["same"]?.generation == 1)
        }
    }

    @Test("a worker can bounce, park and uninstall itself")
    func itself() async throws {
        let bouncing = Manifold("bouncing", needs: .engine) { engine in
            ClosureWorker { context in
                if context.generation == 1 { try await engine.bounce("bouncing") }
                await context.stop.wait()
            }
        }
        let parking = Manifold("parking", needs: .engine) { Insider(engine: $0) { try await $0.park("parking") } }
        let leaving = Manifold("leaving", needs: .engine) {
            Insider(engine: $0) { try await $0.uninstall("leaving") }
        }
        try await withManualEngine([bouncing, parking, leaving]) { engine, _ in
            try await until(engine) {
                $0["bouncing"]?.generation == 2 && $0["bouncing"]?.state == .ready && $0["parking"]?.state == .parked
                    && $0["leaving"] == nil
            }
            #expect(await engine.report().manifolds.allSatisfy { $0.failureCount == 0 })
        }
    }

    @Test("a worker can shut down its own engine")
    func shutsDown() async throws {
        let journal = Journal()
        let engine = Engine(clock: ManualClock())
        try await engine.install(recordingChain(journal))
        try await engine.install([
            Manifold("last", needs: .c, .engine) { _, engine in Insider(engine: engine) { $0.shutdown() } }
        ])
        try await engine.run()
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
    }

    @Test("an engine that its workers have stored is released after its end")
    func released() async throws {
        let journal = Journal()
        func use() async throws {
            let engine = Engine(clock: ManualClock())
            let canary = Canary(journal)
            try await engine.install([
                Manifold(Resource<Engine>("supervisor"), needs: .engine) { engine in
                    Insider(engine: engine) { engine in
                        _ = canary
                        engine.shutdown()
                    }
                } provides: {
                    $0.engine
                }
            ])
            try await engine.run()
        }
        try await use()
        await journal.wait(for: "let go")
    }
}
