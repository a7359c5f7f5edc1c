import DependencyEngine
import DependencyEngineTesting
import Testing

extension Input where Self == Resource<Void> {
    static var migration: Self { .init("migration") }
}

extension Manifold {
    /// Changes the tables of the database to the current version.
    static var migration: Manifold {
        .job(.migration, needs: .database) { database in
            try await database.migrate()
        }
    }

    static var shop: Manifold {
        Manifold("shop", needs: .database, .migration) { database, _ in Shop(database: database) }
    }
}

struct Shop: Worker {
    let database: Database

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

@Suite(.timeLimit(.minutes(1))) struct MigrationRecipe {
    @Test("the shop starts after the migration, which is not repeated when the database restarts")
    func migrate() async throws {
        let database = Database()
        let constant = Manifold.constant(.database, database)
        try await withEngine([constant, .migration, .shop]) { engine in
            try await engine.ready("shop")
            #expect(await database.isMigrated)
            try await engine.bounce(.database)
            try await until(engine) { $0["shop"]?.generation == 2 && $0["shop"]?.state == .ready }
            #expect(await engine.report()["migration"]?.generation == 1)
        }
    }
}
