import DependencyEngine
import DependencyEngineTesting
import Testing

@Suite(.timeLimit(.minutes(5))) struct LivenessTests {
    @Test("a worker restarts with a delay when its heartbeats end")
    func heartbeat() async throws {
        let (contexts, continuation) = AsyncStream.makeStream(of: WorkerContext.self)
        let worker = ClosureWorker { context in
            continuation.yield(context)
            await context.stop.wait()
        }
        try await withManualEngine([Manifold("a") { worker }.liveness(.heartbeat(within: .seconds(10)))]) {
            engine,
            clock in
            let context = try #require(await contexts.first { _ in true })
            try await engine.ready(["a"])
            for _ in 0..<5 {
                try await clock.pass(seconds: 9)
                context.heartbeat()
            }
            #expect(await engine.report()["a"]?.failureCount == 0)
            try await clock.pass(seconds: 10)
            try await until(engine) { $0["a"]?.state == .backingOff }
            #expect(await engine.report()["a"]?.lastError == "it sent no heartbeat for 10.0 seconds")
        }
    }

    @Test("a worker fails if its probe keeps failing or hangs", arguments: [false, true])
    func probe(hangs: Bool) async throws {
        let gate = Gate()
        defer { gate.open() }
        let manifold = Manifold("a") {
            ClosureWorker { await $0.stop.wait() }
        } ready: { _ in
            if hangs { await gate.pass() } else { throw Broken() }
        }
        try await withManualEngine([manifold.readiness(.started).liveness(.probed()).restart(.never)]) {
            engine,
            clock in
            try await engine.ready(["a"])
            try await clock.pass(.seconds(20), patience: .milliseconds(10))
            #expect(await engine.report()["a"]?.state == .ready)
            while await engine.report()["a"]?.state == .ready {
                try Task.checkCancellation()
                clock.advance(by: .seconds(10))
            }
            #expect(await engine.report()["a"]?.lastError?.hasPrefix("its liveness probe fails") == true)
            gate.open()
        }
    }

    @Test("a probed liveness without a probe is rejected")
    func missingProbe() {
        #expect(throws: EngineError.self) { try MachineRig([declare("a").liveness(.probed())]) }
    }

    @Test("the report shows an abandoned worker next to its successor")
    func abandoned() throws {
        var rig = try MachineRig([declare("a")])
        rig.started("a")
        rig.send(.fail(rig.id("a"), MachineFailure(kind: .failed, message: "stuck", stuckFor: .seconds(1))))
        rig.advance(.seconds(15))
        rig.started("a")
        #expect(rig.report["a"]?.reason == "running; an abandoned worker still runs")
    }

    @Test("the time that a worker was stuck does not reset its restart delay")
    func stuckTime() throws {
        var rig = try MachineRig([declare("a")])
        for _ in 1...2 {
            rig.started("a")
            rig.advance(.seconds(100))
            rig.send(.fail(rig.id("a"), MachineFailure(kind: .failed, message: "stuck", stuckFor: .seconds(100))))
            rig.ended("a")
            rig.advance(.seconds(5))
        }
        #expect(rig.report["a"]?.attempt == 3)
    }
}
