package import HoldfastLeases
package import HoldfastUtilities

/// Statistics of Raft on this controller. All counters start at zero when the Raft worker starts.
package struct RaftStatistics: Sendable, Hashable {
    package var status: RaftStatus
    // How many log entries this controller proposed as the leader, and how many operations and bytes they contained.
    // `proposedReads` counts the reads that waited for these entries. Reads are not stored in the log.
    package var proposedEntries: UInt64 = 0
    package var proposedOperations: UInt64 = 0
    package var proposedReads: UInt64 = 0
    package var proposedBytes: UInt64 = 0
    /// The size of each batch that this controller proposed. This is the number of operations in the log entry, plus
    /// the number of reads that waited for the entry.
    package var batchSizes = Distribution(bounds: Distribution.batchSizes)
    /// For each log entry that this controller proposed, the time from proposing the entry to applying it, in seconds.
    package var commitTimes = Distribution(bounds: Distribution.commitSeconds)
    /// The duration of each write of log entries to the disk, in seconds.
    package var appendTimes = Distribution(bounds: Distribution.commitSeconds)
    /// The duration of each write of Raft's current term and vote to the disk, in seconds.
    package var voteTimes = Distribution(bounds: Distribution.commitSeconds)
    /// The number of snapshots that this controller took. `snapshotSeconds` and `snapshotBytes` are the duration and
    /// the size of the latest one.
    package var snapshots: UInt64 = 0
    package var snapshotSeconds: Double = 0
    package var snapshotBytes = 0
    /// The longest time for which the latest snapshot blocked Raft's event loop, in seconds.
    /// `worstSnapshotPauseSeconds` is the maximum for all snapshots.
    package var snapshotPauseSeconds: Double = 0
    package var worstSnapshotPauseSeconds: Double = 0
    /// How long the next log entry is overdue; see `LeaseState.nextEntry`.
    package var clockLagSeconds: Double = 0
    /// The largest `clockLagSeconds` or commit time that this controller had while it was the leader.
    package var worstClockLagSeconds: Double = 0
    /// The number of empty log entries that this controller proposed only to advance global time.
    package var ticks: UInt64 = 0
    /// How often this controller noticed a new leader, or a new term of the same leader.
    package var leaderChanges: UInt64 = 0
    /// The number of events that the Raft library rejected, for example invalid messages.
    package var rejectedEvents: UInt64 = 0
    /// How often each workaround for a bug in the Raft library was applied. The keys are the names of the workarounds
    /// in `Consensus/Core/LibraftWorkarounds.swift`.
    package var workaroundCounts: [String: UInt64] = [:]
    // How often a lease was granted, has expired, or was revoked, in the log entries that this controller applied.
    package var grants = NamespaceCounts()
    package var expiries = NamespaceCounts()
    package var revokes = NamespaceCounts()
    /// For each extension of a lease, the time that the lease had left before the extension, in seconds.
    package var extensionSlack = Distribution(bounds: Distribution.leaseSeconds)
    // How many held leases, pins, candidates and results of operations this controller stores at present.
    package var heldLeases = NamespaceCounts()
    package var pins = 0
    package var candidates = 0
    package var storedResults = 0
    /// The size of the lease state (`LeaseState.bytes`) and, below, the maximum for that size.
    package var stateBytes = 0
    package var stateLimitBytes = 0
    /// The time since each other controller last sent a Raft message to this one, in seconds. The keys are controller
    /// ids. Controllers that have never sent a message are missing.
    package var peerSilence: [UInt64: Double] = [:]
    /// On the leader, how many committed entries each other controller lacks. The keys are controller ids.
    package var peerLag: [UInt64: UInt64] = [:]
    /// The latest digest of the lease state, or `nil` before the first one.
    package var digest: StateDigest?

    package init(status: RaftStatus) { self.status = status }
}

/// A hash of the lease state after the log entry at `index`. It must be the same on all controllers.
package struct StateDigest: Sendable, Hashable, Codable {
    package var index: UInt64
    package var value: UInt32

    package init(index: UInt64, value: UInt32) { (self.index, self.value) = (index, value) }
}
