package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging

extension Manifold {
    /// In a restored cluster that is open, ends the controllers of the cluster that it has replaced; see `Succession`.
    package static func succession() -> Manifold {
        Manifold("succession", needs: .identity, .raft, .peerLinks, .leaseManager.deferred) {
            SuccessionWorker(identity: $0, raft: $1, links: $2, leases: $3)
        }
    }
}

struct SuccessionWorker: Worker {
    let identity: ControllerIdentity
    let raft: any RaftService
    let links: PeerLinks
    let leases: Deferred<any LeaseService>

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            try await withThrowingDiscardingTaskGroup { group in
                while true {
                    // Do not wait for earlier calls. A call to a host that is down hangs, and the next one must reach
                    // the controller before it starts an election.
                    for predecessor in self.predecessorsToEnd {
                        group.addTask { await self.end(predecessor, context.logger) }
                    }
                    try await context.clock.sleep(for: Succession.callInterval)
                }
            }
        }
    }

    private var predecessorsToEnd: Set<Restoration.Predecessor> {
        let (restoration, now) = self.raft.read { ($0.restoration, $0.globalTime) }
        guard let restoration, restoration.grantsBegin != nil else { return [] }
        let running = self.identity.controllers.filter {
            $0.id == self.identity.id || self.links.isConnected(to: $0.id)
        }
        return restoration.predecessorsToEnd(at: now) { old in
            running.contains { ($0.peerAddress ?? $0.address) == old.peerAddress }
        }
    }

    private func end(_ predecessor: Restoration.Predecessor, _ logger: Logger) async {
        guard await self.identity.callPredecessor(at: predecessor.peerAddress, ends: true) == .hasEnded else { return }
        logger.notice("has ended the old controller at \(predecessor.address)")
        // If this record is lost, the controllers only keep calling.
        let command = LeaseCommand.changeRestoration(.predecessorEnded(peerAddress: predecessor.peerAddress))
        let operation = LeaseOperation(id: .random(), notAfter: .zero, command: command)
        self.leases.current?.perform(LeaseCall(operations: [operation], timeout: .seconds(5)) { _, _ in })
    }
}
