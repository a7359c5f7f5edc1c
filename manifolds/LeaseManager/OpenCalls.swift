import HoldfastResources
import Leases
import Utilities

/// The calls to the lease manager that have no result yet, and the statistics of all calls. Thread-safe.
final class OpenCalls: Sendable {
    /// The maximum number of open calls. It limits the memory that they use. For some calls, `limit(for:)` returns a
    /// different limit.
    static let limit = 131_072
    /// The retry delay for calls that were rejected because too many calls were open, in milliseconds.
    static let retryAfterMilliseconds: UInt64 = 1_000

    typealias Window = ExtensionWindow<ObjectIdentifier>

    enum Admission: Sendable, Hashable {
        case accepted, full, tooManyClaims, closed
    }

    /// Returns the limit for a new call with these operations. If this many calls are already open, the call is
    /// rejected.
    ///
    /// Calls with claims can use only half of the capacity, so that the other half is left for extensions. For calls
    /// with operations on the controllers' own leases, there is no limit.
    static func limit(for pending: PendingOperations) -> Int {
        pending.isSingularController ? .max : pending.entries.contains { $0.isClaim } ? Self.limit / 2 : Self.limit
    }

    private struct State: Sendable {
        var calls: [ObjectIdentifier: PendingCall] = [:]
        var statistics = LeaseStatistics()
        var claims = ClaimWindow()
        var extensions = Window()
        var revokeIndex: UInt64 = 0
        var isClosed = false

        var admitsBulkClaims: Bool {
            self.extensions.hasWaiting ? self.claims.admitsCallWhileExtensionsWait : self.claims.admitsCall
        }
    }

    private let state = Locked(State())

    var count: Int { self.state.withLock { $0.calls.count } }
    var isClosed: Bool { self.state.withLock { $0.isClosed } }
    /// The index of the last log entry with a revoke that a finished call has sent, or 0.
    var revokeIndex: UInt64 { self.state.withLock { $0.revokeIndex } }
    var all: [PendingCall] { self.state.withLock { Array($0.calls.values) } }

    var statistics: LeaseStatistics {
        self.state.withLock { state in
            var statistics = state.statistics
            statistics.openCalls = state.calls.count
            statistics.waitingExtensions = state.extensions.waitingCount
            return statistics
        }
    }

    /// Changes the statistics. Use this for values that `remove` does not count.
    func count(_ body: (inout LeaseStatistics) -> Void) { self.state.withLock { body(&$0.statistics) } }

    /// Updates the limits for bulk claims and bulk extensions. Call this every `LeaseManagerWorker.checkInterval`.
    func tick(now: Uptime) {
        self.state.withLock { state in
            state.claims.tick()
            state.extensions.tick(now: now)
        }
    }

    /// Adds a call to the window. Returns `nil` if the call has already finished, because it would then never be removed.
    func addExtensions(of call: PendingCall, leaseExpiry: Uptime, rejectAt: Uptime, now: Uptime) -> Window.Decision? {
        self.state.withLock { state in
            let id = ObjectIdentifier(call)
            guard state.calls[id] != nil else { return nil }
            return state.extensions.add(
                id,
                count: call.bulkExtensions,
                leaseExpiry: leaseExpiry,
                rejectAt: rejectAt,
                now: now
            )
        }
    }

    /// Whether so many bulk calls are in progress that an overload may be beginning.
    var isBusy: Bool { self.state.withLock { $0.claims.isBusy || $0.extensions.hasWaiting } }

    var hasSpaceForExtensions: Bool { self.state.withLock { $0.extensions.hasSpace } }
    var canSendWaitingExtensions: Bool { self.state.withLock { $0.extensions.canSendWaiting } }

    /// Returns the calls whose ids `select` returns.
    func waitingCalls(_ select: (inout Window) -> [ObjectIdentifier]) -> [PendingCall] {
        self.state.withLock { state in select(&state.extensions).compactMap { state.calls[$0] } }
    }

    func add(_ call: PendingCall, limit: Int) -> Admission {
        self.state.withLock { state in
            guard !state.isClosed else { return .closed }
            guard state.calls.count < limit else { return .full }
            guard call.bulkClaims == 0 || state.admitsBulkClaims else {
                state.statistics.rejectedLocally += UInt64(call.bulkClaims)
                return .tooManyClaims
            }
            if call.isCounted { state.statistics.calls += 1 }
            state.calls[ObjectIdentifier(call)] = call
            state.claims.started(call.bulkClaims)
            return .accepted
        }
    }

    /// Removes a finished call and counts its outcomes.
    func remove(_ call: PendingCall, _ results: PendingOperations.Results) {
        self.state.withLock { state in
            if state.calls.removeValue(forKey: ObjectIdentifier(call)) != nil, call.bulkClaims > 0 {
                state.claims.ended(results.counted.lazy.filter { $0.kind == .claim }.map(\.outcome))
            }
            if call.bulkExtensions > 0 {
                state.extensions.ended(
                    ObjectIdentifier(call),
                    applied: results.counted.count { $0.outcome == .applied }
                )
            }
            // After an overload, release the memory that the empty dictionary still uses.
            if state.calls.isEmpty, state.calls.capacity > 4_096 { state.calls = [:] }
            state.revokeIndex = max(state.revokeIndex, results.revokeIndex)
            state.statistics.retries += UInt64(results.retries)
            for (kind, outcome) in results.counted { state.statistics[kind, outcome] += 1 }
        }
    }

    /// Returns all open calls, and rejects later ones.
    func close() -> [PendingCall] {
        self.state.withLock { state in
            state.isClosed = true
            return Array(state.calls.values)
        }
    }
}

extension LeaseStatistics.Outcome {
    init(_ outcome: OperationOutcome, of kind: OperationKind) {
        switch outcome {
        case .applied(let result, _):
            switch result {
            case .held: self = .held
            case .notHeld, .noSession, .expired, .invalid, .refused: self = .denied
            // The claim or extension was denied, because an operator has revoked the lease.
            case .revoked where kind.requestsLease, .revoking where kind.requestsLease: self = .denied
            case .granted, .revoked, .revoking, .pinned, .accountChanged, .resolved, nil: self = .applied
            }
        case .rejected(let rejection): self = rejection.reason == .overloaded ? .shed : .never
        case .unknown: self = .unknown
        }
    }
}
