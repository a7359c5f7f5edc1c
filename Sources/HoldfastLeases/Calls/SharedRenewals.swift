// Renewals that arrive together share a log entry. So the answers of all controllers name the same moments for them:
// the multiples of a third of the requested duration, in global time.

extension LeaseState {
    /// Whether answers tell clients when to renew. Above this number, simultaneous renewals would cause a burst of
    /// load, and renewals are frequent enough to share log entries anyway.
    package var sharesRenewals: Bool { self.count + self.candidateCount <= 500 }
}

extension LeaseOperation {
    /// Returns the milliseconds from `now` until the moment at which to repeat this operation. That is at most a third
    /// of the duration for a holder, and two thirds for a standby.
    package func sharedRenewal(after outcome: OperationOutcome, now: GlobalTime) -> UInt64? {
        guard let duration: UInt64 = self.command.milliseconds, duration > 0 else { return nil }
        let thirds: UInt64
        switch (outcome, self.command) {
        // An overloaded cluster grants more than the duration, because it needs fewer renewals.
        case (.applied(.granted(let grant), _), _) where grant.remainingMilliseconds <= duration: thirds = 1
        case (.applied(.held, _), .candidate) where self.token != nil: thirds = 2
        default: return nil
        }
        // Count from a multiple of the duration, so that rounding does not add up.
        let phase: UInt64 = now.milliseconds % duration
        let delay: UInt64 = ((3 * phase / duration + thirds) * duration + 2) / 3 - phase
        // A renewal that is not due yet counts as a claim, which a rate limit or an overload rejects. So a holder
        // reaches the shared moments in up to four steps.
        return max(delay, duration / 4)
    }
}

extension LeaseState {
    /// Returns how long the leader may wait for other renewals, if this one has arrived at a shared moment.
    func sharedDelay(of operation: LeaseOperation, remaining: UInt64) -> Duration? {
        guard self.sharesRenewals, let duration: UInt64 = operation.command.milliseconds, duration > 0 else {
            return nil
        }
        // Accept the time from 20 ms before a moment to 80 ms after it. Clients collect renewals for up to 50 ms.
        let phase: UInt64 = 3 * (self.currentTime.advanced(byMilliseconds: 20).milliseconds % duration) % duration / 3
        return phase <= 100 ? .milliseconds(min((max(remaining, 1_000) - 1_000) / 8, 60)) : nil
    }
}
