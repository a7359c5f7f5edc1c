import DependencyEngine
import ServiceLifecycle

// The types and resources that the other files use. This file has no mistakes.

struct Settings: Sendable {
    var port = 8080
}

struct Database: Worker {
    func migrate() async throws {}

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

struct Cache: Worker {
    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

struct Server: Worker {
    let database: Database
    let cache: Cache

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

struct Poller: Service {
    let database: Database

    func run() async throws { try await self.database.migrate() }
}

extension Input where Self == Resource<Settings> {
    static var settings: Self { .init("settings") }
}

extension Input where Self == Resource<Database> {
    static var database: Self { .init("database") }
}

extension Input where Self == Resource<Cache> {
    static var cache: Self { .init("cache") }
}

extension Input where Self == Resource<Server> {
    static var server: Self { .init("server") }
}

extension Input where Self == Resource<Poller> {
    static var poller: Self { .init("poller") }
}

// These jobs have only one statement, whose result they ignore.
let updatingJobs = Graph {
    Manifold.job("one", needs: .engine) { try await $0.update(prefix: "north") { Manifold("cache") { Cache() } } }
    Manifold.job("two", needs: .engine) { try await $0.update(prefix: "tenants") { Graph(prefix: "north") {} } }
}
