import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite struct ReportBehaviourTests {
    @Test("a report shows how long a manifold has been ready, its generation and its number of starts")
    func ready() throws {
        var rig = try MachineRig([declare("a"), declare("b", readiness: .signalled)])
        rig.started("a", "b")
        rig.advance(.milliseconds(250))
        let report = rig.report
        #expect(report.state == .running)
        let a = try #require(report["a"])
        #expect(a.state == .ready && a.reason == nil && a.generation == 1 && a.startCount == 1 && a.attempt == 1)
        #expect(a.readyForMilliseconds == 250)
        #expect(a.declaredAt == "Graph/a.swift:1")
        let b = try #require(report["b"])
        #expect(b.state == .started && b.readyForMilliseconds == nil && b.reason == "has not reported that it is ready")
    }

    @Test("a report is available after the end, and shows all manifolds as down")
    func stopped() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        rig.send(.shutdown(.graceful))
        #expect(rig.report.state == .stopping)
        rig.ended("b", "a")
        let report = rig.report
        #expect(report.state == .stopped)
        #expect(report.manifolds.map(\.name) == ["a", "b"])
        #expect(report.manifolds.allSatisfy { $0.state == .waiting && $0.reason == "the engine is stopped" })
        #expect(report.manifolds.allSatisfy { $0.generation == 1 && $0.readyForMilliseconds == nil })
    }

    @Test("a report shows why a worker stops until it is abandoned")
    func stopping() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a", "b")
        rig.send(.request(.bounce, rig.id("a")))
        for _ in 0..<3 {
            let report = rig.report
            #expect(report["b"]?.state == .stopping)
            #expect(report["b"]?.reason == "its input a stops (bounced on request)")
            #expect(report["a"]?.state == .stopping)
            #expect(report["a"]?.reason == "bounced on request; waits for b to finish")
            rig.advance(.seconds(4))
        }
        rig.advance(.seconds(3))
        let report = rig.report
        #expect(report["b"]?.abandoned == 1 && report["b"]?.state == .waiting)
        #expect(report["a"]?.reason == "bounced on request")
        // An abandoned worker may end later. Then the report no longer counts it.
        rig.send(.worker(rig.id("b"), generation: 1, .ended))
        #expect(rig.report["b"]?.abandoned == 0)
    }

    @Test("a report lists all inputs with their kind, state and availability")
    func inputs() throws {
        var rig = try MachineRig([
            declare("user", needs: ["a", "b"], optional: ["c"], deferred: ["d"]), declare("a"), declare("b"),
            declare("d"),
        ])
        rig.started("a", "d")
        let inputs = try #require(rig.report["user"]?.inputs)
        #expect(inputs.map(\.name) == ["a", "b", "c", "d"])
        #expect(inputs.map(\.kind) == [.required, .required, .optional, .deferred])
        #expect(inputs.map(\.state) == [.ready, .starting, .unknown, .ready])
        #expect(inputs.map(\.available) == [true, false, false, true])
    }

    @Test("a report shows the last error until the manifold is healthy or is resumed")
    func error() throws {
        func lastError(_ rig: MachineRig) -> String? { rig.report["a"]?.lastError }
        var rig = try MachineRig([declare("a", policy: .exact(budget: 2))])
        rig.failed("a")
        #expect(lastError(rig) == "broken")
        rig.advance(.seconds(1))
        rig.started("a")
        rig.advance(.seconds(59))
        #expect(lastError(rig) == "broken", "it has not been ready for long enough")
        rig.advance(.seconds(1))
        #expect(lastError(rig) == nil)
        #expect(rig.machine.explain(rig.id("a"), now: rig.now).lastError == nil)
        #expect(rig.report["a"]?.failureCount == 1, "the total number of failures does not change")

        rig.failed("a")
        rig.advance(.seconds(1))
        rig.failed("a")
        #expect(rig.state("a") == .parked && lastError(rig) == "broken")
        rig.send(.request(.resume, rig.id("a")))
        #expect(rig.state("a") == .starting && lastError(rig) == nil)

    }

    @Test("during a further attempt, the reason contains the number of the attempt and the last error")
    func laterAttempt() throws {
        var rig = try MachineRig([declare("a", readiness: .signalled, policy: .exact())])
        rig.failed("a")
        rig.advance(.seconds(1))
        #expect(rig.report["a"]?.reason == "its start function runs; attempt 2, last error: broken")
        rig.started("a")
        rig.send(.worker(rig.id("a"), generation: 2, .waits(for: "the disk")))
        #expect(
            rig.machine.explain(rig.id("a"), now: rig.now).text
                == "a: started: has not reported that it is ready; waits for the disk; attempt 2, last error: broken"
        )
    }

    @Test("a warning of a worker is reported, and the worker continues to run")
    func warning() throws {
        var rig = try MachineRig([declare("a")])
        rig.started("a")
        let before = rig.report
        rig.send(.worker(rig.id("a"), generation: 1, .warns("has used a thread for some seconds")))
        #expect(rig.events.last?.kind == .warning)
        #expect(rig.events.last?.reason == "has used a thread for some seconds")
        #expect(rig.report == before)
    }

    @Test("a manifold that threw Verdict.park stays parked when its input stops")
    func missingForGood() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        rig.started("a")
        rig.ended("b", error: Verdict.park("a certificate"))
        rig.send(.request(.park, rig.id("a")))
        rig.ended("a")
        rig.advance(.seconds(600))
        #expect(rig.node("b").generation == 1)
        #expect(rig.state("b") == .parked)
    }

    @Test("a manifold that waits for optional inputs still starts if a required input restarts in the meantime")
    func interruptedWait() throws {
        var rig = try MachineRig([declare("a"), declare("late"), declare("b", needs: ["a"], optional: ["late"])])
        rig.started("a")
        rig.advance(.milliseconds(30))
        #expect(rig.take() == ["start a", "start late", "publish a"])
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.advance(.milliseconds(30))
        #expect(rig.take() == ["retract a", "stop a", "start a"], "its settle window ended while a was stopped")
        rig.started("a")
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["publish a", "start b"])
        #expect(rig.node("b").generation == 1)
    }

    @Test("a chain of twenty manifolds takes twenty starts, in any order of declaration")
    func chain() throws {
        var generator = SeededGenerator(seed: 11)
        for _ in 0..<20 {
            let chain = (0..<20).map { declare("m\($0)", needs: $0 == 0 ? [] : ["m\($0 - 1)"]) }
            var rig = try MachineRig(chain.shuffled(using: &generator))
            for number in 0..<20 { rig.started("m\(number)") }
            #expect(rig.take().count(where: { $0.hasPrefix("start ") }) == 20)
        }
    }

    @Test("a report is ordered by name, including new manifolds")
    func order() async throws {
        try await withManualEngine([Manifold("m") { IdleWorker() }]) { engine, _ in
            #expect(await engine.report().manifolds.map(\.name) == ["m"])
            try await engine.install([Manifold("z") { IdleWorker() }, Manifold("a") { IdleWorker() }])
            #expect(await engine.report().manifolds.map(\.name) == ["a", "m", "z"])
        }
    }
}
