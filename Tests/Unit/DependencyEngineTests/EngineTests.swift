import DependencyEngine
import DependencyEngineTesting
import ServiceLifecycle
import Testing

@Suite(.timeLimit(.minutes(1))) struct EngineTests {
    @Test("a start function receives required, optional and deferred inputs")
    func values() async throws {
        let journal = Journal()
        let manifolds = [
            Manifold(.a) {
                Recording(name: "a", journal: journal)
            } provides: { _ in
                "value of a"
            },
            Manifold("user", needs: .a, .b.optional, .c.deferred) { a, b, c in
                journal.append("\(a), \(b ?? "no b"), \(c.current ?? "no c")")
                return Recording(name: "user", journal: journal)
            },
        ]
        try await withManualEngine(manifolds) { engine, _ in
            try await engine.ready(["user"])
            #expect(journal.lines.contains("value of a, no b, no c"))
        }
    }

    @Test("a manifold can need a resource that has no value")
    func existenceOnly() async throws {
        let journal = Journal()
        let manifolds = [
            Manifold("plain") { Recording(name: "plain", journal: journal) },
            Manifold("user", needs: Resource<Void>("plain")) { _ in Recording(name: "user", journal: journal) },
        ]
        try await withManualEngine(manifolds) { engine, _ in try await engine.ready(["plain", "user"]) }
        #expect(journal.ends.suffix(2) == ["end user", "end plain"])
    }

    @Test("a bounce stops dependents before their input and restarts all in order")
    func bounce() async throws {
        let journal = Journal()
        try await withManualEngine(recordingChain(journal)) { engine, _ in
            try await engine.ready(["c"])
            await journal.wait(for: "run c")
            try await engine.bounce("a")
            await journal.wait(for: "run c", count: 2)
            #expect(journal.ends.prefix(3) == ["end c", "end b", "end a"])
            let report = await engine.report()
            #expect(["a", "b", "c"].allSatisfy { report[$0]?.startCount == 2 })
        }
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"], "and a shutdown keeps the same order")
    }

    @Test("a failed worker restarts after its back-off and receives its generation and attempt")
    func restart() async throws {
        let journal = Journal()
        let manifold = Manifold("x") {
            Recording(name: "x", journal: journal) { context in
                journal.append("generation \(context.generation) attempt \(context.attempt)")
                if context.generation < 3 { throw Broken() }
            }
        }
        .restart(.exact())
        try await withManualEngine([manifold]) { engine, clock in
            for (delay, failures) in [(1, 1), (2, 2)] {
                try await until(engine) { $0["x"]?.failureCount == failures }
                #expect(await engine.report()["x"]?.retryInMilliseconds == delay * 1000)
                clock.advance(by: .seconds(delay))
            }
            await journal.wait(for: "generation 3 attempt 3")
        }
        #expect(journal.count("run x") == 3)
    }

    @Test("dependents wait until a worker signals its readiness")
    func signalled() async throws {
        let journal = Journal()
        let gate = Gate()
        let flag = Manifold(.a) {
            ClosureWorker { context in
                await gate.pass()
                context.ready()
                await context.stop.wait()
            }
        } provides: { _ in
            "leader"
        }
        .readiness(.signalled)
        let user = Manifold("user", needs: .a) { _ in Recording(name: "user", journal: journal) }
        try await withManualEngine([flag, user]) { engine, _ in
            try await engine.runner.settled()
            let report = await engine.report()
            #expect(report["user"]?.state == .waiting)
            #expect([.started, .starting].contains(report["a"]?.state))
            gate.open()
            try await engine.ready(["user"])
        }
    }

    @Test("a worker returned by a cancelled start function runs once with its stop requested, and is not cancelled")
    func cancelledStart() async throws {
        let journal = Journal()
        let gate = Gate()
        let manifold = Manifold("x") {
            journal.append("start")
            await gate.pass()
            return ClosureWorker { context in
                journal.append("run asked \(context.stop.isRequested) cancelled \(Task.isCancelled)")
            }
        }
        try await withManualEngine([manifold]) { engine, _ in
            await journal.wait(for: "start")
            try await engine.park("x")
            gate.open()
            try await engine.runner.settled()
            #expect(await engine.report()["x"]?.state == .parked)
        }
        #expect(journal.lines == ["start", "run asked true cancelled false"])
    }

    @Test("a worker that ignores its stop is cancelled after 10 s and abandoned after 15 s")
    func ignoresStop() async throws {
        let journal = Journal()
        let gate = Gate()
        let manifold = Manifold("deaf") {
            ClosureWorker { _ in
                journal.append("run")
                await withTaskCancellationHandler {
                    await gate.pass()
                } onCancel: {
                    journal.append("cancelled")
                }
            }
        }
        try await withManualEngine([manifold] + recordingChain(journal)) { engine, clock in
            await journal.wait(for: "run")
            try await engine.park("deaf")
            clock.advance(by: .seconds(10))
            await journal.wait(for: "cancelled")
            clock.advance(by: .seconds(5))
            try await engine.runner.settled()
            #expect(await engine.report()["deaf"]?.abandoned == 1)
            try await engine.resume("deaf")
            #expect(await engine.report()["deaf"]?.state == .waiting)
            gate.open()
            await journal.wait(for: "run", count: 2)
            #expect(await engine.report()["deaf"]?.abandoned == 0)
        }
    }

    @Test("a start function that never returns does not block the engine")
    func stuckStart() async throws {
        let gate = Gate()
        let journal = Journal()
        let clock = ManualClock()
        let engine = Engine(configuration: EngineConfiguration(seed: 1), clock: clock)
        try await engine.install([
            Manifold("stuck") {
                journal.append("start")
                await gate.pass()
                return Recording(name: "stuck", journal: journal)
            }
        ])
        let run = Task { try await engine.run() }
        await journal.wait(for: "start")
        engine.shutdown()
        try await until(engine) { $0.state == .stopping }
        clock.advance(by: .seconds(5))
        await #expect(throws: EngineError.self) { try await run.value }
        #expect(await engine.report()["stuck"]?.abandoned == 1)
        gate.open()
        await journal.wait(for: "end stuck")
    }

    @Test("run throws the fatal error of the worker that ended the engine")
    func fatal() async throws {
        let journal = Journal()
        let engine = Engine(clock: ManualClock())
        try await engine.install(
            recordingChain(journal) + [
                Manifold("bad", needs: .c) { _ in ClosureWorker { _ in throw Verdict.fatal(Broken()) } }
            ]
        )
        let error = await #expect(throws: EngineError.self) { try await engine.run() }
        #expect(error?.code == .fatal && error?.manifolds == ["bad"] && error?.underlyingError is Broken)
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
    }

    @Test("run throws the exit code of a manifold that failed too often")
    func budget() async throws {
        let engine = Engine(clock: ManualClock())
        let policy = RestartPolicy(budget: 1, exhausted: .endEngine(code: 78))
        try await engine.install([Manifold("x") { ClosureWorker { _ in throw Broken() } }.restart(policy)])
        let error = await #expect(throws: EngineError.self) { try await engine.run() }
        #expect(error == .budgetSpent(manifold: "x", code: 78, lastError: "broken"))
        #expect(error?.exitStatus == 78)
    }

    @Test("manifolds can be installed and uninstalled while the engine runs")
    func dynamic() async throws {
        let journal = Journal()
        try await withManualEngine([]) { engine, _ in
            try await engine.install(recordingChain(journal))
            try await engine.ready(["a", "b", "c"])
            try await engine.uninstall("b")
            try await engine.runner.settled()
            let report = await engine.report()
            #expect(report["b"]?.state == .unknown)
            #expect(report["c"]?.reason == "waits for b")
            try await engine.install([recordingChain(journal)[1]])
            try await engine.ready(["c"])
        }
    }

    @Test("an injected failure restarts the worker after its back-off, and its dependents")
    func fail() async throws {
        let journal = Journal()
        try await withManualEngine(recordingChain(journal).map { $0.restart(.exact()) }) { engine, clock in
            try await engine.ready(["c"])
            try await engine.fail("a", Broken())
            try await engine.runner.settled()
            #expect(await engine.report()["a"]?.lastError == "broken")
            clock.advance(by: .seconds(1))
            await journal.wait(for: "run c", count: 2)
            #expect(await engine.report()["b"]?.failureCount == 0)
        }
    }

    @Test("requests with an unknown name throw an error that says what to do")
    func unknownNames() async throws {
        try await withManualEngine([]) { engine, _ in
            let error = await #expect(throws: EngineError.self) { try await engine.bounce("x") }
            #expect(error?.description == "no manifold is called \"x\"; see the report for the names")
            await #expect(throws: EngineError.self) { try await engine.why("x") }
            await #expect(throws: EngineError.self) { try await engine.fail("x", Broken()) }
            await #expect(throws: EngineError.self) { try await engine.park("x") }
            await #expect(throws: EngineError.self) { try await engine.resume("x") }
            await #expect(throws: EngineError.self) { try await engine.uninstall("x") }
        }
    }

    @Test("requests and questions accept a resource instead of a name")
    func resources() async throws {
        let journal = Journal()
        try await withManualEngine(recordingChain(journal)) { engine, _ in
            try await engine.ready(.a, .b, .c)
            try await engine.bounce(.a)
            await journal.wait(for: "run c", count: 2)
            try await engine.park("b")
            try await until(engine) { $0["b"]?.state == .parked }
            #expect(try await engine.why("b").reason == "parked on request")
            try await engine.resume("b")
            try await engine.ready(.a, .b, .c)
            try await engine.uninstall("c")
            try await until(engine) { $0["c"] == nil }
        }
    }

    @Test("an explanation contains what a worker waits for")
    func waitsFor() async throws {
        let journal = Journal()
        let manifold = Manifold("shard") {
            ClosureWorker { context in
                context.waits(for: "its lease")
                journal.append("waits")
                await context.stop.wait()
            }
        }
        .readiness(.signalled)
        try await withManualEngine([manifold]) { engine, _ in
            await journal.wait(for: "waits")
            let explanation = try await engine.why("shard")
            #expect(explanation.reason == "has not reported that it is ready; waits for its lease")
        }
    }

    @Test("a worker can sleep until a time of the engine's clock, which a test can move")
    func clock() async throws {
        let journal = Journal()
        let manifold = Manifold("hourly") {
            ClosureWorker { context in
                let end = context.clock.now.advanced(by: .seconds(3600))
                journal.append("sleeps")
                try await context.clock.sleep(until: end)
                journal.append("awake")
                await context.stop.wait()
            }
        }
        try await withManualEngine([manifold]) { engine, clock in
            await journal.wait(for: "sleeps")
            clock.advance(by: .seconds(3600))
            await journal.wait(for: "awake")
            #expect(engine.clock.now.offset == .seconds(3600))
        }
    }

    @Test("an engine can run only once, and ends immediately after an earlier shutdown")
    func runs() async throws {
        let journal = Journal()
        let engine = Engine(clock: ManualClock())
        try await engine.install(recordingChain(journal))
        engine.shutdown()
        try await engine.run()
        await #expect(throws: EngineError.self) { try await engine.run() }
        await #expect(throws: EngineError.ended) { try await engine.install([declare("late")]) }
        #expect(!journal.lines.contains("run c"))
    }

    @Test("cancelling the task that runs the engine cancels its workers")
    func cancelled() async throws {
        let journal = Journal()
        let engine = Engine(clock: ManualClock())
        try await engine.install([
            Manifold("x") {
                ClosureWorker { context in
                    journal.append("run")
                    await context.stop.wait()
                    // The worker keeps running after the stop request, and ends only when it is cancelled.
                    while !Task.isCancelled { await Task.yield() }
                    journal.append("cancelled")
                }
            }
        ])
        let run = Task { try await engine.run() }
        await journal.wait(for: "run")
        run.cancel()
        try await run.value
        #expect(journal.lines == ["run", "cancelled"])
    }

    @Test("waiting for readiness ends with the engine and with the waiting task")
    func waiting() async throws {
        let engine = Engine(clock: ManualClock())
        let never = Manifold("never") { IdleWorker() }.readiness(.signalled)
        try await engine.install(recordingChain(Journal()) + [never])
        let run = Task { try await engine.run() }
        try await engine.ready(["c"])
        let cancelled = Task { try await engine.ready(["never"]) }
        cancelled.cancel()
        await #expect(throws: CancellationError.self) { try await cancelled.value }
        let waiting = Task { try await engine.ready(["never"]) }
        engine.shutdown()
        try await run.value
        await #expect(throws: EngineError.self) { try await waiting.value }
        await #expect(throws: EngineError.self) { try await engine.ready(["a"]) }
        try await engine.runner.settled()
    }
}
