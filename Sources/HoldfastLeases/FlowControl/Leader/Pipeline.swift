/// The log entries that a leader has proposed but not applied yet. Decides when the leader may propose another one.
///
/// The leader proposes a new entry without waiting for earlier entries to commit. So an operation takes only one round
/// trip, even between distant controllers. With a backlog, only two entries are in flight: the controllers process one
/// entry while their disks write the other. The remaining operations stay in the queue, where urgent operations can
/// overtake others.
package struct Pipeline: Sendable {
    package struct Entry: Sendable {
        let tag: UInt64
        package let proposedAt: Duration
        package let submissions: [Submission]
    }

    package static let mostEntries = 16
    /// The pause after a proposal, for each log entry in flight. For example, with three entries in flight, the leader
    /// waits three times this long before it proposes again. The pause collects more operations in each entry, which
    /// saves messages and disk writes.
    private static let spacing = Duration.milliseconds(4)

    private var entries: [Entry] = []

    package init() {}

    package var isEmpty: Bool { self.entries.isEmpty }

    /// Returns the earliest time for the next entry, or `nil` if an entry in flight must end first.
    ///
    /// - Parameters:
    ///   - queued: the number of operations that wait.
    ///   - limit: the maximum number of operations in one entry.
    package func nextProposal(queued: Int, limit: Int) -> Duration? {
        guard let last = self.entries.last else { return .zero }
        let hasBacklog = self.entries.reduce(queued) { $0 + $1.submissions.count } > limit
        guard self.entries.count < (hasBacklog ? 2 : Self.mostEntries) else { return nil }
        return last.proposedAt + Self.spacing * self.entries.count
    }

    /// Adds a proposed entry. Raft returns `tag` together with the result.
    package mutating func add(_ submissions: [Submission], tag: UInt64, now: Duration) {
        self.entries.append(Entry(tag: tag, proposedAt: now, submissions: submissions))
        assert(self.entries.count <= Self.mostEntries)
    }

    package mutating func remove(_ tag: UInt64) -> Entry? {
        self.entries.firstIndex { $0.tag == tag }.map { self.entries.remove(at: $0) }
    }

    package mutating func removeAll() -> [Submission] { exchange(&self.entries, with: []).flatMap(\.submissions) }
}
