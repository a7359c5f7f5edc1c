/// An adaptive limit for the number of unanswered requests to a server. It keeps the server's queue short, for both
/// short and long network round trips.
///
/// While the caller uses at least half of the limit and answers are prompt, the limit doubles with each round trip.
/// When answers are late, the limit shrinks equally quickly. An answer is late if it takes clearly longer than the
/// fastest recent answer. This is delay-based congestion control, as in LEDBAT (RFC 6817).
package struct AdaptiveWindow: Sendable {
    /// How long the fastest measured round trip stays valid. A measurement is discarded after one or two of these
    /// periods, because the network can change.
    ///
    /// A period is prolonged until the request limit has been at its minimum at least once, because the server's queue
    /// is short then. A measurement with a long queue would include waiting time that this client itself causes. The
    /// client would accept that time as normal, and the queue would grow with each period.
    private static let period = Duration.seconds(5)
    /// How much longer than the fastest recent answer an answer may take before it counts as late and lowers the limit.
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

    /// The round-trip time of the fastest recent request, or zero if no request has been answered yet.
    package var roundTrip: Duration {
        let current = self.fastest.current ?? .zero
        return min(current, self.fastest.previous ?? current)
    }

    /// Call this for each request. `inFlight` includes the new request.
    package mutating func recordRequest(inFlight: Int, now: Uptime) {
        // If less than half of the limit was used for a whole period, reset the limit to its minimum, because the
        // server's capacity may have changed since then.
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
