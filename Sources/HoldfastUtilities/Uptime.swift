/// The time since this machine booted, including the time during which it was suspended.
///
/// Most code receives the time as an argument instead of reading the clock, so that tests can choose the time.
package typealias Uptime = Duration

extension Duration {
    /// Returns the time since this machine booted.
    package static func sinceBoot() -> Duration { readClock(clockSinceBoot) }

    /// This duration in whole milliseconds, rounded towards zero. Stays at the limits of `Int64` instead of
    /// overflowing.
    package var wholeMilliseconds: Int64 { Int64(clamping: self.attoseconds / 1_000_000_000_000_000) }

    package var inSeconds: Double {
        let (seconds, attoseconds) = self.components
        return Double(seconds) + Double(attoseconds) / 1e18
    }
}
