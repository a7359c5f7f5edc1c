import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// Simulates an upgrade, in which the controllers run different releases; see `FormatSet`.
extension Simulation {
    /// Whether the cluster begins with the previous release. This is true in half of the runs.
    var mixesReleases: Bool { self.options.seed.isMultiple(of: 2) }

    /// Chooses the release with which a controller starts. Most restarts upgrade it. Some downgrade it again, but only
    /// while another member has never been upgraded, because an operator cannot go back after that.
    func chooseRelease(_ controller: SimulatedController) {
        let mayGoBack = self.controllers.contains {
            $0 !== controller && !$0.wasUpgraded && self.members[$0.server.id] != nil && !$0.isGone
        }
        let mayBeOld = mayGoBack || !controller.wasUpgraded && controller.startCount > 1
        let isFirstStart = self.now == 0
        let isOld = self.mixesReleases && (isFirstStart || mayBeOld && self.random.chance(permille: 200))
        let previous: FormatSet = .of(logEntry: FormatSet.newest.logEntry - 1)
        controller.formats = isOld && !self.hasProposedNewestFormats ? previous : .newest
        if controller.formats == .newest { controller.wasUpgraded = true }
    }

    /// Tells a leader what the members can read, as `RaftShell` does. A member that is down counts as not connected.
    func chooseFormats(_ leader: SimulatedController) {
        guard let members = leader.node?.configuration, let inUse = leader.node?.machine.state.formats else { return }
        let readable: [FormatSet?] = members.servers.map { server in
            let member = self.controllers.first { $0.server.id == server.id }
            guard self.options.sabotage == .hastyUpgrade else { return member?.isUp == true ? member?.formats : nil }
            return member?.isUp == true ? member?.formats : .newest
        }
        leader.proposer.chooseFormats(inUse: inUse, readable: readable)
        guard leader.proposer.formats == .newest, !self.hasProposedNewestFormats else { return }
        // The operator has not upgraded a member that is down, so it returns with its release.
        self.hasProposedNewestFormats = !self.controllers.contains {
            $0.formats < .newest && members[$0.server.id] != nil
        }
        if self.mixesReleases { self.report.totals[.formatSwitches] += 1 }
    }

    /// Throws if a member has a state that its release could not have read.
    func checkFormats(_ controller: SimulatedController) throws(Violation) {
        guard let formats = controller.node?.machine.state.formats, formats > controller.formats,
            self.members[controller.server.id] != nil
        else { return }
        throw Violation("\(controller.server.id) has got formats that its release cannot read")
    }
}
