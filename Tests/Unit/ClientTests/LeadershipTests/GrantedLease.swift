import DependencyEngine
import HoldfastUtilities

@testable import HoldfastClient
@testable import HoldfastLeadership

/// A real `HeldLease` without a cluster, which is granted again at each start of its manifold.
final class GrantedLease: Sendable {
    private struct Holder: Worker {
        let permit: LeasePermit

        func run(_ context: WorkerContext) async throws {
            try await context.run(under: self.permit) {
                context.ready()
                await context.stop.wait()
            }
        }
    }

    private let latest = Locked<HeldLease?>(nil)

    var held: HeldLease? { self.latest.withLock { $0 } }

    /// - Parameter onEnd: called when the lease is revoked, or is left to expire.
    func manifold(
        _ resource: Resource<HeldLease>,
        needs inputs: [Resource<HeldLease>] = [],
        onEnd: @escaping @Sendable (_ token: UInt64, _ isRevoked: Bool) -> Void
    ) -> Manifold {
        Manifold(resource, needs: .all(of: inputs)) { _ in
            let token = (self.held?.token ?? 0) + 1
            // Without a grace period, a loss cancels the covered work at once.
            let held = HeldLease(
                ClaimRequest("test", holder: "test", for: .seconds(3_600)),
                token: token,
                HeldLease.Status(safeUntil: .now + .seconds(3_600), sessionVersion: 0),
                grace: .zero,
                context: .withoutClient,
                stopExtending: { onEnd(token, false) },
                revoke: { _, _ in
                    onEnd(token, true)
                    return true
                }
            )
            var permit = LeasePermit(held: held, record: nil)
            permit.timeAfterCancellation = .seconds(3_600)
            self.latest.withLock { $0 = held }
            return Holder(permit: permit)
        } provides: {
            $0.permit.held
        }
        .readiness(.signalled)
    }
}
