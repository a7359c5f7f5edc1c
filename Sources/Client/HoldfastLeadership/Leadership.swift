public import DependencyEngine
public import HoldfastClient
import HoldfastUtilities

extension Manifold {
    /// Declares a manifold that provides `resource` only while this program is the leader of an election.
    ///
    /// ```swift
    /// Manifold.leadership(.leadership, needs: .client) { client in Election("scheduler", client: client) }
    /// Manifold("scheduler", needs: .leadership) { lease in Scheduler(token: lease.token) }
    /// ```
    ///
    /// If the lease is lost, an operator or a candidate with a higher priority requests it, or the engine shuts down,
    /// the engine first stops the workers that need the resource. Then the lease is released. After a loss, the engine
    /// cancels the workers that still run when half of `Contender.grace` has passed. When the whole grace period has
    /// passed, only the fencing token protects the data that these workers change. External programs of these workers
    /// receive the fencing token, and are stopped before the lease expires, even if this process is frozen.
    ///
    /// While another program leads, the manifold waits and counts as healthy, and `Engine.why` names the leader.
    public static func leadership<each I: Input>(
        _ resource: Resource<HeldLease>,
        needs input: repeat each I,
        election: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Election,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        var manifold = Manifold(
            resource,
            needs: repeat each input,
            start: { (received: repeat (each I).Received) in
                LeadershipWorker(election: try await election(repeat each received))
            },
            provides: { $0.lease },
            fileID: fileID,
            line: line
        )
        manifold.form = .lease
        return manifold.readiness(.signalled).restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}

/// Waits for the election's lease, and reports that it is ready when it holds the lease. The worker ends when this
/// tenure ends.
private struct LeadershipWorker: StandbyWorker {
    let beginsAsStandby = true
    let election: Election
    let permit = Locked<LeasePermit?>(nil)

    /// The held lease. The engine reads this property only when the worker is ready, so the lease is always set.
    var lease: HeldLease {
        guard let held = self.permit.withLock({ $0?.held }) else { preconditionFailure("the worker is not ready") }
        return held
    }

    func run(_ context: WorkerContext) async throws {
        context.waits(for: "the lease \(self.election.lease)")
        try await context.untilStopped {
            let (held, record) = try await self.election.beginTenure(logger: context.logger) {
                context.waits(for: "the lease \(self.election.lease): \($0)", onPurpose: $0.hasHolder)
            }
            self.permit.withLock { $0 = LeasePermit(held: held, record: record) }
        }
        guard let permit = self.permit.withLock({ $0 }) else { return }
        try await context.run(under: permit) {
            context.endStandby()
            context.ready()
            await context.stop.wait()
        }
    }
}
