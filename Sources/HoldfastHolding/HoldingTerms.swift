/// Returns the safe time: how long a holder can rely on a lease that was granted for the duration `granted`.
///
/// The safe time starts when the request was created, because the leader cannot have granted the lease earlier. It is
/// one per cent shorter than the granted time, because clocks can run at different speeds. Another 250 ms are reserved
/// for actions that the holder has already started.
package func safeTime(ofGranted granted: Duration) -> Duration { granted * 0.99 - .milliseconds(250) }

/// The times at which a client claims and extends a lease.
package struct HoldingTerms: Sendable, Hashable {
    /// How long a standby asks to stay in a lease's queue of candidates. The cluster shortens this time when the holder
    /// loses or releases the lease.
    package static let standbyDuration = Duration.seconds(60)

    /// The duration of every extension.
    package let duration: Duration
    /// The duration that a candidacy requests. The duration is short, so that a client that is killed while it waits
    /// blocks the lease only briefly.
    package var claimDuration: Duration
    /// The lease duration that a direct claim requests. A direct claim is one that does not join the lease's queue of
    /// candidates. The duration is limited, because the cluster can apply a claim after its sender has given up, and
    /// the lease is then blocked for this long. If the program needs a longer duration, the client extends the lease
    /// before the program uses it.
    package var longestClaim: Duration
    /// Whether the client sends a direct claim when the lease may be free. A direct claim requests `longestClaim` and
    /// does not join the lease's queue of candidates. It usually saves one extension, but it cannot have a priority. If
    /// this is false, all claims request `claimDuration`, and the client extends the lease after the grant.
    package var claimsDirectly = true
    /// Whether another client probably holds the lease. If so, the first claim already joins the lease's queue of
    /// candidates.
    package var expectsOtherHolder = false
    /// Whether other processes can hold the lease under the same holder name and instance. If so, the client never
    /// revokes the lease, because another process may rely on it. The client only leaves the queue of candidates, and
    /// lets a granted lease expire.
    package var sharesInstance = false
    /// If the lease cannot be extended, the program is asked to stop this long before it can no longer rely on the
    /// lease; see `safeTime(ofGranted:)`.
    package let grace: Duration
    /// The time from one extension to the next. The rest of `duration` is a reserve, in which the client can retry
    /// during an outage.
    package let renewAfter: Duration

    package init(duration: Duration, grace: Duration? = nil, renewAfter: Duration? = nil) {
        self.duration = duration
        self.claimDuration = min(duration, .seconds(4))
        self.longestClaim = min(duration, .seconds(30))
        self.grace = grace ?? min(duration / 10, .seconds(5))
        self.renewAfter = renewAfter ?? duration / 3
    }

    var hasUsualRenewals: Bool { self.renewAfter == self.duration / 3 }

    /// How long a client keeps trying to revoke its lease. This is longer than `duration`, because a lease does not
    /// expire while the cluster has no leader.
    package var longestRelease: Duration { self.duration + .seconds(60) }

    /// How long a client that waits for another holder's lease tolerates silence from its controller. After this time,
    /// the client switches controllers, so that it has a working connection before the other holder's lease can expire.
    package var longestSilence: Duration { max(self.duration / 3, .seconds(3)) }

    /// How long the client waits for the answer to an extension before it also asks another controller. The interval is
    /// chosen so that the client can make four attempts before the program must stop using the lease.
    var attemptInterval: Duration {
        let available = safeTime(ofGranted: self.duration) - self.grace - self.renewAfter
        return min(max(available / 4, .milliseconds(100)), .seconds(2))
    }
}
