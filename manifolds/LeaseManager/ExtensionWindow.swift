import Utilities

/// Limits how many extensions of bulk calls this controller sends to the leader at a time. Further calls wait here, ordered by the
/// earliest expiry of their leases.
///
/// A long queue on the leader would not increase the throughput. It would delay Raft's own messages, because Raft's event loop
/// receives and answers the queued operations. After an election, the controllers would also have to send all of them again.
struct ExtensionWindow<ID: Hashable & Sendable>: Sendable {
    /// This many extensions can always be in flight. They fill one log entry of the default size.
    static var smallestLimit: Int { 4_096 }
    /// The limit never exceeds this number, so that the extensions of five controllers fit into the leader's queue.
    static var largestLimit: Int { 12_000 }
    /// The maximum number of extensions that wait.
    static var waitingLimit: Int { 65_536 }
    /// A call is urgent if one of its leases expires within this time. It is then sent even if the limit is reached.
    static var urgentTime: Duration { .seconds(5) }

    private var inFlight: [ID: Int] = [:]
    private var inFlightCount = 0
    /// The most urgent call is the first one.
    private var waiting: [(id: ID, count: Int, leaseExpiry: Uptime, rejectAt: Uptime)] = []
    private(set) var waitingCount = 0

    /// The number of extensions that were applied since the last tick, and in each of the two intervals before it.
    private var applied = [0, 0, 0]
    private var lastTick: Uptime?

    /// Calls wait while this many extensions are in flight. The limit follows the throughput, so that the leader stays busy
    /// and can process the extensions in flight in about half a second.
    private var limit: Int { min(max(self.applied.dropFirst().reduce(0, +), Self.smallestLimit), Self.largestLimit) }

    var hasWaiting: Bool { !self.waiting.isEmpty }
    /// Whether there is space for a waiting call.
    var canSendWaiting: Bool { self.inFlightCount < self.limit && !self.waiting.isEmpty }

    /// What the caller must do with a call.
    enum Decision { case send, wait, reject }

    /// Whether a new call is sent even if it is not urgent.
    var hasSpace: Bool { self.inFlightCount < self.limit && self.waiting.isEmpty }

    /// Adds a call whose earliest lease expiry is `leaseExpiry`. Rejects it if too many extensions would have to wait.
    mutating func add(_ id: ID, count: Int, leaseExpiry: Uptime, rejectAt: Uptime, now: Uptime) -> Decision {
        if self.hasSpace || leaseExpiry - now <= Self.urgentTime {
            self.send(id, count: count)
            return .send
        }
        guard self.waitingCount + count <= Self.waitingLimit else { return .reject }
        let previous = self.waiting.lastIndex { $0.leaseExpiry <= leaseExpiry } ?? -1
        self.waiting.insert((id, count, leaseExpiry, rejectAt), at: previous + 1)
        self.waitingCount += count
        return .wait
    }

    /// Returns the waiting calls that fit into the window or have become urgent. The caller must send them.
    mutating func takeSendable(now: Uptime) -> [ID] {
        var calls: [ID] = []
        for call in self.waiting {
            guard self.inFlightCount < self.limit || call.leaseExpiry - now <= Self.urgentTime else { break }
            self.send(call.id, count: call.count)
            self.waitingCount -= call.count
            calls.append(call.id)
        }
        self.waiting.removeFirst(calls.count)
        return calls
    }

    /// Returns the calls that have waited too long. The caller must end them.
    func overdue(now: Uptime) -> [ID] { self.waiting.filter { $0.rejectAt <= now }.map(\.id) }

    /// Updates the limit from the recent throughput. Call this every `LeaseManagerWorker.checkInterval`.
    ///
    /// If more time has passed since the last tick, this method uses the average number of extensions per interval.
    /// Using the total would overestimate the throughput.
    mutating func tick(now: Uptime) {
        let intervals = max((now - (self.lastTick ?? now)) / LeaseManagerWorker.checkInterval, 1)
        self.applied = [0, Int(Double(self.applied[0]) / intervals), self.applied[1]]
        self.lastTick = now
    }

    /// Removes a call that is in flight or waiting.
    mutating func ended(_ id: ID, applied: Int) {
        self.applied[0] += applied
        if let count = self.inFlight.removeValue(forKey: id) {
            self.inFlightCount -= count
        } else if let index = self.waiting.firstIndex(where: { $0.id == id }) {
            self.waitingCount -= self.waiting.remove(at: index).count
        }
    }

    private mutating func send(_ id: ID, count: Int) {
        self.inFlight[id] = count
        self.inFlightCount += count
    }
}
