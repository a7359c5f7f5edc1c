import Testing

@testable import DependencyEngine

@Suite struct MachineVerdictTests {
    @Test("Verdict.park parks the manifold until an input changes, and is not counted as a failure")
    func missing() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a")
        rig.ended("b", error: Verdict.park("a certificate"))
        #expect(rig.state("b") == .parked)
        rig.advance(.seconds(600))
        #expect(rig.node("b").generation == 1)
        #expect(rig.machine.reason(rig.id("b"), now: rig.now) == "a certificate")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        #expect(rig.node("b").generation == 2)
        #expect(rig.node("b").failures.total == 0)
    }

    @Test("a manifold that threw Verdict.park restarts when a deferred input is ready")
    func missingDeferred() throws {
        var rig = try MachineRig([declare("b", deferred: ["a"])])
        rig.ended("b", error: Verdict.park("a"))
        try rig.install([declare("a")])
        rig.started("a")
        #expect(rig.state("b") == .starting)
    }

    @Test(
        "a manifold starts once more if an input became ready before its Verdict.park reached the engine",
        arguments: [true, false]
    )
    func inputOvertakesVerdict(isDeferred: Bool) throws {
        var rig = try MachineRig([isDeferred ? declare("b", deferred: ["a"]) : declare("b", optional: ["a"])])
        try rig.install([declare("a")])
        rig.started("a")
        rig.ended("b", error: Verdict.park("a"))
        try #require(rig.state("b") == .starting)
        rig.ended("b", error: Verdict.park("something else"))
        #expect(rig.state("b") == .parked)
    }

    @Test("Verdict.bounce restarts the worker and its dependents immediately, and is not counted as a failure")
    func bounce() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        rig.advance(.seconds(1))
        _ = rig.take()
        rig.ended("a", error: Verdict.bounce("the term is over"))
        #expect(rig.take() == ["retract a", "retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["start a"])
        #expect(rig.node("a").failures.total == 0)
        #expect(rig.events.contains { $0.kind == .bounced && $0.reason == "the term is over" })
    }

    /// Starts `a`, lets its worker run for `time`, and then lets the worker ask for a restart.
    private func runAndBounce(_ rig: inout MachineRig, after time: Duration) {
        rig.started("a")
        rig.advance(time)
        rig.ended("a", error: Verdict.bounce("again"))
    }

    @Test("after five bounces at short intervals, further ones are delayed and cause one warning, but are not failures")
    func bounceLoop() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        for _ in 1...5 {
            self.runAndBounce(&rig, after: .milliseconds(150))
            #expect(rig.state("a") == .starting)
        }
        for delay in [1, 2, 4, 8, 16, 32, 60, 60] {
            self.runAndBounce(&rig, after: .milliseconds(150))
            #expect(rig.retryIn("a") == .seconds(delay))
            rig.advance(.seconds(delay))
        }
        let warnings = rig.events.filter { $0.kind == .warning }
        #expect(warnings.map(\.reason) == ["has asked for 6 restarts at short intervals, and now has to wait"])
        #expect(rig.node("a").failures.total == 0)
    }

    @Test("bounces at long intervals are never delayed")
    func rareBounces() throws {
        var rig = try MachineRig([declare("a")])
        for _ in 1...50 {
            self.runAndBounce(&rig, after: .seconds(10))
            #expect(rig.state("a") == .starting)
        }
        #expect(!rig.events.contains { $0.kind == .warning })
    }

    @Test("the delay after repeated bounces is kept while inputs restart")
    func bounceDelayKept() throws {
        var rig = try MachineRig([declare("input"), declare("a", needs: ["input"], policy: .exact())])
        rig.started("input")
        for _ in 1...6 { self.runAndBounce(&rig, after: .zero) }
        rig.send(.request(.bounce, rig.id("input")))
        rig.ended("input")
        rig.started("input")
        #expect(rig.state("a") == .backingOff)
        rig.advance(.seconds(1))
        #expect(rig.state("a") == .starting)
    }

    @Test("a fatal error stops all workers, and the engine ends with it")
    func fatal() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        _ = rig.take()
        rig.ended("b", error: Verdict.fatal(Broken()))
        #expect(rig.take() == ["retract b", "drain a", "retract a", "stop a"])
        rig.ended("a", error: Verdict.fatal(CancellationError()))
        #expect(rig.outcome == .fatal(rig.id("b"), "broken"), "an error after a requested stop does not count")
    }

    @Test("a fatal error, a shutdown and a cancellation together end the engine once, with the error")
    func together() throws {
        var rig = try MachineRig([declare("a"), declare("b"), declare("c")])
        rig.started("a", "b", "c")
        rig.send(.shutdown(.graceful))
        rig.send(.shutdown(.cancelled))
        rig.send(.shutdown(.graceful))
        rig.ended("a", "b", "c")
        #expect(rig.outcome == .completed)

        rig = try MachineRig([declare("a"), declare("b")])
        rig.started("a", "b")
        rig.ended("a", error: Verdict.fatal(Broken()))
        rig.send(.shutdown(.cancelled))
        rig.ended("b")
        #expect(rig.outcome == .fatal(rig.id("a"), "broken"))
    }
}
