import HoldfastResources
import Leases
import NIOConcurrencyHelpers
import NIOCore

/// Passes the single claims that one connection receives at the same time to the lease manager as one call. Thread-safe.
///
/// Each call has a fixed cost, which is several times that of one operation. Only claims that have already arrived are combined.
final class ClaimCombiner: Sendable {
    /// With more claims, the lease manager would apply its limits for bulk calls.
    static let mostClaims = Submission.smallestBulk - 1

    private let waiting = NIOLockedValueBox<[LeaseCall]>([])
    private let eventLoop: any EventLoop
    private let start: @Sendable (LeaseCall) -> Void

    init(eventLoop: any EventLoop, start: @escaping @Sendable (LeaseCall) -> Void) {
        self.eventLoop = eventLoop
        self.start = start
    }

    /// Keeps a call until the event loop has handled its current events. All calls must have the same cancellation token.
    ///
    /// - Returns: false unless the call has exactly one ordinary claim. The caller must then start the call itself.
    func add(_ call: LeaseCall) -> Bool {
        guard call.operations.count == 1, call.operations[0].operationClass == .claim else {
            self.startWaiting()
            return false
        }
        let isFirst = self.waiting.withLockedValue { waiting in
            waiting.append(call)
            return waiting.count == 1
        }
        if isFirst { self.eventLoop.execute { self.startWaiting() } }
        return true
    }

    /// Starts the claims now, so that a later request does not start before them.
    func startWaiting() {
        var rest = self.waiting.withLockedValue { exchange(&$0, with: []) }[...]
        while var combined = rest.first {
            let calls = rest.prefix(Self.mostClaims).prefix { $0.timeout == combined.timeout }
            rest = rest.dropFirst(calls.count)
            if calls.count > 1 {
                let completions = calls.map(\.completion)
                combined.operations = calls.map { $0.operations[0] }
                combined.completion = { operations, outcomes in
                    for index in completions.indices { completions[index]([operations[index]], [outcomes[index]]) }
                }
            }
            self.start(combined)
        }
    }
}
