import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Tests warnings about names that are needed but not installed.
@Suite struct MissingNameTests {
    private func warnings(_ rig: MachineRig) -> [String] {
        rig.events.filter { $0.kind == .warning }.map { "\($0.manifold ?? "") \($0.reason ?? "")" }.sorted()
    }

    @Test("a tenant's empty group causes a warning if it hides an outer group with members", arguments: [false, true])
    func hiddenGroup(hasMember: Bool) throws {
        let tenant = Graph(prefix: "north") { declare("web", collects: ["filters"]) }
        var rig = try MachineRig(tenant.manifolds + [declare("auth", joins: hasMember ? ["filters"] : [])])
        rig.advance(.seconds(10))
        #expect(self.warnings(rig).map { $0.contains("the outer group filters") } == (hasMember ? [true] : []))
    }

    @Test("each misspelt input of any kind causes one warning with the most similar name, after 10 s")
    func misspelt() throws {
        var rig = try MachineRig([
            declare("database"), declare("cache"), declare("tracer"), declare("status", joins: ["routes"]),
            declare("web", needs: ["databse"], optional: ["cahce"], deferred: ["tracr"], collects: ["ruotes"]),
        ])
        rig.advance(.seconds(9))
        #expect(self.warnings(rig) == [])
        rig.advance(.seconds(1))
        let expected = [
            "web needs cahce, which is not installed; did you mean cache?",
            "web needs databse, which is not installed; did you mean database?",
            "web needs the group ruotes, which has no members; did you mean routes?",
            "web needs tracr, which is not installed; did you mean tracer?",
        ]
        #expect(self.warnings(rig) == expected)
        try rig.install([declare("other", needs: ["databse"])])
        rig.advance(.seconds(100))
        #expect(self.warnings(rig) == expected, "each name causes only one warning")
    }

    @Test("a missing input without a similar name causes a warning only if it is required")
    func withoutSimilarName() throws {
        var rig = try MachineRig([
            declare("web", needs: ["storage"], optional: ["vault"], deferred: ["kafka"], collects: ["plugins"])
        ])
        rig.advance(.seconds(100))
        #expect(self.warnings(rig) == ["web needs storage, which is not installed"])
        try rig.install([declare("login", needs: ["vault"])])
        rig.advance(.seconds(100))
        #expect(self.warnings(rig).first == "login needs vault, which is not installed")
        #expect(self.warnings(rig).count == 2)
    }

    @Test("an input that is installed within 10 s causes no warning")
    func installedLater() throws {
        var rig = try MachineRig([declare("web", needs: ["database"])])
        rig.advance(.seconds(9))
        try rig.install([declare("database")])
        rig.advance(.seconds(100))
        #expect(self.warnings(rig) == [])
    }

    @Test("the inputs of a manifold that replaces a running one are checked too")
    func replaced() throws {
        var rig = try MachineRig([declare("web"), declare("database")])
        rig.started("web")
        try rig.update(removing: ["web"], installing: [declare("web", needs: ["databse"])])
        rig.ended("web")
        rig.advance(.seconds(10))
        #expect(self.warnings(rig).count == 1)
    }

    @Test("many missing names cause one warning each")
    func many() throws {
        var rig = try MachineRig((1...25).map { declare("m\($0)", needs: ["missing \($0)"]) })
        rig.advance(.seconds(100))
        #expect(self.warnings(rig).count == 25)
        #expect(Set(self.warnings(rig)).count == 25)
    }

    @Test("an input that a later manifold needs is checked 10 s after the installation")
    func neededLater() throws {
        var rig = try MachineRig([declare("database")])
        rig.advance(.seconds(100))
        try rig.install([declare("web", needs: ["databse"])])
        rig.advance(.seconds(9))
        #expect(self.warnings(rig) == [])
        rig.advance(.seconds(1))
        #expect(self.warnings(rig).count == 1)
    }
}

/// Tests that the engine keeps no memory for removed manifolds. A new manifold reuses the index of a removed one, so
/// messages from workers of the old manifold must not reach the new one.
@Suite(.timeLimit(.minutes(1))) struct RemovedNameTests {
    @Test("the memory for names and groups does not grow when a thousand new names are installed and removed")
    func reused() throws {
        var rig = try MachineRig([declare("a")])
        rig.started("a")
        for number in 1...1_000 {
            let (input, user) = ("input \(number)", "user \(number)")
            try rig.install([
                declare(input, joins: ["members \(number)"]),
                declare(user, needs: ["a", input], optional: ["missing \(number)"], collects: ["group \(number)"]),
            ])
            rig.started(input)
            rig.started(user)
            try rig.update(removing: [input, user])
            rig.ended(user)
            rig.ended(input)
        }
        #expect(rig.machine.nodes.count < 10)
        #expect(rig.machine.ids.count < 10)
        #expect(rig.machine.groups.count < 10)
        #expect(rig.machine.groupIDs.count < 10)
        #expect(rig.state("a") == .ready)
        #expect(rig.report.manifolds.map(\.name) == ["a"])
    }

    @Test("the index of an abandoned worker is used again only after the worker has ended")
    func abandoned() throws {
        var rig = try MachineRig([declare("old")])
        rig.started("old")
        let old = rig.id("old")
        try rig.update(removing: [rig.machine.nodes[old].name])
        rig.advance(.seconds(15))
        try rig.install([declare("second")])
        #expect(rig.id("second") != old)
        rig.send(.worker(old, generation: 1, .ended))
        try rig.install([declare("third")])
        #expect(rig.id("third") == old)
        #expect(rig.state("second") == .starting && rig.state("third") == .starting)
    }

    /// Creates a manifold whose worker stores its context in `contexts`. It is ready when the test calls `ready()` of
    /// this context.
    private func signalling(_ name: String, _ contexts: Locked<[WorkerContext]>, _ journal: Journal) -> Manifold {
        Manifold(name) {
            ClosureWorker { context in
                contexts.withLock { $0.append(context) }
                journal.append("run \(name)")
                await context.stop.wait()
            }
        }
        .readiness(.signalled)
    }

    @Test("a late message from the worker of a removed manifold does not reach the manifold that uses its index")
    func lateMessage() async throws {
        let contexts = Locked<[WorkerContext]>([])
        // The contexts and the engine refer to each other, so break this reference cycle at the end.
        defer { contexts.withLock { $0 = [] } }
        let journal = Journal()
        try await withManualEngine([self.signalling("old", contexts, journal)]) { engine, _ in
            await journal.wait(for: "run old")
            let index = await engine.runner.index(of: "old")
            try await engine.uninstall("old")
            try await until(engine) { $0["old"] == nil }
            try await engine.install([self.signalling("new", contexts, journal)])
            await journal.wait(for: "run new")
            #expect(await engine.runner.index(of: "new") == index)
            let (old, new) = contexts.withLock { ($0[0], $0[1]) }
            #expect(old.generation == new.generation)
            old.ready()
            #expect(await engine.report()["new"]?.state == .started)
            new.ready()
            try await engine.ready(["new"])
        }
    }
}

extension EngineRunner {
    fileprivate func index(of name: String) -> ManifoldID? { self.machine.ids[name] }
}
