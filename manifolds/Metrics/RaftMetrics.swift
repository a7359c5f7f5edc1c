import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire

/// Metrics of the Raft node, its log on disk, and the replicated leases.
enum RaftMetrics {
    static func families(_ statistics: RaftStatistics?) -> [MetricFamily] {
        self.node(statistics) + self.log(statistics) + self.replica(statistics)
    }

    private static func node(_ statistics: RaftStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_raft_", statistics: statistics)
        return [
            build.family("state", .gauge, "1 for this controller's role, 0 for all other roles.") { statistics in
                [RaftRole.leader, .follower, .candidate, .standby].map {
                    MetricSample(["state": $0.rawValue], count: statistics.status.role == $0 ? 1 : 0)
                }
            },
            build.gauge("has_leader", "1 if this controller has a leader.") { $0.status.leader == nil ? 0 : 1 },
            build.gauge("serving", "1 on a leader that has applied all entries of earlier terms.") {
                $0.status.isServing ? 1 : 0
            },
            build.gauge("term", "The current term.") { $0.status.term },
            build.gauge("commit_index", "The index of the last committed entry.") { $0.status.commitIndex },
            build.gauge("applied_index", "The index of the last applied entry.") { $0.status.appliedIndex },
            build.gauge("digest", "The latest hash of the lease state, or 0.") { UInt64($0.digest?.value ?? 0) },
            build.gauge("digest_index", "The log entry to which that hash belongs.") { $0.digest?.index ?? 0 },
            build.gauge("disk_stalled", "1 if this controller cannot serve because of its disk.") {
                $0.status.health == .diskStalled ? 1 : 0
            },
            build.counter("leader_changes", "Changes of the leader or its term.") { $0.leaderChanges },
            build.family("peer_contact_seconds", .gauge, "The time since the last message from a peer.") {
                $0.peerSilence.sorted { $0.key < $1.key }.map { MetricSample(["peer": "\($0.key)"], real: $0.value) }
            },
            build.family("peer_lag_entries", .gauge, "On the leader, the committed entries that a peer lacks.") {
                $0.peerLag.sorted { $0.key < $1.key }.map { MetricSample(["peer": "\($0.key)"], count: $0.value) }
            },
            build.counter("refused_events", "Events that the Raft library rejected without a change.") {
                $0.rejectedEvents
            },
            build.family("guard_trips", .counter, "How often workarounds for bugs in the Raft library were applied.") {
                $0.workaroundCounts.sorted { $0.key < $1.key }.map { MetricSample(["guard": $0.key], count: $0.value) }
            },
        ]
    }

    private static func log(_ statistics: RaftStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_", statistics: statistics)
        func histogram(_ name: String, _ help: String, _ value: (RaftStatistics) -> Distribution) -> MetricFamily {
            build.family(name, .histogram, help) { [MetricSample(distribution: value($0))] }
        }
        return [
            build.counter("batches", "Log entries proposed by this controller.") { $0.proposedEntries },
            build.counter("batch_operations_sealed", "Operations in these entries.") { $0.proposedOperations },
            build.counter("batch_reads_sealed", "Reads that waited for these entries.") { $0.proposedReads },
            build.counter("batch_sealed_bytes", "The size of these entries.") { $0.proposedBytes },
            histogram("batch_operations", "Operations and reads for each entry.") { $0.batchSizes },
            histogram("batch_commit_seconds", "The time from proposing an entry to applying it.") { $0.commitTimes },
            histogram("disk_write_seconds", "The time of one durable write of entries.") { $0.appendTimes },
            histogram("disk_vote_seconds", "The time of one durable write of the term and vote.") { $0.voteTimes },
            build.counter("snapshots", "Snapshots taken by this controller.") { $0.snapshots },
            build.seconds("snapshot_seconds", "The time that the last snapshot took, in the background.") {
                $0.snapshotSeconds
            },
            build.gauge("snapshot_bytes", "The size of the last snapshot.") { $0.snapshotBytes },
            build.seconds("snapshot_pause_seconds", "The longest time that the last snapshot blocked Raft.") {
                $0.snapshotPauseSeconds
            },
            build.seconds("snapshot_pause_max_seconds", "The longest time that any snapshot blocked Raft.") {
                $0.worstSnapshotPauseSeconds
            },
        ]
    }

    private static func replica(_ statistics: RaftStatistics?) -> [MetricFamily] {
        let build = FamilyBuilder(prefix: "holdfast_", statistics: statistics)
        func byNamespace(
            _ name: String,
            _ kind: MetricFamily.Kind,
            _ help: String,
            _ counts: (RaftStatistics) -> NamespaceCounts
        ) -> MetricFamily {
            build.family(name, kind, help) { statistics in
                let counts = counts(statistics)
                return NamespaceKind.allCases.map { MetricSample(["namespace": $0.rawValue], count: counts[$0]) }
            }
        }
        return [
            byNamespace("leases", .gauge, "Leases that are held.") { $0.heldLeases },
            build.gauge("pins", "Pins on leases.") { $0.pins },
            build.gauge("candidates", "Clients that wait for a lease as candidates.") { $0.candidates },
            build.gauge("state_bytes", "The size of all leases, candidacies and pins.") { $0.stateBytes },
            build.gauge("state_limit_bytes", "The size at which the state stops growing.") { $0.stateLimitBytes },
            build.gauge("remembered_results", "Stored results, with which retries are recognized.") {
                $0.storedResults
            },
            byNamespace("grants", .counter, "Leases granted to new holders.") { $0.grants },
            byNamespace("expiries", .counter, "Leases that expired.") { $0.expiries },
            byNamespace("revokes", .counter, "Leases that were released or revoked.") { $0.revokes },
            build.family("lease_slack_seconds", .histogram, "The time that leases had left when they were extended.") {
                [MetricSample(distribution: $0.extensionSlack)]
            },
            build.seconds("clock_lag_seconds", "How long a log entry that advances global time is overdue.") {
                $0.clockLagSeconds
            },
            build.seconds("clock_lag_max_seconds", "The greatest lag of global time while this leader was serving.") {
                $0.worstClockLagSeconds
            },
            build.counter("clock_ticks", "Log entries proposed only to advance global time.") { $0.ticks },
        ]
    }
}
