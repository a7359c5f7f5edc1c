package import DependencyEngine
package import HoldfastLeases
package import HoldfastUtilities
package import HoldfastWire

/// This controller's side of a meeting with another cluster, whichever of the two has called; see `Succession`.
package struct Meetings: Sendable {
    package let identity: ControllerIdentity
    package let raft: any RaftService
    private let leases: Deferred<any LeaseService>

    package init(identity: ControllerIdentity, raft: any RaftService, leases: Deferred<any LeaseService>) {
        (self.identity, self.raft, self.leases) = (identity, raft, leases)
    }

    /// Returns nil while this controller is catching up, and so cannot tell whether its cluster serves. A controller
    /// that has just started first waits for a leader.
    package func standing() async -> Standing? {
        if case .starting(let start) = self.raft.status.replica {
            try? await EngineClock.real.sleep(for: max(start + Succession.callInterval - .sinceBoot(), .zero))
        }
        let status: RaftStatus = self.raft.status
        guard !Task.isCancelled else { return nil }
        let members: [MemberAddress] = self.identity.controllers.map {
            MemberAddress(id: $0.id, address: $0.address, peerAddress: $0.peerAddress)
        }
        let own: UInt64 = self.identity.id
        return self.raft.read {
            Standing(
                status,
                $0,
                members: members.filter { $0.id == own } + members.filter { $0.id != own },
                now: .sinceBoot()
            )
        }
    }

    /// Carries out the effect that a meeting has on this controller.
    @discardableResult
    package func meet(_ other: Standing, as own: Standing) -> Standing.Effect {
        let effect: Standing.Effect = own.effect(of: other)
        switch effect {
        case .unaffected: break
        case .shutsDown: self.identity.starts?.refuse(.replaced, as: self.identity.id)
        case .closes:
            let rival: [Restoration.Predecessor] = other.members.prefix(Restoration.limit).map {
                Restoration.Predecessor(address: $0.address, peerAddress: $0.peerAddress)
            }
            self.propose(.close(rival: rival, lastToken: other.lastToken))
        }
        return effect
    }

    /// Does not wait for the outcome. If the change is lost, the next call repeats it.
    package func propose(_ change: Restoration.Change) {
        let operation = LeaseOperation(id: .random(), notAfter: .zero, command: .changeRestoration(change))
        self.leases.current?.perform(LeaseCall(operations: [operation], timeout: .seconds(5)) { _, _ in })
    }
}

extension Standing {
    /// Fails if the controller does not know the age of its cluster, or has a leader but an outdated replica.
    package init?(_ status: RaftStatus, _ state: borrowing LeaseState, members: [MemberAddress], now: Uptime) {
        guard state.cursorBase > 0 else { return nil }
        if case .current(let since) = status.replica {
            // Only the first entry that a new leader dates shows whether there was an outage before it.
            guard now - since >= Succession.callInterval else { return nil }
        } else if status.leader != nil {
            return nil
        }
        self.init(cursorBase: state.cursorBase, members: members)
        self.grants =
            switch state.closed {
            case nil, .waiting: .open
            case .untilOpened: .awaitingOpening
            case .byRival: .nothing
            }
        switch status.replica {
        // The cluster may have closed after the snapshot with which this controller has started.
        case .starting: self.grants = .nothing
        case .outdated(let since) where now - since > .milliseconds(ServiceRecord.longestGapMilliseconds): break
        case .current, .outdated: self.isServing = state.hasServedForAMinute
        }
        (self.hasHolders, self.canClose, self.lastToken) = (state.hasHolders, state.canClose, state.lastToken.rawValue)
        self.forced = state.restoration?.forced ?? []
    }
}
