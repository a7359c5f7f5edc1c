/// Records since when a cluster has had a leader. All controllers share it, so no restart of one resets it.
///
/// Global time stands still without a leader, but the wall clock does not. So the dates of two log entries show an
/// outage between them, apart from the silence that a crash of all controllers makes them forget.
package struct ServiceRecord: Sendable, Hashable {
    /// A time without a leader counts as an election, and not as an outage, up to this length.
    package static let longestGapMilliseconds: UInt64 = 15_000

    /// The global time at which the latest outage ended.
    var since: GlobalTime = .zero
    /// The date of the latest entry in milliseconds since 1970, or 0 if it is unknown.
    var lastDate: UInt64 = 0

    mutating func record(_ batch: LeaseBatch, after previous: GlobalTime, longestSilence: UInt64) {
        let elapsed: UInt64 = batch.date - min(batch.date, self.lastDate)
        let gap: UInt64 = elapsed - min(elapsed, previous.milliseconds(until: batch.clock))
        if self.lastDate > 0, gap > Self.longestGapMilliseconds + longestSilence {
            self.since = max(previous, batch.clock)
        }
        self.lastDate = batch.date
    }
}

extension LeaseState {
    /// Whether the cluster had a leader throughout the minute before `currentTime`, apart from elections. Older
    /// formats record no outages.
    package var hasServedForAMinute: Bool { self.service.since.milliseconds(until: self.currentTime) >= 60_000 }
}
