import Leases
import NIOConcurrencyHelpers
import RPC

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

    let requests: ClientBudget
    /// Scans have their own budget, so that they do not delay the account's extensions.
    let scans: ClientBudget
    /// Runs the account's scans, and charges their time to `scans`.
    let executor: ReadExecutor
    private let limits: APILimits
    private let state = NIOLockedValueBox(State())

    init(_ limits: APILimits) {
        self.limits = limits
        self.requests = ClientBudget(
            bytesPerSecond: limits.accountBytesPerSecond,
            memoryBytes: limits.accountMemoryBytes
        )
        self.scans = ClientBudget(bytesPerSecond: limits.accountScanBytesPerSecond)
        self.executor = ReadExecutor(charging: self.scans)
    }

    /// Counts a connection, or returns false if there are too many.
    func addConnection() -> Bool { self.add(1, to: \.connections, limit: self.limits.accountConnections) }

    func removeConnection() { self.state.withLockedValue { $0.connections -= 1 } }

    func addWaits(_ count: Int) throws(RPCFailure) {
        guard !self.add(count, to: \.waits, limit: self.limits.accountWaits) else { return }
        throw .tryAgain("the account has reached its limit of \(self.limits.accountWaits) waits", retryAfter: 5_000)
    }

    func removeWaits(_ count: Int) { self.state.withLockedValue { $0.waits -= count } }

    /// Counts new leases and pins before they are requested. Throws if the account would have too many.
    func add(_ new: Usage) throws(RPCFailure) {
        guard self.add(new.leases, to: \.usage.leases, limit: self.limits.accountLeases) else {
            self.state.withLockedValue { $0.wasRejected = true }
            throw .quotaExceeded(self.limits.accountLeases, "leases", setting: "account-leases")
        }
        guard self.add(new.pins, to: \.usage.pins, limit: self.limits.accountPins) else {
            self.state.withLockedValue { $0.wasRejected = true }
            throw .quotaExceeded(self.limits.accountPins, "pins", setting: "account-pins")
        }
    }

    /// Whether the account's leases and pins should be counted. This reads all leases, so it is done only after the first request,
    /// after a rejected one, and after requests for a twentieth of a limit.
    var needsCount: Bool {
        self.state.withLockedValue { state in
            guard let counted = state.counted else { return state.wasRejected || state.usage != Usage() }
            return state.wasRejected || state.usage.leases - counted.leases > self.limits.accountLeases / 20
                || state.usage.pins - counted.pins > self.limits.accountPins / 20
        }
    }

    func setUsage(_ usage: Usage) {
        self.state.withLockedValue { ($0.usage, $0.counted, $0.wasRejected) = (usage, usage, false) }
    }

    private func add(_ count: Int, to value: WritableKeyPath<State, Int>, limit: Int) -> Bool {
        self.state.withLockedValue { state in
            guard count == 0 || state[keyPath: value] + count <= limit else { return false }
            state[keyPath: value] += count
            return true
        }
    }
}
