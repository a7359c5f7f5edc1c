import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Testing

@Suite(.timeLimit(.minutes(5))) struct ScopeTests {
    private func tenant(_ prefix: String) -> Graph {
        Graph(prefix: prefix) {
            Manifold.constant(.a, prefix)
            Manifold.computed(.b, needs: .a) { $0 }
        }
    }

    @Test("a second declaration of a prefix is rejected, and names the first")
    func secondDeclaration() async throws {
        let first = Graph(prefix: "north", fileID: "First.swift", line: 1) {}
        let engine = Engine()
        await #expect(throws: EngineError.prefixInUse("north", declaration: "at run time (First.swift:1)")) {
            try await engine.install(first.adding { self.tenant("north") })
        }
        _ = try await engine.runner.reload(first.ofPlugin("Mail")) {}
        let conflict = EngineError.prefixInUse("north", declaration: "by the plugin Mail (First.swift:1)")
        await #expect(throws: conflict) { try await engine.install(self.tenant("north")) }
        await #expect(throws: conflict) { try await engine.install([.constant(.a.under("north"), "")]) }
        await #expect(throws: conflict) { try await engine.update(prefix: "north") {} }
        await #expect(throws: conflict) { try await engine.uninstall("north") }
        await #expect(throws: EngineError.self) { try await Engine { first }.uninstall("north") }
    }

    @Test("a tenant whose name extends that of its neighbour neither gets its values nor is removed with it")
    func neighbours() async throws {
        try await withEngine([.constant(.a, "shared")]) { engine in
            try await engine.update(prefix: "t") {
                self.tenant("acme")
                Graph(prefix: "acme/eu") { Manifold.computed(.b, needs: .a) { $0 } }
            }
            try await engine.uninstall("t/acme")
            #expect(try await engine.value(of: .b.under("t/acme/eu")) == "shared")
        }
    }

    @Test("an update applies the valid tenants, and leaves invalid ones as they were")
    func invalidTenants() async throws {
        let longest = String(repeating: "x", count: 200 - "t//a".count)
        try await withEngine(failing: ["t"]) { engine in
            try await engine.update(prefix: "t") { self.tenant("old") }
            let changes = try await engine.update(prefix: "t") {
                for name in [longest, longest + "x", "", "twice", "twice"] { self.tenant(name) }
                Graph(prefix: "old") { Manifold.computed(.a, needs: .a) { $0 } }
            }
            #expect(Set(changes.rejected.keys) == ["t/\(longest)x", "t/", "t/twice", "t/old"])
            for name in [longest, "old"] { #expect(try await engine.value(of: .b.under("t/\(name)")) == name) }
        }
    }

    @Test("the park of a prefix holds later workers, and its end leaves other parks alone")
    func parks() async throws {
        try await withEngine(self.tenant("t/north")) { engine in
            try await engine.park("t/north/b")
            try await engine.park("t")
            try await engine.install(self.tenant("t/south"))
            #expect(try await engine.why("t/south/a").reason == "its prefix t is parked")
            await #expect(throws: EngineError.self) { try await engine.resume("t/south") }
            try await engine.resume("t")
            try await engine.ready(["t/south", "t/north/a"])
            #expect(try await engine.why("t").rootCauses.map(\.name) == ["t/north/b"])
            try await engine.resume("t")
            try await engine.ready(["t"])
        }
    }

    @Test("a saved park of a prefix applies before its workers start")
    func savedPark() async throws {
        try await withEngine { engine in
            await engine.runner.parkOnInstall { name, _, _ in name == "t/north/" ? "saved" : nil }
            try await engine.install(self.tenant("t/north").ofPlugin("Mail"))
            #expect(await engine.report().manifolds.allSatisfy { $0.state == .parked && $0.generation == 0 })
            let saved = try await engine.runner.savedParks(
                changedBy: .resume,
                names: ["t/north"],
                onlyQuarantinable: true
            )
            #expect(saved == ["t/north/"])
        }
    }

    @Test("explanations, impacts, pictures and injected failures accept a prefix")
    func commands() async throws {
        try await withManualEngine(self.tenant("north").adding { self.tenant("south") }.manifolds) { engine, _ in
            try await engine.ready(["north", "south"])
            #expect(try await engine.why("north").text == "north: ready: 2 of 2 workers are ready")
            #expect(try await engine.impact("north").stops.joined().map(\.name) == ["north/b", "north/a"])
            #expect(try await engine.report().focusing(on: "north").manifolds.map(\.name) == ["north/a", "north/b"])
            try await engine.fail("north", Broken())
            #expect(await engine.report()["north/a"]?.failureCount == 1)
        }
    }

    @Test("a worker and a request can remove their own tenant")
    func ownRemoval() async throws {
        try await withTenants(self.tenant("south"), clock: ManualClock()) { engine in
            try await engine.update(prefix: "north") {
                Manifold("closer") {
                    ClosureWorker { context in
                        try await engine.uninstall("north")
                        await context.stop.wait()
                    }
                }
            }
            try await engine.withValue(of: .a.under("south")) { _ in try await engine.uninstall("south") }
            try await until(engine) { $0.manifolds.isEmpty }
        }
    }

    @Test("a reload reaches old and new tenants, but does not move the elements of a list between them")
    func reload() async throws {
        struct Settings: Equatable {
            var server: String? = "old"
            var plans = ["north": "small"]
            var list = ["first"]
        }
        let kept = Resource<Setting<Settings>>("settings")
        try await withEngine { engine in
            let graph = try await ReloadableGraph(Settings(), in: engine) { settings in [.computed(kept) { settings }] }
            let settings = try await engine.value(of: kept)
            let worker = Manifold.computed(
                .a,
                needs: settings.server,
                settings.plans["north"],
                Setting(settings.current.list[0])
            ) {
                "\($0 ?? "none") \($1 ?? "none") \($2)"
            }
            try await engine.update(prefix: "north") { worker }
            #expect(try await engine.value(of: .a.under("north")) == "old small first")
            #expect(
                try await graph.reload(Settings(server: nil, plans: ["north": "large"], list: [])).restarted == [
                    "north/a"
                ]
            )
            for name in ["north", "south"] {
                #expect(try await engine.update(prefix: name) { worker }.restarted.isEmpty)
                #expect(try await engine.value(of: .a.under(name)) == "none large first")
            }
        }
    }

    @Test("a worker that an update keeps also keeps its closure, and still gets reloaded settings")
    func keptClosure() async throws {
        let kept = Resource<Setting<[String]>>("settings")
        try await withEngine { engine in
            let graph = try await ReloadableGraph(["one"], in: engine) { settings in [.computed(kept) { settings }] }
            let settings = try await engine.value(of: kept)
            for address in ["old", "new"] {
                try await engine.update(prefix: "north") {
                    Manifold.computed(.a, needs: settings.count) { "\(address) \($0)" }
                }
            }
            try await engine.bounce("north")
            #expect(try await engine.value(of: .a.under("north")) == "old 1")
            try await graph.reload(["one", "two"])
            #expect(try await engine.value(of: .a.under("north")) == "old 2")
        }
    }

    @Test("a request delays the stop of its tenant, but no longer than the stop time", arguments: [false, true])
    func request(isTooSlow: Bool) async throws {
        try await withManualEngine(self.tenant("north").manifolds) { engine, clock in
            try await engine.withValue(of: .b.under("north")) { _ in
                try await engine.park("north")
                #expect(try await engine.why("north/b").reason.hasSuffix("waits for a request to finish"))
                #expect(try await engine.why("north/a").reason == "parked on request; waits for north/b to finish")
                // The workers under the prefix `north` are stopping. A `withValue` call that is nested in the outer one
                // still gets the values that the outer call keeps alive. A call from another task fails.
                #expect(try await engine.withValue(of: .a.under("north")) { $0 } == "north")
                let next = Task.detached { try await engine.withValue(of: .b.under("north")) { $0 } }
                await #expect(throws: EngineError.self) { try await next.value }
                guard isTooSlow else { return }
                clock.advance(by: .seconds(10))
                await #expect(throws: CancellationError.self) { try await clock.sleep(for: .seconds(3_600)) }
            }
            try await until(engine) { $0["north/a"]?.state == .parked }
        }
    }

    @Test("a shutdown stops the tenants after the server in front of them, and a refused update is no failure")
    func shutdown() async throws {
        let journal = Journal()
        let manager = Resource<Engine>("manager")
        let server = Manifold("server", needs: manager) { engine in
            ClosureWorker { context in
                await context.stop.wait()
                try await engine.withValue(of: .b.under("north")) { journal.append($0) }
                try await engine.update(prefix: "south") {}
            }
        }
        let graph = Graph {
            server
            Manifold.computed(manager, needs: .engine) { $0 }
            Graph(prefix: "north") { Manifold.computed(.b, needs: manager) { _ in "north" } }
        }
        try await withEngine(graph) { try await $0.ready(["server", "north"]) }
        #expect(journal.lines == ["north"])
    }

    @Test("after a reload, the job of one tenant does not wait for the slow stop of another")
    func separateJobs() async throws {
        try await withEngine(clock: ManualClock()) { engine in
            let graph = try await ReloadableGraph("old", in: engine) { setting in
                Graph {
                    for name in ["north", "south"] {
                        Graph(prefix: name) {
                            Manifold.computed(.a, needs: setting) { $0 }
                            Manifold.job(.b, needs: .a) { $0 }
                        }
                    }
                }
            }
            try await engine.ready(["north", "south"])
            try await engine.withValue(of: .a.under("north")) { _ in
                try await graph.reload("new")
                #expect(try await engine.value(of: .b.under("south")) == "new")
            }
        }
    }

    @Test("the removal of a tenant leaves a worker of the same name alone")
    func sameName() async throws {
        try await withTenants(self.tenant("a").adding { Manifold.constant(.a, "shared") }) { engine in
            try await engine.uninstall("a")
            #expect(await engine.report().manifolds.map(\.name) == ["a"])
        }
    }
}
