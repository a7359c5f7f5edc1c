import DependencyEngine
import DependencyEngineTesting
import Testing

/// A change of `http` restarts only the listener.
@GraphBuilder func configured(_ settings: Setting<Settings>) -> Graph {
    Manifold("http", needs: settings.http) { http in Listener(port: http.port) }
    Manifold("mailer", needs: settings.mail.sender) { sender in Mailer(sender: sender) }
}

struct Listener: Worker {
    let port: Int

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

struct Mailer: Worker {
    let sender: String

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

@Test("a reload restarts only the manifolds that need a changed setting")
func configurationRecipe() async throws {
    try await withEngine { engine in
        var settings = Settings()
        let graph = try await ReloadableGraph(settings, in: engine, graph: configured)
        settings.http.port = 9090
        let changes = try await graph.reload(settings)
        #expect(changes.restarted == ["http"])
    }
}
