import DependencyEngine
import DependencyEngineTesting
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import Testing

@Suite struct ReadmeGraphTests {
    private actor Database {
        var steps: [String] = []

        static func open() async throws -> Database { Database() }
        func migrate() throws { self.steps.append("migrate") }
        func bill() { self.steps.append("bill") }
    }

    private struct Server: Worker {
        init(_: Database) {}
        func run(_ context: WorkerContext) async { await context.stop.wait() }
    }

    @Test("the first graph of the README migrates, serves and bills")
    func graph() async throws {
        let (database, migration) = (Resource<Database>("database"), Resource<Void>("migration"))
        let (leader, store) = (Resource<HeldLease>("leader"), MemoryLeaseStore())
        let graph = Graph {
            Manifold.computed(database) { try await Database.open() }
            Manifold.job(migration, needs: database) { db in try await db.migrate() }
            Manifold("server", needs: database, migration) { db, _ in Server(db) }
            Manifold.leadership(leader) { Election("shop", store: store) }
            Manifold.periodic("billing", every: .seconds(60), needs: database, leader) { db, _ in await db.bill() }
        }
        let block = try #require(Project.text("README.md").firstMatch(of: /(?s)```swift\n(.*?)```/)).1
        let source = try Project.text("Tests/Unit/ClientTests/LeadershipTests/ReadmeGraphTests.swift")
        #expect(source.replacing("            ", with: "").contains(block))
        try await withEngine(graph) { engine in
            try await engine.ready("server", "billing")
            let opened = try await engine.value(of: database)
            try await eventually { await opened.steps.sorted() == ["bill", "migrate"] }
        }
    }
}
