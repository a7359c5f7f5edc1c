import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// Collects the statistics of Raft. Thread-safe.
///
/// Raft's event loop updates them a few times for each log entry, and other threads can read them at any time.
final class RaftMeter: Sendable {
    private struct State {
        var statistics: RaftStatistics
        /// For each other controller, the time at which its last message arrived.
        var lastMessages: [UInt64: Uptime] = [:]
        var leader: Leader?
        var term: UInt64 = 0
    }

    private let state: Locked<State>

    init(_ status: RaftStatus, stateLimitBytes: Int = 0) {
        var statistics = RaftStatistics(status: status)
        statistics.stateLimitBytes = stateLimitBytes
        statistics.workaroundCounts = WorkaroundCounts().byName
        self.state = Locked(State(statistics: statistics))
    }

    func proposed(operations: Int, reads: Int, bytes: Int) {
        self.state.withLock { state in
            state.statistics.proposedEntries += 1
            state.statistics.proposedOperations += UInt64(operations)
            state.statistics.proposedReads += UInt64(reads)
            state.statistics.proposedBytes += UInt64(bytes)
            state.statistics.batchSizes.record(Double(operations + reads))
            if operations + reads == 0 { state.statistics.ticks += 1 }
        }
    }

    /// Counts the events of an applied log entry, and records how long it took to commit the entry.
    ///
    /// - Parameter time: the time since this controller proposed the entry. `nil` if this is unknown, for example
    ///   because another controller proposed the entry.
    func applied(_ output: LeaseMachine.Output, after time: Duration?) {
        self.state.withLock { state in
            if let time {
                state.statistics.commitTimes.record(time.inSeconds)
                state.statistics.worstClockLagSeconds = max(state.statistics.worstClockLagSeconds, time.inSeconds)
            }
            for event in output.events {
                switch event {
                case .claimed(let key, _, _): state.statistics.grants.add(key)
                case .expired(let key, _, _): state.statistics.expiries.add(key)
                case .revoked(let key, _, _): state.statistics.revokes.add(key)
                }
            }
        }
    }

    /// Records the duration of a successful write to the disk.
    func written(_ completion: DiskQueue.Completion, in time: Duration) {
        self.state.withLock { state in
            switch completion {
            case .saved: state.statistics.voteTimes.record(time.inSeconds)
            case .written: state.statistics.appendTimes.record(time.inSeconds)
            case .loaded, .failed: break
            }
        }
    }

    /// Records the longest time for which a snapshot has blocked Raft's event loop. This is either the time to copy the
    /// state, or the longest time to apply a log entry while the snapshot was being encoded.
    func snapshotPaused(for time: Duration) {
        self.state.withLock { state in
            state.statistics.snapshotPauseSeconds = time.inSeconds
            state.statistics.worstSnapshotPauseSeconds = max(
                state.statistics.worstSnapshotPauseSeconds,
                time.inSeconds
            )
        }
    }

    /// Counts a snapshot, and records its size and how long it took.
    func tookSnapshot(bytes: Int, in time: Duration) {
        self.state.withLock { state in
            state.statistics.snapshots += 1
            state.statistics.snapshotSeconds = time.inSeconds
            state.statistics.snapshotBytes = bytes
        }
    }

    func received(from peer: UInt64, now: Uptime) { self.state.withLock { $0.lastMessages[peer] = now } }

    /// Records how long the leader's next entry is overdue.
    func measured(clockLag seconds: Double) {
        self.state.withLock { $0.statistics.worstClockLagSeconds = max($0.statistics.worstClockLagSeconds, seconds) }
    }

    func leaderChanged(_ leader: Leader?, term: UInt64) {
        self.state.withLock { state in
            guard let leader, leader != state.leader || term != state.term else { return }
            state.leader = leader
            state.term = term
            state.statistics.leaderChanges += 1
        }
    }

    func statistics(_ status: RaftStatus, _ replica: LeaseReplica, now: Uptime) -> RaftStatistics {
        let (held, pins, candidates, slack, storedResults, bytes) = replica.read {
            ($0.heldByNamespace, $0.pinCount, $0.candidateCount, $0.extensionSlack, $0.storedResultCount, $0.bytes)
        }
        let clockLag: Double = replica.read { $0.secondsOverdue }
        return self.state.withLock { state in
            var statistics = state.statistics
            statistics.status = status
            statistics.heldLeases = held
            statistics.pins = pins
            statistics.stateBytes = bytes
            statistics.candidates = candidates
            statistics.extensionSlack = slack
            statistics.storedResults = storedResults
            statistics.clockLagSeconds = clockLag
            statistics.peerSilence = state.lastMessages.mapValues { max(now - $0, .zero).inSeconds }
            return statistics
        }
    }

    /// Stores how many events the Raft library has rejected, and how often each workaround for a bug of this library
    /// was applied.
    func coreReported(rejectedEvents: UInt64, workaroundCounts: WorkaroundCounts) {
        self.state.withLock { state in
            state.statistics.rejectedEvents = rejectedEvents
            state.statistics.workaroundCounts = workaroundCounts.byName
        }
    }

    func computed(_ digest: StateDigest) { self.state.withLock { $0.statistics.digest = digest } }

    func measured(lag: [UInt64: UInt64]) { self.state.withLock { $0.statistics.peerLag = lag } }
}
