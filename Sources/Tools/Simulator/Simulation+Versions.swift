import Consensus
import Utilities

/// Upgrades and downgrades of controllers during all other faults.
///
/// The first change of the members switches the configuration to a new format. A controller of the older version cannot read
/// this format: it stops, and the operator upgrades it. It also never changes the members. Otherwise, both versions run the same code.
extension Simulation {
    /// Restarts a random member with the other version. After the faults, and after the first change, it only upgrades.
    func changeVersion() throws(Violation) {
        let hasFaults = self.now < self.healAt
        let older = self.controllers.filter(\.isOlder)
        if hasFaults, !self.hasChangedFormat, !older.isEmpty, self.random.chance(permille: 100) {
            try self.restart(self.controllers[self.randomMember()], asOlder: true)
        } else if !older.isEmpty, !hasFaults || self.random.chance(permille: 300) {
            try self.restart(self.random.choose(older), asOlder: false)
        }
    }

    private func restart(_ controller: SimulatedController, asOlder: Bool) throws(Violation) {
        guard controller.isOlder != asOlder else { return }
        try self.crash(controller)
        controller.isOlder = asOlder
        if asOlder { controller.wasDowngraded = true }
        self.report.totals[asOlder ? .downgrades : .upgrades] += 1
    }

    /// Whether the versions of the members allow `leader` to make a change. This is a model of `ControllerIdentity.possiblyOlderControllers`.
    func versionsAllow(_ change: MemberChange.Kind, at leader: SimulatedController) -> Bool {
        guard !leader.isOlder, let members = leader.node?.appliedConfiguration else { return false }
        guard members.lastID == 0, self.options.sabotage != .ignoreVersions else { return true }
        return members.servers.allSatisfy { server in
            if case .remove(server.id, _) = change { return true }
            return server.id == leader.server.id || leader.upgradedPeers.contains(server.id)
        }
    }

    /// Passes a message to a controller, or upgrades the controller if it cannot read the message.
    ///
    /// An unreadable message is a violation, unless the controller is being removed or was downgraded. The leader may not have
    /// noticed a downgrade yet.
    func deliver(_ message: Message, from sender: SimulatedController, to receiver: SimulatedController)
        throws(Violation)
    {
        guard receiver.isUp else { return }
        if sender.isOlder || receiver.isOlder {
            receiver.upgradedPeers.remove(sender.server.id)
        } else {
            receiver.upgradedPeers.insert(sender.server.id)
        }
        guard receiver.isOlder,
            let unreadable = message.configurations.first(where: {
                $0.encoded().first != FormatVersion.clusterConfiguration.written
            })
        else { return try self.drive(receiver, .received(message, from: sender.server.id)) }
        guard unreadable[receiver.server.id] == nil || receiver.wasDowngraded else {
            throw Violation("\(receiver.server.id) is a member, but its version cannot read the configuration")
        }
        try self.restart(receiver, asOlder: false)
    }
}

extension Message {
    fileprivate var configurations: [ClusterConfiguration] {
        switch self {
        case .appendEntries(let append): append.entries.compactMap(\.configuration)
        case .installSnapshot(let install): [install.snapshot.configuration]
        default: []
        }
    }
}
