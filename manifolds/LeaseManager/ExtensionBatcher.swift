import Utilities

/// Delays small calls that only extend leases, so that many of them share one message to the leader and one log entry.
///
/// Time is divided into periods. Calls wait for the end of their period, but only if the previous period had many calls. So a
/// controller with little load adds no delay.
struct ExtensionBatcher<Call: Sendable>: Sendable {
    static var period: Duration { .milliseconds(100) }
    /// Calls wait only if the previous period had at least this many.
    static var fewestCalls: Int { 64 }
    /// The number of calls that form a burst if they arrive within a quarter of a period. After a burst, all waiting calls start
    /// immediately, because their clients may need the responses before they send more. `add` checks for a burst each time
    /// this many further calls are waiting.
    static var burst: Int { 128 }

    private var waiting: [Call] = []
    private var end = Uptime.zero
    private var count = 0
    private var isDelaying = false
    private var lastArrival = Uptime.zero
    /// When the first call of the latest group of `burst` waiting calls arrived.
    private var groupStart = Uptime.zero
    private var groupCount = 0
    private var suspendedUntil = Uptime.zero

    /// Adds a call.
    ///
    /// - Parameter count: the number of client calls that were combined into this one.
    /// - Returns: the calls to start now, and the time at which the caller must call `takeWaiting`, if that is necessary.
    mutating func add(_ call: Call, countingAs count: Int = 1, now: Uptime) -> (ready: [Call], timer: Uptime?) {
        var timer: Uptime?
        if now >= self.end {
            self.isDelaying =
                self.count >= Self.fewestCalls && now < self.end + Self.period && now >= self.suspendedUntil
            (self.end, self.count) = (now + Self.period, 0)
            if self.isDelaying { timer = self.end }
        }
        self.count += count
        self.lastArrival = now
        if self.waiting.isEmpty || self.groupCount >= Self.burst { (self.groupStart, self.groupCount) = (now, 0) }
        self.groupCount += count
        self.waiting.append(call)
        let isBurst = self.groupCount >= Self.burst && now < self.groupStart + Self.period / 4
        return (self.isDelaying && !isBurst ? [] : exchange(&self.waiting, with: []), timer)
    }

    /// Removes and returns the calls that wait.
    ///
    /// If no call has arrived for three quarters of a period, the clients probably wait for their responses before they send more. A
    /// delay only slows such clients down, so there is none for the next second. The client library pauses for up to half a period
    /// between its writes, which must not count as waiting.
    mutating func takeWaiting(now: Uptime) -> [Call] {
        if !self.waiting.isEmpty, now >= self.lastArrival + Self.period * 0.75 {
            self.suspendedUntil = now + .seconds(1)
        }
        return exchange(&self.waiting, with: [])
    }
}
