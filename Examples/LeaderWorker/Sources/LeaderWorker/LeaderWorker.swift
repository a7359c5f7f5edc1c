import DependencyEngine
import HoldfastClient
import HoldfastLeadership
import Logging

extension Input where Self == Resource<HeldLease> {
    static var leadership: Self { .init("leadership") }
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
            return try await self.engine.withValue(of: .store.under(tenant), within: .seconds(5)) { store in
                "serving \(store.tenant) with token \(store.token)"
            }
        } catch is EngineError {
            return "not serving \(tenant)"
        }
    }
}

extension Graph {
    @GraphBuilder static var service: Graph {
        Manifold.leadership(.leadership) {
            Election("service", client: try LeaseClient(.loadFromEnvironment()), as: Contender(for: .seconds(10)))
        }
        // This job runs once in each tenure, and the lease also covers the workers that need it.
        Manifold.job(.takeover, needs: .leadership) { lease in
            Logger.current.info("taking over with token \(lease.token)")
            return Takeover(token: lease.token)
        }
        // The lease covers the tenants that this job installs. They are removed when the tenure ends.
        Manifold.job("tenants", needs: .takeover, .engine) { takeover, engine in
            for tenant in takeover.tenants {
                try await engine.update(prefix: tenant) {
                    Manifold.constant(.store, Store(tenant: tenant, token: takeover.token))
                }
            }
        }
        Manifold.computed(.server, needs: .engine) { engine in Server(engine: engine) }
    }
}

/// Stands in for the clients, and sends one request every second.
struct Requests: Worker {
    let server: Server

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                let answer = try await self.server.answer(tenant: "north")
                context.logger.info("\(answer)")
                try await context.clock.sleep(for: .seconds(1))
            }
        }
    }
}

@main
struct LeaderWorker {
    static func main() async throws {
        let engine = try await Engine {
            Graph.service
            Manifold("requests", needs: .server) { server in Requests(server: server) }
        }
        await engine.runAndExit()
    }
}
