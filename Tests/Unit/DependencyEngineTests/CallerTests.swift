import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Testing

extension Input where Self == Resource<Engine> {
    static var manager: Self { .init("manager") }
}

extension Manifold {
    /// Provides the engine that this worker has received, so that a test can make calls in the worker's name.
    static var manager: Manifold { .computed(.manager, needs: .engine) { $0 } }
}

@Suite(.timeLimit(.minutes(5))) struct CallerTests {
    private let tenants = Graph {
        Manifold.constant(.a, "shared a")
        Manifold.constant(.b, "shared b")
        for name in ["north", "south"] {
            Graph(prefix: name) {
                Manifold.constant(.a, name)
                Manifold.manager
            }
        }
    }

    private func names(in engine: Engine) async -> [String] { await engine.report().manifolds.map(\.name) }

    @Test("a name in a call means the worker of the caller's own scope, and otherwise the outer one")
    func lookups() async throws {
        try await withTenants(self.tenants) { engine in
            let north = try await engine.value(of: .manager.under("north"))
            try await north.ready(.a, .b)
            #expect(try await north.withValue(of: .a) { $0 } == "north")
            #expect(try await north.value(of: .b) == "shared b")
            #expect(await north.currentValue(of: .a) == "north")
            #expect(try await north.why("a").name == "north/a")
            #expect(try await north.impact("a").name == "north/a")
            try await north.bounce(.a)
            try await north.park("a")
            try await until(engine) { $0["north/a"]?.state == .parked }
            try await engine.ready(.a)
            #expect(await engine.report()["a"]?.generation == 1)
        }
    }

    @Test("a worker keeps the meaning of its names after its tenant was removed, and can no longer install")
    func removedScope() async throws {
        try await withTenants(self.tenants) { engine in
            let north = try await engine.value(of: .manager.under("north"))
            try await north.uninstall("north")
            try await until(engine) { $0["north/a"] == nil }
            await #expect(throws: EngineError.self) { try await north.withValue(of: .a) { $0 } }
            await #expect(throws: EngineError.removedScope("north")) { try await north.install([.constant(.c, "")]) }
        }
    }

    @Test("two tenants install the same prefix in their own scopes, and cannot remove the workers of others")
    func prefixes() async throws {
        try await withTenants(self.tenants) { engine in
            for name in ["north", "south"] {
                let own = try await engine.value(of: .manager.under(name))
                try await own.update(prefix: "eu") { Manifold.computed(.c, needs: .a) { $0 } }
                #expect(try await own.value(of: .c.under("eu")) == name)
            }
            let north = try await engine.value(of: .manager.under("north"))
            try await north.uninstall("eu")
            for name in ["eu", "south", "b"] {
                await #expect(throws: EngineError.unknownManifold("north/\(name)")) { try await north.uninstall(name) }
            }
            await #expect(throws: EngineError.self) { try await north.park("south") }
            #expect(await self.names(in: engine).filter { $0.contains("eu") } == ["south/eu/c"])
        }
    }

    @Test("workers that a tenant adds to itself find each other, outlast an update, and end with the tenant")
    func addedWorkers() async throws {
        let group = ResourceGroup<String>("group")
        try await withTenants(self.tenants) { engine in
            let north = try await engine.value(of: .manager.under("north"))
            try await north.install([
                .computed(.c, needs: .b, .all(of: group)) { "\($0) \($1)" },
                .computed(.b, needs: .a) { $0 }.joining(group),
            ])
            #expect(try await north.value(of: .c) == #"north ["north"]"#)
            #expect(
                try await engine.update(prefix: "north") { Manifold.constant(.a, "new") }.removed == ["north/manager"]
            )
            try await engine.uninstall("north")
            #expect(await self.names(in: engine) == ["a", "b", "south/a", "south/manager"])
        }
    }

    @Test("a top-level tenant whose name extends that of its neighbour does not get its values, also after an update")
    func neighbours() async throws {
        let user = Manifold.computed(.c, needs: .a) { $0 }
        try await withTenants(self.tenants.adding { Graph(prefix: "north/eu") { user } }) { engine in
            #expect(try await engine.value(of: .c.under("north/eu")) == "shared a")
            #expect(try await engine.update(prefix: "north/eu") { user }.restarted.isEmpty)
            try await engine.update(prefix: "south/eu") { user }
            #expect(try await engine.value(of: .c.under("south/eu")) == "south")
        }
    }

    // MARK: Leases

    private func leader(_ lease: TestLease) -> Graph {
        [lease.manifold(), .computed(.manager, needs: .leader, .engine) { $1 }]
    }

    @Test("what a covered worker installs outlasts that worker, and is removed before the lease is released")
    func coveredInstalls() async throws {
        let journal = Journal()
        let lease = TestLease(journal)
        try await withEngine(self.leader(lease)) { engine in
            let manager = try await engine.value(of: .manager)
            try await manager.install([Manifold("single") { Recording(name: "single", journal: journal) }])
            try await manager.update(prefix: "empty") {}
            try await manager.update(prefix: "north") { Manifold.manager }
            try await engine.value(of: .manager.under("north")).update(prefix: "eu") {
                Manifold("billing") { Recording(name: "billing", journal: journal) }
            }
            try await engine.bounce(.manager)
            try await engine.ready(["manager", "single", "north"])
            #expect(journal.ends.isEmpty)
            lease.request()
            await journal.wait(for: "released 1")
            #expect(journal.ends.count == 2 && journal.lines.last == "released 1")
            #expect(await self.names(in: engine) == ["leader", "manager"])
            await #expect(throws: EngineError.unknownManifold("empty")) { try await engine.uninstall("empty") }
        }
    }

    @Test("what a covered worker installs through the engine of an uncovered helper is covered too")
    func helper() async throws {
        let lease = TestLease(Journal())
        let installer = Manifold.job("installer", needs: .leader, .manager) { (token, engine: Engine) in
            try await engine.update(prefix: "tenure-\(token)") { Manifold.constant(.a, "") }
        }
        try await withEngine([lease.manifold(), .manager, installer]) { engine in
            try await until(engine) { $0["tenure-1/a"]?.state == .ready }
            lease.request()
            try await until(engine) { $0["tenure-2/a"]?.state == .ready }
            #expect(await engine.report()["tenure-1/a"] == nil)
        }
    }

    @Test("a prefix keeps its lease when an uncovered caller updates it")
    func keptCover() async throws {
        let lease = TestLease(Journal())
        try await withEngine(self.leader(lease)) { engine in
            try await engine.value(of: .manager).update(prefix: "north") {}
            try await engine.update(prefix: "north") { Graph(prefix: "eu") { Manifold.constant(.a, "") } }
            try await engine.ready(["north"])
            lease.request()
            try await until(engine) { $0["north/eu/a"] == nil }
        }
    }

    @Test("the workers of an ended tenure cannot change the graph, and that error is not a failure")
    func endedTenure() async throws {
        let lease = TestLease(Journal())
        let late = Manifold("late", needs: .leader, .engine) { token, engine in
            ClosureWorker { context in
                await context.stop.wait()
                if token == 1 { try await engine.update(prefix: "late") {} }
            }
        }
        try await withEngine(self.leader(lease).adding { late }) { engine in
            let old = try await engine.value(of: .manager)
            try await engine.ready(["late"])
            lease.request()
            try await until(engine) { $0["manager"]?.generation == 2 }
            try await engine.value(of: .manager).update(prefix: "north") {}
            await #expect(throws: EngineError.tenureEnded) { try await old.update(prefix: "north") {} }
            await #expect(throws: EngineError.tenureEnded) { try await old.install([.constant(.a, "")]) }
            await #expect(throws: EngineError.tenureEnded) { try await old.uninstall("north") }
        }
    }
}
