import DependencyEngine
import Glibc
import HoldfastClient
import HoldfastLeadership
import NIOCore
import NIOPosix

/// Keeps competing for leases, and works while it holds them.
///
///     BusyHolder lease|session|election|leadership
@main struct BusyHolder {
    static func main() async throws {
        let duration = Duration.seconds(Scenario.seconds)
        let client = try LeaseClient(.loadFromEnvironment())
        let election = { @Sendable (lease: Lease) in Election(lease, client: client, as: Contender(for: duration)) }
        if !Scenario.load.isEmpty {
            for loop in MultiThreadedEventLoopGroup.singleton.makeIterator() { loop.execute { sleep(3_600) } }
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
        default: try await Self.runEngine(election)
        }
    }

    /// Calls `hold` for each lease in its own task, and again after each tenure.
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

    private static func runEngine(_ election: @escaping @Sendable (Lease) -> Election) async throws {
        let engine = Engine()
        for name in Scenario.leases {
            let leadership = Resource<HeldLease>(name)
            try await engine.install([
                .leadership(leadership) { election(Lease(name)) },
                Manifold("work-\(name)", needs: leadership) { held in
                    ClosureWorker { context in
                        try await context.untilStopped { await work(name, token: held.token) }
                        await context.stop.wait()
                    }
                },
            ])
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
