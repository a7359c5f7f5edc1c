import DependencyEngine
import DependencyEngineTesting
import Testing

let application = Graph {
    Manifold.settings
    Manifold.database
    Manifold.web
}

@Suite(.timeLimit(.minutes(1))) struct ReplacingTests {
    @Test("the server runs with the database of the test")
    func ownDatabase() async throws {
        let database = Database()
        let graph = try application.replacing(.database, with: database)
        try await withEngine(graph) { engine in
            try await engine.ready("web")
        }
        #expect(await database.isOpen)
    }
}

@Suite(.timeLimit(.minutes(1))) struct BackOffTests {
    @Test("a database that cannot be opened restarts after one second, then after two")
    func backOff() async throws {
        let database = Manifold("database") { () -> ClosureWorker in throw Unreachable() }
            .restart(RestartPolicy(jitter: 0))
        let clock = ManualClock()
        try await withEngine([database], clock: clock, failing: ["database"]) { engine in
            try await until(engine) { $0["database"]?.failureCount == 1 }
            #expect(await engine.report()["database"]?.retryInMilliseconds == 1000)
            clock.advance(by: .seconds(1))
            try await until(engine) { $0["database"]?.failureCount == 2 }
            #expect(await engine.report()["database"]?.retryInMilliseconds == 2000)
        }
    }
}
