package import HoldfastLeases

/// The settings of the Raft worker. Use the same values on all controllers.
package struct RaftOptions: Sendable, Hashable {
    /// A follower starts an election if it receives no message from the leader for one to two times this duration. The
    /// exact time is random.
    package var electionTimeout: Duration
    /// The interval at which an idle leader sends heartbeats to its followers. It must be longer than the longest round
    /// trip plus one disk write.
    package var heartbeat: Duration
    /// The controller takes a snapshot of its state after it has applied this number of entries since the last
    /// snapshot. The total size of these entries must also be at least a quarter of the size of the last snapshot.
    package var snapshotThreshold: Int
    /// The controller also takes a snapshot after it has applied entries with this total size in bytes since the last
    /// snapshot. If the last snapshot was larger than this, the total size must reach the size of that snapshot.
    package var snapshotBytes: Int
    /// The maximum number of entries that stay in the log after a snapshot. Followers that are slightly behind can then
    /// receive these entries instead of the whole snapshot. Use more than `snapshotThreshold`. Otherwise, when a
    /// follower has received a snapshot, the entries after it may already be missing, and the follower needs the next
    /// snapshot.
    package var trailingEntries: Int
    /// The maximum total size of the entries that stay in the log after a snapshot, in bytes.
    package var trailingBytes: Int
    /// The maximum number of operations in one entry. Reads are not counted.
    package var batchOperations: Int
    /// The maximum total size of the operations in one entry, in bytes.
    package var batchBytes: Int
    /// The minimum duration of each durable write of log entries. Use a value above zero only to simulate a slow disk.
    package var appendDelay: Duration
    /// Whether a controller first asks the others if it could win an election, and starts the election only if a
    /// majority agrees. So a controller that was disconnected for a while does not disturb a working leader.
    package var preVote: Bool
    /// When a leader has to stop, it first transfers the leadership to another controller. This is the longest time
    /// that it waits for the transfer.
    package var handoverTimeout: Duration
    /// The maximum size of the lease state, in bytes. The Raft worker only shows this value in its statistics, and does
    /// not enforce it.
    package var stateLimitBytes = LeaseLimits.defaultStateBytes
    /// Whether this controller serves clients while it is the only voter of its cluster; see `NodeOptions.servesAlone`.
    package var servesAlone = true
    /// The global time at which a new cluster begins.
    package var firstTime = GlobalTime.zero

    package init(
        electionTimeout: Duration = .milliseconds(400),
        heartbeat: Duration = .milliseconds(100),
        snapshotThreshold: Int = 8192,
        snapshotBytes: Int = 48 << 20,
        trailingEntries: Int = 10_000,
        trailingBytes: Int = 16 << 20,
        batchOperations: Int = 4096,
        batchBytes: Int = 512 << 10,
        appendDelay: Duration = .zero,
        preVote: Bool = true,
        handoverTimeout: Duration = .seconds(1)
    ) {
        self.electionTimeout = electionTimeout
        self.heartbeat = heartbeat
        self.snapshotThreshold = snapshotThreshold
        self.snapshotBytes = snapshotBytes
        self.trailingEntries = trailingEntries
        self.trailingBytes = trailingBytes
        self.batchOperations = batchOperations
        self.batchBytes = batchBytes
        self.appendDelay = appendDelay
        self.preVote = preVote
        self.handoverTimeout = handoverTimeout
    }
}
