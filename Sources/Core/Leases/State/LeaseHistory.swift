import DequeModule

/// The latest tenures of a lease, as users see them.
package struct Tenure: Hashable, Sendable {
    package enum End: String, Hashable, Sendable {
        case expired, revoked
    }

    package var holder: Holder
    package var token: FencingToken
    /// When the tenure began, in milliseconds since 1970. Nil if the history does not go back so far.
    package var start: UInt64?
    /// When the tenure ended, in milliseconds since 1970. Nil if the lease is still held.
    package var end: UInt64?
    package var reason: End?

    package init(
        holder: Holder,
        token: FencingToken,
        start: UInt64? = nil,
        end: UInt64? = nil,
        reason: End? = nil
    ) {
        self.holder = holder
        self.token = token
        self.start = start
        self.end = end
        self.reason = reason
    }
}

/// The latest changes of all leases. The dates are from the leader's wall clock and only for display.
package struct LeaseHistory: Sendable {
    struct Entry: Hashable, Sendable {
        var event: LeaseEvent
        /// In milliseconds since 1970.
        var date: UInt64
    }

    private(set) var entries = Deque<Entry>()

    mutating func append(_ event: LeaseEvent, date: UInt64) {
        if self.entries.count == LeaseLimits.historyEntries { self.entries.removeFirst() }
        self.entries.append(Entry(event: event, date: date))
    }

    /// The tenures of a lease that began or ended within the history, oldest first.
    ///
    /// - Parameter current: the lease if it is held. It is always part of the result.
    package func tenures(of key: LeaseKey, current: Lease?) -> [Tenure] {
        var tenures: [Tenure] = []
        for entry in self.entries where entry.event.key == key {
            switch entry.event {
            case .claimed(_, let holder, let token):
                tenures.append(Tenure(holder: holder, token: token, start: entry.date))
            case .expired(_, let holder, let token), .revoked(_, let holder, let token):
                if tenures.last?.token != token { tenures.append(Tenure(holder: holder, token: token)) }
                tenures[tenures.count - 1].end = entry.date
                if case .expired = entry.event {
                    tenures[tenures.count - 1].reason = .expired
                } else {
                    tenures[tenures.count - 1].reason = .revoked
                }
            }
        }
        if let current, tenures.last?.token != current.token {
            tenures.append(Tenure(holder: current.holder, token: current.token))
        }
        return tenures
    }
}
