package import HoldfastConsensus
package import HoldfastLeases
package import HoldfastUtilities

/// The role of a controller in its cluster.
package enum RaftRole: String, Sendable, Hashable {
    case leader, follower, candidate, standby, unknown
}

/// The state of Raft on this controller at one moment.
package struct RaftStatus: Sendable, Hashable {
    /// Whether this controller's replica is known to be current.
    package enum Replica: Sendable, Hashable {
        /// It has not been current since Raft started.
        case starting(since: Uptime)
        case current(since: Uptime)
        case outdated(since: Uptime)
    }

    package var id: UInt64
    package var role: RaftRole
    package var term: UInt64
    package var commitIndex: UInt64
    package var appliedIndex: UInt64
    /// The leader, or `nil` if it is unknown. If `role` is `leader`, this is the controller itself.
    package var leader: Leader?
    /// Whether this controller is the leader and ready to accept operations. A new leader is ready when it has applied
    /// all log entries of earlier leaders.
    package var isServing: Bool
    /// The version of the accounts in this controller's replica; see `AccountTable.version`.
    package var accountsVersion: UInt64 = 0
    /// A watch cursor is a log index plus this number. Each cluster has a different number, so that a cursor from
    /// another cluster can be recognized.
    package var cursorBase: UInt64 = 0
    /// The position after the last change that this controller has applied.
    package var cursor: WatchCursor { WatchCursor(index: self.cursorBase + self.appliedIndex + 1, offset: 0) }
    /// Whether Raft has a problem, such as a slow disk. `ControllerHealth` combines this with the outages of workers.
    package var health = NodeHealth.healthy
    /// Whether Raft can serve, and has applied all entries that were committed when it found its leader.
    package var isCaughtUp = false
    package var replica: Replica = .current(since: .zero)
    /// False for some time after this controller has crashed or stalled.
    package var isStable = true
    /// The members that do not vote.
    package var standbys: [UInt64] = []
    /// The largest controller id that the cluster has ever assigned, or 0 if its members have never changed.
    package var lastMemberID: UInt64 = 0

    /// Like `isCaughtUp`, but a new leader must also have applied the entries of earlier leaders.
    package var isCurrent: Bool { self.isCaughtUp && (self.role != .leader || self.isServing) }

    package init(
        id: UInt64,
        role: RaftRole,
        term: UInt64,
        commitIndex: UInt64,
        appliedIndex: UInt64,
        leader: Leader?,
        isServing: Bool
    ) {
        self.id = id
        self.role = role
        self.term = term
        self.commitIndex = commitIndex
        self.appliedIndex = appliedIndex
        self.leader = leader
        self.isServing = isServing
    }
}

/// The changes of lease holders that one log entry has caused, in order.
package struct LeaseEvents: Sendable {
    /// The position of the log entry for watches: its index plus `LeaseState.cursorBase`.
    package var index: UInt64
    package var events: [LeaseEvent]
    /// The leases that this log entry has revoked, but that stay held until their granted time has passed. For a lease
    /// in a session, the list contains the session instead.
    package var revoking: [LeaseKey]
    /// Whether changes that happened before those in `events` may be missing in the stream. This happens if the reader
    /// of the stream was too slow, or if this controller installed a snapshot of the leader. Also true in the first
    /// element of each stream.
    package var gap: Bool

    package init(index: UInt64, events: [LeaseEvent], revoking: [LeaseKey] = [], gap: Bool) {
        self.index = index
        self.events = events
        self.revoking = revoking
        self.gap = gap
    }
}

/// The Raft worker's interface for other workers on this controller. Thread-safe.
package protocol RaftService: Sendable {
    /// The current status. Cheap to read.
    var status: RaftStatus { get }
    /// The current statistics. Cheap to read.
    var statistics: RaftStatistics { get }
    /// Returns a stream of the current status, followed by a new status after each change of the role, term, leader,
    /// `isServing` or accounts. A slow reader receives only the latest status.
    func statusChanges() -> AsyncStream<RaftStatus>
    /// Runs `body` with the lease state of this controller's replica, on the caller's thread.
    ///
    /// Raft cannot apply log entries while `body` runs, so `body` must be short. For longer reads, return the copy
    /// `LeaseState.frozen` from `body`, and read the copy afterwards. After Raft has stopped, `body` receives the last
    /// state.
    ///
    /// `body` must not call `read` again, because that causes a deadlock.
    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value
    /// This controller's estimate of global time; see `GlobalClock`. Cheap to read.
    var globalTime: GlobalTime { get }
    /// Whether `globalTime` may be up to a minute behind, until the entry arrives that this follower has asked for.
    var isClockBehind: Bool { get }
    /// Calls `completion` with true when this controller has applied the log entry at `index`. If the deadline passes
    /// or Raft stops earlier, calls `completion` with false.
    ///
    /// - Parameter completion: called exactly once, from any thread, possibly before this method returns. It must not
    ///   block.
    func whenApplied(_ index: UInt64, deadline: Uptime, _ completion: @escaping @Sendable (Bool) -> Void)
    /// Returns a stream of the changes of lease holders, in the order in which this controller applies them. If the
    /// reader is too slow, the oldest elements are dropped, and the `gap` of the next element is true.
    ///
    /// The first element contains no changes. Its `index` is that of the last log entry that this controller had
    /// applied when the stream began.
    ///
    /// If this controller installs a snapshot of the leader, it skips some log entries. Their changes are missing in
    /// the stream. In their place, it contains an element whose `gap` is true.
    ///
    /// - Parameter handleDirectly: a fast path for elements that arrive while the reader of the stream is waiting. It
    ///   is called on Raft's event loop, so it must be fast. If it returns true, the element is not added to the
    ///   stream, and the reader is not woken.
    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents>
    /// Proposes a log entry if `LeaseState.nextEntry` has come, so that global time advances. Does nothing on a
    /// follower, or while another log entry is being replicated, because that entry advances global time too.
    func tickClock()
    /// Checks that Raft is not stuck. Returns when Raft's event loop has responded and the current write to the disk
    /// has ended, or if Raft has stopped.
    func ping() async
    /// The functions for administrators, if this service has them.
    var administration: (any RaftAdministration)? { get }
}

extension RaftService {
    package var administration: (any RaftAdministration)? { nil }
    package var isClockBehind: Bool { false }
}

/// Changes the members of the cluster, and copies its state. Thread-safe.
package protocol RaftAdministration: Sendable {
    /// Adds a controller with a new id, and returns when this is committed. Only the leader can do this.
    func add(address: String, peerAddress: String?) async throws(AdministrationError)
    /// Removes a controller, and returns when this is committed. Only the leader can do this.
    ///
    /// - Parameter isConfirmed: must be true to remove a reachable controller if that leaves only two voters or fewer.
    func remove(_ id: UInt64, isConfirmed: Bool) async throws(AdministrationError)
    /// Whether a controller has sent a message within the last election time-out.
    func isReachable(_ id: UInt64) async -> Bool
    /// Tries to make another controller the leader, and returns when the attempt has ended. With `nil`, the leader
    /// chooses one.
    func transferLeadership(to id: UInt64?) async throws(AdministrationError)
    /// Encodes this controller's state. Returns `nil` if it cannot do so at the moment.
    ///
    /// - Parameter includingUncommitted: whether the backup also includes the log entries that are not known to be
    ///   committed.
    func backup(includingUncommitted: Bool) async -> StateBackup?
}

package enum AdministrationError: Error, Sendable, Hashable {
    /// Nothing has changed, but a later attempt may succeed. The text contains the reason.
    case tryAgain(String)
    /// The change is not valid or not safe. The text contains the reason and a remedy.
    case refused(String)
    /// The change may or may not be applied.
    case unknown
}
