public import DependencyEngine
import Glibc
public import HoldfastClient
import HoldfastExternalPrograms
import HoldfastUtilities
import Logging
public import ProcessWorkers

extension Program {
    /// Returns a copy that runs only while it holds the lease of an election.
    ///
    /// ```swift
    /// Manifold.process("scheduler", needs: .client) { client in
    ///     Program("./scheduler").holding(Election("scheduler", client: client))
    /// }
    /// ```
    ///
    /// The program starts when the lease is granted, with `HOLDFAST_LEASE`, `HOLDFAST_HOLDER` and `HOLDFAST_TOKEN` in
    /// its environment. While another holder has the lease, the manifold waits and counts as healthy. The program is
    /// stopped before the lease expires, even if the agent is frozen. The same applies to its probe, and to the
    /// programs of all manifolds that need this manifold. The lease is released when all these programs have ended. If
    /// the lease is lost earlier, the manifold waits for the lease again, and `run` throws a `ProgramError`.
    ///
    /// After the program has failed, it competes for the lease without its priority for 15 s. That time doubles with
    /// each failure in a row.
    ///
    /// Up to `slots` copies of the program can run at once. `HOLDFAST_SLOT` contains the number of each copy, counted
    /// from 1.
    public func holding(_ election: Election, slots: Int = 1) -> Program {
        self.holding(election.lease, slots: slots) {
            if slots == 1 { try await election.source.rejectNesting([election.lease]) }
            return try await election.beginTenure(slots: slots, check: $0, timeToFail: $1, logger: .current, onWait: $2)
        }
    }

    /// Like `holding(_:slots:)`, but gets the lease from a closure instead of an `Election`.
    ///
    /// - Parameter beginTenure: waits until the lease is held, as `Election.beginTenure` does.
    package func holding(
        _ lease: Lease,
        slots: Int = 1,
        beginTenure:
            @escaping @Sendable (HostCheck, _ timeToFail: Duration, _ onWait: @escaping @Sendable (WaitReason) -> Void)
            async throws -> (held: HeldLease, record: FailureRecord?)
    ) -> Program {
        var program = self
        program.acquirePermit = { request in
            request.onWait("the lease \(lease)", false)
            let all = try lease.slots(slots)
            let check = HostCheck(problem: request.hostProblem) { [logger = Logger.current] problem in
                guard let problem else {
                    logger.notice("competing for the lease \(lease) again")
                    return request.onWait("the lease \(lease)", false)
                }
                logger.warning("not competing for the lease \(lease): \(problem)")
                request.onWait("a repair, and does not compete for the lease \(lease): \(problem)", false)
            }
            let (held, record) = try await beginTenure(check, request.timeToFail) {
                request.onWait("the lease \(lease): \($0)", $0.hasHolder)
            }
            Logger.current.info("holding the lease \(lease) with token \(held.token)")
            return LeasePermit(held: held, record: record, slot: 1 + (all.firstIndex(of: held.lease) ?? 0))
        }
        return program
    }
}

extension Graph {
    /// Connects an agent to the cluster, so that its program plugins can declare `lease:`. The client uses the file
    /// that `ClientConfiguration.loadFromEnvironment()` reads.
    ///
    /// If `HOLDFAST_LEASE_STORE` is `kubernetes` or a URL of PostgreSQL, the leases are in that store instead.
    /// Otherwise, the graph is empty if this user has no such file. The agent installs the graph only while a program
    /// declares a lease. Changes of the file apply within two seconds.
    public static var programLeases: Graph {
        if let name = ServiceLease.storeName {
            return [.computed(.programLeases) { SourceLeases(source: .store(try LeaseSource.store(named: name))) }]
        }
        guard let path = ClientConfiguration.defaultPath, access(path, R_OK) == 0 || getenv("HOLDFAST_CONFIG") != nil
        else { return Graph() }
        return Graph {
            Manifold.scoped(.programLeases) { provide in
                let client = try LeaseClient(.loadFromEnvironment())
                Logger.current.info("using \(ClientConfiguration.defaultPath ?? path): \(client.configuration)")
                async let _: Void = client.followConfigurationFile(clock: EngineClock.real)
                await provide(SourceLeases(source: .cluster(client)))
                await client.close()
            }
        }
    }
}

private struct SourceLeases: ProgramLeases {
    let source: LeaseSource

    var records: (any JobRecordStore)? { self.source }

    func program(_ program: Program, holding lease: String, on terms: ServiceLease) -> Program {
        var contender: Contender = .init(terms)
        contender.yieldsAfterRelease = program.scheduledJob == nil
        return program.holding(Election(Lease(lease), source: self.source, as: contender), slots: terms.slots)
    }
}
