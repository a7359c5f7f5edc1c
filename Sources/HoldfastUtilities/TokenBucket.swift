/// A rate limiter that allows bursts. Each unit of work takes a token from a bucket, which starts full and refills at a
/// fixed rate.
///
/// This is the "generic cell rate algorithm" of ITU-T I.371, which stores a time instead of the number of tokens.
package struct TokenBucket: Sendable {
    private let capacity: Int
    private let interval: Duration
    /// When the bucket will be full again.
    package private(set) var fullAt = Uptime.zero

    /// Creates a bucket that gains one token after each `interval`.
    package init(capacity: Int, interval: Duration) {
        self.capacity = capacity
        self.interval = interval
    }

    /// Takes tokens, even if they are not available yet. Returns how long the caller must wait for them.
    package mutating func reserve(_ count: Int, now: Uptime) -> Duration {
        self.fullAt = max(self.fullAt, now) + self.interval * count
        return max(self.fullAt - self.interval * self.capacity - now, .zero)
    }

    /// Takes one token if it is available. Otherwise changes nothing, and returns false.
    package mutating func take(now: Uptime) -> Bool {
        if self.reserve(1, now: now) == .zero { return true }
        self.refund(1)
        return false
    }

    package mutating func refund(_ count: Int) { self.fullAt -= self.interval * count }
}
