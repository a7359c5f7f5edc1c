import DependencyEngine
import Glibc
import HoldfastClient
import HoldfastLeadership
import NIOCore
import NIOPosix
import ProcessWorkers

/// Keeps competing for leases, and works while it holds them.
///
///     BusyHolder lease|session|election|leadership|tenants|store
///     BusyHolder process PROGRAM ARGUMENT...
@main struct BusyHolder {
    static func main() async throws {
        let duration = Duration.seconds(Scenario.seconds)
        if CommandLine.arguments[1] == "store" {
            let name = Scenario.variable("HOLDFAST_LEASE_STORE")
            let store: any LeaseStore =
                try name == "kubernetes" ? KubernetesLeaseStore.inCluster() : PostgresLeaseStore(url: name)
            let election = { @Sendable (lease: Lease) in Election(lease, store: store, as: Contender(for: duration)) }
            return try await Self.runEngine(election) { Self.worker(needing: $0) }
        }
        let client = try LeaseClient(.loadFromEnvironment())
        let election = { @Sendable (lease: Lease) in Election(lease, client: client, as: Contender(for: duration)) }
        // Start the shared event loops now. A worker that runs a program would otherwise start them later, and their
        // file descriptors would look like a leak.
        let sharedLoops = MultiThreadedEventLoopGroup.singleton
        if !Scenario.load.isEmpty, CommandLine.arguments[1] != "process" {
            for loop in sharedLoops.makeIterator() { loop.execute { sleep(3_600) } }
        }
        switch CommandLine.arguments[1] {
        case "lease":
            try await Self.forEachLease { try await client.withLease($0, for: duration, Self.workUntilRequested) }
        case "election":
            try await Self.forEachLease { try await election($0).run { await work($0.lease.name, token: $0.token) } }
        case "session":
            while true {
                try? await client.withSession(for: duration) { session in
                    try await Self.forEachLease { try await session.withLease($0, Self.workUntilRequested) }
                }
            }
        case "process":
            try await Self.runEngine(election) { leadership in
                Manifold.process("work-\(leadership.name)", needs: leadership) { _ in
                    Program(CommandLine.arguments[2], Array(CommandLine.arguments[3...]))
                }
            }
        case "tenants": try await Self.runEngine(election, dependents: Self.tenants)
        default: try await Self.runEngine(election) { Self.worker(needing: $0) }
        }
    }

    /// Calls `hold` for each lease in a separate task, and calls it again whenever it has returned.
    private static func forEachLease(_ hold: @escaping @Sendable (Lease) async throws -> Void) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for name in Scenario.leases {
                group.addTask {
                    while true {
                        try await untilStarted()
                        do { try await hold(Lease(name)) } catch let error as LeaseClientError
                            where error.code == .leaseLost
                        {}
                    }
                }
            }
        }
    }

    private static func workUntilRequested(_ held: HeldLease) async {
        await withTaskGroup { group in
            group.addTask { _ = try? await held.untilRequested() }
            group.addTask { await work(held.lease.name, token: held.token) }
            await group.next()
            group.cancelAll()
        }
    }

    private static func worker(needing leadership: Resource<HeldLease>) -> Manifold {
        Manifold("work-\(leadership.name)", needs: leadership) { held in
            ClosureWorker { context in
                try await context.untilStopped { await work(held.lease.name, token: held.token) }
                await context.stop.wait()
            }
        }
    }

    /// Declares work that reaches the lease only through a job, a tenant that the leader installs, and a loan.
    @GraphBuilder private static func tenants(needing leadership: Resource<HeldLease>) -> Graph {
        let (lease, store) = (leadership.name, Resource<UInt64>("store"))
        let takeover = Resource<UInt64>("takeover-\(lease)")
        Manifold.job(takeover, needs: leadership) { $0.token }
        Manifold.job("manager-\(lease)", needs: takeover, .engine) { (token, engine: Engine) in
            try await engine.update(prefix: "tenant-\(lease)") {
                Manifold.constant(store, token).stopping(graceful: .milliseconds(500))
                Manifold("work") {
                    ClosureWorker { context in
                        try await context.untilStopped { await work(lease, token: token) }
                        await context.stop.wait()
                    }
                }
            }
        }
        Manifold("server-\(lease)", needs: .engine) { engine in
            ClosureWorker { context in
                while true {
                    // This request ends only when it is cancelled, or when the file `stop` exists.
                    try? await engine.withValue(of: store.under("tenant-\(lease)")) { await work(lease, token: $0) }
                    try await context.clock.sleep(for: .milliseconds(100))
                }
            }
        }
    }

    private static func runEngine(
        _ election: @escaping @Sendable (Lease) -> Election,
        @GraphBuilder dependents: (Resource<HeldLease>) -> Graph
    ) async throws {
        let engine = Engine()
        for name in Scenario.leases {
            let leadership = Resource<HeldLease>(name)
            try await engine.install(
                dependents(leadership).adding { Manifold.leadership(leadership) { election(Lease(name)) } }
            )
        }
        async let _: Void = engine.run()
        while true {
            while !isStopped { try await Task.sleep(for: .milliseconds(100)) }
            for name in Scenario.leases { try await engine.park(name) }
            try await untilStarted()
            for name in Scenario.leases { try await engine.resume(name) }
        }
    }
}
