import DependencyEngineTesting
import Testing

@testable import DependencyEngine

/// Tests `Engine.ready`, which waits until manifolds are ready, or throws an error with the cause.
@Suite(.timeLimit(.minutes(1))) struct ReadyTests {
    /// Begins to wait for `name` in a new task. Returns when the engine has stored the waiting task.
    private func wait(
        for name: String,
        in engine: Engine,
        within limit: Duration? = nil
    ) async -> Task<Void, any Error> {
        let waiting = Task { try await engine.ready([name], within: limit) }
        while await !engine.runner.hasWaiters && !Task.isCancelled { await Task.yield() }
        return waiting
    }

    /// Creates a manifold that starts when the test opens `gate`.
    private func slow(_ name: String, _ gate: Gate, needs input: Resource<Void>...) -> Manifold {
        Manifold(name, needs: .all(of: input)) { _ in
            await gate.pass()
            return IdleWorker()
        }
    }

    private func user(_ name: String, needs input: Resource<Void>...) -> Manifold {
        Manifold(name, needs: .all(of: input)) { _ in IdleWorker() }
    }

    private let database = Resource<Void>("database")

    @Test("after an update, ready waits for the new declaration while the old worker still stops")
    func replaced() async throws {
        let (oldMayEnd, letOldEnd) = StopSignal.standalone()
        let cache = Manifold("cache") { ClosureWorker { await $0.stop.wait() } }
        let web = Manifold("web", needs: Resource<Void>("cache")) { _ in
            ClosureWorker { context in
                await context.stop.wait()
                await oldMayEnd.wait()
            }
        }
        try await withManualEngine { engine, _ in
            _ = try await engine.runner.reload([cache, web]) {}
            try await engine.ready(["web"])
            let new = Graph { Manifold("web") { ClosureWorker { await $0.stop.wait() } } }
            _ = try await engine.runner.reload(new) {}
            let waiting = await self.wait(for: "web", in: engine)
            letOldEnd()
            try await waiting.value
        }
    }

    @Test("after its time limit, ready throws an error with the cause")
    func limit() async throws {
        let journal = Journal()
        let database = Manifold("database") {
            ClosureWorker { context in
                context.waits(for: "the disk")
                journal.append("waits")
                await context.stop.wait()
            }
        }
        .readiness(.signalled)
        try await withManualEngine([database, self.user("web", needs: self.database)]) { engine, clock in
            await journal.wait(for: "waits")
            let waiting = await self.wait(for: "web", in: engine, within: .seconds(60))
            clock.advance(by: .seconds(60))
            let error = await #expect(throws: EngineError.self) { try await waiting.value }
            #expect(
                error?.description == "web is not ready: database (started: has not reported that it is ready; "
                    + "waits for the disk) after 60.0 seconds"
            )
        }
    }

    @Test("ready throws an error immediately if something must be resumed or installed first")
    func obstacles() async throws {
        let manifolds = [
            Manifold("failed") { () async throws -> IdleWorker in throw Broken() }.restart(.never),
            self.user("parked"), self.user("uninstalled"),
        ]
        let users = manifolds.map { self.user("user of \($0.name)", needs: Resource<Void>($0.name)) }
        try await withManualEngine(manifolds + users) { engine, _ in
            try await engine.park("parked")
            try await engine.uninstall("uninstalled")
            try await until(engine) { report in
                ["failed", "parked", "uninstalled"].map { report[$0]?.state }
                    == [.parked, .parked, .unknown]
            }
            let causes = [
                "failed (parked: failed 1 times, last error: broken)",
                "parked (parked: parked on request)", "uninstalled (unknown: not installed)",
            ]
            for (user, cause) in zip(users, causes) {
                let error = await #expect(throws: EngineError.self) { try await engine.ready([user.name]) }
                #expect(error?.description == "\(user.name) is not ready: \(cause)")
            }
            let unknown = await #expect(throws: EngineError.self) { try await engine.ready(["nobody"]) }
            #expect(unknown?.description.contains("no manifold is called \"nobody\"") == true)
        }
    }

    @Test("ready throws an error as soon as a manifold is parked that it waits for")
    func parkedMeanwhile() async throws {
        let gate = Gate()
        try await withManualEngine([self.slow("database", gate), self.user("web", needs: self.database)]) { engine, _ in
            let waiting = await self.wait(for: "web", in: engine)
            try await engine.park("database")
            let error = await #expect(throws: EngineError.self) { try await waiting.value }
            #expect(error?.description.hasPrefix("web is not ready: database (") == true)
            gate.open()
        }
    }

    @Test("ready waits while several inputs with a common input are still starting")
    func diamond() async throws {
        let gate = Gate()
        let manifolds = [
            self.slow("database", gate), self.user("left", needs: self.database),
            self.user("right", needs: self.database),
            self.user("web", needs: Resource<Void>("left"), Resource<Void>("right")),
        ]
        try await withManualEngine(manifolds) { engine, _ in
            let waiting = await self.wait(for: "web", in: engine)
            gate.open()
            try await waiting.value
        }
    }

    @Test("ready waits for a finished manifold that runs again when its input is ready")
    func runsAgain() async throws {
        let gate = Gate()
        let database = Manifold("database") {
            // On its second start, this worker becomes ready only when the test opens `gate`. On other starts, it is
            // ready at once.
            ClosureWorker { context in
                if context.generation == 2 { await gate.pass() }
                context.ready()
                await context.stop.wait()
            }
        }
        .readiness(.signalled)
        let report = Manifold("report", needs: self.database) { _ in
            ClosureWorker { context in if context.generation > 1 { await context.stop.wait() } }
        }.restart(.never)
        try await withManualEngine([database, report]) { engine, _ in
            try await until(engine) { $0["report"]?.state == .parked }
            try await engine.bounce("database")
            let waiting = await self.wait(for: "report", in: engine)
            gate.open()
            try await waiting.value
            #expect(await engine.report()["report"]?.generation == 2)
        }
    }

    // MARK: The search for an obstacle

    /// Returns the name of the manifold that blocks `name`, so that `name` cannot become ready without outside help.
    /// Returns nil if there is no such manifold.
    private func obstacle(to name: String, in rig: MachineRig) -> String? {
        rig.machine.obstacle(to: rig.id(name)).map { rig.machine.nodes[$0].name }
    }

    @Test("a manifold that waits for its next attempt is no obstacle")
    func backingOff() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"])])
        #expect(self.obstacle(to: "b", in: rig) == nil)
        rig.failed("a")
        #expect(self.obstacle(to: "b", in: rig) == nil)
        rig.send(.request(.park, rig.id("a")))
        #expect(self.obstacle(to: "b", in: rig) == "a")
    }

    @Test("a parked manifold is no obstacle while one of its inputs can become ready")
    func released() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"], policy: .never)])
        rig.started("a")
        rig.failed("b")
        #expect(self.obstacle(to: "b", in: rig) == "b")
        rig.send(.request(.bounce, rig.id("a")))
        #expect(self.obstacle(to: "b", in: rig) == nil)
        rig.send(.request(.park, rig.id("a")))
        #expect(self.obstacle(to: "b", in: rig) == "b")
    }

    @Test("a deferred input restarts a manifold that misses something, but not one that has failed too often")
    func deferred() throws {
        var rig = try MachineRig([
            declare("a"), declare("missing", deferred: ["a"]), declare("failed", deferred: ["a"], policy: .never),
        ])
        rig.ended("missing", error: Verdict.park("a"))
        rig.failed("failed")
        #expect(self.obstacle(to: "missing", in: rig) == nil)
        #expect(self.obstacle(to: "failed", in: rig) == "failed")
    }

    @Test("deferred inputs in a cycle are no obstacle")
    func cycle() throws {
        let rig = try MachineRig([
            declare("a", deferred: ["b"]), declare("b", needs: ["a"]), declare("c", needs: ["b", "a"]),
        ])
        for name in ["a", "b", "c"] { #expect(self.obstacle(to: name, in: rig) == nil) }
    }

    @Test("an obstacle is found at the end of a chain of 20,000 manifolds")
    func chain() throws {
        let count = 20_000
        var rig = try MachineRig((0..<count).map { declare("m\($0)", needs: $0 == 0 ? [] : ["m\($0 - 1)"]) })
        #expect(self.obstacle(to: "m\(count - 1)", in: rig) == nil)
        rig.send(.request(.park, rig.id("m0")))
        #expect(self.obstacle(to: "m\(count - 1)", in: rig) == "m0")
    }
}

extension EngineRunner {
    var hasWaiters: Bool { !self.waiters.isEmpty }
}
