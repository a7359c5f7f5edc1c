import HeapModule

/// The leases that last as long as a session.
struct SessionRecord: Sendable {
    /// The leases in the order of their tokens. Some of them may have ended or left the session in the meantime.
    private var tickets: ContiguousArray<LeaseTicket> = []
    /// The number of leases in the session.
    private(set) var count = 0
    /// Changes each time that a lease of this session is taken away from its holder, so that the holder can notice the
    /// loss. Versions come from the cluster-wide counter for fencing tokens, which only increases. So a later session
    /// with the same name never repeats a version of this one.
    var version: UInt64
    /// Whether the session has ended. Its leases then end too, but perhaps not all of them with the same log entry.
    var isEnding = false
    /// Whether the session has ended because it was revoked.
    var isRevoked = false

    init(version: UInt64) { self.version = version }

    mutating func add(_ slot: Int, token: UInt64, inSession session: Int, _ leases: ChunkedArray<LeaseRecord>) {
        if self.tickets.count > 2 * self.count + 16 {
            self.tickets.removeAll { !Self.isTicket($0, inSession: session, leases) }
        }
        self.tickets.append(LeaseTicket(slot, token: token))
        self.count += 1
    }

    mutating func leaseRemoved() { self.count -= 1 }

    /// Returns the slot of the newest lease in the session, or nil if the session has no lease.
    mutating func newest(inSession session: Int, _ leases: ChunkedArray<LeaseRecord>) -> Int? {
        while let last = self.tickets.last {
            if Self.isTicket(last, inSession: session, leases) { return Int(last.slot) }
            self.tickets.removeLast()
        }
        return nil
    }

    /// Whether the lease of a ticket has neither ended nor left the session.
    private static func isTicket(
        _ ticket: LeaseTicket,
        inSession session: Int,
        _ leases: ChunkedArray<LeaseRecord>
    ) -> Bool {
        let lease = leases[Int(ticket.slot)]
        return ticket.isFor(lease) && lease.isInSession && lease.end == UInt64(session)
    }
}

/// A session that has ended and that may still contain leases. The session with the lowest token comes first.
struct EndingSession: Comparable, Sendable {
    var token: UInt64
    var slot: Int

    static func < (left: EndingSession, right: EndingSession) -> Bool { left.token < right.token }
}
