/// How fencing tokens follow the wall clock, in clusters and in stores. All times are in microseconds since 1970.
package enum TokenClock {
    /// No clock raises a token above this value, so that a quarter of all tokens remain available.
    package static let largest: UInt64 = 3 << 51
    /// The beginning of the year 2026. A cluster of that date would have the offset 0.
    private static let epoch: UInt64 = 1_767_225_600_000_000

    /// The first token of a cluster that is created at `date`. It grows twice as fast as the clock, and so faster than
    /// the tokens of any earlier cluster.
    package static func firstToken(at date: UInt64) -> UInt64 {
        let date: UInt64 = min(date, Self.largest)
        return min(date + (date - min(date, Self.epoch)), Self.largest)
    }
}
