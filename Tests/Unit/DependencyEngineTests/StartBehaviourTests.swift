import DependencyEngine
import DependencyEngineTesting
import Testing

/// A worker that is a class, so that tests can tell two instances apart.
private final class Unique: Worker {
    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

@Suite(.timeLimit(.minutes(1))) struct StartBehaviourTests {
    @Test("the output of a manifold comes from its current worker")
    func provides() async throws {
        let journal = Journal()
        let worker = Resource<Unique>("worker")
        let manifolds = [
            Manifold(worker) {
                let worker = Unique()
                journal.append("made \(ObjectIdentifier(worker))")
                return worker
            } provides: {
                $0
            },
            Manifold("user", needs: worker) { worker in
                journal.append("given \(ObjectIdentifier(worker))")
                // Capture `worker` to keep it in memory. The test compares workers by their addresses, and a new worker
                // could reuse the address of a deallocated one.
                return Recording(name: "user", journal: journal) { _ in _ = worker }
            },
        ]
        try await withManualEngine(manifolds) { engine, _ in
            try await engine.ready(["user"])
            try await engine.bounce("worker")
            await journal.wait(for: "run user", count: 2)
        }
        let made = journal.lines.filter { $0.hasPrefix("made") }
        #expect(made.count == 2)
        #expect(journal.lines.filter { $0.hasPrefix("given") } == made.map { $0.replacing("made", with: "given") })
    }

    @Test("a start function that cancels its own task does not cancel the worker")
    func cancelledByItself() async throws {
        let journal = Journal()
        let manifold = Manifold("a") {
            withUnsafeCurrentTask { $0?.cancel() }
            return ClosureWorker { context in
                journal.append(Task.isCancelled ? "cancelled" : "running")
                context.ready()
                await context.stop.wait()
            }
        }
        try await withManualEngine([manifold.readiness(.signalled)]) { engine, _ in try await engine.ready(["a"]) }
        #expect(journal.lines == ["running"])
    }

    @Test("a start function is cancelled when the engine ends, and not called again")
    func cancelledByShutdown() async throws {
        let journal = Journal()
        let slow = Manifold("slow") {
            journal.append("start")
            await StopSignal.standalone().signal.wait()
            journal.append("cancelled \(Task.isCancelled)")
            try Task.checkCancellation()
            return IdleWorker()
        }
        try await withManualEngine([slow]) { _, _ in await journal.wait(for: "start") }
        #expect(journal.lines == ["start", "cancelled true"])
    }

    @Test("a running start function notices its cancellation when an input stops, and is called again")
    func cancelledByInput() async throws {
        let journal = Journal()
        let slow = Manifold("slow", needs: .a) { _ in
            journal.append("start")
            if journal.count("start") == 1 {
                await StopSignal.standalone().signal.wait()
                try Task.checkCancellation()
            }
            return IdleWorker()
        }
        try await withManualEngine([recordingChain(Journal())[0], slow]) { engine, _ in
            await journal.wait(for: "start")
            try await engine.bounce("a")
            try await until(engine) { $0["slow"]?.state == .ready && $0["a"]?.startCount == 2 }
            #expect(await engine.report()["slow"]?.failureCount == 0)
        }
        #expect(journal.lines == ["start", "start"])
    }

    @Test("an engine without manifolds can run")
    func empty() async throws {
        try await withManualEngine { engine, _ in
            try await engine.install([])
            try await engine.runner.settled()
            #expect(await engine.report().manifolds.isEmpty)
            #expect(await engine.report().state == .running)
        }
    }

    @Test("if one manifold of an install is invalid, none is installed")
    func atomic() async throws {
        let good = recordingChain(Journal())
        let bad = [
            Manifold("a") { IdleWorker() }, Manifold("") { IdleWorker() },
            Manifold("bad", needs: Resource<Int>("c")) { _ in IdleWorker() },
            Manifold("bad", needs: Resource<Void>("bad")) { _ in IdleWorker() },
        ]
        try await withManualEngine { engine, _ in
            for one in bad {
                await #expect(throws: EngineError.self) { try await engine.install(good + [one]) }
                #expect(await engine.report().manifolds.isEmpty)
            }
            try await engine.install(good)
            try await engine.ready(["a", "b", "c"])
        }
    }

    @Test("the error that run throws contains the error of the worker")
    func fatalIdentity() async throws {
        final class Particular: Error {}
        let particular = Particular()
        let engine = Engine(clock: ManualClock())
        try await engine.install([Manifold("x") { ClosureWorker { _ in throw Verdict.fatal(particular) } }])
        let error = await #expect(throws: EngineError.self) { try await engine.run() }
        #expect(error?.underlyingError as? Particular === particular)
    }

    @Test("a worker that ignores its stop and its cancellation does not delay reports or installs")
    func ignoresEverything() async throws {
        let gate = Gate()
        let journal = Journal()
        let deaf = Manifold(.a) {
            ClosureWorker { _ in
                journal.append("run")
                await gate.pass()
            }
        } provides: { _ in
            "deaf"
        }
        let user = Manifold("user", needs: .a) { _ in IdleWorker() }
        try await withManualEngine([deaf, user]) { engine, _ in
            defer { gate.open() }
            await journal.wait(for: "run")
            try await engine.bounce("a")
            #expect(await engine.report().state == .running)
            #expect(try await !engine.why("user").text.isEmpty)
            try await engine.install([Manifold("other") { IdleWorker() }])
            try await engine.ready(["other"])
            #expect(await engine.report()["a"]?.state == .stopping)
        }
    }
}
