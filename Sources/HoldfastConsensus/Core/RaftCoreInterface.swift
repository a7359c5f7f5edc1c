/// An event that `Node` passes to `RaftCore.step`.
package enum RaftCoreEvent: Sendable {
    /// The time `RaftCore.deadline` has been reached. A leader then sends heartbeats, or becomes a follower if it has
    /// no contact with a majority. Any other server starts an election, unless it is still writing entries or a
    /// snapshot to its disk.
    case timeout
    /// A message has arrived. `from` is the server at the other end of the connection.
    case receive(Message, from: Server)
    /// Append new entries to the log. A configuration entry must be submitted alone. Only a leader accepts this event.
    /// `RaftCore` sets the terms of the entries.
    case submit([Entry])
    /// All entries up to this index are on this server's disk. The index must be larger than `RaftCore.persistedIndex`.
    ///
    /// Do not report a write if some of its entries have been removed from the log in the meantime, for example because
    /// a snapshot has replaced the log. `Node` must check this, because `RaftCore` does not track individual writes.
    case persistedEntries(LogIndex)
    /// The leader's snapshot from `RaftCoreUpdate.installSnapshot` is on this server's disk and has replaced the log.
    case persistedSnapshot(LogIndex)
    /// This server has taken a snapshot of its own state. `RaftCore` then removes the log entries that the snapshot
    /// covers, except for the newest `trailing` ones. It never keeps more than `RaftCoreOptions.snapshotTrailing` of
    /// these entries.
    ///
    /// The snapshot's index must be at least 2, and larger than the index of the previous snapshot. All entries up to
    /// it must be applied and on this server's disk.
    case snapshotTaken(SnapshotMetadata, trailing: Int = .max)
    /// The configuration entry at this index is committed. A leader accepts no further configuration until it has
    /// received this event.
    case configurationCommitted(LogIndex)
    /// Transfer leadership to the server `to`, or to the most suitable follower if `to` is nil. Until the transfer has
    /// ended, `RaftCore` rejects new entries.
    case transfer(to: ServerID?)
}

/// What `Node` must do after a call of `RaftCore.step`, in the order of the fields.
package struct RaftCoreUpdate: Hashable, Sendable {
    package struct TermAndVote: Hashable, Sendable {
        package var term: Term
        package var votedFor: ServerID?

        package init(term: Term, votedFor: ServerID?) {
            self.term = term
            self.votedFor = votedFor
        }
    }

    /// New entries for this server's log, and their position.
    package struct NewEntries: Hashable, Sendable {
        /// The index of the first new entry. Remove all existing entries from this index on before you append the new
        /// ones.
        package var at: LogIndex
        package var entries: [Entry]

        package init(at: LogIndex, entries: [Entry]) {
            self.at = at
            self.entries = entries
        }
    }

    package struct Outgoing: Hashable, Sendable {
        package var to: ServerID
        /// `Node` must complete two kinds of messages before it sends them. An `appendEntries` has no entries yet, and
        /// an `installSnapshot` has neither the configuration nor the data of the snapshot.
        package var message: Message

        package init(to: ServerID, message: Message) {
            self.to = to
            self.message = message
        }
    }

    /// The new term, and the vote in this term. Write them to the disk before you do anything else.
    package var termAndVote: TermAndVote?
    /// New entries for the log. Append them to the log, and begin to write them to the disk. Send `messages` without
    /// waiting for this write. When it is finished, pass the event `persistedEntries`.
    package var entries: NewEntries?
    /// A snapshot that the leader has sent. Replace the whole log by it, and begin to write it to the disk. When it is
    /// on the disk, pass the event `persistedSnapshot`. Do not apply entries until then, even if `commitIndex` is set.
    package var installSnapshot: Snapshot?
    package var messages: [Outgoing] = []
    /// Whether the role of this server has changed. If this server was the leader before, the outcome of its pending
    /// proposals is unknown.
    package var roleChanged = false
    /// The new commit index. Nil if it has not changed, or while a snapshot is being installed. All entries up to this
    /// index can be applied, even if they are not on this server's disk yet.
    package var commitIndex: LogIndex?

    package init() {}

    package var isEmpty: Bool { self == RaftCoreUpdate() }
}

package enum Role: String, Hashable, Sendable {
    /// The node has not started yet, or has stopped after an error.
    case unavailable
    case follower
    case candidate
    case leader
}

/// The properties of a snapshot, without its data.
package struct SnapshotMetadata: Hashable, Sendable {
    /// The index of the last entry whose effect is part of the snapshot.
    package var index: LogIndex
    package var term: Term
    package var configuration: ClusterConfiguration
    /// The index of the entry that contains `configuration`.
    package var configurationIndex: LogIndex

    package init(index: LogIndex, term: Term, configuration: ClusterConfiguration, configurationIndex: LogIndex) {
        self.index = index
        self.term = term
        self.configuration = configuration
        self.configurationIndex = configurationIndex
    }

    package init(_ snapshot: Snapshot) {
        self.init(
            index: snapshot.index,
            term: snapshot.term,
            configuration: snapshot.configuration,
            configurationIndex: snapshot.configurationIndex
        )
    }
}

/// The settings of the Raft algorithm. All controllers of a cluster should use the same values, except for `seed`.
package struct RaftCoreOptions: Hashable, Sendable {
    /// A follower starts an election if it receives no message from the leader for a random time. This random time is
    /// from `electionTimeout` to twice `electionTimeout`.
    package var electionTimeout: Milliseconds
    /// The interval at which an idle leader sends heartbeats. It must be longer than the slowest round trip plus a disk
    /// write. Otherwise the leader sends entries again before a follower can acknowledge them.
    package var heartbeatInterval: Milliseconds
    /// How long a leader waits for the acknowledgement of a snapshot before it sends the snapshot again.
    package var installSnapshotTimeout: Milliseconds
    /// Whether servers use pre-votes: a server first asks the others if it could win an election, and starts the
    /// election only if it could. Without pre-votes, a server that was disconnected for a while reconnects with a
    /// higher term, and the working leader loses its leadership.
    package var preVote: Bool
    /// How many entries that a snapshot already covers can stay in the log. The newest ones stay. If a follower lacks
    /// only these entries, the leader can send them instead of the whole snapshot.
    package var snapshotTrailing: Int
    /// The maximum number of entries that the leader sends to a follower before the follower acknowledges them. On a
    /// slow network, this limits the throughput.
    package var inFlightEntries: Int
    /// The seed of the random election timeouts. It must be different on each controller.
    package var seed: UInt32
    /// The active workarounds for bugs in libraft.
    package var workarounds: LibraftWorkarounds

    package init(
        electionTimeout: Milliseconds = 400,
        heartbeatInterval: Milliseconds = 50,
        installSnapshotTimeout: Milliseconds = 30_000,
        preVote: Bool = true,
        snapshotTrailing: Int = 1024,
        inFlightEntries: Int = 1024,
        seed: UInt32,
        workarounds: LibraftWorkarounds = .all
    ) {
        self.electionTimeout = electionTimeout
        self.heartbeatInterval = heartbeatInterval
        self.installSnapshotTimeout = installSnapshotTimeout
        self.preVote = preVote
        self.snapshotTrailing = snapshotTrailing
        self.inFlightEntries = inFlightEntries
        self.seed = seed
        self.workarounds = workarounds
    }
}

/// What an operator should do if a controller's data directory is damaged. Errors end with this text.
package let damagedControllerRemedy =
    "let this controller join again with the secret; see 'Replace a lost disk' in maintenance.md. If no majority is left, see 'holdfastd salvage --help'"

/// Why `RaftCore` rejected an event, or why it has stopped.
package struct RaftCoreError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Code: String, Hashable, Sendable {
        /// This server is not the leader, or it is transferring its leadership.
        case notLeader = "not-leader"
        /// The target of a leadership transfer is not in the cluster, or is this server itself.
        case noSuchServer = "no-such-server"
        /// A message from a peer has violated the protocol and was ignored.
        case badMessage = "bad-message"
        /// An event is not valid, or not allowed at this time. See `RaftCoreEvent`.
        case badEvent = "bad-event"
        /// The state that was loaded from the disk is not valid.
        case badStart = "bad-start"
        /// The leader's log contradicts entries that are committed on this server.
        case conflictingHistory = "conflicting-history"
        case outOfMemory = "out-of-memory"
        /// libraft failed for another reason.
        case failed
    }

    package var code: Code
    package var message: String
    /// What an operator can do to solve the problem.
    package var remedy: String

    package init(_ code: Code, _ message: String, remedy: String) {
        self.code = code
        self.message = message
        self.remedy = remedy
    }

    /// Whether the error has stopped the `RaftCore`. If so, create a new one from the contents of the disk. After any
    /// other error, the `RaftCore` is unchanged and can still be used.
    package var isFatal: Bool {
        switch self.code {
        case .notLeader, .noSuchServer, .badMessage, .badEvent: false
        case .badStart, .conflictingHistory, .outOfMemory, .failed: true
        }
    }

    package var description: String { "\(self.code.rawValue): \(self.message); \(self.remedy)" }

    static func badMessage(_ message: String, from server: ServerID) -> RaftCoreError {
        RaftCoreError(
            .badMessage,
            "controller \(server) sent \(message)",
            remedy: "the message was ignored; if this happens again, compare the versions of the controllers"
        )
    }

    static func badEvent(_ message: String) -> RaftCoreError {
        RaftCoreError(.badEvent, message, remedy: "this is a bug in Holdfast, please report it")
    }

    static func conflictingHistory(_ activity: String) -> RaftCoreError {
        RaftCoreError(
            .conflictingHistory,
            "\(activity): the leader's log contradicts entries that are committed on this controller",
            remedy: damagedControllerRemedy
        )
    }
}
