import DequeModule

/// Limits how many handshakes the clients of one thread have in progress at one address. This type has no side effects.
///
/// Without this limit, hundreds of simultaneous handshakes would delay the lease extensions on the same thread. On a
/// busy host, the handshakes would all time out and begin again.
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

    /// Adds a handshake, and returns its number and whether it may begin now. If it may not, a later call of `end`
    /// returns `waiter` when the handshake may begin or has failed.
    package mutating func add(_ waiter: Waiter) -> (number: Int, mayBegin: Bool) {
        self.lastNumber += 1
        self.waiting.append((self.lastNumber, waiter))
        return (self.lastNumber, !self.beginTurns().isEmpty)
    }

    /// Ends a handshake, and returns the waiters that may begin now.
    ///
    /// If many handshakes in a row could not reach the address, all waiters are returned as `failed`. Each of them
    /// would otherwise wait for the time-outs of the handshakes before it.
    package mutating func end(_ number: Int, _ outcome: Outcome) -> (next: [Waiter], failed: [Waiter]) {
        guard self.turns.remove(number) != nil else { return ([], []) }
        switch outcome {
        case .answered:
            self.failuresInARow = 0
            // Handshakes that began much earlier than this one probably hang, for example because a load balancer has
            // passed them to a frozen controller. They use no processor time, so stop counting them towards the limit.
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
