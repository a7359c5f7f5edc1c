import DependencyEngineTesting
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(5))) struct NeedingTests {
    private let migration = Resource<Void>("migration")
    private let database = Resource<Void>("database")

    private func inputs(_ graph: Graph) -> [String: [String]] {
        Dictionary(uniqueKeysWithValues: graph.resolvedManifolds.map { ($0.name, $0.edges.map(\.name)) })
    }

    @Test("an added input resolves where it was added, and not in a nested scope")
    func scopes() {
        let tenant = Graph(prefix: "north") { [declare("database"), declare("web", needs: ["database"])] }
        let graph = Graph(prefix: "eu") {
            declare("database")
            tenant.needing(self.database, self.migration)
        }
        #expect(
            self.inputs(graph) == [
                "eu/database": [], "eu/north/database": ["eu/database", "migration"],
                "eu/north/web": ["eu/north/database", "eu/database", "migration"],
            ]
        )
    }

    @Test("a provider and its own inputs are skipped, and no manifold gets an input twice")
    func providers() {
        let graph: Graph = [
            declare("database"), declare("migration", needs: ["database"]), declare("migration/report"),
            declare("web", needs: ["migration"]),
        ]
        #expect(
            self.inputs(graph.needing(self.migration)) == [
                "database": [], "migration": ["database"], "migration/report": ["migration"], "web": ["migration"],
            ]
        )
    }

    @Test("a graph's own leadership covers the providers of the other inputs, in any order")
    func ownLeadership() {
        var leadership = declare("leadership")
        leadership.form = .permit
        let (graph, leader) = (Graph([declare("migration"), leadership, declare("web")]), Resource<Void>("leadership"))
        for covered in [graph.needing(self.migration, leader), graph.needing(leader, self.migration)] {
            #expect(
                self.inputs(covered) == [
                    "leadership": [], "migration": ["leadership"], "web": ["leadership", "migration"],
                ]
            )
        }
    }

    @Test("a worker still receives its own scope's value, and its engine still means that one")
    func values() async throws {
        let name = Resource<String>("name")
        let tenant = Graph(prefix: "north") {
            Manifold.constant(name, "inner")
            Manifold.computed(Resource<String>("received"), needs: name) { $0 }
            Manifold.job(Resource<String>("asked"), needs: .engine) { try await $0.value(of: name) }
        }
        try await withEngine(tenant.needing(name).adding { Manifold.constant(name, "outer") }) { engine in
            for worker in ["received", "asked"] {
                let value = try await engine.value(of: Resource<String>("north/\(worker)"))
                #expect(value == "inner")
            }
        }
    }

    @Test("a lease among the added inputs covers the whole graph, and explains why it waits")
    func lease() async throws {
        let journal = Journal()
        let lease = TestLease(journal)
        let plugin = Graph(prefix: "plugin") { Manifold("web") { Recording(name: "web", journal: journal) } }
        try await withEngine(plugin.needing(.leader).adding { lease.manifold() }) { engine in
            try await engine.ready("plugin/web")
            try await engine.park("leader")
            await journal.wait(for: "released 1")
            #expect(journal.lines.suffix(2) == ["end web", "released 1"])
            #expect(try await engine.why("plugin/web").rootCauses.map(\.name) == ["leader"])
        }
    }

    @Test("every manifold of a graph becomes quarantinable")
    func quarantinable() {
        let graph = Graph(prefix: "north") { [declare("a"), declare("b")] }
        #expect(graph.quarantinable().manifolds.map(\.isQuarantinable) == [true, true])
    }
}
