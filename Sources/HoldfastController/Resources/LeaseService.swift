package import HoldfastLeases
package import HoldfastUtilities

/// A lease that has a holder or a pin, as `LeaseService.check` and `LeaseService.list` return it.
package struct LeaseRecord: Sendable, Hashable {
    package var key: LeaseKey
    /// `nil` if the lease is free.
    package var grant: Grant?
    /// Whether the lease is pinned. A pinned lease does not expire.
    package var isPinned: Bool
    /// Whether the lease was revoked but is still held. It becomes free when the time that was already granted has
    /// passed.
    package var isRevoking = false
    /// How many candidates there are. `LeaseService.list` does not count them.
    package var candidates: Int
    /// The first ten clients that are queued to get the lease. `LeaseService.check` fills this in only if it is asked
    /// about at most 64 leases, so that responses stay small.
    package var firstCandidates: [RankedCandidate] = []
    /// When the current holder got the lease, in milliseconds since 1970. `LeaseService.check` sets this only if it is
    /// asked about a few leases, and only while the lease's history still contains that time.
    package var start: UInt64?

    package init(key: LeaseKey, grant: Grant?, isPinned: Bool, candidates: Int = 0) {
        self.key = key
        self.grant = grant
        self.isPinned = isPinned
        self.candidates = candidates
    }
}

/// Selects the leases to list.
package struct LeaseQuery: Sendable, Hashable {
    package var namespace: String?
    package var model: String?
    package var prefix: String
    /// The list begins after this key. To request the next page, pass the last key of the previous page. `nil` starts
    /// with the first lease.
    package var after: LeaseKey?
    package var limit: Int
    /// Only leases whose name, holder or instance contains this text are listed.
    package var search = ""

    package init(namespace: String?, model: String?, prefix: String = "", after: LeaseKey? = nil, limit: Int) {
        self.namespace = namespace
        self.model = model
        self.prefix = prefix
        self.after = after
        self.limit = limit
    }
}

/// An additional condition that ends the wait for a lease. Every wait also ends when the lease is free.
package enum WaitCondition: Sendable, Hashable {
    case free
    /// The lease is held by this holder. A client that is queued for the lease waits for this condition.
    case held(by: Holder)
    /// The lease has changed since the caller got the fencing token `since`, which means that its token is now larger.
    /// For a session's own lease, a session version larger than `since` also counts, because versions and tokens come
    /// from the same sequence of numbers.
    ///
    /// A holder waits for this condition to notice a forced revoke immediately. With `orRevoking`, an ordinary revoke
    /// or a request for a hand-over ends the wait too.
    case changed(since: UInt64, orRevoking: Bool = false)

    /// Whether the condition is true for a held lease.
    package func isMet(by lease: Lease, of key: LeaseKey) -> Bool {
        switch self {
        case .free: false
        case .held(let holder): lease.holder == holder
        case .changed(let number, let orRevoking):
            lease.token.rawValue > number || key.isSession && lease.sessionVersion > number
                || orRevoking && lease.isRevoking && (key.isSession || lease.token.rawValue == number)
        }
    }
}

/// Why a wait has ended.
package enum WaitOutcome: Sendable, Hashable {
    case free, conditionMet, timedOut
}

/// The error of the methods `check`, `list`, `whenFree` and `watch` of `LeaseService`.
package struct LeaseServiceError: Error, Sendable, Hashable, CustomStringConvertible {
    package var rejection: Rejection

    package init(_ rejection: Rejection) { self.rejection = rejection }

    package var description: String { "leases cannot be read now (\(self.rejection.reason.rawValue)), try again" }
}

/// The lease manager's interface for the API server. It works on the leader and on followers. Thread-safe.
package protocol LeaseService: Sendable {
    /// Sends operations to the leader, and retries them if necessary. Calls `LeaseCall.completion` when every operation
    /// has an outcome. Shortly after the time-out, operations that still have none get the outcome `rejected` or
    /// `unknown`.
    ///
    /// An operation that is sent twice with the same id and time limit (`notAfter`) is applied only once.
    func perform(_ call: LeaseCall)

    /// Returns the current holder of each lease, or `nil` for a free lease without pins. Linearizable: the result
    /// includes all changes that were complete before the call.
    func check(_ keys: [LeaseKey], timeout: Duration) async throws -> [LeaseRecord?]
    /// Returns up to `query.limit` held or pinned leases, sorted by key. The result is linearizable, like that of
    /// `check`.
    func list(_ query: LeaseQuery, timeout: Duration) async throws -> [LeaseRecord]
    /// Returns the latest tenures of a lease, oldest first. The result is linearizable, like that of `check`.
    func history(_ key: LeaseKey, timeout: Duration) async throws -> [Tenure]
    /// Calls `completion` when a lease is free, or when `condition` is met.
    ///
    /// - Parameters:
    ///   - timeout: how long to wait. `nil` waits as long as the client is connected.
    ///   - cancellation: this token is cancelled when the client disconnects.
    ///   - completion: called exactly once, from any thread, possibly before this method returns.
    func whenFree(
        _ key: LeaseKey,
        or condition: WaitCondition,
        timeout: Duration?,
        cancellation: CancellationToken?,
        _ completion: @escaping @Sendable (Result<WaitOutcome, LeaseServiceError>) -> Void
    )
    /// Returns the changes of lease holders after the position `query.after`, in order. If there are none yet, waits
    /// for the first change, but not longer than `timeout`.
    func watch(_ query: WatchQuery, timeout: Duration) async throws -> WatchAnswer
    /// The current counters. Cheap to read.
    var statistics: LeaseStatistics { get }
}
