import DequeModule

/// Limits how many handshakes the clients of one thread have in progress at one address. This type has no side effects.
///
/// Hundreds of simultaneous handshakes would delay the thread's extensions. On a busy host, they would all time out and
/// begin again.
package struct HandshakeQueue<Waiter: Sendable>: Sendable {
    package enum Outcome: Sendable {
        /// The controller has answered, even if it has rejected the log-in.
        case answered
        case unreachable
        /// The client no longer needed the connection.
        case skipped
    }

    package static var limit: Int { 16 }

    /// The handshakes that count towards the limit, each identified by the number that `add` has returned.
    private var turns: Set<Int> = []
    private var waiting = Deque<(number: Int, waiter: Waiter)>()
    private var lastNumber = 0
    private var failuresInARow = 0

    package init() {}

    /// Adds a handshake. If it cannot begin now, a later call of `end` returns its waiter.
    package mutating func add(_ waiter: Waiter) -> (number: Int, mayBegin: Bool) {
        self.lastNumber += 1
        self.waiting.append((self.lastNumber, waiter))
        return (self.lastNumber, !self.beginTurns().isEmpty)
    }

    /// Ends a handshake, and returns the waiters that may begin now.
    ///
    /// If the address seems dead, all waiters fail, because each would otherwise wait for the time-outs of those before
    /// it.
    package mutating func end(_ number: Int, _ outcome: Outcome) -> (next: [Waiter], failed: [Waiter]) {
        guard self.turns.remove(number) != nil else { return ([], []) }
        switch outcome {
        case .answered:
            self.failuresInARow = 0
            // Stop counting much older handshakes, because they use no processor time while they hang. For example, a
            // load balancer may have passed them to a frozen controller.
            self.turns = self.turns.filter { $0 > number - Self.limit }
        case .unreachable:
            self.failuresInARow += 1
            if self.failuresInARow >= Self.limit { return ([], exchange(&self.waiting, with: []).map(\.waiter)) }
        case .skipped: break
        }
        return (self.beginTurns(), [])
    }

    private mutating func beginTurns() -> [Waiter] {
        var begun: [Waiter] = []
        while self.turns.count < Self.limit, let (number, waiter) = self.waiting.popFirst() {
            self.turns.insert(number)
            begun.append(waiter)
        }
        return begun
    }
}
