import DequeModule
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities

/// Counts the connections, waiting calls and large reads of all accounts together on this controller. Thread-safe.
final class SharedQuota: Sendable {
    /// All accounts together may have this many times as many waiting calls as a single account.
    fileprivate static let accountsWithAllWaits = 10

    /// The shared rate limit for the large reads (scans) of all accounts with the role `user`.
    fileprivate let scans = BudgetGroup()
    fileprivate let connections = Locked(AccountUsage())
    fileprivate let waits = Locked(AccountUsage())
}

/// Counts and limits the resources that one account uses on this controller, across all its connections. Thread-safe.
final class AccountQuota: Sendable {
    /// The leases and pins that the account has requested, but that the local replica does not contain yet.
    private struct Reservations {
        var total = Usage()
        /// The quota that is still reserved for calls that have finished. Each reservation is removed when the local
        /// replica has applied the log entry at `index`, because the replica then counts these leases and pins itself.
        var finished = Deque<(index: UInt64, usage: Usage)>()
    }

    let id: AccountID
    let role: Role
    let connections: ConnectionGroup
    /// The account's rate limit for lease operations. `nil` if there is none.
    let operations: ClientBudget?
    let scans: ClientBudget?
    /// Runs the account's large reads (scans), and counts their processor time against the rate limit `scans`.
    let scanExecutor: ReadExecutor
    let shortExecutor = ReadExecutor(charging: nil, on: ReadExecutor.shortThreads)
    private let shared: SharedQuota
    private let limits: APILimits
    private let reservations = Locked(Reservations())

    init(_ id: AccountID, role: Role, _ limits: APILimits, sharing shared: SharedQuota) {
        self.id = id
        self.role = role
        self.shared = shared
        self.limits = limits
        self.connections = ConnectionGroup(id: id, memoryBytes: limits.accountMemoryBytes)
        let hasRate = role != .admin && limits.accountBytesPerSecond > 0
        self.operations = hasRate ? ClientBudget(bytesPerSecond: limits.accountBytesPerSecond) : nil
        // The rate limit delays large reads (scans). Round these delays to steps of 50 ms, so that several delayed
        // reads resume together. They can then share the request to the leader that every read needs (the request for a
        // read index).
        let scans = ClientBudget(
            bytesPerSecond: limits.accountScanBytesPerSecond,
            group: role == .user ? shared.scans : nil,
            step: .milliseconds(50)
        )
        self.scans = role == .admin ? nil : scans
        self.scanExecutor = ReadExecutor(charging: self.scans)
    }

    /// Counts a connection, or throws if there are too many.
    func addConnection() throws(RPCFailure) {
        guard self.role != .admin else { return }
        try self.add(
            1,
            "connections",
            to: self.shared.connections,
            limit: self.limits.accountConnections,
            total: self.limits.server.connections
        )
    }

    func removeConnection() { if self.role != .admin { self.shared.connections.withLock { $0.add(-1, to: self.id) } } }

    /// Adds `count` to the number of leases and watches that the account waits for. Throws if that would exceed a
    /// limit.
    func addWaits(_ count: Int) throws(RPCFailure) {
        let limit = self.limits.accountWaits
        try self.add(
            count,
            "waits",
            to: self.shared.waits,
            limit: limit,
            total: SharedQuota.accountsWithAllWaits * limit
        )
    }

    func removeWaits(_ count: Int) { self.shared.waits.withLock { $0.add(-count, to: self.id) } }

    private func add(_ count: Int, _ unit: String, to usage: Locked<AccountUsage>, limit: Int, total: Int)
        throws(RPCFailure)
    {
        try usage.withLock { usage throws(RPCFailure) in
            guard usage[self.id] + count <= limit else {
                throw .tryAgain("the account has reached its limit of \(limit) \(unit)", retryAfter: 1_000)
            }
            guard isWithinFairShare(usage[self.id] + count - 1, free: total - usage.total - count + 1) else {
                throw .tryAgain("the account uses its whole share of this controller's \(unit)", retryAfter: 1_000)
            }
            usage.add(count, to: self.id)
        }
    }

    /// Counts new leases and pins against the account's quota before they are sent to the leader. Throws if the account
    /// would have too many.
    ///
    /// - Parameter held: what the account holds according to a replica that has applied the log entry at
    ///   `appliedIndex`.
    func reserve(_ new: Usage, held: Usage, stateBytes: Int = 0, appliedIndex: UInt64) throws(RPCFailure) {
        try self.reservations.withLock { reserved throws(RPCFailure) in
            while let first = reserved.finished.first, first.index <= appliedIndex {
                reserved.total -= reserved.finished.removeFirst().usage
            }
            let (total, free) = (
                held + reserved.total + new, self.limits.stateBytes - stateBytes - reserved.total.bytes - new.bytes
            )
            guard free >= 0 else { throw .stateIsFull("the cluster has reached its limit") }
            if self.role != .admin {
                if new.leases > 0, total.leases > self.limits.accountLeases {
                    throw .quotaExceeded(self.limits.accountLeases, "leases", setting: "account-leases")
                }
                if new.pins > 0, total.pins > self.limits.accountPins {
                    throw .quotaExceeded(self.limits.accountPins, "pins", setting: "account-pins")
                }
                guard isWithinFairShare(total.bytes, free: free) else {
                    throw .stateIsFull("the account uses its whole share of the limit")
                }
            }
            reserved.total += new
        }
    }

    /// Releases the quota that `reserve` has set aside for a call. If operations of the call were applied, the release
    /// takes effect only when the local replica has applied them too.
    func endReservation(_ usage: Usage, after outcomes: [OperationOutcome]) {
        guard usage != Usage() else { return }
        let index = outcomes.lazy.compactMap { if case .applied(_, let index) = $0 { index } else { nil } }.max()
        self.reservations.withLock { if let index { $0.finished.append((index, usage)) } else { $0.total -= usage } }
    }
}
