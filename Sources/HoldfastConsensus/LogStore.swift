/// One entry of the Raft log.
package struct Entry: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// A command for the replicated state machine.
        case command = 1
        /// An empty entry. A new leader appends it to commit entries from earlier terms.
        case barrier = 2
        /// An encoded `ClusterConfiguration`.
        case configuration = 3
    }

    package var term: Term
    package var kind: Kind
    package var payload: [UInt8]

    package init(term: Term, kind: Kind, payload: [UInt8]) {
        self.term = term
        self.kind = kind
        self.payload = payload
    }

    /// The configuration in this entry. Nil if the entry has another kind or is not valid.
    package var configuration: ClusterConfiguration? {
        self.kind == .configuration ? try? ClusterConfiguration(decoding: self.payload) : nil
    }
}

/// The state of the replicated state machine after it has applied the entry at `index`.
package struct Snapshot: Hashable, Sendable {
    package var index: LogIndex
    /// The term of the entry at `index`.
    package var term: Term
    package var configuration: ClusterConfiguration
    /// The index of the entry that contains `configuration`.
    package var configurationIndex: LogIndex
    package var data: [UInt8]

    package init(
        index: LogIndex,
        term: Term,
        configuration: ClusterConfiguration,
        configurationIndex: LogIndex,
        data: [UInt8]
    ) {
        self.index = index
        self.term = term
        self.configuration = configuration
        self.configurationIndex = configurationIndex
        self.data = data
    }

    static let empty = Snapshot(
        index: 0,
        term: 0,
        configuration: ClusterConfiguration(servers: []),
        configurationIndex: 0,
        data: []
    )
}

/// Stores what a controller must not lose: its term and vote, the newest snapshot, and the log.
///
/// Use the store from one thread at a time. Each call returns when its change is on the disk. After an error, the
/// contents of the disk are unknown. Close the store, and load the state with a new one.
package protocol LogStore: AnyObject, Sendable {
    /// Returns the stored state. If a crash has interrupted the last write, that write is ignored. Throws if the data
    /// is damaged in any other way that can be detected.
    func load() throws -> DurableState
    /// Returns the stored snapshot. Throws if it is damaged.
    func loadSnapshot() throws -> Snapshot?
    /// Returns the stored entries with these indexes. Throws if they are damaged.
    func loadEntries(_ indexes: Range<LogIndex>) throws -> [Entry]
    /// Replaces the term and the vote. `votedFor` is nil if the controller has not voted in `term`.
    func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws
    /// Carries out the writes in order. After a crash, either all of them are on the disk or none.
    func write(_ writes: [LogWrite]) throws
    /// Releases files and locks. Do not call any other method after this one.
    func close() throws
}

/// One change of the log store.
package enum LogWrite: Hashable, Sendable {
    /// Removes all entries from the index `at` on, and then appends `entries`.
    case append(at: LogIndex, entries: [Entry])
    /// Stores a snapshot that the leader has sent, and removes the whole log.
    case install(Snapshot)
    /// Stores a snapshot that this controller has taken, and removes the entries before the index `keepingFrom`.
    case compact(Snapshot, keepingFrom: LogIndex)
}

/// The contents of a `LogStore`.
package struct DurableState: Hashable, Sendable {
    package var term: Term
    /// The server that this controller voted for in `term`. Nil if it has not voted.
    package var votedFor: ServerID?
    package var snapshot: Snapshot?
    /// The index of the first entry. If there are no entries, this is `snapshot.index + 1`.
    package var firstIndex: LogIndex
    package var entries: [Entry]
    /// The payload sizes in bytes of the oldest `entries`, whose commands the store has left on the disk to save
    /// memory. These commands have an empty payload in `entries`. `Node.readEntry` loads them when they are needed.
    package var releasedSizes: [Int] = []

    package init(term: Term, votedFor: ServerID?, snapshot: Snapshot?, firstIndex: LogIndex, entries: [Entry]) {
        self.term = term
        self.votedFor = votedFor
        self.snapshot = snapshot
        self.firstIndex = firstIndex
        self.entries = entries
    }

    /// The empty state with which a new controller starts when it joins an existing cluster.
    package static let empty = DurableState(term: 0, votedFor: nil, snapshot: nil, firstIndex: 1, entries: [])

    /// Returns the state with which each controller of a new cluster starts. All controllers must use the same
    /// configuration, with the servers in the same order.
    ///
    /// - Parameter machineState: the initial state of the replicated state machine, encoded as in a snapshot. Nil if it
    ///   starts with an empty state.
    package static func bootstrap(
        _ configuration: ClusterConfiguration,
        machineState: [UInt8]? = nil
    ) -> DurableState {
        guard let machineState else {
            let entry = Entry(term: 1, kind: .configuration, payload: configuration.encoded())
            return DurableState(term: 1, votedFor: nil, snapshot: nil, firstIndex: 1, entries: [entry])
        }
        let snapshot = Snapshot(
            index: 1,
            term: 1,
            configuration: configuration,
            configurationIndex: 1,
            data: machineState
        )
        return DurableState(term: 1, votedFor: nil, snapshot: snapshot, firstIndex: 2, entries: [])
    }

    /// The index of the last entry. If no entry follows the snapshot, this is the index of the snapshot.
    package var lastIndex: LogIndex {
        max(self.firstIndex + LogIndex(self.entries.count) - 1, self.snapshot?.index ?? 0)
    }

    /// Returns this state, but without the log if the log ends before the snapshot's index. The snapshot then contains
    /// the effect of all its entries, so they are not needed.
    var withoutObsoleteLog: DurableState {
        guard let snapshot, self.firstIndex + LogIndex(self.entries.count) <= snapshot.index else { return self }
        var state = self
        state.firstIndex = snapshot.index + 1
        (state.entries, state.releasedSizes) = ([], [])
        return state
    }
}
