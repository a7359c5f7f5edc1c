public import DependencyEngine
import Glibc
public import HoldfastClient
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
    /// The program starts when the lease is granted, with `HOLDFAST_LEASE`, `HOLDFAST_HOLDER` and `HOLDFAST_TOKEN` in its environment.
    /// While another holder has it, the manifold is a healthy standby. The program ends before the lease does, even if the agent is frozen. The lease is
    /// released when the last process has ended. If it is lost earlier, the manifold waits again, and `run` throws a `ProgramError`.
    ///
    /// After a failure, the manifold waits without its priority for 15 s. That time doubles with each failure in a row.
    /// With `slots`, this many copies can run at once, and `HOLDFAST_SLOT` numbers them from 1.
    public func holding(_ election: Election, slots: Int = 1) -> Program {
        self.holding(election.lease, slots: slots) {
            try await election.hold(after: FailurePenalty(failures: $0), slots: slots, onWait: $1)
        }
    }

    package func holding(
        _ lease: Lease,
        slots: Int = 1,
        hold:
            @escaping @Sendable (_ failures: Int, _ onWait: @escaping @Sendable (WaitReason) -> Void) async throws ->
            HeldLease
    ) -> Program {
        var program = self
        program.acquirePermit = { failures, onWait in
            onWait("the lease \(lease)", false)
            let all = try lease.slots(slots)
            let held = try await hold(failures) { onWait("the lease \(lease): \($0)", $0.hasHolder) }
            Logger.current.info("holding the lease \(lease) with token \(held.token)")
            return LeasePermit(held: held, slot: 1 + (all.firstIndex(of: held.lease) ?? 0))
        }
        return program
    }
}

extension Graph {
    /// Lets the program plugins of an agent use the key `lease`, with the file that `ClientConfiguration.loadFromEnvironment()` reads.
    ///
    /// The graph is empty if there is no such file for this user. The agent installs it only while a program has a lease.
    /// Changes of the file apply within two seconds.
    public static var programLeases: Graph {
        guard let path = ClientConfiguration.defaultPath, access(path, R_OK) == 0 || getenv("HOLDFAST_CONFIG") != nil
        else { return Graph() }
        return Graph {
            Manifold.scoped(.programLeases) { provide in
                let client = try LeaseClient(.loadFromEnvironment())
                Logger.current.info("using \(ClientConfiguration.defaultPath ?? path): \(client.configuration)")
                async let _: Void = client.followConfigurationFile(clock: EngineClock.real)
                await provide(ClientLeases(client: client))
                await client.close()
            }
        }
    }
}

private struct ClientLeases: ProgramLeases {
    let client: LeaseClient

    func program(_ program: Program, holding lease: String, on terms: ServiceLease) -> Program {
        program.holding(Election(Lease(lease), client: self.client, as: Contender(terms)), slots: terms.slots)
    }
}

private struct LeasePermit: Permit {
    let held: HeldLease
    let slot: Int

    var environment: [String: String] { self.held.programEnvironment.merging(["HOLDFAST_SLOT": "\(self.slot)"]) { $1 } }
    var deadlines: ProgramDeadlines { self.held.programDeadlines }
    var endReason: String { self.held.lossDescription }

    func followDeadlines(_ body: @Sendable (ProgramDeadlines) -> Void) async {
        for await _ in self.held.changes() { body(self.deadlines) }
    }

    func release() async {
        if let warning = await self.held.releaseOrWarning() { Logger.current.warning("\(warning)") }
    }
}
