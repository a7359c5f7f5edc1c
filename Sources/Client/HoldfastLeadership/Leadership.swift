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
    /// If the lease is lost or requested, or the engine shuts down, the engine first stops the workers that need the resource. Then the
    /// lease is released. After a loss, it cancels those that still run when half of `Contender.grace` has passed. At the end of that time,
    /// only the fencing token protects
    /// what they change. While another program leads, the manifold is a healthy standby, and `Engine.why` names the leader.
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

/// Waits for the lease, and is ready for one tenure.
private struct LeadershipWorker: StandbyWorker {
    let beginsAsStandby = true
    let election: Election
    let tenure = Locked<(held: HeldLease, record: FailureRecord?)?>(nil)

    /// The engine reads this only when the worker is ready.
    var lease: HeldLease {
        guard let held = self.tenure.withLock({ $0?.held }) else { preconditionFailure("the worker is not ready") }
        return held
    }

    func run(_ context: WorkerContext) async throws {
        context.waits(for: "the lease \(self.election.lease)")
        try await context.untilStopped {
            let (held, record) = try await self.election.beginTenure {
                context.waits(for: "the lease \(self.election.lease): \($0)", isActiveElsewhere: $0.hasHolder)
            }
            self.tenure.withLock { $0 = (held, record) }
            context.endStandby()
            context.ready()
            context.bounce("the lease \(held.lease) was lost: \(try await held.untilRequested())")
            try await held.untilLost()
            // The dependents have the first half of the grace period to stop, and the second half to react to their cancellation.
            try await context.clock.sleep(for: min(held.grace, held.safeUntil - .now) - held.grace / 2)
            context.cancelDependents()
        }
        // The engine stops this worker after the workers that use the lease.
        await context.stop.wait()
        let tenure = self.tenure.withLock { $0 }
        await tenure?.held.release()
        await tenure?.record?.serviceEnded(hasFailed: context.stop.hasEngineFailed)
    }
}
