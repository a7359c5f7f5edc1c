import DependencyEngine
import DependencyEngineTesting
import Testing

extension Manifold {
    static var web: Manifold {
        .service("web", needs: .settings, .database) { settings, database in
            WebServer(port: settings.http.port, database: database) {
                // The server calls this closure when its port is bound.
                WorkerContext.current?.ready()
            }
        }
        .readiness(.signalled(within: .seconds(30)))
    }
}

extension Manifold {
    static var database: Manifold {
        .scoped(.database) { provide in
            let database = try await Database.open()
            await provide(database)
            await database.close()
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct ServerRecipe {
    @Test("a server with a database is ready when it has called ready()")
    func runs() async throws {
        try await withEngine([.settings, .database, .web]) { engine in
            try await engine.ready("web")
        }
    }
}
