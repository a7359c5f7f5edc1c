import DependencyEngineTesting
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(1))) struct StampedTests {
    @Test("an outdated stamped value throws an error with its provider and generation")
    func expires() throws {
        let (stamped, expire) = Stamped.standalone("full", provider: "cache", generation: 3)
        #expect(stamped.isCurrent)
        #expect(try stamped.value == "full")
        expire()
        #expect(!stamped.isCurrent)
        let error = #expect(throws: StaleInput(provider: "cache", generation: 3)) { try stamped.value }
        #expect(
            error?.description
                == "cache of generation 3 was used after its provider failed, stopped or was replaced"
        )
    }

    @Test("a worker that throws StaleInput restarts immediately, and this is not counted as a failure")
    func bounces() throws {
        var rig = try MachineRig([declare("b")])
        rig.started("b")
        rig.advance(.seconds(1))
        _ = rig.take()
        rig.ended("b", error: StaleInput(provider: "a", generation: 1))
        #expect(rig.take() == ["retract b", "start b"])
        #expect(rig.node("b").failures.total == 0)
        #expect(rig.node("b").failures.lastError == nil)
        #expect(rig.events.last { $0.kind == .bounced }?.reason?.hasPrefix("a of generation 1") == true)
    }

    @Test("if a worker throws StaleInput more than five times at short intervals, its restarts are delayed")
    func slowed() throws {
        var rig = try MachineRig([declare("b", policy: .exact())])
        for _ in 1...6 {
            rig.started("b")
            rig.ended("b", error: StaleInput(provider: "a", generation: 1))
        }
        #expect(rig.retryIn("b") == .seconds(1))
        #expect(rig.node("b").failures.total == 0)
    }

    @Test("values are outdated immediately after a crash, but after a planned stop only when all users have ended")
    func sameTurn() async throws {
        let journal = Journal()
        let crash = Gate()
        let provider = Manifold(.a) {
            ClosureWorker { context in
                if context.generation == 1 {
                    await crash.pass()
                    throw Broken()
                }
                await context.stop.wait()
            }
        } provides: { _ in
            "full"
        }
        let user = Manifold("user", needs: .a.stamped, .a.optional.stamped) { a, optional in
            ClosureWorker { context in
                journal.append("holds \(a.provider) \(a.generation) \(optional?.generation ?? 0)")
                await context.stop.wait()
                journal.append("\(a.generation) is \(a.isCurrent ? "current" : "stale")")
                _ = try a.value
            }
        }
        try await withEngine([provider, user]) { engine, clock in
            await journal.wait(for: "holds a 1 1")
            crash.open()
            await journal.wait(for: "1 is stale")
            try await until(engine) { $0["a"]?.state == .backingOff }
            clock.advance(by: .seconds(2))
            await journal.wait(for: "holds a 2 2")
            try await engine.bounce("a")
            await journal.wait(for: "2 is current")
            try await until(engine) { $0["user"]?.generation == 3 }
            #expect(await engine.report()["user"]?.failureCount == 0)
        }
    }

    @Test("a value from a deferred handle is outdated when its provider restarts")
    func deferred() async throws {
        let journal = Journal()
        let go = Gate()
        let provider = Manifold(.a) {
            Recording(name: "a", journal: journal)
        } provides: {
            $0.name
        }
        let user = Manifold("user", needs: .a.deferred) { a in
            ClosureWorker { context in
                guard context.generation == 1 else { return await context.stop.wait() }
                _ = try await a.value(timeout: .seconds(5))
                guard let stamped = a.stamped else { return }
                journal.append("has \(try stamped.value) \(stamped.generation)")
                await go.pass()
                _ = try stamped.value
            }
        }
        try await withEngine([provider, user]) { engine, _ in
            await journal.wait(for: "has a 1")
            try await engine.bounce("a")
            try await until(engine) { $0["a"]?.generation == 2 && $0["a"]?.state == .ready }
            go.open()
            try await until(engine) { $0["user"]?.generation == 2 }
            #expect(await engine.report()["user"]?.failureCount == 0)
        }
    }
}
