/// The cluster configurations (lists of members) in a Raft log and in its snapshot, each with its log index.
struct ConfigurationHistory {
    typealias Item = (index: LogIndex, configuration: ClusterConfiguration)

    /// Sorted by index, and never empty.
    private(set) var items: [Item]

    /// Creates a history that contains only the snapshot's configuration.
    init(_ snapshot: Snapshot = .empty) { self.items = [(snapshot.configurationIndex, snapshot.configuration)] }

    var newest: Item { self.items[self.items.count - 1] }

    /// Returns the configuration that applies after the entry at `index`.
    func item(at index: LogIndex) -> Item { self.items.last { $0.index <= index } ?? self.items[0] }

    /// Records the configurations among `entries`, which have replaced all log entries from `index` on.
    mutating func append(_ entries: some Sequence<Entry>, at index: LogIndex) {
        while self.items.count > 1, self.newest.index >= index { self.items.removeLast() }
        for (index, entry) in zip(index..., entries) {
            if let configuration = entry.configuration { self.items.append((index, configuration)) }
        }
    }
}
