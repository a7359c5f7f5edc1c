import DependencyEngineTesting
import Testing

@testable import DependencyEngine

/// Writes a line to the journal when it is deallocated.
private final class Token: Sendable {
    let journal: Journal

    init(_ journal: Journal) { self.journal = journal }
    deinit { self.journal.append("token released") }
}

/// Tests `Manifold.job`, which does some work once, and `Manifold.computed`, which computes a value from its inputs.
@Suite(.timeLimit(.minutes(1))) struct JobTests {
    /// Provides `a1` after its first start, `a2` after the second, and so on.
    private func counting() -> Manifold {
        let starts = Box()
        return Manifold(.a) {
            starts.value += 1
            return IdleWorker()
        } provides: { _ in
            "a\(starts.value)"
        }
    }

    @Test("a computed value is computed from its inputs, and again after an input has restarted")
    func computed() async throws {
        let journal = Journal()
        let manifolds: [Manifold] = [
            self.counting(), .computed(.b, needs: .a) { a in "b of \(a)" },
            Manifold("user", needs: .b) { b in Recording(name: b, journal: journal) },
        ]
        try await withManualEngine(manifolds) { engine, _ in
            await journal.wait(for: "run b of a1")
            try await engine.bounce(.a)
            await journal.wait(for: "run b of a2")
        }
    }

    @Test("an error while a value is computed is a failure")
    func failedComputation() async throws {
        let failing = Manifold.computed(.a) { () async throws -> String in throw Broken() }
        try await withManualEngine([failing]) { engine, _ in
            try await until(engine) { $0["a"]?.state == .backingOff }
            #expect(await engine.report()["a"]?.lastError == "broken")
        }
    }

    @Test("a manifold that needs a job starts when the work is done, and keeps running")
    func before() async throws {
        let journal = Journal()
        let gate = Gate()
        let migration = Manifold.job("migration") {
            journal.append("migration begins")
            await gate.pass()
            journal.append("migration ends")
        }
        let server = Manifold("server", needs: Resource<Void>("migration")) { _ in
            Recording(name: "server", journal: journal)
        }
        try await withManualEngine([server, migration]) { engine, clock in
            await journal.wait(for: "migration begins")
            try await until(engine) { $0["migration"]?.state == .started }
            #expect(
                try await engine.why("server").text == """
                    migration: started: its work is not done yet
                    └─ affects server
                    server: waiting: waits for migration
                    """
            )
            gate.open()
            await journal.wait(for: "run server")
            clock.advance(by: .seconds(3600))
            try await engine.runner.settled()
            #expect(await engine.report().manifolds.allSatisfy { $0.state == .ready && $0.generation == 1 })
        }
        #expect(journal.lines == ["migration begins", "migration ends", "run server", "end server"])
    }

    @Test("a job provides its result, and stays ready when its input restarts")
    func result() async throws {
        let journal = Journal()
        let manifolds: [Manifold] = [
            self.counting(),
            .job(.b, needs: .a) { a in
                journal.append("work with \(a)")
                return "result of \(a)"
            },
            Manifold("user", needs: .b) { b in Recording(name: b, journal: journal) },
        ]
        try await withManualEngine(manifolds) { engine, _ in
            await journal.wait(for: "run result of a1")
            try await engine.bounce(.a)
            try await until(engine) { $0["a"]?.generation == 2 && $0["a"]?.state == .ready }
            try await engine.runner.settled()
            #expect(await engine.report()["b"]?.generation == 1)
            #expect(await engine.report()["user"]?.generation == 1)
        }
        #expect(journal.lines == ["work with a1", "run result of a1", "end result of a1"])
    }

    @Test("a job is cancelled if its input stops during the work, and done again with the new input")
    func interrupted() async throws {
        let journal = Journal()
        let job = Manifold.job("job", needs: .a) { a in
            journal.append("work with \(a)")
            guard a == "a1" else { return }
            // Wait until the task is cancelled. Nothing stops this new signal, so only cancellation ends the wait.
            await StopSignal.standalone().signal.wait()
            journal.append("cancelled \(Task.isCancelled)")
            try Task.checkCancellation()
        }
        try await withManualEngine([self.counting(), job]) { engine, _ in
            await journal.wait(for: "work with a1")
            try await engine.bounce(.a)
            await journal.wait(for: "work with a2")
            try await engine.ready(["job"])
            #expect(await engine.report()["job"]?.failureCount == 0)
        }
        #expect(journal.lines == ["work with a1", "cancelled true", "work with a2"])
    }

    @Test("a job that fails is done again after a delay")
    func retried() async throws {
        let journal = Journal()
        let job = Manifold.job("job") {
            journal.append("work")
            if journal.count("work") == 1 { throw Broken() }
        }
        try await withManualEngine([job.restart(.exact())]) { engine, clock in
            try await until(engine) { $0["job"]?.state == .backingOff }
            clock.advance(by: .seconds(1))
            try await engine.ready(["job"])
        }
        #expect(journal.lines == ["work", "work"])
    }

    @Test("a bounce of a job does the work again")
    func bounced() async throws {
        let journal = Journal()
        let job = Manifold.job("job") { journal.append("work") }
        try await withManualEngine([job]) { engine, _ in
            try await engine.ready(["job"])
            try await engine.bounce("job")
            await journal.wait(for: "work", count: 2)
        }
    }

    @Test("a job releases the values of its inputs when the work is done")
    func released() async throws {
        let journal = Journal()
        let token = Resource<Token>("token")
        let job = Manifold.job("job", needs: token) { _ in journal.append("work") }
        try await withManualEngine([.computed(token) { Token(journal) }, job]) { engine, _ in
            try await engine.ready(["job"])
            try await engine.park(token.name)
            await journal.wait(for: "token released")
            #expect(await engine.report()["job"]?.state == .ready)
        }
    }

    @Test("changes of required, optional and live inputs have no effect on a job that is done")
    func unaffected() throws {
        var rig = try MachineRig([
            declare("a"), declare("o"), declare("l"),
            declare("job", needs: ["a"], optional: ["o"], after: ["l"], readiness: .signalled, isJob: true),
            declare("user", needs: ["job"]),
        ])
        rig.started("a", "o", "l")
        rig.started("job")
        rig.signalReady("job")
        rig.started("user")
        for name in ["a", "o", "l"] {
            rig.send(.request(.bounce, rig.id(name)))
            rig.ended(name)
            rig.started(name)
        }
        rig.advance(.seconds(1))
        for name in ["a", "o", "l"] { rig.send(.request(.park, rig.id(name))) }
        rig.ended("a", "o", "l")
        rig.advance(.seconds(1))
        #expect(rig.state("job") == .ready && rig.state("user") == .ready)
        #expect(rig.node("job").generation == 1 && rig.node("user").generation == 1)
        rig.send(.shutdown(.graceful))
        rig.ended("user", "job")
        #expect(rig.outcome == .completed)
    }
}
