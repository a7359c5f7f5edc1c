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

/// Closes the database when it stops.
struct DatabaseWorker: Worker {
    let database: Database

    func run(_ context: WorkerContext) async throws {
        await context.stop.wait()
        await self.database.close()
    }
}

extension Manifold {
    static var database: Manifold {
        Manifold(.database) {
            DatabaseWorker(database: try await Database.open())
        } provides: { worker in
            worker.database
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct ServerRecipe {
    @Test("a server with a database is ready when it has called ready()")
    func runs() async throws {
        try await withEngine([.settings, .database, .web]) { engine, _ in
            try await engine.ready(["web"])
        }
    }
}
