import HeapModule

/// Finds the leases whose time has passed, in the order of their ends.
///
/// The queue divides global time into intervals of 128 ms. For each interval of the next minute, it has a list of the
/// leases that end in it. When a lease is extended, the lists do not change, so extensions are fast. When an interval
/// begins, the queue reads the current end of each lease in its list. Leases that end later then move to the list of a
/// later interval.
///
/// The queue stores the slots of leases in `LeaseTable`, not the leases themselves. For this reason, its methods have
/// the leases of the table as an argument.
struct ExpiryQueue: Sendable {
    /// A lease that is about to expire, because its interval of global time has begun. `end` is the end that the lease
    /// had when it was added to `due`.
    private struct Due: Comparable, Sendable {
        var end: UInt64
        var token: UInt64
        var slot: Int

        static func < (left: Due, right: Due) -> Bool {
            left.end != right.end ? left.end < right.end : left.token < right.token
        }
    }

    /// An interval has `1 << intervalBits` milliseconds.
    private static let intervalBits: UInt64 = 7
    /// The number of intervals that have a list. Together they last about one minute. A lease that ends even later is
    /// put into the last list. When the interval of that list begins, the lease moves to another list.
    private static let intervalCount = 512
    /// The maximum number of leases that `earliestEnd` reads.
    private static let searchLimit = 4_096

    private var intervals = ContiguousArray<ContiguousArray<LeaseTicket>>(repeating: [], count: Self.intervalCount)
    /// The interval whose list is processed next. Interval 0 began at global time 0.
    private var next: UInt64 = 0
    private var due = Heap<Due>()

    /// Removes all leases, but keeps the queue's position in time, `next`.
    mutating func removeAll() {
        let next = self.next
        self = ExpiryQueue()
        self.next = next
    }

    /// Adds a lease, which must not be in the queue yet.
    mutating func insert(_ slot: Int, _ lease: LeaseRecord) {
        let interval = lease.end >> Self.intervalBits
        if interval < self.next {
            self.due.insert(Due(end: lease.end, token: lease.token, slot: slot))
        } else {
            let latest = self.next + UInt64(Self.intervalCount) - 1
            self.intervals[Self.index(min(interval, latest))].append(LeaseTicket(slot, token: lease.token))
        }
    }

    /// Processes the lists of all intervals that have begun by the global time `now`. Leases that end in a later
    /// interval move to another list. All other leases move to `due`, where `removeFirst` finds them. Call this before
    /// `removeFirst`.
    mutating func advance(to now: UInt64, _ leases: ChunkedArray<LeaseRecord>) {
        let (first, end) = (self.next, now >> Self.intervalBits + 1)
        guard first < end else { return }
        self.next = end
        for interval in first..<min(end, first + UInt64(Self.intervalCount)) {
            let tickets = self.intervals[Self.index(interval)]
            self.intervals[Self.index(interval)] = []
            for ticket in tickets {
                let lease = leases[Int(ticket.slot)]
                if ticket.isFor(lease) { self.insert(Int(ticket.slot), lease) }
            }
        }
    }

    /// Returns the slot of the next lease that must expire, and removes the lease from the queue. Returns nil if no
    /// lease must expire at the global time `now`. Call `advance` with the same time first.
    ///
    /// If a pin keeps a lease from expiring, this method removes the lease from the queue without returning it.
    /// `LeaseTable` inserts it again when it is unpinned or revoked.
    mutating func removeFirst(endedBefore now: UInt64, _ leases: inout ChunkedArray<LeaseRecord>) -> Int? {
        while let first = self.due.min, first.end < now {
            self.due.removeMin()
            let lease = leases[first.slot]
            guard lease.token == first.token else { continue }
            if lease.end > first.end {
                self.insert(first.slot, lease)
            } else if lease.canEnd {
                return first.slot
            } else {
                leases[first.slot].isQueued = false
            }
        }
        return nil
    }

    /// Returns the end of the lease that ends first, or nil if no lease can end.
    ///
    /// To limit the search, this method reads at most `searchLimit` leases. If there are more, the result can be
    /// earlier than the first end, but never later.
    func earliestEnd(_ leases: ChunkedArray<LeaseRecord>) -> UInt64? {
        guard self.due.count <= Self.searchLimit else { return self.due.min?.end }
        var earliest = UInt64.max
        for due in self.due.unordered {
            let lease = leases[due.slot]
            if lease.token == due.token, lease.canEnd { earliest = min(earliest, lease.end) }
        }
        var count = self.due.count
        for interval in self.next..<self.next + UInt64(Self.intervalCount) {
            let start = interval << Self.intervalBits
            let tickets = self.intervals[Self.index(interval)]
            count += tickets.count
            if earliest < start || count > Self.searchLimit { return min(earliest, start) }
            for ticket in tickets {
                let lease = leases[Int(ticket.slot)]
                if ticket.isFor(lease), lease.canEnd { earliest = min(earliest, lease.end) }
            }
        }
        // A lease whose end is `UInt64.max` never expires, because global time cannot be later than that.
        return earliest == .max ? nil : earliest
    }

    private static func index(_ interval: UInt64) -> Int {
        Int(truncatingIfNeeded: interval) & (Self.intervalCount - 1)
    }
}

/// Refers to a lease by its slot in `LeaseTable`. When a lease has ended, its slot can be reused for another lease. To
/// detect this, the ticket also contains the lower 32 bits of the lease's fencing token.
struct LeaseTicket: Sendable {
    var slot: UInt32
    private var token: UInt32

    init(_ slot: Int, token: UInt64) {
        self.slot = UInt32(truncatingIfNeeded: slot)
        self.token = UInt32(truncatingIfNeeded: token)
    }

    func isFor(_ lease: LeaseRecord) -> Bool {
        lease.token != 0 && UInt32(truncatingIfNeeded: lease.token) == self.token
    }
}
