import DependencyEngine
import DependencyEngineTesting
import Testing

@Suite(.timeLimit(.minutes(1))) struct ScopedTests {
    @Test("a scope cleans up after a failed start, and after its dependents without being cancelled")
    func cleansUp() async throws {
        let journal = Journal()
        let scope = Manifold.scoped(.b, needs: .a) { a, provide in
            defer { journal.append("closed, cancelled: \(Task.isCancelled)") }
            if journal.lines.isEmpty { throw Broken() }
            await provide("b of \(a)")
        }
        let user = Manifold("user", needs: .b) { b in Recording(name: b, journal: journal) }
        try await withManualEngine([.constant(.a, "a"), scope, user]) { engine, clock in
            try await until(engine) { $0["b"]?.lastError == "broken" }
            clock.advance(by: .seconds(2))
            try await engine.ready(["user"])
        }
        #expect(journal.lines == ["closed, cancelled: false", "run b of a", "end b of a", "closed, cancelled: false"])
    }

    @Test("a scope that takes too long to start is cancelled")
    func slowStart() async throws {
        let journal = Journal()
        let scope = Manifold.scoped(.a) { _ in
            journal.append("opened")
            defer { journal.append("closed") }
            try await ManualClock().sleep(for: .seconds(1))
        }
        try await withManualEngine([scope.starting(within: .seconds(3))]) { engine, clock in
            await journal.wait(for: "opened")
            clock.advance(by: .seconds(3))
            try await until(engine) { $0["a"]?.state == .backingOff }
            #expect(journal.lines == ["opened", "closed"])
        }
    }

    @Test("a scope fails if it ends too early", arguments: [false, true])
    func earlyEnd(provides: Bool) async throws {
        let scope = Manifold.scoped(.a) { provide in
            withUnsafeCurrentTask { $0?.cancel() }
            if provides { await provide("a") }
        }
        try await withManualEngine([scope]) { engine, _ in
            try await until(engine) { $0["a"]?.lastError?.contains("returned") == true }
        }
    }

    @Test("the probe of a scope decides when it is ready, and when it is stuck")
    func probe() async throws {
        let calls = Box()
        let scope = Manifold.scoped(.a) { provide in
            await provide("a")
        } ready: { _ in
            calls.value += 1
            if calls.value != 2 { throw Broken() }
        }
        let checked = scope.readiness(.probed(every: .zero)).liveness(.probed(every: .milliseconds(1))).restart(.never)
        try await withEngine([checked], failing: ["a"]) { engine in
            try await until(engine, within: .seconds(25)) { $0["a"]?.state == .parked }
        }
        #expect(calls.value >= 2)
    }

    @Test("a scope can signal its readiness even before it provides its value")
    func signalled() async throws {
        let scope = Manifold.scoped(.a) { provide in
            WorkerContext.current?.ready()
            await provide("a")
        }
        #expect(try await withEngine([scope.readiness(.signalled)]) { try await $0.value(of: .a) } == "a")
    }

    @Test("a stop during a call that blocks does not cancel the clean-up")
    func blockingOpen() async throws {
        let (journal, condition) = (Journal(), Condition())
        let scope = Manifold.scoped(.a) { provide in
            journal.append("opens")
            condition.wait()
            await provide("a")
            journal.append("closed, cancelled: \(Task.isCancelled)")
        }
        try await withEngine([scope.stopping(cancelled: .seconds(60))]) { engine in
            await journal.wait(for: "opens")
            try await engine.park("a")
            // Install `b` and wait for it, to be sure that the engine has cancelled the start of `a`. The engine starts
            // `b` only after that.
            try await engine.install([.constant(.b, "b")])
            try await engine.ready(.b)
            condition.open()
        }
        #expect(journal.lines.last == "closed, cancelled: false")
    }

    @Test("options that cannot work with a form are rejected with a remedy")
    func rejectedOptions() {
        let (value, job) = (Manifold.constant(.a, "a"), Manifold.job("a") {})
        let probed = Manifold.computed(.a) {
            "a"
        } ready: { _ in
        }
        let cases = [
            (value.readiness(.signalled), "Manifold.scoped"),
            (value.liveness(.heartbeat(within: .seconds(1))), "Manifold.scoped"),
            (value.readiness(.probed()), "add a ready: closure"),
            (job.readiness(.started), ".signalled(within:)"), (job.liveness(.probed()), ".heartbeat"),
            (probed.readiness(.started), "never be called"),
        ]
        for (manifold, remedy) in cases {
            let error = #expect(throws: EngineError.self) { try MachineRig([manifold]) }
            #expect(error?.description.contains(remedy) == true)
        }
    }

    @Test("a job that calls ready() is still not ready before its work is done")
    func earlyJob() async throws {
        let job = Manifold.job(.a) {
            WorkerContext.current?.ready()
            return "done"
        }
        #expect(try await withEngine([job]) { try await $0.value(of: .a) } == "done")
    }
}
