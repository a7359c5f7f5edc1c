import Leases
import RPC
import Synchronization
import Utilities

/// What all accounts of the role `user` use together on this controller. Thread-safe.
final class SharedQuota: Sendable {
    fileprivate let requests: BudgetGroup
    fileprivate let scans: BudgetGroup
    fileprivate let waits = Atomic(0)

    init(_ limits: APILimits) {
        self.requests = BudgetGroup(atFullRate: limits.usersAtFullRate)
        self.scans = BudgetGroup(atFullRate: limits.usersAtFullRate)
    }
}

/// What all connections of one account use on this controller. Administrators have no quota. Thread-safe.
final class AccountQuota: Sendable {
    private struct State {
        var connections = 0
        var waits = 0
        /// An estimate of the account's current usage: `counted`, plus what the account has requested since then.
        var usage = Usage()
        /// The account's usage when this controller last counted it, or `nil` if it has not done so yet.
        var counted: Usage?
        var wasRejected = false
    }

    /// Accounts that had to wait continue together at this interval, so that their operations and reads share log entries.
    /// Otherwise they could cause hundreds of entries a second, and each operation of another client would wait for one.
    private static let step = Duration.milliseconds(50)

    let requests: ClientBudget
    /// Scans have their own budget, so that they do not delay the account's extensions.
    let scans: ClientBudget
    /// Runs the account's scans, and charges their time to `scans`.
    let executor: ReadExecutor
    private let shared: SharedQuota?
    private let limits: APILimits
    private let state = Locked(State())

    init(_ limits: APILimits, sharing shared: SharedQuota?) {
        self.shared = shared
        self.limits = limits
        self.requests = ClientBudget(
            bytesPerSecond: limits.accountBytesPerSecond,
            memoryBytes: limits.accountMemoryBytes,
            group: shared?.requests,
            step: Self.step
        )
        self.scans = ClientBudget(
            bytesPerSecond: limits.accountScanBytesPerSecond,
            group: shared?.scans,
            step: Self.step
        )
        self.executor = ReadExecutor(charging: self.scans)
    }

    var isShared: Bool { self.shared != nil }

    /// Counts a connection, or returns false if there are too many.
    func addConnection() -> Bool { self.add(1, to: \.connections, limit: self.limits.accountConnections) }

    func removeConnection() { self.state.withLock { $0.connections -= 1 } }

    /// Counts waits, or throws if there are too many. The account can always use a hundredth of its limit, whatever other users do.
    func addWaits(_ count: Int) throws(RPCFailure) {
        let isExhausted =
            (self.shared?.waits.load(ordering: .relaxed) ?? 0) >= self.limits.usersAtFullRate * self.limits.accountWaits
        let limit = isExhausted ? self.limits.accountWaits / 100 : self.limits.accountWaits
        guard self.add(count, to: \.waits, limit: limit) else {
            throw .tryAgain(
                isExhausted
                    ? "the users of this controller have too many waits"
                    : "the account has reached its limit of \(limit) waits",
                retryAfter: 5_000
            )
        }
        self.shared?.waits.add(count, ordering: .relaxed)
    }

    func removeWaits(_ count: Int) {
        self.state.withLock { $0.waits -= count }
        self.shared?.waits.subtract(count, ordering: .relaxed)
    }

    /// Counts new leases and pins before they are requested. Throws if the account would have too many.
    func add(_ new: Usage) throws(RPCFailure) {
        guard self.add(new.leases, to: \.usage.leases, limit: self.limits.accountLeases) else {
            self.state.withLock { $0.wasRejected = true }
            throw .quotaExceeded(self.limits.accountLeases, "leases", setting: "account-leases")
        }
        guard self.add(new.pins, to: \.usage.pins, limit: self.limits.accountPins) else {
            self.state.withLock { $0.wasRejected = true }
            throw .quotaExceeded(self.limits.accountPins, "pins", setting: "account-pins")
        }
    }

    /// Whether the account's leases and pins should be counted. This reads all leases, so it is done only after the first request,
    /// after a rejected one, and after requests for a twentieth of a limit.
    var needsCount: Bool {
        self.state.withLock { state in
            guard let counted = state.counted else { return state.wasRejected || state.usage != Usage() }
            return state.wasRejected || state.usage.leases - counted.leases > self.limits.accountLeases / 20
                || state.usage.pins - counted.pins > self.limits.accountPins / 20
        }
    }

    func setUsage(_ usage: Usage) {
        self.state.withLock { ($0.usage, $0.counted, $0.wasRejected) = (usage, usage, false) }
    }

    private func add(_ count: Int, to value: WritableKeyPath<State, Int>, limit: Int) -> Bool {
        self.state.withLock { state in
            guard count == 0 || state[keyPath: value] + count <= limit else { return false }
            state[keyPath: value] += count
            return true
        }
    }
}
