import HoldfastUtilities

/// Recognizes callers that wait for each answer before they make their next call. Delaying their calls for a batch
/// would slow them down.
///
/// Such a caller sends each call shortly after the previous answer, even if that answer was late. A caller that uses a
/// timer behaves differently: its calls overlap if answers are slow, and its pauses get longer if answers are fast.
struct SequentialCallers: Sendable {
    private struct Caller {
        var openCalls = 0
        var lastAnswer: Uptime?
        /// The caller's current series of calls that each came shortly after the previous answer. `count` is the number
        /// of these calls, and `shortestPause` is the shortest time between an answer and the next call.
        var series = (count: 0, shortestPause: Outbox.batchInterval)

        func isIdle(now: Uptime) -> Bool {
            self.openCalls == 0 && now - (self.lastAnswer ?? now) >= Outbox.batchInterval
        }
    }

    /// A caller counts as sequential once this many calls in a row have each come shortly after the previous answer.
    /// Fewer such calls can be a coincidence.
    private static let shortestSeries = 3
    /// How much the pauses between an answer and the next call may vary, for a caller that counts as sequential.
    private static let jitter = Duration.milliseconds(30)

    private var callers: [UInt64: Caller] = [:]

    /// Whether a caller has no call in progress, and has not just received an answer. If so, the outbox can briefly
    /// delay the caller's next call without holding up other calls of this caller.
    func isIdle(_ id: UInt64, now: Uptime) -> Bool { self.callers[id]?.isIdle(now: now) ?? true }

    /// Records a call, and returns whether its caller waits for each answer.
    mutating func begin(_ id: UInt64, now: Uptime) -> Bool {
        var caller = self.callers[id] ?? Caller()
        if caller.openCalls == 0, let pause = caller.lastAnswer.map({ now - $0 }),
            pause < min(caller.series.shortestPause + Self.jitter, Outbox.batchInterval)
        {
            caller.series = (caller.series.count + 1, min(caller.series.shortestPause, pause))
        } else {
            caller.series = Caller().series
        }
        caller.openCalls += 1
        self.callers[id] = caller
        return caller.series.count >= Self.shortestSeries
    }

    mutating func end(_ id: UInt64, now: Uptime) {
        self.callers[id]?.openCalls -= 1
        self.callers[id]?.lastAnswer = now
    }

    mutating func removeIdle(now: Uptime) {
        self.callers = self.callers.filter { !$1.isIdle(now: now) }
    }
}
