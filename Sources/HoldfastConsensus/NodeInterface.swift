/// An event for `Node.handle`. The code that owns the node is called its driver, and passes the events. In a
/// controller, the driver is the Raft worker. In a simulation, it is the simulator.
package enum NodeEvent: Sendable {
    /// The time `Node.deadline` has been reached. The node ignores this event if it comes too early or twice.
    case timeout
    /// A message from a peer, which is another controller of the cluster. The Raft worker reads the sender's id from
    /// the certificate of the connection.
    case received(Message, from: ServerID)
    /// The write with this number, and all writes before it, are on the disk.
    case written(WriteTicket)
    /// The node's term and vote are on the disk. This completes the oldest unfinished `saveTermAndVote` action.
    case voteSaved
    /// The connection to this peer was closed, and the peer's host refuses new connections. So the peer's process has
    /// probably ended.
    case peerStopped(ServerID)
    /// A write to the disk has failed. The node halts, because the contents of the disk are now unknown.
    case writeFailed(String)
    /// Append a command to the log. The driver chooses the tag. The node later returns exactly one action with the same
    /// tag, either `applied` or `proposalFailed`. Only a node that has already halted returns none.
    case propose([UInt8], tag: UInt64)
    /// Ask a majority whether this node still leads. The node answers as for `propose`, but with `leadershipConfirmed`
    /// instead of `applied`. Each tag must be larger than the previous one.
    case checkLeadership(tag: UInt64)
    /// Ask the leader for a new entry. The request can be lost.
    case requestEntry
    /// Add or remove a controller. The node later returns exactly one `changeEnded` with the same tag, unless it has
    /// halted.
    case changeMembers(MemberChange, tag: UInt64)
    /// Transfer leadership to the server `to`, or to the most suitable follower if `to` is nil. The node rejects
    /// proposals until it returns the action `transferEnded`. See also `Node.transferRefusal`.
    case transferLeadership(to: ServerID?)
    /// Prepare to stop this controller. The node rejects proposals from now on. If it is the leader, or is elected
    /// later, it transfers its leadership to a peer. It returns `transferEnded` after each transfer, or immediately if
    /// it is not the leader or has no peers.
    case drain
    /// The driver has carried out the action `takeSnapshot(index)`. `data` is the encoded state of `Node.machine` after
    /// the entry at `index`.
    case snapshotEncoded(index: LogIndex, data: [UInt8])
    /// The driver has finished sending an `installSnapshot` message. `delivered` is false if it stopped before the
    /// whole message was sent.
    case snapshotTransferEnded(to: ServerID, delivered: Bool)
}

/// Identifies a write to the disk. Later writes have larger numbers.
package struct WriteTicket: Hashable, Comparable, Sendable {
    package var rawValue: UInt64

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }

    package static func < (left: WriteTicket, right: WriteTicket) -> Bool { left.rawValue < right.rawValue }
}

/// An action that a `Node` returns. The code that owns the node, its driver, must carry out all actions. It must begin
/// them in the order in which they were returned, with two exceptions:
///
/// - For `takeSnapshot`, the driver must copy the state before it passes the next event, even if earlier actions still
///   wait for the disk.
/// - While `Node.health` is `diskStalled`, the driver may report results and the loss of leadership before an earlier
///   `saveTermAndVote` has finished.
package enum NodeAction<Output: Sendable>: Sendable {
    /// Write the term and the vote to the disk, and wait for the end of this write before you begin the next action. If
    /// the write fails, drop the waiting actions and pass the event `writeFailed`. Otherwise pass `voteSaved`.
    case saveTermAndVote(Term, ServerID?)
    /// Write this change to the disk, after all earlier ones. Begin the next action without waiting for the write. When
    /// the write is finished, pass the event `written`.
    case write(LogWrite, WriteTicket)
    /// Send a message to a peer. Messages may be lost, repeated or reordered. Do not change the message, except to add
    /// data that the node has left on the disk; see `Node.releaseMemory`. When an `installSnapshot` message has been
    /// sent, or could not be sent, pass the event `snapshotTransferEnded`.
    case send(Message, to: ServerID)
    /// The replicated state machine has applied the command at `index`. If this node proposed the command and has been
    /// the leader since then, `tag` is the tag of the event `propose`. Otherwise `tag` is nil.
    case applied(index: LogIndex, tag: UInt64?, Output)
    /// A check of the leadership has succeeded. No entry after `index` was committed before the check began.
    case leadershipConfirmed(tag: UInt64, index: LogIndex)
    /// A follower has asked for a new entry.
    case entryRequested
    /// A proposal or a check of the leadership has failed, or the outcome of a proposal is unknown.
    case proposalFailed(tag: UInt64, ProposalFailure)
    /// The change of the members with this tag has ended. The second value is nil if the change was applied, and
    /// otherwise the reason for the failure.
    case changeEnded(tag: UInt64, MemberChangeFailure?)
    /// A peer no longer has entries that it has acknowledged, so its disk was replaced by an older copy. A leader never
    /// sends acknowledged entries again. So this node transfers its leadership, and the new leader sends them.
    case peerLostEntries(ServerID)
    /// The role, the term, the leader or `isServing` has changed.
    case statusChanged(NodeStatus)
    /// The state of `Node.machine` was replaced by a snapshot from the leader. The value is the index of the snapshot.
    /// The snapshot can contain the effect of commands that this node has not applied itself. The node never returns
    /// `applied` for them.
    case restored(LogIndex)
    /// The node has read the commands up to this index from the disk and applied them. It does not return their
    /// outputs. See `Node.readEntry`.
    case replayed(LogIndex)
    /// Take a snapshot of the state. First copy `Node.machine`, before you pass another event to the node. Then encode
    /// the copy on any thread, and pass the event `snapshotEncoded`.
    case takeSnapshot(LogIndex)
    /// A transfer of leadership has ended. The value is false if this node is still the leader.
    case transferEnded(Bool)
    /// The node has stopped and ignores all later events.
    case halt(NodeHalt)
}

/// Why a proposal has failed, or why its outcome is unknown.
package enum ProposalFailure: Hashable, Sendable {
    /// This node is not the leader. Contains the id of the leader, or nil if it is unknown. The proposal was not added
    /// to the log.
    ///
    /// Soon after a transfer of leadership has timed out, the leader itself can also return this. `RaftCore` then still
    /// rejects new entries, because it has not cancelled the transfer yet.
    case notLeader(ServerID?)
    /// Too many entries of the log are not committed yet, or are not on this node's disk yet. The proposal was not
    /// added to the log.
    case overloaded
    /// The payload is larger than `NodeOptions.maximumProposalBytes`. The proposal was not added to the log.
    case tooLarge
    /// The node is transferring its leadership, or is about to stop. The proposal was not added to the log.
    case draining
    /// The node lost its leadership or halted before it applied the proposal. The proposal may still be committed.
    case unknown
}

package struct NodeStatus: Hashable, Sendable {
    package var id: ServerID
    package var role: Role
    package var term: Term
    /// The id of the leader, or nil if it is unknown. This node itself can be the leader.
    package var leader: ServerID?
    package var commitIndex: LogIndex
    package var appliedIndex: LogIndex
    /// True if this node is the leader and has applied all entries that were in its log when it was elected. Its state
    /// then contains every change that earlier leaders have committed, so it can answer clients.
    package var isServing: Bool

    package init(
        id: ServerID,
        role: Role,
        term: Term,
        leader: ServerID?,
        commitIndex: LogIndex,
        appliedIndex: LogIndex,
        isServing: Bool
    ) {
        self.id = id
        self.role = role
        self.term = term
        self.leader = leader
        self.commitIndex = commitIndex
        self.appliedIndex = appliedIndex
        self.isServing = isServing
    }

    /// Whether the role, the term, the leader or `isServing` is different in `other`. `commitIndex` and `appliedIndex`
    /// are not compared, because they change with every entry.
    func differs(from other: NodeStatus) -> Bool {
        self.role != other.role || self.term != other.term || self.leader != other.leader
            || self.isServing != other.isServing
    }
}

/// Why a node has stopped.
package struct NodeHalt: Hashable, Sendable, CustomStringConvertible {
    package var reason: String
    /// True if the node's owner can create a new node from the contents of the disk and try again. False if an operator
    /// must solve the problem first.
    package var isRetryable: Bool

    package init(_ reason: String, isRetryable: Bool = true) {
        self.reason = reason
        self.isRetryable = isRetryable
    }

    package var description: String { self.reason }
}

/// Why a `Node` cannot be created from the state that was loaded from the disk.
package struct NodeError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Code: String, Sendable {
        case corruptSnapshot = "corrupt-snapshot"
        case corruptLog = "corrupt-log"
        /// `RaftCore`, which contains the Raft algorithm, failed to start.
        case coreRefused = "core-refused"

        /// True if a later attempt to create the node may succeed. False if an operator must solve the problem first.
        package var isRetryable: Bool { self == .coreRefused }
    }

    package var code: Code
    /// What is wrong, and what an operator can do about it.
    package var message: String

    package init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    package var description: String { "\(self.message) [\(self.code.rawValue)]" }
}

/// The settings of a node. The default values suit controllers in one data centre. Times are in milliseconds.
package struct NodeOptions: Sendable {
    /// The settings of `RaftCore`, which contains the Raft algorithm. The initializer of `NodeOptions` sets
    /// `installSnapshotTimeout` to one second, so that a lost snapshot is sent again soon. This short time is safe even
    /// for large snapshots, because the node does not send a snapshot again during its transfer.
    package var core: RaftCoreOptions
    /// The node takes a snapshot when it has applied this number of entries since the last snapshot. If the last
    /// snapshot was large, the node waits until the new entries have at least a quarter of that snapshot's size.
    package var snapshotThreshold: Int
    /// Whether the node serves clients while it is the only voter. Set this to false on the first controller of a
    /// cluster that will have several, so that it grants no leases before its peers have the log. If this controller
    /// lost its disk during that time, the peers would create a new cluster, and any granted leases would be lost.
    package var servesAlone = true
    /// For how long a restarted node with peers starts no election, unless it hears from a leader or a candidate. A
    /// cluster that has replaced this one can end the controller in that time.
    package var pauseAfterRestart: Milliseconds = 0
    /// The node also takes a snapshot when it has applied this many bytes of entries since the last snapshot. If the
    /// last snapshot was larger than this value, the size of that snapshot is the limit instead.
    package var snapshotBytes: Int
    /// Delays the first snapshot of this node: until then, `snapshotThreshold` and `snapshotBytes` are higher by this
    /// percentage. Use a different value on each node. Otherwise all nodes would take their snapshots at the same time,
    /// and commits would be delayed.
    package var snapshotDelayPercent: Int
    /// After a snapshot, the newest entries stay in the log, so that a slow follower can receive them instead of the
    /// whole snapshot. This value limits their total size in bytes. `RaftCoreOptions.snapshotTrailing` limits their
    /// number. `Node.releaseMemory` keeps a quarter of this size in memory.
    package var trailingBytes: Int
    /// The length of the periods in which the node measures its activity. After a period with few new entries, the node
    /// takes a snapshot early, provided that the snapshot would free much memory.
    package var quietPeriod: Milliseconds = 4_000
    /// The time limit for a transfer of leadership. If the node has raised its election time-out above the configured
    /// value, it raises this limit by the same amount.
    package var transferTimeout: Milliseconds
    /// How long the node waits for a peer's acknowledgement after a snapshot was sent completely. After this time, it
    /// can send the snapshot again.
    package var snapshotAnswerTimeout: Milliseconds = 5_000
    /// The node rejects proposals while at least this many entries are not committed yet, or are not on its own disk
    /// yet. The limit keeps the leader fast: after each write, libraft goes through all of these entries, which takes
    /// 0.5 ms for 100,000 entries.
    package var maximumUncommittedEntries = 2_048
    package var maximumProposalBytes = 4 << 20
    /// The maximum size of all payloads in one `appendEntries` message, in bytes. If there are more entries to send,
    /// the node uses several messages. An entry that is larger than this limit gets its own message.
    package var maximumMessageBytes = 1 << 20
    package var maximumMessageEntries = 256

    package init(
        core: RaftCoreOptions,
        snapshotThreshold: Int = 8192,
        snapshotBytes: Int = 48 << 20,
        snapshotDelayPercent: Int = 0,
        trailingBytes: Int = 16 << 20,
        transferTimeout: Milliseconds = 2_000
    ) {
        self.core = core
        self.core.installSnapshotTimeout = 1_000
        self.snapshotThreshold = snapshotThreshold
        self.snapshotBytes = snapshotBytes
        self.snapshotDelayPercent = snapshotDelayPercent
        self.trailingBytes = trailingBytes
        self.transferTimeout = transferTimeout
    }
}
