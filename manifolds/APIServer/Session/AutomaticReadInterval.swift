import Leases
import NIOCore

/// Chooses the read interval of a connection whose client has not set one; see `RPCConnectionInfo.setReadInterval`.
///
/// The connection gets an interval after a long series of calls that can wait. The next call of another kind ends the interval
/// permanently. So at most one pause in the life of a connection delays such calls.
struct AutomaticReadInterval: Sendable {
    static let interval = TimeAmount.milliseconds(50)
    /// The number of consecutive calls after which the interval begins.
    static let seriesLength = 512

    /// The length of the current series, or `nil` if the interval never changes again.
    private var count: Int? = 0

    /// Whether a call has a long time-out, and only extends one ordinary lease by several seconds.
    static func canWait(_ operations: [LeaseOperation], timeout: Duration) -> Bool {
        guard operations.count == 1, timeout >= .seconds(1), operations[0].operationClass == .extend,
            case .extend(_, _, let milliseconds) = operations[0].command
        else { return false }
        return milliseconds >= 3_000
    }

    mutating func disable() { self.count = nil }

    /// Counts a call, and returns the new interval if it changes.
    mutating func received(canWait: Bool) -> TimeAmount? {
        guard let count = self.count else { return nil }
        guard count < Self.seriesLength else {
            if !canWait { self.disable() }
            return canWait ? nil : .zero
        }
        self.count = canWait ? count + 1 : 0
        return self.count == Self.seriesLength ? Self.interval : nil
    }
}
