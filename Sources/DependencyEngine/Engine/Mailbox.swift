import HoldfastUtilities

/// Stores the messages to the engine in the order in which they arrive, until the engine processes them. Any thread can
/// add messages.
///
/// A *turn* is one call of `EngineRunner.processMailbox()`. At most one turn is scheduled or running at any time.
final class Mailbox: Sendable {
    private struct State {
        var messages: [EngineMessage] = []
        /// Whether a turn is scheduled or running.
        var isTurnScheduled = false
    }

    private let state = Locked(State())

    /// Adds a message. Returns true if no call of `EngineRunner.processMailbox()` is scheduled or running. The caller
    /// must then schedule such a call.
    func append(_ message: EngineMessage) -> Bool {
        self.state.withLock { state in
            state.messages.append(message)
            defer { state.isTurnScheduled = true }
            return !state.isTurnScheduled
        }
    }

    var isIdle: Bool { self.state.withLock { !$0.isTurnScheduled } }

    /// Moves all messages into `messages`, which must be empty. The mailbox keeps the empty array and its memory for
    /// the next messages.
    func takeAll(into messages: inout [EngineMessage]) {
        self.state.withLock { swap(&$0.messages, &messages) }
    }

    /// If the mailbox is empty, records that `EngineRunner.processMailbox()` no longer runs, and returns true. If new
    /// messages have arrived, returns false. The caller must then take them, or schedule another call of
    /// `processMailbox()`.
    ///
    /// - Parameter spare: An empty array. The mailbox uses its memory for the next messages, unless the array is large.
    func endTurnIfEmpty(reusing spare: [EngineMessage]) -> Bool {
        self.state.withLock { state in
            state.isTurnScheduled = !state.messages.isEmpty
            if !state.isTurnScheduled { state.messages = spare.capacity <= 256 ? spare : [] }
            return !state.isTurnScheduled
        }
    }
}

/// A timer for the engine's next deadline. Only one timer is needed, even if the engine has many deadlines.
struct DeadlineTimer {
    private var call: DelayedCall?
    private var deadline: Duration?

    /// Sets the timer, so that it calls `fire` at `deadline`. Does nothing if the timer is already set to this time or
    /// an earlier one. In that case, the engine calls this method again after the timer has fired.
    mutating func set(to deadline: Duration, clock: EngineClock, fire: @escaping @Sendable (Duration) -> Void) {
        if let current = self.deadline, current <= deadline { return }
        self.call?.cancel()
        self.deadline = deadline
        self.call = clock.call(at: deadline) { fire(deadline) }
    }

    /// Records that the timer has fired at `deadline`. The engine must call this method whenever the timer fires.
    /// Otherwise, `set` would assume that the timer is still pending, and would ignore all later deadlines.
    mutating func fired(at deadline: Duration) {
        if self.deadline == deadline { self.deadline = nil }
    }

    func cancel() {
        self.call?.cancel()
    }
}
