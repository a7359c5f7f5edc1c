package import HoldfastWire

// Derives the health of the cluster from the statuses of all its controllers.

extension [ControllerStatus] {
    /// Why clients cannot rely on this cluster at the moment, and how to fix the problem. Nil if the cluster can grant
    /// leases.
    package var failure: String? {
        if let conflict = self.clusterConflict { return conflict }
        // A leader that has lost its majority steps down within a second. So if there is a leader, a majority is
        // running.
        guard let leader = self.leader else {
            if let problem = self.first(where: \.hasRefusedLogin)?.problem { return problem }
            return "no leader answers: start a majority of the controllers, and check the network. If a majority is "
                + "lost for good, see 'holdfast cluster recover --help'"
        }
        if let closed = self.closed { return closed }
        // Choose the statuses that show whether the cluster can serve. A follower's status shows a broken leader only
        // if the leader sends health reports. If the leader sends none (`missingLinks` is nil), use only the leader's
        // own status.
        let informed = leader.missingLinks == nil ? [leader] : self
        guard !informed.contains(where: { $0.canServe && $0.role != "standby" }) else { return nil }
        let cause = leader.problem ?? "it is not ready"
        return "the cluster cannot grant leases: repair the leader \(leader.address), because \(cause)"
    }

    /// Why a restored cluster grants nothing yet, according to the newest replica.
    private var closed: String? { self.max { $0.appliedIndex ?? 0 < $1.appliedIndex ?? 0 }?.closed }

    /// A message that lists the addresses of each cluster, if the controllers belong to more than one cluster. Nil
    /// otherwise.
    package var clusterConflict: String? {
        let clusters = Dictionary(grouping: self.filter { $0.clusterID != nil }, by: \.clusterID)
        guard clusters.count > 1 else { return nil }
        let groups = clusters.values.map { $0.map(\.address).joined(separator: " and ") }.sorted()
        return "the addresses lead to \(clusters.count) different clusters (\(groups.joined(separator: "; "))), "
            + "so a lease can have several holders: keep the cluster that your holders use. Stop the other controllers, "
            + "and move their data directories away"
    }

    /// The alarms of the cluster, or nil if no controller has reported them.
    ///
    /// Alarms are computed from health reports that can be seconds old. The statuses in this array are newer. So the
    /// result omits each alarm that these statuses contradict.
    package var alarms: [AlarmSummary]? {
        (self.leader?.alarms ?? self.compactMap(\.alarms).first)?.filter { !self.contradict($0) }
    }

    private func contradict(_ alarm: AlarmSummary) -> Bool {
        if alarm.alert == "HoldfastNoLeader" { return self.leader != nil }
        if alarm.alert == "ClusterClosed" { return self.closed == nil }
        guard let status = self.first(where: { $0.id != nil && $0.id == alarm.controller }) else { return false }
        let isHealthy = status.isReachable && status.problem == nil
        switch alarm.alert {
        case "HoldfastControllerDown": return isHealthy && status.alarms != nil
        case "HoldfastControllerIsolated": return isHealthy || !status.isReachable
        case "HoldfastWorkerDown", "HoldfastDiskSlow", "HoldfastDiskStalled": return isHealthy
        case "HoldfastClockLag": return self.leader == nil
        default: return false
        }
    }
}
