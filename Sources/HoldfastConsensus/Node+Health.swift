/// Whether a controller's Raft node is healthy enough to serve clients, and the reason if it is not. `ControllerHealth`
/// combines this with the state of the controller's other workers.
package enum NodeHealth: String, Sendable {
    case healthy
    /// This controller's disk writes are slow, but not so much slower than the cluster's commits that the disk counts
    /// as stalled. The controller still serves clients.
    case diskSlow = "disk-slow"
    /// A write to this controller's disk takes much longer than the cluster needs to commit an entry.
    case diskStalled = "disk-stalled"
    /// The controller has not applied entries that were committed seconds ago.
    case behind
    /// The controller has had no leader for much longer than an election takes.
    case isolated

    package var canServe: Bool { self == .healthy || self == .diskSlow }

    /// A description for operators, or `nil` if nothing is wrong.
    package var problem: String? {
        switch self {
        case .healthy: nil
        case .diskSlow: "its disk is slow"
        case .diskStalled: "its disk does not complete writes in time"
        case .behind: "it is behind the leader"
        case .isolated: "it has no leader"
        }
    }
}

/// The observations from which a node derives its `NodeHealth`.
struct HealthState {
    static let slowWrite: Milliseconds = 500
    /// A disk write counts as stalled if it takes this long plus four times the recent commit latency. This rule
    /// applies only while the cluster has committed entries that are not on this node's disk yet.
    static let stalledWrite: Milliseconds = 2_000
    /// A write always counts as stalled after this time, even if commits are slow too.
    static let longestWrite: Milliseconds = 15_000
    /// After the last slow or stalled write, the disk keeps that status for this long, so that the node's health does
    /// not change with each write.
    static let recovery: Milliseconds = 3_000
    /// A node is unhealthy if it lags behind the leader, or has no leader, for longer than this time plus two election
    /// time-outs.
    static let longestLag: Milliseconds = 5_000

    var slowUntil: Milliseconds = 0
    var stalledUntil: Milliseconds = 0
    /// When the latest stalled write began. That write counts as stalled until it ends.
    var stalledStart: Milliseconds?
    var leaderlessSince: Milliseconds?
    /// An entry that the leader has reported as committed but that this node has not applied yet, and the time of that
    /// report.
    var missing: (index: LogIndex, since: Milliseconds)?
    /// Whether this node has applied all entries up to a commit index that the leader has reported. Reset while the
    /// node has no leader. See `Node.isCaughtUp`.
    var hasAppliedLeaderCommit = false
}

extension Node {
    /// Whether the node is healthy enough to serve clients, and has applied all entries that were committed when it
    /// first received a message from the leader.
    package var isCaughtUp: Bool {
        self.health.canServe && self.hasEnoughVoters
            && (self.core.role == .leader || self.healthState.hasAppliedLeaderCommit)
    }

    /// False while the cluster has only one voter and `NodeOptions.servesAlone` forbids serving clients in that case.
    var hasEnoughVoters: Bool { self.options.servesAlone || self.configuration.servers.count(where: \.isVoter) > 1 }

    /// Updates `health`, and makes a leader with a stalled disk resign. Call this after each event.
    mutating func checkHealth(now: Milliseconds) {
        var state = self.healthState
        let start = min(self.writes.oldestStart ?? now, self.election.unsavedVotes.first ?? now)
        let othersAreFaster =
            self.core.commitIndex > self.core.persistedIndex
            && now - start >= HealthState.stalledWrite + 4 * self.election.latency.longest(now: now)
        let isStalled = othersAreFaster || now - start >= HealthState.longestWrite || start == state.stalledStart
        if isStalled { (state.stalledStart, state.stalledUntil) = (start, now + HealthState.recovery) }
        if now - start >= HealthState.slowWrite { state.slowUntil = now + HealthState.recovery }
        if let missing = state.missing, self.appliedIndex >= missing.index {
            (state.missing, state.hasAppliedLeaderCommit) = (nil, true)
        }
        state.leaderlessSince = self.status.leader == nil ? state.leaderlessSince ?? now : nil
        if state.leaderlessSince != nil { state.hasAppliedLeaderCommit = false }
        let longestLag = HealthState.longestLag + 2 * self.electionTimeout
        self.healthState = state
        self.health =
            if now < state.stalledUntil { .diskStalled } else if now - (state.leaderlessSince ?? now) > longestLag {
                .isolated
            } else if now - (state.missing?.since ?? now) > longestLag { .behind } else if now < state.slowUntil {
                .diskSlow
            } else { .healthy }
        if isStalled { self.resign(now: now) }
    }

    /// Transfers the leadership away from this node, whose disk has stalled. Does so only if the other reachable voters
    /// form a majority, and one of them has stored more entries than this node.
    private mutating func resign(now: Milliseconds) {
        guard self.core.role == .leader, now >= self.earliestTransfer else { return }
        let voters = self.configuration.voters.map(\.id)
        let others = voters.filter { $0 != self.server.id && self.isReachable($0, now: now) }
        guard others.count > voters.count / 2,
            others.contains(where: { self.matchIndex(of: $0) ?? 0 > self.core.persistedIndex })
        else { return }
        self.transferLeadership(to: nil, now: now)
    }

    /// Whether the node ignores all incoming messages, because its disk has stalled while writing a vote or a snapshot.
    /// During the write of a vote, the node cannot send its replies, so they would pile up in memory. During the write
    /// of a snapshot, the node's replies would make the leader send the snapshot again.
    var ignoresMessages: Bool {
        self.health == .diskStalled && (self.installing != nil || !self.election.unsavedVotes.isEmpty)
    }
}
