/// The Raft algorithm for one controller, as a Swift interface to the C library libraft. It receives events and returns
/// updates, which describe what must be done.
///
/// `Node` owns the `RaftCore`. It passes the current time with each event, and carries out the returned updates in
/// order. `Node` also stores the log and the snapshots, because `RaftCore` only stores their indexes and terms.
///
/// This type is not thread-safe.
package struct RaftCore: ~Copyable {
    package let server: Server
    package let options: RaftCoreOptions
    /// The update that libraft returned when it was started. `Node` must carry it out before it calls `step`.
    package internal(set) var startUpdate: RaftCoreUpdate
    package internal(set) var workaroundCounts: WorkaroundCounts

    let handle: CoreHandle
    var configurations: ConfigurationHistory
    var tracked: TrackedState
    /// The latest time that was passed to the initializer or to `step`.
    var now: Milliseconds

    /// State that `RaftCore` stores itself, because libraft does not provide it.
    struct TrackedState {
        /// All entries up to this index are on this server's disk. The index is 0 while this server writes a snapshot
        /// from the leader to its disk.
        var persisted: LogIndex = 0
        /// The index of the newest snapshot, even if that snapshot is still being written to the disk. 0 if there is
        /// none.
        var snapshotIndex: LogIndex = 0
        var snapshotTerm: Term = 0
        /// The snapshot from the leader that is being written to the disk. Nil if there is none.
        var pendingInstall: SnapshotMetadata?
        /// The highest commit index that `RaftCore` has returned in an update.
        var reportedCommit: LogIndex = 0
        /// The time at which this leader last ran its timer, which sends heartbeats. Before the first run, this is the
        /// time at which this controller became the leader. Nil if it is not the leader. See
        /// `LibraftWorkarounds.timerClamp`.
        var lastLeaderTimeout: Milliseconds?
        /// When this controller last received an `appendEntries` from a leader of the current or a later term.
        var lastLeaderContact: Milliseconds = 0
        /// The fatal error that has stopped this `RaftCore`. All later calls of `step` throw it again.
        var failure: RaftCoreError?
    }

    /// Creates a `RaftCore` from the state that was loaded from the disk, and starts it. In a new cluster, `start` is
    /// the result of `DurableState.bootstrap`.
    package init(
        server: Server,
        start: DurableState,
        options: RaftCoreOptions,
        now: Milliseconds
    ) throws(RaftCoreError) {
        let configurations = try start.checkedConfigurations(for: server.id)
        let handle = try CoreHandle(server: server, options: options)
        self = try Self.started(
            RaftCore(
                server: server,
                options: options,
                configurations: configurations,
                handle: handle,
                now: now
            ),
            from: start
        )
    }

    /// Starts a new `RaftCore`. The initializer above cannot do this itself, because Swift does not allow it to throw
    /// an error after some stored properties of a noncopyable value are set. For the same reason, the stored properties
    /// have no default values.
    private static func started(
        _ core: consuming RaftCore,
        from start: DurableState
    ) throws(RaftCoreError) -> RaftCore {
        var core = core
        core.startUpdate = try core.start(from: start)
        return core
    }

    private init(
        server: Server,
        options: RaftCoreOptions,
        configurations: ConfigurationHistory,
        handle: consuming CoreHandle,
        now: Milliseconds
    ) {
        self.server = server
        self.options = options
        self.configurations = configurations
        self.handle = handle
        self.now = now
        self.startUpdate = RaftCoreUpdate()
        self.tracked = TrackedState()
        self.workaroundCounts = WorkaroundCounts()
    }

    /// Handles one event and returns what `Node` must do. After an error whose `isFatal` is false, nothing has changed,
    /// and this `RaftCore` can still be used.
    ///
    /// If `now` is earlier than in a previous call, the latest time that was passed so far is used.
    package mutating func step(
        _ event: RaftCoreEvent,
        now: Milliseconds
    ) throws(RaftCoreError) -> RaftCoreUpdate {
        if let failure = self.tracked.failure { throw failure }
        self.now = max(self.now, now)
        do {
            return try self.process(event)
        } catch {
            if error.isFatal { self.tracked.failure = error }
            throw error
        }
    }

    private mutating func process(_ event: RaftCoreEvent) throws(RaftCoreError) -> RaftCoreUpdate {
        var hasTimedOut = false
        let update: RaftCoreUpdate
        switch event {
        case .timeout:
            guard self.now >= self.earliestTimeout else {
                self.workaroundCounts.count(.timerClamp)
                return RaftCoreUpdate()
            }
            update = try self.timeout()
            hasTimedOut = true
        case .receive(let message, let sender): update = try self.receive(message, from: sender.id)
        case .submit(let entries): update = try self.submit(entries)
        case .persistedEntries(let index): update = try self.persistedEntries(index)
        case .persistedSnapshot(let index): update = try self.persistedSnapshot(index)
        case .snapshotTaken(let metadata, let trailing): update = try self.snapshotTaken(metadata, trailing)
        case .configurationCommitted(let index): update = try self.configurationCommitted(index)
        case .transfer(let server): update = try self.transfer(to: server)
        }
        self.updateLeaderTimeout(hasTimedOut: hasTimedOut)
        return update
    }
}

extension RaftCore {
    /// The newest configuration in the log, which applies even before it is committed. It is empty until a new
    /// controller has received one.
    package var configuration: ClusterConfiguration { self.configurations.newest.configuration }
    package var role: Role { self.handle.role }
    package var term: Term { self.handle.term }
    /// The server that this server voted for in the current term. Nil if it has not voted.
    package var votedFor: ServerID? { self.handle.votedFor }
    /// The current leader. Nil if it is unknown, or if this server is a leader that is transferring its leadership.
    package var leader: ServerID? { self.handle.leader }
    /// The index of the last committed entry. It never decreases, even while a snapshot is being installed.
    package var commitIndex: LogIndex {
        let index = self.handle.commitIndex
        return self.isOn(.commitClamp) ? max(index, self.tracked.reportedCommit) : index
    }
    /// The index of the last entry, even if that entry is not on the disk yet. If no entry follows the snapshot, this
    /// is the index of the snapshot.
    package var lastIndex: LogIndex { self.handle.lastIndex }
    /// All entries up to this index are on this server's disk. The index is 0 while this server writes a snapshot from
    /// the leader to its disk.
    package var persistedIndex: LogIndex { self.tracked.persisted }
    /// The time at which `Node` must pass the event `timeout` to `step`. It can change with every step.
    package var deadline: Milliseconds { max(self.handle.timeout, self.earliestTimeout) }
    /// Whether a snapshot that the leader has sent is being written to the disk. `Node` must not apply entries during
    /// that time.
    package var isInstallingSnapshot: Bool { self.tracked.pendingInstall != nil }
    /// The server to which this leader is transferring its leadership, if any.
    package var transferee: ServerID? { self.handle.transferee }
    /// The index of the last entry that a server has acknowledged. Nil if this controller is not the leader, or if the
    /// cluster has no such server.
    package func matchIndex(of server: ServerID) -> LogIndex? { self.handle.matchIndex(of: server) }
}

// This is `@unchecked`, because `CoreHandle` contains a pointer. It is safe, because a `RaftCore` cannot be copied, so
// no other `RaftCore` has the same pointer. libraft's tracer would share memory between all Raft servers of the
// process, but `CoreHandle` removes it.
extension RaftCore: @unchecked Sendable {}
