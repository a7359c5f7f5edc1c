import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite struct MachineFailureTests {
    @Test("the delays are 1, 2, 4 … s up to 60 s, and the tenth failure in a row parks the manifold")
    func curve() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        var delays: [Duration] = []
        for _ in 1...9 {
            rig.failed("a")
            delays.append(try #require(rig.retryIn("a")))
            #expect(rig.state("a") == .backingOff)
            rig.advance(delays[delays.count - 1])
            #expect(rig.state("a") == .starting)
        }
        #expect(delays == [1, 2, 4, 8, 16, 32, 60, 60, 60].map { .seconds($0) })
        rig.failed("a")
        #expect(rig.state("a") == .parked)
        #expect(rig.retryIn("a") == nil)
        #expect(rig.events.last?.kind == .parked)
    }

    @Test("the delays are the same for workers that fail after their start, and count from the failure")
    func curveAfterStart() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        for delay in [1, 2, 4] {
            rig.started("a")
            rig.advance(.milliseconds(1500))
            rig.failed("a")
            #expect(rig.retryIn("a") == .seconds(delay))
            rig.advance(.seconds(delay))
        }
    }

    @Test("jitter changes a delay by up to 20 %, but no delay exceeds the maximum")
    func jitter() throws {
        var generator = SeededGenerator(seed: 42)
        let policy = RestartPolicy.standard
        var seen: Set<Duration> = []
        for failures in 1...8 {
            for _ in 0..<200 {
                let delay = policy.delay(failures: failures, random: generator.nextUnit())
                let plain = Double(1 << (failures - 1))
                #expect(delay <= .seconds(60))
                #expect(delay.inSeconds >= min(plain, 60) * 0.8 - 1e-6)
                #expect(delay.inSeconds <= plain * 1.2 + 1e-6)
                seen.insert(delay)
            }
        }
        #expect(seen.count > 500)
    }

    @Test("after 200 failures with factor 100, the delay is the maximum")
    func saturation() throws {
        let policy = RestartPolicy(factor: 100, maximumDelay: .seconds(3), budget: .max)
        for failures in 3...200 { #expect(policy.delay(failures: failures, random: 1) == .seconds(3)) }
    }

    @Test("failures are forgotten after a manifold was ready for 60 s, but not after it only ran for that long")
    func healthy() throws {
        var rig = try MachineRig([declare("a", readiness: .signalled, policy: .exact())])
        rig.failed("a")
        rig.advance(.seconds(1))
        rig.failed("a")
        rig.advance(.seconds(2))
        rig.started("a")
        rig.advance(.seconds(100))
        rig.failed("a")
        #expect(rig.retryIn("a") == .seconds(4), "it has run for long enough, but was never ready")
        rig.advance(.seconds(4))
        rig.started("a")
        rig.signalReady("a")
        rig.advance(.seconds(60))
        #expect(rig.machine.attempt(rig.id("a"), now: rig.now) == 1)
        rig.failed("a")
        #expect(rig.retryIn("a") == .seconds(1))
    }

    @Test("failures are also forgotten if the healthy worker was stopped on request")
    func healthyUntilBounce() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        rig.failed("a")
        rig.advance(.seconds(1))
        rig.started("a")
        rig.advance(.seconds(60))
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.failed("a")
        #expect(rig.retryIn("a") == .seconds(1))
    }

    @Test("failures are forgotten if a manifold is resumed while its failed worker still stops")
    func resumedWhileStopping() throws {
        var rig = try MachineRig([declare("a", readiness: .signalled, policy: .exact(budget: 2))])
        rig.failed("a")
        rig.advance(.seconds(1))
        rig.started("a")
        rig.send(.fail(rig.id("a"), MachineFailure(Broken())))
        #expect(rig.state("a") == .stopping)
        rig.send(.request(.resume, rig.id("a")))
        rig.ended("a")
        rig.failed("a")
        #expect(rig.retryIn("a") == .seconds(1))
    }

    @Test("failures are not forgotten before the manifold was ready for twice the last delay")
    func healthyAfterLongDelay() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        for delay in [1, 2, 4, 8, 16, 32] {
            rig.failed("a")
            rig.advance(.seconds(delay))
        }
        rig.started("a")
        rig.advance(.seconds(63))
        rig.failed("a")
        #expect(rig.retryIn("a") == .seconds(60))
    }

    @Test("too many failures can end the engine with an exit code")
    func endsEngine() throws {
        var rig = try MachineRig([
            declare("a", policy: .exact(budget: 2, exhausted: .endEngine(code: 7))), declare("b"),
        ])
        rig.started("b")
        rig.failed("a")
        rig.advance(.seconds(1))
        _ = rig.take()
        rig.failed("a")
        #expect(rig.take() == ["drain b", "retract b", "stop b"])
        rig.ended("b")
        #expect(rig.outcome == .budgetSpent(rig.id("a"), code: 7, "broken"))
    }

    @Test("with the default policy, a manifold that fails for an hour is never parked and waits for at most 60 s")
    func neverParked() throws {
        var rig = try MachineRig([declare("a")])
        while rig.now < .seconds(3600) {
            rig.failed("a")
            let delay = try #require(rig.retryIn("a"))
            #expect(delay <= .seconds(60))
            rig.advance(delay)
            #expect(rig.state("a") == .starting)
        }
        #expect(rig.node("a").failures.total >= 60)
    }

    @Test("a report shows the last error, the attempt and the remaining time of a back-off")
    func visible() throws {
        var rig = try MachineRig([declare("a", policy: .exact())])
        rig.failed("a")
        rig.advance(.seconds(1))
        rig.failed("a")
        rig.advance(.milliseconds(500))
        let report = try #require(rig.report["a"])
        #expect(report.state == .backingOff)
        #expect(report.lastError == "broken")
        #expect(report.attempt == 3)
        #expect(report.retryInMilliseconds == 1500)
        #expect(report.failureCount == 2)
        rig.advance(.milliseconds(1500))
        #expect(rig.report["a"]?.lastError == "broken", "a new attempt does not hide it")
    }

    @Test("when an input returns, the manifold retries immediately, but its failures still count")
    func inputReturns() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"], policy: .exact())])
        rig.started("a")
        for delay in [1, 2, 4, 8] {
            rig.failed("b")
            rig.advance(.seconds(delay))
        }
        rig.failed("b")
        #expect(rig.retryIn("b") == .seconds(16))
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        #expect(rig.state("b") == .starting)
        rig.failed("b")
        #expect(rig.retryIn("b") == .seconds(32))
    }

    @Test("a delay that an error asks for is kept while inputs restart, and ends on time")
    func fixedDelay() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"], policy: .exact())])
        rig.started("a")
        rig.ended("b", error: Verdict.retry(after: .seconds(600), because: Broken()))
        for _ in 1...5 {
            rig.advance(.seconds(60))
            rig.send(.request(.bounce, rig.id("a")))
            rig.ended("a")
            rig.started("a")
            #expect(rig.state("b") == .backingOff)
        }
        rig.advance(.seconds(299))
        #expect(rig.node("b").generation == 1)
        rig.advance(.seconds(1))
        #expect(rig.node("b").generation == 2)
    }

    @Test("a failing dependent does not affect its input")
    func preservesDependencies() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        _ = rig.take()
        rig.failed("b")
        rig.advance(.seconds(2))
        #expect(rig.take() == ["retract b", "start b"])
        #expect(rig.node("a").generation == 1)
    }

    @Test("a manifold that failed too often gets one attempt when an input changes, and a new count when it is resumed")
    func releasedFromPark() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"], policy: .exact(budget: 2))])
        rig.started("a")
        rig.failed("b")
        rig.advance(.seconds(1))
        rig.failed("b")
        #expect(rig.state("b") == .parked)
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        #expect(rig.state("b") == .starting)
        rig.failed("b")
        #expect(rig.state("b") == .parked)
        rig.send(.request(.resume, rig.id("b")))
        rig.failed("b")
        #expect(rig.retryIn("b") == .seconds(1))
    }
}
