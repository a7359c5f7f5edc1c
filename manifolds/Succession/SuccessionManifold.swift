package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire
import Logging

extension Manifold {
    /// Calls the addresses at which another cluster may grant the same leases; see `Succession`.
    package static func succession() -> Manifold {
        Manifold("succession", needs: .identity, .raft, .peerLinks, .leaseManager.deferred) {
            SuccessionWorker(meetings: Meetings(identity: $0, raft: $1, leases: $3), links: $2)
        }
    }
}

struct SuccessionWorker: Worker {
    let meetings: Meetings
    let links: PeerLinks

    private var identity: ControllerIdentity { self.meetings.identity }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            try await withThrowingDiscardingTaskGroup { group in
                var logged: Closed?
                while true {
                    // Do not wait for earlier calls. A call to a host that is down hangs, and the next one must reach
                    // the controller before it starts an election.
                    for (member, isOwn) in self.membersToCall {
                        for address in member.addresses {
                            group.addTask { await self.call(member, at: address, isOwn: isOwn, context.logger) }
                        }
                    }
                    let closed: Closed? = self.meetings.raft.read { $0.closed }
                    if exchange(&logged, with: closed) != closed, let closed, case .byRival = closed {
                        context.logger.warning("\(closed.advice)")
                    }
                    try await context.clock.sleep(for: Succession.callInterval)
                }
            }
        }
    }

    /// The predecessors of an open cluster, and the cluster's own members to which this controller has no link.
    private var membersToCall: [(member: Restoration.Predecessor, isOwn: Bool)] {
        var (running, missing): (Set<String>, Set<Restoration.Predecessor>) = ([], [])
        for controller in self.identity.controllers {
            let member = Restoration.Predecessor(address: controller.address, peerAddress: controller.peerAddress)
            if controller.id == self.identity.id || self.links.isConnected(to: controller.id) {
                running.insert(member.peerAddress)
            } else {
                missing.insert(member)
            }
        }
        let (restoration, now) = self.meetings.raft.read { ($0.restoration, $0.globalTime) }
        var old: Set<Restoration.Predecessor> = []
        if let restoration, restoration.grantsBegin != nil {
            old = restoration.predecessorsToEnd(at: now) { running.contains($0.peerAddress) }
        }
        return old.union(missing).map { ($0, isOwn: missing.contains($0)) }
    }

    private func call(_ member: Restoration.Predecessor, at address: String, isOwn: Bool, _ logger: Logger) async {
        let (state, introduction) = await self.identity.callPredecessor(at: address)
        guard state == .hasLeader || state == .hasNoLeader else { return }
        var other: Standing? = introduction?.standing(model: self.identity.model, at: [address])
        if introduction == nil, !isOwn {
            // Release 1.0.0-rc.3 tells only whether it has a leader, and shuts down as soon as a successor introduces
            // itself. A later release that gives no introduction yet decides for itself in the second call.
            other = Standing(
                cursorBase: 0,
                members: [MemberAddress(id: 0, address: member.address, peerAddress: member.peerAddress)]
            )
            other?.isServing = state == .hasLeader
        }
        guard let other, let own: Standing = await self.meetings.standing() else { return }
        self.meetings.meet(other, as: own)
        guard other.effect(of: own) != .unaffected else { return }
        let caller = Succession.Introduction(
            model: self.identity.model,
            cursorBase: own.cursorBase,
            addresses: [address],
            standing: own
        )
        guard await self.identity.callPredecessor(at: address, as: caller).state == .hasEnded else { return }
        logger.notice("has ended the old controller at \(member.address)")
        self.meetings.propose(.predecessorEnded(peerAddress: member.peerAddress))
    }
}
