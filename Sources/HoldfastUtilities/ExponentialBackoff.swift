/// The delay before a failed action is tried again. It doubles with each failure, up to `longest`. Then a random part
/// is subtracted, at most half of the delay. So callers that failed at the same time retry at different times.
package struct ExponentialBackoff: Sendable, Hashable {
    /// The delay after the first failure, before it is shortened at random.
    package let first: Duration
    /// The longest possible delay.
    package let longest: Duration
    /// The number of failures in a row.
    package private(set) var failures = 0

    package init(first: Duration, longest: Duration) {
        self.first = first
        self.longest = longest
    }

    /// Counts a failure and returns the delay before the next attempt.
    ///
    /// - Parameter random: a number in 0...1. The value 1 returns the full delay, and 0 returns half of it.
    package mutating func next(random: Double = .random(in: 0...1)) -> Duration {
        self.failures += 1
        return self.delay(afterFailures: self.failures, random: random)
    }

    /// The delay after `failures` failures in a row.
    package func delay(afterFailures failures: Int, random: Double = .random(in: 0...1)) -> Duration {
        // Double the delay at most 20 times. The result is then already longer than every `longest` in use, and
        // doubling it further could cause an overflow.
        let full = min(self.first * (1 << min(max(failures - 1, 0), 20)), self.longest)
        return full * (0.5 + random / 2)
    }

    /// Call this after a success. The next failure then has the delay `first` again.
    package mutating func reset() { self.failures = 0 }
}
