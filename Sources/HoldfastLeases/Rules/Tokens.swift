// The rules that keep fencing tokens from repeating when a cluster has forgotten some of them, because its machines
// were reset or it was restored.
//
// Each log entry raises the last token to the leader's wall clock in microseconds, plus the cluster's offset. A cluster
// issues less than one token in a microsecond, so forgotten tokens are always below that sum. The offset grows with the
// date of the founding. So a cluster stays above all earlier ones even if they keep running, whichever backup it came
// from.

import HoldfastConsensus
import HoldfastUtilities

/// What distinguishes a new or restored cluster from all others.
package struct Founding: Sendable {
    /// Leaves space for the tokens of restored leases.
    package static let largestFirstToken: UInt64 = FencingToken.largest - UInt64(LeaseLimits.heldLeases)

    /// In microseconds since 1970.
    let date: UInt64
    /// All fencing tokens of the cluster will be larger than this one.
    let tokensAbove: UInt64
    let salt: UInt64

    package init(date: UInt64, tokensAbove: UInt64 = 0, salt: UInt64) {
        self.date = min(date, FencingToken.largestFromClock)
        self.tokensAbove = min(tokensAbove, Self.largestFirstToken)
        self.salt = salt
    }

    /// The offset that the date gives the cluster.
    var usualOffset: UInt64 { TokenClock.firstToken(at: self.date) - self.date }
}

extension FencingToken {
    static let largestFromClock: UInt64 = TokenClock.largest
}

extension LeaseState {
    /// Creates the state that a new cluster has before its first log entry.
    package init(_ founding: Founding) { self.init(founding, tokenOffset: founding.usualOffset) }

    private init(_ founding: Founding, tokenOffset: UInt64) {
        let offset = max(tokenOffset, founding.tokensAbove.distance(above: founding.date))
        let last = min(founding.date + offset, Founding.largestFirstToken)
        self.init(lastToken: FencingToken(last))
        self.formats = .newest
        self.tokenOffset = min(offset, last)
        self.beginCluster(cursorBase: founding.date * 1_024, salt: founding.salt)
    }

    /// Creates an empty state whose tokens and cursors are larger than those that the cluster of `backup` can reach.
    ///
    /// - Parameter backupDate: in microseconds since 1970, rounded down to a second.
    init(_ founding: Founding, after backup: borrowing LeaseState, backupDate: UInt64) {
        var offset = founding.usualOffset
        let oldOffset = max(backup.tokenOffset, backup.lastToken.rawValue.distance(above: backupDate + 1_000_000))
        if oldOffset >= min(offset, Founding(date: backupDate + 1_000_000, salt: 0).usualOffset) {
            // The old tokens are ahead because of a wrong clock or of `tokensAbove`. The margin covers four months of
            // 100,000 grants a second. The last summand puts a second restore of this backup above the first.
            offset = max(offset, oldOffset + 1 << 40 + founding.date.distance(above: backupDate))
        }
        self.init(founding, tokenOffset: offset)
        self.lastToken = max(self.lastToken, backup.lastToken)
        // A later cluster must get a larger value even if one of the clocks was wrong.
        if backup.cursorBase >= self.cursorBase {
            self.cursorBase = backup.cursorBase + max(founding.date / 1_000_000, 1)
        }
    }

    /// Moves the tokens ahead of those of a running cluster, which has just reported `token` as its latest. Storage may
    /// have seen its tokens by the time this cluster is opened again.
    mutating func raiseTokens(aboveRival token: UInt64) {
        // The margin of two minutes covers the age of the report.
        let above: UInt64 = min(token, Founding.largestFirstToken) + 120_000_000
        let now: UInt64 = min(self.service.lastDate, FencingToken.largestFromClock / 1_000) * 1_000
        guard token > 0, above > self.lastToken.rawValue else { return }
        self.lastToken = max(self.lastToken, FencingToken(min(above, Founding.largestFirstToken)))
        self.tokenOffset = max(self.tokenOffset, self.lastToken.rawValue.distance(above: now))
    }

    /// Raises `lastToken` for a log entry. Call this before global time advances.
    ///
    /// - Parameters:
    ///   - date: the leader's wall clock, in milliseconds since 1970.
    ///   - isSwitch: whether the rules of version 10 were not in effect before this entry.
    mutating func raiseTokens(to date: UInt64, isSwitch: Bool) {
        guard self.hasRulesOfVersion10 else {
            guard self.globalTime == .zero else { return }
            self.lastToken = max(self.lastToken, FencingToken(min(date, FencingToken.largest / 2_000) * 1_000))
            return
        }
        let now = min(date, FencingToken.largestFromClock / 1_000) * 1_000
        // The tokens of an upgraded cluster can be ahead of the clock. They must follow it from where they are.
        if isSwitch { self.tokenOffset = self.lastToken.rawValue.distance(above: now) }
        self.lastToken = max(self.lastToken, FencingToken(min(now + self.tokenOffset, FencingToken.largestFromClock)))
    }
}

extension UInt64 {
    /// The difference to a smaller number, and 0 for a larger one.
    fileprivate func distance(above other: UInt64) -> UInt64 { self - Swift.min(self, other) }
}
