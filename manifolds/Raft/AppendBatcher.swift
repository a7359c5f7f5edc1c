import Consensus
import Utilities

/// On the leader, combines frequent small log entries into one message for each follower that is not needed for a majority.
///
/// Such a follower then needs one disk write and one reply for several entries. A majority still receives each entry immediately.
/// Each time the disk of the leader or of another member of this majority is slow, a commit can take up to `longestDelay` longer.
struct AppendBatcher: Sendable {
    static let longestDelay = Duration.milliseconds(8)
    /// Entries are delayed only if the last committed entry was proposed at most this long ago.
    static let longestInterval = Duration.milliseconds(3)
    /// The maximum number of entries in one message.
    static let mostEntries = 16
    /// An entry with more bytes than this is never delayed.
    static let largestEntry = 1 << 10

    private var lagging: [ServerID] = []
    private var lastProposal = Uptime.zero
    private var waiting: [(peer: ServerID, message: AppendEntries)] = []

    /// If this is false, the caller must call `flush` within `longestDelay`.
    var isEmpty: Bool { self.waiting.isEmpty }

    /// Records that an entry was committed before the followers in `lagging` had acknowledged it.
    mutating func committed(proposedAt time: Uptime, without lagging: [ServerID]) {
        (self.lastProposal, self.lagging) = (time, lagging)
    }

    /// Makes `add` send all messages immediately, until the next call of `committed`.
    mutating func suspend() { self.lagging = [] }

    /// Delays a message, or passes it to `send`. The messages for each peer stay in order.
    mutating func add(_ message: Message, for peer: ServerID, now: Uptime, send: (Message, ServerID) -> Void) {
        let earlier = self.waiting.firstIndex { $0.peer == peer }.map { self.waiting.remove(at: $0).message }
        guard self.lagging.contains(peer), now <= self.lastProposal + Self.longestInterval,
            case .appendEntries(let append) = message, append.entries.count == 1, append.entries[0].kind == .command,
            append.entries[0].payload.count <= Self.largestEntry, earlier.map(append.continues) ?? true
        else {
            if let earlier { send(.appendEntries(earlier), peer) }
            return send(message, peer)
        }
        guard var combined = earlier else { return self.waiting.append((peer, append)) }
        combined.fill(with: combined.entries + append.entries)
        combined.leaderCommit = append.leaderCommit
        guard combined.count < Self.mostEntries else { return send(.appendEntries(combined), peer) }
        self.waiting.append((peer, combined))
    }

    /// Passes all delayed messages to `send`.
    mutating func flush(send: (Message, ServerID) -> Void) {
        for (peer, message) in exchange(&self.waiting, with: []) { send(.appendEntries(message), peer) }
    }
}

extension AppendEntries {
    fileprivate func continues(_ earlier: AppendEntries) -> Bool {
        self.term == earlier.term && self.previousIndex == earlier.previousIndex + LogIndex(earlier.count)
    }
}
