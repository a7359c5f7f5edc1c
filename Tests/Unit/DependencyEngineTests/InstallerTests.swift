import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Tests of who owns what a call installs.
@Suite(.timeLimit(.minutes(5))) struct InstallerTests {
    private let journal = Journal()

    private static func install(_ prefix: String, in engine: Engine) async throws {
        try await engine.update(prefix: prefix) { Manifold.constant(.a, "a") }
    }

    private func handOver(_ lease: TestLease, in engine: Engine) async throws {
        lease.request()
        try await until(engine) { $0["leader"]?.generation == 2 && $0["leader"]?.state == .ready }
    }

    @Test("what a loan of a covered value installs ends with the tenure, and fails after it")
    func loan() async throws {
        let lease = TestLease(self.journal)
        try await withEngine([lease.manifold()]) { engine in
            try await engine.withValue(of: .leader) { _ in
                try await Self.install("north", in: engine)
                try await engine.ready("north/a")
                lease.request()
                try await until(engine) { $0["leader"]?.state == .stopping }
                let error = await #expect(throws: EngineError.self) { try await Self.install("south", in: engine) }
                #expect(error?.code == .tenureEnded)
            }
            try await until(engine) { $0["north/a"] == nil }
        }
    }

    @Test("an update that changes nothing does not tie a tenant to the caller's tenure")
    func unchangedUpdate() async throws {
        let lease = TestLease(self.journal)
        try await withEngine([lease.manifold()]) { engine in
            try await Self.install("north", in: engine)
            try await engine.withValue(of: .leader) { _ in try await Self.install("north", in: engine) }
            try await self.handOver(lease, in: engine)
            #expect(await engine.report()["north/a"]?.generation == 1)
        }
    }

    @Test("a group input does not cover what its user installs")
    func groupInput() async throws {
        let (lease, routes) = (TestLease(self.journal), ResourceGroup<UInt64>("routes"))
        let route = Manifold.computed(Resource<UInt64>("route"), needs: .leader) { $0 }.joining(routes)
        let server = Manifold.computed(Resource<Bool>("server"), needs: .all(of: routes), .engine) { routes, engine in
            if routes.contains(1) { try await Self.install("north", in: engine) }
            return true
        }
        try await withEngine([lease.manifold(), route, server]) { engine in
            try await until(engine) { $0["north/a"]?.state == .ready }
            try await self.handOver(lease, in: engine)
            #expect(await engine.report()["north/a"]?.state == .ready)
        }
    }

    @Test(
        "a removed tenant takes the prefixes of its workers with it, but not those of others",
        arguments: ["uninstall", "update", "tenure"]
    )
    func removedTenant(cause: String) async throws {
        let lease = TestLease(self.journal)
        let inner = Manifold.job("manager", needs: .engine) { try await Self.install("inner", in: $0) }
        let manager = Manifold.job("manager", needs: .engine) { engine in
            try await engine.update(prefix: "feeds") { Graph([inner]) }
        }
        try await withEngine([lease.manifold()]) { engine in
            _ = try await engine.withValue(of: .leader) { _ in
                try await engine.update(prefix: "all") { Graph(prefix: "north") { Graph([manager]) } }
            }
            try await Self.install("all/north/other", in: engine)
            try await until(engine) { $0["all/north/feeds/inner/a"]?.state == .ready }
            switch cause {
            case "uninstall": try await engine.uninstall("all/north")
            case "update": try await engine.update(prefix: "all") { Graph() }
            default: lease.request()
            }
            try await until(engine) { $0.manifolds.map(\.name).sorted() == ["all/north/other/a", "leader"] }
        }
    }

    @Test("an engine refuses a second reloadable graph, and one from a tenant or a tenure")
    func reloadableGraph() async throws {
        let lease = TestLease(self.journal)
        let refuse = { @Sendable (engine: Engine) async in
            let error = await #expect(throws: EngineError.self) {
                _ = try await ReloadableGraph(0, in: engine) { _ in [.constant(.b, "b")] }
            }
            #expect(error?.code == .nameInUse)
        }
        try await withEngine([lease.manifold()]) { engine in
            try await engine.withValue(of: .leader) { _ in await refuse(engine) }
            try await engine.update(prefix: "north") { Manifold.job("job", needs: .engine) { await refuse($0) } }
            try await engine.ready("north")
            _ = try await ReloadableGraph(0, in: engine) { _ in [.constant(.a, "a")] }
            await refuse(engine)
            try await engine.ready("a")
        }
    }

    @Test("a worker that has created the reloadable graph can create it again after a restart")
    func restartedCreator() async throws {
        let creator = Manifold.computed(Resource<Bool>("creator"), needs: .engine) { engine in
            _ = try await ReloadableGraph(0, in: engine) { _ in [.constant(.a, "a")] }
            return true
        }
        try await withEngine([creator]) { engine in
            try await engine.ready("creator")
            try await engine.bounce("creator")
            try await until(engine) { $0["creator"]?.generation == 2 && $0["creator"]?.state == .ready }
            try await engine.uninstall("creator")
            try await engine.install([creator])
            try await engine.ready("creator")
        }
    }
}
