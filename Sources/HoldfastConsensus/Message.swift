/// A Raft message between two controllers. It does not contain the id of its sender. The receiver reads the id from the
/// certificate of the connection.
package enum Message: Hashable, Sendable {
    case requestVote(RequestVote)
    case requestVoteResult(RequestVoteResult)
    case appendEntries(AppendEntries)
    case appendEntriesResult(AppendEntriesResult)
    case installSnapshot(InstallSnapshot)
    case timeoutNow(TimeoutNow)
    case control(ControlMessage)
}

extension Message {
    /// The term that the message contains. All kinds of messages have one.
    package var term: Term {
        switch self {
        case .requestVote(let message): message.term
        case .requestVoteResult(let message): message.term
        case .appendEntries(let message): message.term
        case .appendEntriesResult(let message): message.term
        case .installSnapshot(let message): message.term
        case .timeoutNow(let message): message.term
        case .control(let message): message.term
        }
    }
}

/// A candidate asks another controller for its vote. If `preVote` is true, the candidate only asks whether it would get
/// the vote if it started an election.
package struct RequestVote: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    package var candidate: ServerID
    package var lastIndex: LogIndex
    package var lastTerm: Term
    /// True if the leader is transferring its leadership to this candidate. The receiver can then vote for the
    /// candidate although there still is a leader.
    package var disruptLeader: Bool
    package var preVote: Bool

    package init(
        version: UInt8 = 2,
        term: Term,
        candidate: ServerID,
        lastIndex: LogIndex,
        lastTerm: Term,
        disruptLeader: Bool = false,
        preVote: Bool = false
    ) {
        self.version = version
        self.term = term
        self.candidate = candidate
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.disruptLeader = disruptLeader
        self.preVote = preVote
    }
}

/// The reply to a `RequestVote`.
package struct RequestVoteResult: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    package var voteGranted: Bool
    package var preVote: Bool
    /// The features that the sender's version of libraft supports, one bit each.
    package var features: UInt16
    /// Unused by Holdfast. libraft can use it to limit the log to the free disk space of the servers.
    package var capacity: UInt16

    package init(
        version: UInt8 = 2,
        term: Term,
        voteGranted: Bool,
        preVote: Bool = false,
        features: UInt16 = 0,
        capacity: UInt16 = 0
    ) {
        self.version = version
        self.term = term
        self.voteGranted = voteGranted
        self.preVote = preVote
        self.features = features
        self.capacity = capacity
    }
}

/// The leader sends entries to a follower. A message without entries is a heartbeat.
package struct AppendEntries: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    /// The index of the entry before `entries`, or 0 if `entries` begins with the first entry of the log.
    package var previousIndex: LogIndex
    package var previousTerm: Term
    package var leaderCommit: LogIndex
    /// The number of entries. `RaftCore` sets this number but leaves `entries` empty. `Node` then adds the entries from
    /// its log.
    package var count: Int
    package var entries: [Entry]

    package init(
        version: UInt8 = 0,
        term: Term,
        previousIndex: LogIndex,
        previousTerm: Term,
        leaderCommit: LogIndex,
        count: Int? = nil,
        entries: [Entry] = []
    ) {
        self.version = version
        self.term = term
        self.previousIndex = previousIndex
        self.previousTerm = previousTerm
        self.leaderCommit = leaderCommit
        self.count = count ?? entries.count
        self.entries = entries
    }

    /// Sets `entries` and `count`. The first entry must be the one after `previousIndex`.
    package mutating func fill(with entries: [Entry]) {
        self.entries = entries
        self.count = entries.count
    }
}

/// The reply to an `AppendEntries` or an `InstallSnapshot`.
package struct AppendEntriesResult: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    /// The `previousIndex` of the `AppendEntries` that the follower has rejected, or 0 if it has accepted the message.
    package var rejectedIndex: LogIndex
    /// If the follower has accepted the message, it acknowledges all entries up to this index. If it has rejected the
    /// message, it acknowledges nothing, and the leader uses this index only to choose the next entries to send.
    package var lastIndex: LogIndex
    package var features: UInt16
    package var capacity: UInt16

    package init(
        version: UInt8 = 2,
        term: Term,
        rejectedIndex: LogIndex,
        lastIndex: LogIndex,
        features: UInt16 = 0,
        capacity: UInt16 = 0
    ) {
        self.version = version
        self.term = term
        self.rejectedIndex = rejectedIndex
        self.lastIndex = lastIndex
        self.features = features
        self.capacity = capacity
    }
}

/// The leader sends its snapshot to a follower. It does this if the follower needs entries that the leader has already
/// removed from its log.
package struct InstallSnapshot: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    /// The leader's snapshot. `RaftCore` sets only its indexes and its term. `Node` then adds the configuration and the
    /// data.
    package var snapshot: Snapshot

    package init(version: UInt8 = 0, term: Term, snapshot: Snapshot) {
        self.version = version
        self.term = term
        self.snapshot = snapshot
    }
}

/// The leader transfers its leadership: it asks a follower to start an election immediately.
package struct TimeoutNow: Hashable, Sendable {
    package var version: UInt8
    package var term: Term
    package var lastIndex: LogIndex
    package var lastTerm: Term

    package init(version: UInt8 = 0, term: Term, lastIndex: LogIndex, lastTerm: Term) {
        self.version = version
        self.term = term
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
    }
}

/// A message that `Node` handles without libraft. Controllers understand it if they can read log entries of version 11.
package struct ControlMessage: Hashable, Sendable {
    /// The raw values continue the numbers that identify the other kinds of messages in their encoded form.
    package enum Kind: UInt8, Sendable {
        /// The leader asks whether the receiver knows of no later term.
        case leaderCheck = 7
        /// The answer to a `leaderCheck`, with the same term and tag. A node that knows a later term does not answer.
        case leaderConfirmation = 8
        /// A follower asks the leader for a new log entry.
        case entryRequest = 9
    }

    package var kind: Kind
    package var term: Term
    package var tag: UInt64

    package init(_ kind: Kind, term: Term, tag: UInt64 = 0) { (self.kind, self.term, self.tag) = (kind, term, tag) }
}
