/// Returns the safe time: how long a holder can rely on a lease that was granted for the duration `granted`.
///
/// The safe time starts when the request was created, because the leader cannot have granted the lease earlier. It is
/// one per cent shorter than the granted time, because clocks can run at different speeds. Another 250 ms are reserved
/// for actions that the holder has already started.
package func safeTime(ofGranted granted: Duration) -> Duration { granted * 0.99 - .milliseconds(250) }

/// The times at which a client claims and extends a lease.
package struct HoldingTerms: Sendable, Hashable {
    /// The duration of a standby's candidacy. The cluster shortens it when the current tenure ends.
    package static let standbyDuration = Duration.seconds(60)

    /// The duration of every extension.
    package let duration: Duration
    /// The duration of a candidacy. It is short, so that the lease is free soon if the client is killed while it waits.
    package var claimDuration: Duration
    /// The duration of a direct claim, which is a claim without a candidacy. A claim can be applied after its sender
    /// has given up, and then blocks the lease for this long. If the program needs a longer duration, the client
    /// extends the lease before the program uses it.
    package var longestClaim: Duration
    /// Whether the client sends a direct claim for `longestClaim` when the lease may be free. This usually saves one
    /// operation, but a direct claim has no priority. If this is false, all claims have `claimDuration`, and an
    /// extension follows the grant.
    package var claimsDirectly = true
    /// Whether another client probably holds the lease. The first claim is then a candidacy.
    package var expectsOtherHolder = false
    /// Whether other processes can use the same holder and instance. A revoke could then end a tenure on which one of
    /// them relies, so the client only withdraws its candidacy, and lets its grants expire.
    package var sharesInstance = false
    /// If the lease cannot be extended, the program is asked to stop this long before the end of the safe time.
    package let grace: Duration
    /// The time from one extension to the next. The rest of the duration is available for outages.
    package let renewAfter: Duration

    package init(duration: Duration, grace: Duration? = nil, renewAfter: Duration? = nil) {
        self.duration = duration
        self.claimDuration = min(duration, .seconds(4))
        self.longestClaim = min(duration, .seconds(30))
        self.grace = grace ?? min(duration / 10, .seconds(5))
        self.renewAfter = renewAfter ?? duration / 3
    }

    /// How long a client tries to revoke its lease. A lease can outlast its duration, because it does not expire while
    /// the cluster has no leader.
    package var longestRelease: Duration { self.duration + .seconds(60) }

    /// A standby changes to another controller if its controller has been silent for this long. So the standby is
    /// connected again before the holder's lease can expire.
    package var longestSilence: Duration { max(self.duration / 3, .seconds(3)) }

    /// How long the client waits for the answer to an extension before it also asks another controller. Four attempts
    /// fit into the time until the program must stop.
    var attemptInterval: Duration {
        let available = safeTime(ofGranted: self.duration) - self.grace - self.renewAfter
        return min(max(available / 4, .milliseconds(100)), .seconds(2))
    }
}
