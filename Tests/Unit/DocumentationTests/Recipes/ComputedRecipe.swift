import DependencyEngine
import DependencyEngineTesting
import Testing

extension Input where Self == Resource<PriceList> {
    static var prices: Self { .init("prices") }
}

extension Manifold {
    static var prices: Manifold {
        .computed(.prices, needs: .database) { database in
            try await database.readPrices()
        }
    }

    static var catalogue: Manifold {
        Manifold("catalogue", needs: .prices) { prices in Catalogue(prices: prices) }
    }
}

struct Catalogue: Worker {
    let prices: PriceList

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

@Suite(.timeLimit(.minutes(1))) struct ComputedRecipe {
    @Test("a value is computed again when its input has restarted")
    func restart() async throws {
        try await withEngine([.database, .prices, .catalogue]) { engine in
            try await engine.ready("catalogue")
            try await engine.bounce(.database)
            try await until(engine) { $0["catalogue"]?.generation == 2 && $0["catalogue"]?.state == .ready }
            #expect(await engine.report()["prices"]?.generation == 2)
        }
    }
}
