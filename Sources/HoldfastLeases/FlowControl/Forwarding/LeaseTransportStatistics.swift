import HoldfastUtilities

/// Statistics about the operations that this controller has forwarded to the leader since its `LeaseTransportWorker`
/// started.
package struct LeaseTransportStatistics: Sendable, Hashable {
    /// The kinds of operations that are counted separately.
    package enum Operation: Int, Sendable, Hashable, CaseIterable {
        case claim, extend, revoke, pin, unpin, resolve, account, read

        package init(_ kind: OperationKind?) {
            switch kind {
            case .claim: self = .claim
            case .extend: self = .extend
            case .revoke: self = .revoke
            case .pin: self = .pin
            case .unpin: self = .unpin
            case .resolve: self = .resolve
            case .account: self = .account
            case nil: self = .read
            }
        }
    }

    /// How an attempt to send an operation to the leader ended.
    package enum Result: Int, Sendable, Hashable, CaseIterable {
        /// The leader applied the operation. This includes operations that were denied, for example claims of a lease
        /// that another client holds.
        case success
        /// The leader rejected the operation.
        case rejectedByLeader
        /// This controller rejected the operation, or its outcome is unknown. Time-outs are counted separately.
        case rejectedLocallyOrUnknown
        /// The deadline passed before the operation was sent.
        case deliveryTimeout
        /// The deadline passed without a response.
        case responseTimeout
    }

    /// How many operations of one kind ended with one result, and how long they took in total.
    package struct Ends: Sendable, Hashable {
        package var count: UInt64 = 0
        /// The total time from sending these operations until they had an outcome. An operation that was not sent
        /// adds nothing.
        package var milliseconds: UInt64 = 0

        package init() {}
    }

    private var ends = Array(repeating: Ends(), count: Operation.allCases.count * Result.allCases.count)
    /// The number of requests sent to leaders. Each request can contain many operations.
    package var requests: UInt64 = 0
    /// The total number of operations in all requests that were sent to leaders.
    package var sentOperations: UInt64 = 0
    /// How often this controller asked a leader about a request whose response was late.
    package var questions: UInt64 = 0
    /// How often this controller has reconnected to other controllers. The count begins when `peer-links`, the worker
    /// that manages these connections, starts.
    package var reconnects: UInt64 = 0
    /// Responses that were ignored, because this controller was not waiting for them. For example, they arrived too
    /// late.
    package var strayResponses: UInt64 = 0
    /// The number of operations that are queued at present. They were not sent yet.
    package var queued = 0
    /// The number of operations that were sent and have no outcome at present.
    package var inFlight = 0

    package init() {}

    package subscript(operation: Operation, result: Result) -> Ends {
        self.ends[operation.rawValue * Result.allCases.count + result.rawValue]
    }

    /// Counts one operation. `milliseconds` is the time from sending it until it had an outcome. Pass zero if it was
    /// not sent.
    package mutating func ended(_ operation: Operation, _ result: Result, milliseconds: Int64) {
        let index = operation.rawValue * Result.allCases.count + result.rawValue
        self.ends[index].count += 1
        self.ends[index].milliseconds += UInt64(clamping: milliseconds)
    }
}
