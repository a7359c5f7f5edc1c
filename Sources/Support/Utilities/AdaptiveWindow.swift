/// A limit for the number of requests in flight that keeps their queues short, whatever the distance to the server is.
///
/// While the limit is in use and answers are prompt, the limit doubles with each round trip. When answers are late, the
/// limit shrinks equally quickly. An answer is late if it takes clearly longer than the fastest recent answer. This is
/// delay-based congestion control, as in LEDBAT (RFC 6817).
package struct AdaptiveWindow: Sendable {
    /// The fastest answer is forgotten after one or two of these periods, because the network can change. A period ends
    /// only after the limit has been at its minimum. Otherwise the measured round trip would include the time in the
    /// queue that this window causes, and the queue would grow with each period.
    private static let period = Duration.seconds(5)
    /// How long a request may wait behind others.
    private static let queueTime = Duration.milliseconds(40)

    private let range: ClosedRange<Int>
    private var fastest: (previous: Duration?, current: Duration?)
    private var periodEnd = Uptime.zero
    private var hasReachedMinimum = true
    private var lastFull: Uptime?
    private var exactLimit: Double

    /// Creates a window with the smallest limit in `range`.
    package init(_ range: ClosedRange<Int>) {
        self.range = range
        self.exactLimit = Double(range.lowerBound)
    }

    package var limit: Int { Int(self.exactLimit) }

    /// The time of the fastest recent answer, or zero if there was none.
    package var roundTrip: Duration {
        let current = self.fastest.current ?? .zero
        return min(current, self.fastest.previous ?? current)
    }

    /// Call this for each request. `inFlight` includes the new request.
    package mutating func recordRequest(inFlight: Int, now: Uptime) {
        // A limit that was not in use for a while says nothing about the server's present capacity.
        if let lastFull = self.lastFull, now - lastFull > Self.period { self.setLimit(0) }
        if inFlight * 2 >= self.limit { self.lastFull = now }
    }

    package mutating func recordResult(sent: Uptime, now: Uptime) {
        if self.limit == self.range.lowerBound { self.hasReachedMinimum = true }
        if now >= self.periodEnd, self.hasReachedMinimum {
            self.fastest = (self.fastest.current, nil)
            (self.periodEnd, self.hasReachedMinimum) = (now + Self.period, false)
        }
        let time = now - sent
        self.fastest.current = min(time, self.fastest.current ?? time)
        if time > self.roundTrip + Self.queueTime {
            self.recordOverload()
        } else if let lastFull = self.lastFull, lastFull >= sent {
            self.setLimit(self.exactLimit + 1)
        }
    }

    /// Call this when the server has refused a request because it is busy.
    package mutating func recordOverload() { self.setLimit(self.exactLimit - 0.5) }

    private mutating func setLimit(_ limit: Double) {
        self.exactLimit = min(max(limit, Double(self.range.lowerBound)), Double(self.range.upperBound))
    }
}
