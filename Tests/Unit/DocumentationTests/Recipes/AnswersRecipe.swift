import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import Testing

/// Returns the manifolds that a restart of `name` would stop, in order.
func stoppedManifolds(byRestarting name: String, in engine: Engine) async throws -> [String] {
    let impact = try await engine.impact(name)
    return impact.stops.flatMap { group in group.map(\.name) }
}

@Suite(.timeLimit(.minutes(1))) struct AnswersRecipe {
    @Test("a bounce of the database would stop the server first")
    func impact() async throws {
        try await withEngine(application) { engine in
            try await engine.ready("web")
            #expect(try await stoppedManifolds(byRestarting: "database", in: engine) == ["web", "database"])
        }
    }

    @Test("the graph can be drawn")
    func graph() async throws {
        try await withEngine(application) { engine in
            try await engine.ready("web")
            let drawing = await engine.graph(.svg)
            #expect(drawing.hasPrefix("<"))
        }
    }
}
