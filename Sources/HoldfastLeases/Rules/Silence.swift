// When a cluster needs a log entry although no client has sent an operation.

import HoldfastConsensus

extension LeaseState {
    /// The longest time between two entries, in milliseconds. A crash of all controllers prolongs a lease by at most
    /// this time. With leases, it is a little more than the 10 s between the renewals of a default lease. Without them,
    /// the replicas still compare their states at the first entry of each minute.
    var longestSilence: UInt64 { self.count > 0 ? 11_000 : 60_000 }

    /// With this many stored results, the leader proposes an entry each second. Only an entry removes old results,
    /// which would otherwise count against the limits for longer.
    private static let manyResults: Int = 10_000

    /// The global time at which the leader must propose an entry, unless an operation causes one earlier.
    package var nextEntry: GlobalTime {
        var silence: UInt64 = self.longestSilence
        // The controllers of older releases know no time but that of the latest entry.
        if !self.formats.allowsSilence || self.results.count >= Self.manyResults { silence = 1_000 }
        // Old account tokens are removed by the first entry of a second.
        let tokenEnd: GlobalTime? = self.accounts.oldTokens.values.lazy.map(\.end).min().map {
            GlobalTime(milliseconds: $0 / 1_000 * 1_000).advanced(byMilliseconds: 1_000)
        }
        let opening: GlobalTime? = self.closed == nil ? nil : self.restoration?.grantsBegin
        let latest: GlobalTime = self.globalTime.advanced(byMilliseconds: silence)
        return [self.nextExpiry, tokenEnd, opening].reduce(latest) { min($0, $1 ?? $0) }
    }

    /// How long the next entry is overdue, in seconds.
    package var secondsOverdue: Double { Double(self.nextEntry.milliseconds(until: self.currentTime)) / 1_000 }
}
