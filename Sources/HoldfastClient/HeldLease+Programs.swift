package import HoldfastExternalPrograms
import HoldfastUtilities

// Support for running an external program under a lease. `lease run` and process workers use it.
extension HeldLease {
    package func asSeenByProgram(slot: Int) -> LeaseEnvironment.Lease {
        .init(name: self.lease.name, holder: self.holder, token: self.token, slot: slot)
    }

    /// Returns the times at which an external program that runs under this lease must be asked to stop, and must be
    /// killed.
    ///
    /// - Parameter stopsOnRequest: whether the program must stop at once when an operator or a candidate with a higher
    ///   priority requests the lease.
    package func programDeadlines(stopsOnRequest: Bool) -> ProgramDeadlines {
        // Read `Uptime` before `ContinuousClock`. If this process is suspended between the two readings, this order
        // makes the deadlines too early, which is safe. The other order would make them too late.
        let (status, uptime, now) = (self.status, Uptime.sinceBoot(), ContinuousClock.now)
        let state: ProgramDeadlines.LeaseState =
            if status.isInGracePeriod {
                .ending
            } else if status.endReason != nil {
                .lost
            } else {
                status.isRevoked && stopsOnRequest ? .ending : .held
            }
        return ProgramDeadlines(safeUntil: uptime + (status.safeUntil - now), grace: self.grace, state, now: uptime)
    }

    /// Explains why one of the `programDeadlines` has passed.
    package var lossDescription: String {
        if self.status.hasResigned, self.isSafe { return "a worker has asked to release the lease \(self.lease)" }
        return "the lease \(self.lease) was lost: \(self.status.endReason ?? self.expiryReason)"
    }

    /// Releases the lease. Returns a warning if the revoke has failed, so that the next holder must wait until the
    /// lease expires.
    package func releaseOrWarning() async -> String? {
        await self.releaseNow() || self.safeUntil <= .now ? nil : self.releaseWarning
    }

    package var releaseWarning: String { "could not release the lease \(self.lease); it becomes free when it expires" }
}

extension Contender {
    package init(_ terms: ServiceLease) {
        self.init(
            holder: terms.holder ?? Self.defaultHolder,
            for: terms.duration,
            priority: terms.priority,
            requestsHandover: terms.requestsHandover,
            grace: terms.grace,
            value: terms.value
        )
    }
}
