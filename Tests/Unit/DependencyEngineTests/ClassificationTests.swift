import DependencyEngineTesting
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(2))) struct ClassificationTests {
    @Test(
        "unclassified errors are retried, and a classification can request any other reaction"
    )
    func classes() throws {
        #expect(MachineFailure(Broken()).kind == .failed)
        let verdicts: [(Verdict?, MachineFailure.Kind)] = [
            (nil, .failed), (.retry(after: .seconds(9), because: Broken()), .failed), (.park("no"), .parked),
            (.bounce("again"), .bounce), (.fatal(Broken()), .fatal),
        ]
        for (verdict, kind) in verdicts {
            let failure = MachineFailure(Broken()) { _ in verdict }
            #expect(failure.kind == kind)
            #expect(failure.retryAfter == (verdict != nil && kind == .failed ? .seconds(9) : nil))
            #expect(failure.cause is Broken)
        }
    }

    @Test("a verdict is never classified")
    func verdicts() throws {
        let verdicts: [(Verdict, MachineFailure.Kind)] = [
            (.park("x"), .parked), (.bounce("x"), .bounce), (.fatal(Broken()), .fatal),
            (.retry(after: .seconds(1), because: Broken()), .failed),
        ]
        for (verdict, kind) in verdicts {
            let failure = MachineFailure(verdict) { _ in
                Issue.record("classified the verdict \(verdict)")
                return nil
            }
            #expect(failure.kind == kind)
        }
    }

    @Test("an error classified as permanent parks the manifold until an input changes, and is not counted as a failure")
    func parks() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        rig.ended("b", failure: MachineFailure(Broken()) { _ in .park("the password is wrong") })
        rig.advance(.seconds(600))
        #expect(rig.state("b") == .parked)
        #expect(rig.machine.reason(rig.id("b"), now: rig.now) == "the password is wrong")
        #expect(rig.node("b").failures.lastError == "broken")
        #expect(rig.node("b").failures.total == 0)
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        #expect(rig.state("b") == .starting)
    }

    @Test("a manifold parked by its classification restarts when a deferred input is ready or when it is resumed")
    func released() throws {
        var rig = try MachineRig([declare("b", deferred: ["a"])])
        rig.ended("b", failure: MachineFailure(Broken()) { _ in .park("no") })
        try rig.install([declare("a")])
        rig.started("a")
        #expect(rig.state("b") == .starting)
        rig.ended("b", failure: MachineFailure(Broken()) { _ in .park("no") })
        rig.send(.request(.resume, rig.id("b")))
        #expect(rig.state("b") == .starting)
    }

    @Test("a requested delay can exceed the maximum delay and does not grow, and the error counts as a failure")
    func retryAfter() throws {
        var rig = try MachineRig([declare("a", policy: .exact(budget: 3))])
        rig.ended("a", error: Verdict.retry(after: .seconds(300), because: Broken()))
        #expect(rig.retryIn("a") == .seconds(300))
        #expect(rig.node("a").failures.lastError == "broken")
        #expect(rig.node("a").failures.inARow == 1)
        rig.advance(.seconds(300))
        rig.ended("a", error: Verdict.retry(after: .seconds(-1), because: Broken()))
        #expect(rig.retryIn("a") == .seconds(1), "the first delay of the restart policy is the shortest one")
        rig.advance(.seconds(1))
        rig.ended("a", error: Verdict.retry(after: .seconds(1), because: Broken()))
        #expect(rig.state("a") == .parked, "it has failed too often")
    }

    @Test("jitter makes a requested delay longer but never shorter, and the limit is 100 years")
    func jitterAboveAsked() throws {
        let policy = RestartPolicy(jitter: 0.5)
        for step in 0...10 {
            let delay = policy.delay(atLeast: .seconds(100), random: Double(step) / 10)
            #expect(delay >= .seconds(100) && delay <= .seconds(150))
        }
        #expect(policy.delay(atLeast: .seconds(100), random: 0.5) > policy.delay(atLeast: .seconds(100), random: 0.1))
        var rig = try MachineRig([declare("a")])
        rig.ended("a", error: Verdict.retry(after: .seconds(Int64.max), because: Broken()))
        #expect(try #require(rig.retryIn("a")) < .seconds(4_000_000_000))
    }

    @Test(
        "errors from the start function, the worker and Engine.fail are each classified once"
    )
    func everywhere() async throws {
        let journal = Journal()
        let manifold = Manifold("x") {
            journal.append("start")
            if journal.count("start") == 1 { throw Broken() }
            return ClosureWorker { context in
                if journal.count("start") == 2 { throw Broken() }
                await context.stop.wait()
            }
        }
        .classifying { error in
            journal.append("classify \(error)")
            return .bounce("again")
        }
        try await withManualEngine([manifold]) { engine, _ in
            await journal.wait(for: "start", count: 3)
            try await engine.ready(["x"])
            try await engine.fail("x", Broken())
            try await until(engine) { $0["x"]?.generation == 4 && $0["x"]?.state == .ready }
            #expect(await engine.report()["x"]?.failureCount == 0)
        }
        #expect(journal.count("classify broken") == 3)
    }
}
