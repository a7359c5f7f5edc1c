import HoldfastLeases
import HoldfastUtilities

/// Repeats the leader's refusals on this controller, so that a flood does not reach Raft's thread. Applies only to operations that rank as claims.
///
/// After a refusal, the account may have only as many such operations in flight as it still has. This limit grows with each result, and ends
/// when the refusals do. Claims have their own limit, so they do not hold back the account's early renewals.
struct Backpressure: Sendable {
    struct Key: Hashable {
        var account: AccountID
        var isClaim: Bool
    }

    private struct Flow {
        var inFlight = 0
        var limit = 0.0
        var limitEnd = Uptime.zero
        var retryAfterMilliseconds: UInt64 = 0
    }

    private static let smallestLimit = 8
    private static let growthPerResult = 0.25
    private static let limitDuration = Duration.seconds(1)

    private var flows: [Key: Flow] = [:]

    /// Returns the leader's latest retry delay in milliseconds if the operation must be refused, and otherwise `nil`.
    func refusal(_ key: Key, now: Uptime) -> UInt64? {
        guard let flow = self.flows[key], now < flow.limitEnd, Double(flow.inFlight) >= flow.limit else { return nil }
        return flow.retryAfterMilliseconds
    }

    mutating func changeInFlight(_ key: Key, by change: Int) {
        self.flows[key, default: Flow()].inFlight += change
        assert(self.flows[key]?.inFlight ?? 0 >= 0)
    }

    /// Records the leader's answer to an operation that still counts as in flight.
    mutating func receive(_ outcome: OperationOutcome, _ key: Key, now: Uptime) {
        switch outcome {
        case .applied: self.flows[key]?.limit += Self.growthPerResult
        case .rejected(let rejection) where rejection.reason == .overloaded:
            guard var flow = self.flows[key] else { return }
            flow.limit = Double(max(flow.inFlight - 1, Self.smallestLimit))
            flow.limitEnd = now + Self.limitDuration
            flow.retryAfterMilliseconds = min(rejection.retryAfterMilliseconds ?? Outbox.retryAfterMilliseconds, 60_000)
            self.flows[key] = flow
        case .rejected, .unknown: break
        }
    }

    mutating func removeIdle(now: Uptime) { self.flows = self.flows.filter { $1.inFlight > 0 || now < $1.limitEnd } }
}
