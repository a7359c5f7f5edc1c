import DependencyEngine
import DependencyEngineTesting
import Testing

@Suite(.timeLimit(.minutes(1))) struct WhyTests {
    struct NoFile: Error, CustomStringConvertible {
        var description: String { "settings.txt: no such file" }
    }

    @Test("an explanation shows the path from the root cause to the manifold")
    func tree() async throws {
        let settings = Resource<Void>("settings")
        let quotes = Resource<Void>("quotes")
        let policy = RestartPolicy(jitter: 0)
        let manifolds = [
            Manifold("settings") { () -> Idle in throw NoFile() }.restart(policy),
            Manifold("quotes", needs: settings) { _ in Idle() },
            Manifold("server", needs: quotes) { _ in Idle() },
        ]
        let clock = ManualClock()
        try await withEngine(Graph(manifolds), clock: clock, failing: ["*"]) { engine in
            try await until(engine) { $0["settings"]?.failureCount == 1 }
            clock.advance(by: .seconds(1))
            try await until(engine) { $0["settings"]?.failureCount == 2 }
            #expect(
                try await engine.why("server").text == """
                    settings: backing-off: attempt 3 in 2000 ms, last error: settings.txt: no such file
                    └─ affects quotes → server
                    server: waiting: waits for quotes
                    """
            )
        }
    }

    @Test("the engine creates the explanation that the one-page guide shows")
    func missingQuotes() async throws {
        let settings = Resource<Void>("settings")
        let quotes = Resource<Void>("quotes")
        let manifolds = [
            Manifold("settings") { Idle() },
            Manifold("quotes", needs: settings) { _ -> Idle in throw NoQuotes() }.restart(RestartPolicy(jitter: 0)),
            Manifold("server", needs: settings, quotes) { _, _ in Idle() },
        ]
        let clock = ManualClock()
        try await withEngine(Graph(manifolds), clock: clock, failing: ["*"]) { engine in
            try await until(engine) { $0["quotes"]?.failureCount == 1 }
            clock.advance(by: .seconds(1))
            try await until(engine) { $0["quotes"]?.failureCount == 2 }
            #expect(
                try await engine.why("server").text == """
                    quotes: backing-off: attempt 3 in 2000 ms, last error: quotes.txt: cannot be read
                    └─ affects server
                    server: waiting: waits for quotes
                    """
            )
        }
    }

    @Test("ready throws an error with the cause if an input is parked")
    func notReady() async throws {
        try await withEngine(application) { engine in
            try await engine.park("database")
            try await until(engine) { $0["database"]?.state == .parked }
            let expected = """
                web is not ready: database (parked: parked on request)
                """
            let error = await #expect(throws: EngineError.self) {
                try await engine.ready("web", within: .seconds(30))
            }
            #expect(error?.description == expected)
        }
    }

    struct NoQuotes: Error, CustomStringConvertible {
        var description: String { "quotes.txt: cannot be read" }
    }
}
