package import HoldfastLeases

/// Forwards operations from a follower to the leader. Thread-safe.
package protocol LeaseTransport: Sendable {
    /// Sends submissions to the operation queue (`OperationHub`) of `leader`, without blocking.
    ///
    /// Each operation receives exactly one outcome, from any thread. The outcome is `rejected` only if this submission
    /// certainly has no effect. If the leader may have proposed the operation but its result is missing, the outcome is
    /// `unknown`.
    func submit(_ submissions: [Submission], to leader: Leader)
    var statistics: LeaseTransportStatistics { get }
}

/// How followers forward operations to the leader.
package enum LeaseTransportKind: String, Sendable, Hashable, CaseIterable, Codable {
    /// Operations are sent to the leader as direct messages over the connection between the two controllers.
    case direct = "api"
    /// Operations are published on a topic (see `Topics`). The messages use the same connection as with `direct`.
    case pubsub
}
