import DependencyEngine
import DependencyEngineTesting
import Testing

@Test("a closure that only calls update can declare several manifolds", .timeLimit(.minutes(1)))
func onlyUpdate() async throws {
    let (first, second) = (Manifold.job("a") {}, Manifold.job("b") {})
    let graph = Graph {
        Manifold.constant(.leader, 1)
        Manifold.job("one", needs: .engine) { engine in
            try await engine.update(prefix: "1") {
                first; second
            }
        }
        Manifold.job("two", needs: .leader, .engine) { _, engine in
            try await engine.update(prefix: "2") {
                first; second
            }
        }
        Manifold.job("three", needs: .engine, .leader) { engine, _ in
            try await engine.update(prefix: "3") {
                first; second
            }
        }
        Manifold.job("four", needs: .leader, Setting(1), .engine) { _, _, engine in
            try await engine.update(prefix: "4") {
                first; second
            }
        }
        Manifold.periodic("five", every: .seconds(60), needs: .engine) { engine in
            try await engine.update(prefix: "5") {
                first; second
            }
        }
        Manifold.periodic("six", every: .seconds(60), needs: .leader, .engine) { _, engine in
            try await engine.update(prefix: "6") {
                first; second
            }
        }
    }
    try await withEngine(graph) { engine in
        try await until(engine) { $0.manifolds.count { $0.prefix != nil && $0.state == .ready } == 12 }
        #expect(await engine.report()["6/b"]?.state == .ready)
    }
}
