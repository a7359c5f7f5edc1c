import DependencyEngine
import DependencyEngineTesting
import Testing

@Test("a tenant can be added, used and removed", .timeLimit(.minutes(1)))
func tenantRecipe() async throws {
    try await withEngine([]) { engine, _ in
        try await engine.install([.nested("tenants") {}])
        let tenants = try await engine.value(of: Resource<Engine>("tenants"))
        try await tenants.install([.nested("shop") { Manifold.computed(.database) { Database() } }])
        let database = try await engine.value(of: Resource<Database>("tenants/shop/database"))
        try await database.deleteExpiredSessions()
        try await engine.stop("tenants/shop")
        #expect(await engine.report().manifolds.map(\.name) == ["tenants"])
    }
}
