internal import DequeModule

/// A copy of the log in the memory of a `Node`. It already contains the changes that are still being written to the
/// disk. The node reads entries from this copy, so that it does not wait for the disk.
///
/// Old commands may be only on the disk. The node applies such a command with `Node.readEntry`, and the node's owner
/// reads it from the disk before sending it to a peer.
package struct NodeLog: Sendable {
    /// The newest snapshot. Its data is empty after `releaseMemory`.
    package private(set) var snapshot: Snapshot?
    /// The size of the newest snapshot's data.
    private(set) var snapshotBytes: Int
    /// The index of the first entry, or `lastIndex + 1` if the log has no entries.
    package private(set) var firstIndex: LogIndex
    private var entries: Deque<Entry>
    /// The original payload sizes of the oldest entries, in bytes. `releaseMemory` has emptied the payloads of the
    /// commands among these entries, so those payloads are now only on the disk.
    private var releasedSizes = Deque<Int>()

    /// The index of the last entry. If no entry follows the snapshot, this is the index of the snapshot.
    package var lastIndex: LogIndex { self.firstIndex + LogIndex(self.entries.count) - 1 }

    /// The total size in bytes of the payloads that are still in memory. Released payloads are only on the disk.
    private(set) var payloadBytes: Int
    /// The total size of all payloads in bytes, including those that are only on the disk. Computing it iterates over
    /// all entries.
    var storedBytes: Int { self.entries.indices.reduce(0) { $0 + self.size(at: self.firstIndex + LogIndex($1)) } }

    package init(_ state: DurableState) {
        self.snapshot = state.snapshot
        self.snapshotBytes = state.snapshot?.data.count ?? 0
        self.firstIndex = state.firstIndex
        self.entries = Deque(state.entries)
        self.releasedSizes = Deque(state.releasedSizes)
        self.payloadBytes = Self.bytes(of: state.entries)
    }

    private static func bytes(of entries: some Sequence<Entry>) -> Int { entries.reduce(0) { $0 + $1.payload.count } }

    /// The size of an entry's payload in bytes, even if the payload is only on the disk. The entry must be in the log.
    func size(at index: LogIndex) -> Int {
        let position = Int(index - self.firstIndex)
        return position < self.releasedSizes.count ? self.releasedSizes[position] : self.entries[position].payload.count
    }

    package func entry(at index: LogIndex) -> Entry? {
        guard index >= self.firstIndex, index <= self.lastIndex else { return nil }
        return self.entries[Int(index - self.firstIndex)]
    }

    /// The term of the entry at `index`. This works for entries that are still in the log, and for the last entry that
    /// is part of the snapshot. For all others, the result is nil.
    package func term(at index: LogIndex) -> Term? {
        if let snapshot, snapshot.index == index { return snapshot.term }
        return self.entry(at: index)?.term
    }

    /// Removes the entries from `index` on, and then appends `new`. If `index` is `lastIndex + 1`, nothing is removed.
    /// Larger values are not allowed.
    package mutating func append(at index: LogIndex, _ new: [Entry]) {
        precondition(index >= self.firstIndex && index <= self.lastIndex + 1, "the log must not have a gap")
        let removed = Int(self.lastIndex + 1 - index)
        self.payloadBytes += Self.bytes(of: new) - Self.bytes(of: self.entries.suffix(removed))
        self.entries.removeLast(removed)
        self.releasedSizes.removeLast(max(self.releasedSizes.count - self.entries.count, 0))
        self.entries.append(contentsOf: new)
    }

    /// Frees the data of the snapshot. Also frees the payloads of commands, oldest first, until at most `bytes` bytes
    /// of payloads remain in memory. Commands after the index `last` are always kept.
    mutating func releaseMemory(upTo last: LogIndex, keeping bytes: Int) {
        self.snapshot?.data = []
        while self.payloadBytes > bytes,
            self.firstIndex + LogIndex(self.releasedSizes.count) <= min(last, self.lastIndex)
        {
            let position = self.releasedSizes.count
            self.releasedSizes.append(self.entries[position].payload.count)
            guard self.entries[position].kind == .command else { continue }
            self.payloadBytes -= exchange(&self.entries[position].payload, with: []).count
        }
    }

    /// Stores a snapshot that the leader has sent, and removes all entries.
    package mutating func install(_ snapshot: Snapshot) {
        self.snapshot = snapshot
        self.snapshotBytes = snapshot.data.count
        self.removeFirst(self.entries.count)
        self.firstIndex = snapshot.index + 1
    }

    /// Stores a snapshot that this node has taken, and removes the entries before `index`.
    package mutating func compact(_ snapshot: Snapshot, keepingFrom index: LogIndex) {
        self.snapshot = snapshot
        self.snapshotBytes = snapshot.data.count
        guard index > self.firstIndex else { return }
        self.removeFirst(Int(min(index, self.lastIndex + 1) - self.firstIndex))
        self.firstIndex = index
    }

    private mutating func removeFirst(_ count: Int) {
        self.payloadBytes -= Self.bytes(of: self.entries.prefix(count))
        self.entries.removeFirst(count)
        self.releasedSizes.removeFirst(min(count, self.releasedSizes.count))
    }
}

/// The writes that are not on the disk yet. For each write, this type stores what the node must report to `RaftCore`
/// when the write is finished.
///
/// Each write has its own number, the ticket. The index and the term of an entry cannot identify a write, because an
/// entry can be removed from the log and later be written again with the same index and term.
struct PendingWrites {
    enum Report: Hashable {
        /// Entries up to this index are on the disk.
        case entries(LogIndex)
        /// The snapshot at this index is on the disk.
        case snapshot(LogIndex)
    }

    /// The writes in the order of their tickets. `report` is nil if the node must not report the write to `RaftCore`,
    /// for example because some of its entries have been removed from the log in the meantime.
    private var writes: Deque<(ticket: WriteTicket, start: Milliseconds, report: Report?)> = []
    private var lastTicket = WriteTicket(0)

    /// When the oldest unfinished write was requested.
    var oldestStart: Milliseconds? { self.writes.first?.start }

    /// Adds a write that removes the entries from `index` on and appends entries up to the index `last`.
    ///
    /// If an earlier write contains entries that are removed now, the node no longer reports that write to `RaftCore`.
    mutating func append(at index: LogIndex, last: LogIndex, now: Milliseconds) -> WriteTicket {
        for position in self.writes.indices.reversed() {
            guard case .entries(let end) = self.writes[position].report else { continue }
            guard end >= index else { break }
            self.writes[position].report = nil
        }
        return self.add(.entries(last), now: now)
    }

    /// Adds a write that replaces the log by a snapshot. The node does not report earlier writes to `RaftCore` any
    /// more.
    mutating func install(_ index: LogIndex, now: Milliseconds) -> WriteTicket {
        for position in self.writes.indices { self.writes[position].report = nil }
        return self.add(.snapshot(index), now: now)
    }

    /// Adds a write that the node does not report to `RaftCore`.
    mutating func addUnreported(now: Milliseconds) -> WriteTicket { self.add(nil, now: now) }

    /// Removes the writes up to `ticket`, which are now on the disk. Returns what the node must report to `RaftCore`.
    /// Instead of several reports of entries in a row, it returns only the last one.
    mutating func remove(upTo ticket: WriteTicket) -> [Report] {
        var reports: [Report] = []
        while let first = self.writes.first, first.ticket <= ticket {
            self.writes.removeFirst()
            guard let report = first.report else { continue }
            if case .entries = report, case .entries = reports.last { reports.removeLast() }
            reports.append(report)
        }
        return reports
    }

    private mutating func add(_ report: Report?, now: Milliseconds) -> WriteTicket {
        self.lastTicket.rawValue += 1
        self.writes.append((self.lastTicket, now, report))
        return self.lastTicket
    }
}
