import DependencyEngine
import DependencyEngineTesting
import Logging
import Testing

/// A URL path that a server answers.
struct Route: Sendable {
    var path: String
}

extension ResourceGroup<Route> {
    static var routes: Self { .init("routes") }
}

extension Manifold {
    static var status: Manifold {
        .constant(Resource<Route>("status-route"), Route(path: "/status")).joining(.routes)
    }

    static var router: Manifold {
        Manifold("router", needs: .all(of: .routes)) { routes in Router(paths: routes.map(\.path)) }
    }
}

struct Router: Worker {
    let paths: [String]

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

/// The publisher and the subscribers need each other, so this input is deferred.
struct Publisher: Worker {
    let subscribers: Deferred<[String]>

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }

    func publish() async throws -> Int {
        try await self.subscribers.value(within: .seconds(5)).count
    }
}

/// Uses the cache if it is available.
struct Reader: Worker {
    let cache: Deferred<[String: String]>
    let database: Database

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            for await cache in self.cache.changes() {
                context.logger.info("the cache is \(cache == nil ? "unavailable" : "available")")
            }
        }
    }

    func read(_ key: String) async throws -> String? {
        self.cache.current?[key]
    }
}

extension Input where Self == Resource<[String: String]> {
    static var cache: Self { .init("cache") }
}

extension Manifold {
    static var reader: Manifold {
        Manifold("reader", needs: .cache.deferred, .database) { cache, database in
            Reader(cache: cache, database: database)
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct GroupRecipe {
    @Test("a router receives all routes, and a reader runs without a cache")
    func runs() async throws {
        try await withEngine([.status, .router, .reader, .database]) { engine in
            try await engine.ready("router", "reader")
        }
    }

    @Test("a deferred input connects two workers that need each other")
    func publishing() async throws {
        let subscribers = Deferred<[String]>.standalone(["a", "b"])
        #expect(try await Publisher(subscribers: subscribers.handle).publish() == 2)
    }
}
