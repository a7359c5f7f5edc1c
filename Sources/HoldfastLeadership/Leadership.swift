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
    /// cancels the workers that still run when half of `Contender.grace` has passed. External programs of these workers
    /// receive the fencing token, and are stopped before the lease expires, even if this process is frozen.
    ///
    /// A worker that does not end keeps the lease. If the lease is lost anyway, and the worker still runs at the end of
    /// the grace period, **the engine ends the process**. Pass `fencedByToken: true` only if all storage that these
    /// workers change rejects old fencing tokens. The engine then lets the lease expire, and the process continues.
    ///
    /// The manifold campaigns only while a worker that needs it may start. It steps down after one duration of the
    /// lease without work, or at once if all those workers are parked. To step down yourself, call
    /// `HeldLease.release()` on the value. The tenure then ends in the same order as after a loss.
    ///
    /// While another program leads, the manifold waits and counts as healthy, and `Engine.why` names the leader.
    public static func leadership<each I: Input>(
        _ resource: Resource<HeldLease>,
        needs input: repeat each I,
        fencedByToken: Bool = false,
        election: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Election,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        let manifold = Manifold(
            resource,
            needs: repeat each input,
            start: { (received: repeat (each I).Received) in
                LeadershipWorker(election: try await election(repeat each received), isFencedByToken: fencedByToken)
            },
            provides: { $0.lease },
            fileID: fileID,
            line: line
        )
        return manifold.asLeadership
    }

    /// Declares a leadership without a cluster, for a test. Pass the manifold to `Graph.replacing(_:)`.
    ///
    /// ```swift
    /// let (leadership, grant) = Manifold.standaloneLeadership(.leadership)
    /// let (held, lose) = HeldLease.standalone(token: 7)
    /// grant(held)
    /// ```
    ///
    /// The manifold is a standby until the test calls `grant`, and again after that lease has ended. The lease covers
    /// the manifold's dependents, as a real one does. `grant` can be called from any thread.
    public static func standaloneLeadership(
        _ resource: Resource<HeldLease>,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> (manifold: Manifold, grant: @Sendable (HeldLease) -> Void) {
        let (granted, setter) = Watched<HeldLease?>.make(nil)
        let worker = { @Sendable in
            LeadershipWorker { context in
                if granted.current?.isSafe != true { context.waits(for: "a lease from the test", onPurpose: true) }
                for await case let held? in granted.changes() where held.isSafe {
                    return LeasePermit(held: held, record: nil)
                }
                throw CancellationError()
            }
        }
        let manifold = Manifold(resource, start: { worker() }, provides: { $0.lease }, fileID: fileID, line: line)
        return (manifold.asLeadership, { setter.set($0) })
    }

    private var asLeadership: Manifold {
        var manifold = self
        manifold.form = .permit
        return manifold.readiness(.signalled).restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}

/// Waits for a lease, and reports that it is ready when it holds the lease. The worker ends when this tenure ends.
private struct LeadershipWorker: StandbyWorker {
    let beginsAsStandby = true
    let beginTenure: @Sendable (WorkerContext) async throws -> LeasePermit
    let permit = Locked<LeasePermit?>(nil)

    /// The held lease. The engine reads this property only when the worker is ready, so the lease is always set.
    var lease: HeldLease {
        guard let held = self.permit.withLock({ $0?.held }) else { preconditionFailure("the worker is not ready") }
        return held
    }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            let permit = try await self.beginTenure(context)
            self.permit.withLock { $0 = permit }
        }
        guard let permit = self.permit.withLock({ $0 }) else { return }
        try await context.run(under: permit) {
            context.endStandby()
            context.ready()
            context.stepDownWithoutWork(after: permit.held.duration)
            await context.stop.wait()
        }
    }
}

extension LeadershipWorker {
    init(election: Election, isFencedByToken: Bool) {
        self.init { context in
            context.waits(for: "the lease \(election.lease)")
            let (held, record) = try await election.beginTenure(logger: context.logger) {
                context.waits(for: "the lease \(election.lease): \($0)", onPurpose: $0.hasHolder)
            }
            return LeasePermit(held: held, record: record, isFencedByToken: isFencedByToken)
        }
    }
}
