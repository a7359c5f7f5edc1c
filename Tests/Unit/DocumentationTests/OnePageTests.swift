import DependencyEngine
import DependencyEngineTesting
import Logging
import Testing

@GraphBuilder func shopGraph(_ settings: Setting<Settings>) -> Graph {
    let (database, migration) = (Resource<Database>("database"), Resource<Void>("migration"))
    Manifold.scoped(database) { provide in
        let database = try await Database.open()
        await provide(database)
        await database.close()
    } ready: { database in
        try await database.ping()
    }
    .liveness(.probed())
    Manifold.job(migration, needs: database) { try await $0.migrate() }
    Manifold("server", needs: settings.http.port, database, migration) { port, database, _ in
        ClosureWorker { context in
            context.logger.info("serving on port \(port)")
            await context.stop.wait()
        }
    }
}

@Test("the server starts on a migrated database")
func startsAfterMigration() async throws {
    let fake = Database()
    let graph = try shopGraph(Setting(Settings())).replacing(Resource("database"), with: fake)
    try await withEngine(graph) { engine in try await engine.ready("server") }
    #expect(await fake.isMigrated)
}
