import DependencyEngine
import DependencyEngineTesting
import Testing

@Suite struct ReloadedDeadlinesTests {
    @Test("a reload restarts a worker if only the deadline of its stop has changed")
    func changedDeadline() async throws {
        try await withEngine(clock: ManualClock()) { engine in
            let graph = try await ReloadableGraph(Duration.seconds(10), in: engine) { deadline in
                [Manifold.periodic("task", every: .seconds(60)) {}.stopping(graceful: deadline.current)]
            }
            try await engine.ready("task")
            #expect(try await graph.reload(.seconds(10)).restarted.isEmpty)
            #expect(try await graph.reload(.seconds(30)).restarted == ["task"])
        }
    }
}
