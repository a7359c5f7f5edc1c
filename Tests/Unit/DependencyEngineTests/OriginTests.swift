import DependencyEngine
import DependencyEngineTools
import Testing

@Suite struct OriginTests {
    private static func worker(_ name: String, needs other: String? = nil) -> Manifold {
        guard let other else { return Manifold(name) { ClosureWorker { await $0.stop.wait() } } }
        return Manifold(name, needs: Resource<Void>(other)) { _ in ClosureWorker { await $0.stop.wait() } }
    }

    @Test("reports, explanations and drawings show the plugin of a manifold")
    func origins() async throws {
        let engine = Engine()
        try await engine.install([Self.worker("mine", needs: "theirs")])
        try await engine.install(Graph([Self.worker("theirs")]).ofPlugin("x.so"))
        let report = await engine.report()
        #expect(report["mine"]?.origin == "built in")
        #expect(report["theirs"]?.origin == "x.so")
        #expect(try await engine.why("mine").origin == nil)
        #expect(try await engine.why("theirs").text.hasPrefix("theirs [x.so]: waiting"))
        for format in GraphFormat.allCases { #expect(await engine.graph(format).contains("x.so")) }
    }

    @Test("a name that is not installed has no origin")
    func unknown() async throws {
        let engine = Engine()
        try await engine.install([Self.worker("mine", needs: "nobody")])
        #expect(await engine.report()["nobody"]?.origin == nil)
    }
}
