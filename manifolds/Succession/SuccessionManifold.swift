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
    /// Why an address is called.
    private enum Reason: Sendable {
        /// It belongs to an old cluster that may still grant leases.
        case predecessor
        /// Its cluster grants nothing any more, but an operator may restore or open another one there.
        case formerPredecessor
        /// It belongs to a member to which this controller has no link.
        case missingMember
    }

    /// A former predecessor is called only in one of so many rounds.
    private static let roundsForFormerPredecessors: Int = 5

    let meetings: Meetings
    let links: PeerLinks

    private var identity: ControllerIdentity { self.meetings.identity }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            try await withThrowingDiscardingTaskGroup { group in
                var logged: Closed?
                for round in 0... {
                    // Do not wait for earlier calls. A call to a host that is down hangs, and the next one must reach
                    // the controller before it starts an election.
                    for (member, reason) in self.membersToCall
                    where reason != .formerPredecessor || round.isMultiple(of: Self.roundsForFormerPredecessors) {
                        for address in member.addresses {
                            group.addTask { await self.call(member, at: address, as: reason, context.logger) }
                        }
                    }
                    let closed: Closed? = self.meetings.raft.read { $0.closed }
                    if exchange(&logged, with: closed) != closed, let closed, case .byRival = closed {
                        context.logger.warning("\(closed.advice)")
                    }
                    try await context.clock.sleepUntilPoll(every: Succession.callInterval)
                }
            }
        }
    }

    private var membersToCall: [Restoration.Predecessor: Reason] {
        var (running, reasons): (Set<String>, [Restoration.Predecessor: Reason]) = ([], [:])
        for controller in self.identity.controllers {
            let member = Restoration.Predecessor(address: controller.address, peerAddress: controller.peerAddress)
            if controller.id == self.identity.id || self.links.isConnected(to: controller.id) {
                running.insert(member.peerAddress)
            } else {
                reasons[member] = .missingMember
            }
        }
        let (restoration, now) = self.meetings.raft.read { ($0.restoration, $0.globalTime) }
        guard let restoration, restoration.grantsBegin != nil else { return reasons }
        for member in restoration.predecessorsToEnd(at: now, isReused: { running.contains($0.peerAddress) }) {
            reasons[member] = .predecessor
        }
        for member in restoration.calledClusters(at: now).joined()
        where reasons[member] == nil && !running.contains(member.peerAddress) {
            reasons[member] = .formerPredecessor
        }
        return reasons
    }

    private func call(_ member: Restoration.Predecessor, at address: String, as reason: Reason, _ logger: Logger) async
    {
        // Read `forced` before the call. A concurrent call removes the other controller from that list once it has
        // closed. A late answer that still describes it as open would then close our own cluster too.
        let forced: [String] = self.meetings.raft.read { $0.restoration?.forced ?? [] }
        let (state, introduction) = await self.identity.callPredecessor(at: address)
        guard state == .hasLeader || state == .hasNoLeader else { return }
        var other: Standing? = introduction?.standing(model: self.identity.model, at: [address])
        if introduction == nil, reason == .predecessor {
            // Release 1.0.0-rc.3 tells only whether it has a leader, and shuts down as soon as a successor introduces
            // itself. A later release that gives no introduction yet decides for itself in the second call.
            other = Standing(
                cursorBase: 0,
                members: [MemberAddress(id: 0, address: member.address, peerAddress: member.peerAddress)]
            )
            other?.isServing = state == .hasLeader
        }
        guard let other, other.grants != .nothing || reason != .formerPredecessor,
            var own: Standing = await self.meetings.standing()
        else { return }
        own.forced += forced.filter { !own.forced.contains($0) }
        self.meetings.meet(other, as: own)
        guard other.effect(of: own) != .unaffected else {
            // Leave a cluster alone that has closed, so that it survives a restart, and an operator can open it again.
            if reason == .predecessor, other.grants == .nothing, other.isServing {
                self.meetings.propose(.predecessorEnded(peerAddress: member.peerAddress))
            }
            return
        }
        let caller = Succession.Introduction(
            model: self.identity.model,
            cursorBase: own.cursorBase,
            addresses: [address],
            standing: own
        )
        guard await self.identity.callPredecessor(at: address, as: caller).state == .hasEnded else { return }
        logger.notice("has shut down the old controller at \(member.address)")
        self.meetings.propose(.predecessorEnded(peerAddress: member.peerAddress))
    }
}
