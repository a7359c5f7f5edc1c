import DependencyEngine
import DependencyEngineTesting
import Testing

extension Graph {
    static func tenant(_ name: String) -> Graph {
        Graph(prefix: name) {
            Manifold.computed(.prices, needs: .database) { try await $0.readPrices() }
            Manifold("catalogue", needs: .prices) { Catalogue(prices: $0) }
        }
    }
}

extension Manifold {
    /// Keeps one set of workers for each name in `tenants`.
    static func tenantManager(_ tenants: Watched<[String]>) -> Manifold {
        Manifold("tenant-manager", needs: .engine) { engine in
            ClosureWorker { context in
                try await context.untilStopped {
                    for await names in tenants.changes() {
                        try await engine.update(prefix: "tenants") {
                            for name in names { Graph.tenant(name) }
                        }
                    }
                }
            }
        }
    }
}

@Test("tenants come and go, and the others keep running")
func tenantRecipe() async throws {
    let (tenants, setter) = Watched.make(["a", "b"])
    try await withEngine([.database, .tenantManager(tenants)]) { engine in
        try await engine.install(.tenant("north"))
        let prices = try await engine.value(of: .prices.under("north"))
        try await engine.uninstall("north")
        #expect(prices.cents.isEmpty)
        try await until(engine) { $0["tenants/b/catalogue"]?.state == .ready }
        setter.set(["b", "c"])
        try await until(engine) { $0["tenants/a/prices"] == nil && $0["tenants/c/catalogue"]?.state == .ready }
        #expect(await engine.report()["tenants/b/catalogue"]?.generation == 1)
    }
}
