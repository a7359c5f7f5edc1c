import DependencyEngine
import Foundation
import HoldfastClient
import HoldfastLeadership
import Logging

extension Input where Self == Resource<HeldLease> {
    static var leadership: Self { .init("leadership") }
}

extension Input where Self == Resource<Database> {
    static var database: Self { .init("database") }
}

extension Input where Self == Resource<Takeover> {
    static var takeover: Self { .init("takeover") }
}

extension Input where Self == Resource<Store> {
    static var store: Self { .init("store") }
}

extension Input where Self == Resource<Server> {
    static var server: Self { .init("server") }
}

/// Stands in for a database that all hosts share.
actor Database {
    /// The times at which reports were written.
    private(set) var reports: [Date] = []

    func writeReport() throws { self.reports.append(Date()) }
}

/// What a new leader has found out. A real job would load the previous leader's state, or point a name at this host.
struct Takeover {
    let token: UInt64
    let tenants = ["north", "south"]
}

/// The data of one tenant. A real store would send the token with each write.
struct Store {
    let tenant: String
    let token: UInt64
}

/// Answers requests in every copy of the program, but only the leader has the stores.
struct Server {
    let engine: Engine

    func answer(tenant: String) async throws -> String {
        do {
            // The lease is not released while this closure runs, and its loss cancels the closure.
            return try await self.engine.withValue(of: .store.under("tenants/\(tenant)"), within: .seconds(5)) {
                store in
                "serving \(store.tenant) with token \(store.token)"
            }
        } catch is EngineError {
            return "not serving \(tenant)"
        }
    }
}

extension Graph {
    @GraphBuilder static var service: Graph {
        Manifold.computed(.database) { Database() }
        // A host that cannot open its database does not campaign.
        Manifold.leadership(.leadership, needs: .database) { _ in
            Election("service", client: try LeaseClient(.loadFromEnvironment()), as: Contender(for: .seconds(10)))
        }
        // This job runs once in each tenure, and the lease also covers the workers that need it.
        Manifold.job(.takeover, needs: .leadership) { lease in
            Logger.current.info("taking over with token \(lease.token)")
            return Takeover(token: lease.token)
        }
        // The lease covers the tenants that this job installs. They are removed when the tenure ends.
        Manifold.job("installer", needs: .takeover, .engine) { takeover, engine in
            try await engine.update(prefix: "tenants") {
                for tenant in takeover.tenants {
                    Graph(prefix: tenant) { Manifold.constant(.store, Store(tenant: tenant, token: takeover.token)) }
                }
            }
        }
        // The stored time keeps a new leader from repeating the report of the same day.
        Manifold.periodic("report", every: .seconds(86_400), needs: .leadership, .database) { _, database in
            try await database.writeReport()
        } lastRun: { _, database in
            await database.reports.last
        }
        Manifold.computed(.server, needs: .engine) { engine in Server(engine: engine) }
    }
}

@main
struct LeaderWorker {
    static func main() async throws {
        let engine = try await Engine {
            Graph.service
            // Stands in for the clients.
            Manifold.periodic("requests", every: .seconds(1), needs: .server) { server in
                let answer = try await server.answer(tenant: "north")
                Logger.current.info("\(answer)")
            }
        }
        await engine.runAndExit()
    }
}
