package import HoldfastUtilities

/// Decides when a client claims, extends and revokes one lease, from the first claim to the end of the tenure.
///
/// This type has no side effects. The client library and the simulator carry out the actions that it returns.
///
/// Each attempt is a new operation. If its answer is overdue, the next attempt goes to another controller, unless the
/// current controller is only busy. A late answer is still accepted. So neither a frozen controller nor a slow cluster
/// causes the loss of the lease.
///
/// While another client holds the lease, this client repeats a short candidacy. If two claims in a row return `held`
/// with the same fencing token, this client becomes a standby. A standby sends one long candidacy for the other
/// holder's tenure, and few other requests until that tenure ends.
package struct LeaseHolding: Sendable {
    package enum Request: Sendable, Hashable {
        case claim(Duration, asCandidate: Bool)
        /// Joins the lease's candidates for `HoldingTerms.standbyDuration`, while another holder has the fencing token
        /// `token`. If that holder's tenure has already ended, the answer is `notHeld`.
        case standby(token: UInt64)
        case extend(token: UInt64)
        /// Ensures that the cluster will not apply the claim of the given attempt in the future. If this succeeds, the
        /// answer is `notHeld`.
        case resolve(attempt: Int)
        /// Releases the lease if this client holds it, or else removes this client from the lease's candidates.
        case revoke
        /// Removes this client from the lease's candidates, if the other holder still has the fencing token `token`.
        /// Unlike `revoke`, this request never releases the lease.
        case withdraw(token: UInt64)

        fileprivate var isStandby: Bool { if case .standby = self { true } else { false } }
    }

    package struct Attempt: Sendable, Hashable {
        package let request: Request
        /// Whether the client must stop using the controller of the previous attempt.
        package let needsAnotherController: Bool
        package let timeout: Duration
        /// Whether the request may be delayed briefly, to be sent together with requests for other leases. This is true
        /// for a `standby` request, and for an extension that leaves time for at least two more attempts.
        package let mayWait: Bool
        package let sent: Uptime
        package let number: Int
    }

    package enum Answer: Sendable {
        case granted(token: UInt64, remaining: Duration, sessionVersion: UInt64)
        case held(by: String, token: UInt64, isPinned: Bool)
        /// This client does not hold the lease. A successful revoke has this answer too.
        case notHeld
        /// The cluster was restored. That has ended the tenure, but the backup may list this client as the holder.
        case restored
        /// This client holds the lease, but cannot extend it any more, because an operator or a candidate has requested
        /// it.
        case revoking
        case failed(String, retryAfter: Duration? = nil, mayBeApplied: Bool = true)

        /// Whether the controller works, but is busy and has said when to try again.
        package var isRefusal: Bool {
            if case .failed(_, let retryAfter?, _) = self { retryAfter > .zero } else { false }
        }

        package var mayBeAppliedLater: Bool {
            if case .failed(_, _, let mayBeApplied) = self { mayBeApplied } else { false }
        }
    }

    /// An event for which the client asks a controller to wait. Each wait also ends if the lease becomes free.
    package enum Wait: Sendable, Hashable {
        /// This client has got the lease as a candidate.
        case granted
        /// The lease's fencing token has become larger than `since`. If the lease is a session, a version larger than
        /// `since` also counts.
        case changed(since: UInt64)
    }

    package enum Event: Sendable {
        /// Pass this event at the beginning, and whenever `deadline` has passed.
        case timer
        /// `sharedRenewal` is the time from now until other clients renew their leases too.
        case answered(Attempt, Answer, sharedRenewal: Duration? = nil)
        case waitEnded(Wait, hasHappened: Bool)
        /// The program no longer uses or wants the lease.
        case release
    }

    package enum Action: Sendable, Hashable {
        case send(Attempt)
        /// Begin this wait, and cancel the previous one.
        case wait(Wait)
        /// The program may use the lease until `safeUntil`. This is repeated after each extension.
        case hold(token: UInt64, safeUntil: Uptime, sessionVersion: UInt64)
        /// Report to the program that the lease cannot be extended any more.
        case reportRevoking
        /// The program must stop using the lease immediately.
        case lose(reason: String)
        /// Report to the program that it has not got the lease in time.
        case giveUp
        /// This is the last action. `isFree` is false if the cluster has not confirmed that this client no longer holds
        /// the lease.
        case end(isFree: Bool)
    }

    private enum Phase: Hashable {
        case claiming
        /// The lease was granted, but must be extended before the program can use it.
        case granted(token: UInt64)
        case holding(token: UInt64)
        /// A restore has ended the tenure. The client revokes the restored lease when the program has stopped.
        case restored
        case releasing(until: Uptime)
        case ended

        var isHolding: Bool { if case .holding = self { true } else { false } }
    }

    /// The time between two attempts to claim or revoke the lease. It is also the shortest time between two requests to
    /// wait for the same event.
    private static let interval = Duration.seconds(1)
    /// The time between the claims of a waiting client while the lease is pinned, which keeps it from expiring. The
    /// client must poll, because controllers do not report two events: that a pinned lease has run out of time, and
    /// that removing the pin has made a hand-over possible.
    private static let pinnedInterval = Duration.seconds(5)
    /// How long after the grant the client begins to watch the lease, in order to learn of a forced revoke. The delay
    /// saves the watch request if the program holds the lease only for a moment.
    private static let watchDelay = Duration.milliseconds(100)
    /// How long a client that does not wait for other holders tries to reach the cluster.
    private static let answerTimeout = Duration.seconds(5)

    /// How long the cluster usually takes to answer this client (`LatencyEstimate.usual`). An unanswered attempt is
    /// repeated only after twice this time, or sooner if the lease is close to its end.
    package var latency = Duration.zero
    /// When the cluster last delivered a result for any lease of this client (`LatencyEstimate.lastResult`).
    package var lastResult = Uptime.zero
    /// Whether the client's `ClaimQueue` allows this contender to send a claim. Set this before each event. Requests
    /// other than claims are not affected.
    package var mayClaim = true

    private let terms: HoldingTerms
    private let start: Uptime
    private let waiting: Duration?
    private var random: SeededGenerator
    private var backoff: ExponentialBackoff
    private var phase = Phase.claiming
    private var nextAttempt: Uptime
    private var attempts = 0
    /// Whether the latest attempt has failed or has no answer yet.
    private var lacksAnswer = false
    /// Describes the latest attempt. `isRefused` is true if a busy controller has rejected it. `isRetry` is true if the
    /// attempt before it got no answer or failed. A rejection by a busy controller does not count as such a failure.
    private var lastAttempt = (sent: Uptime.zero, isRefused: false, isRetry: false)
    /// Whether it is time to send a claim, but the client's `ClaimQueue` has not allowed it yet (see `mayClaim`).
    private var waitsForTurn = false
    /// Until this time, an unanswered or failed claim is repeated even if `mayClaim` is false, so that the client
    /// quickly finds a working controller.
    private var turnEnd = Uptime.zero
    /// Whether a controller has reported a change of the lease since the latest answer to a claim or an extension.
    private var isWoken = false
    /// The number of claims that have made this client the holder or a candidate, or may still do so.
    private var effectiveClaims = 0
    /// How often the lease has expired between its grant and the first extension.
    private var expiredGrants = 0
    private var isHeldByOther = false
    private var isCandidate = false
    /// The fencing token of the other holder, and how many claims in a row have returned `held` with this token.
    private var otherTenure: (token: UInt64, answers: Int)?
    /// Whether this client is a standby: the cluster has accepted it as a long-term candidate for as long as the holder
    /// in `otherTenure` has the lease.
    private var isStandby = false
    /// Whether the lease may be free or already belong to this client. If so, the client can claim it without joining
    /// the queue of candidates.
    private var mayBeAvailable: Bool
    /// The number of the attempt that has sent a direct claim (see `HoldingTerms.longestClaim`) whose outcome is still
    /// unknown. Before its final revoke, the client must make sure with a `resolve` request that the claim cannot be
    /// applied later. Otherwise the claim could take the lease again after the revoke.
    private var unresolvedClaim: Int?
    /// Whether a revoke must not wait for the `resolve`. That is so if a lease was granted or a `resolve` has failed
    /// since the last answer to a revoke.
    private var needsEarlyRevoke = false
    /// The attempt number of the last revoke that was sent while a claim had an unknown outcome. That claim may be
    /// applied after the revoke. So the success of this revoke, or of an earlier one, does not prove that the lease is
    /// free.
    private var lastEarlyRevoke = 0
    private var heldSince = Uptime.zero
    private var safeUntil = Uptime.zero
    private var sessionVersion: UInt64 = 0
    private var lastWait: (wait: Wait, sent: Uptime, isActive: Bool)?
    private var mayHaveLongGrant = false

    /// Whether the cluster may have granted the lease for `longestClaim` or longer.
    package var hasRequestedLongGrant: Bool { self.mayHaveLongGrant || self.unresolvedClaim != nil }

    /// Creates the state before the first claim.
    ///
    /// - Parameters:
    ///   - waiting: how long to wait for the lease. Nil means no limit. With zero, the client does not become a
    ///     candidate.
    ///   - seed: determines the random part of the pauses after failures.
    package init(terms: HoldingTerms, waiting: Duration?, seed: UInt64, now: Uptime) {
        self.terms = terms
        self.start = now
        self.mayBeAvailable = !terms.expectsOtherHolder || waiting == .zero
        self.waiting = waiting.map { max($0, .zero) }
        self.random = SeededGenerator(seed: seed)
        self.backoff = ExponentialBackoff(first: .milliseconds(50), longest: min(terms.attemptInterval, Self.interval))
        self.nextAttempt = now
    }

    /// When the caller must pass the next `Event.timer`. Nil after `Action.end`, and while the contender waits only for
    /// `Event.release`, or for `ClaimQueue` to allow its claim.
    package var deadline: Uptime? {
        guard self.phase != .ended, self.phase != .restored else { return nil }
        return [self.waitsForTurn ? nil : self.nextAttempt, self.timeLimit, self.nextWait?.due].compactMap { $0 }.min()
    }

    package var hasClaimed: Bool { self.attempts > 0 }

    package var hasEnded: Bool { self.phase == .ended }

    package var claimDemand: ClaimDemand {
        guard self.phase == .claiming else { return .idle }
        guard self.waitsForTurn else { return self.lacksAnswer ? .inProgress : .idle }
        // Give claims that fail repeatedly the lowest priority, so that they do not keep other contenders from
        // claiming.
        if self.backoff.failures > 1 { return .waiting(.newcomer) }
        return .waiting(self.isWoken ? .awaitedLease : self.isCandidate ? .candidate : .newcomer)
    }

    package mutating func handle(_ event: Event, now: Uptime) -> [Action] {
        guard self.phase != .ended else { return [] }
        var actions: [Action] = []
        switch event {
        case .timer: break
        case .answered(let attempt, let answer, let sharedRenewal):
            actions = self.receive(answer, to: attempt, now: now)
            let isRenewing: Bool = self.isStandby || self.terms.hasUsualRenewals && self.phase.isHolding
            if let sharedRenewal, isRenewing { self.nextAttempt = min(self.nextAttempt, now + sharedRenewal) }
        case .release: actions = self.release(now: now)
        case .waitEnded(let wait, let hasHappened):
            guard wait == self.lastWait?.wait else { break }
            self.lastWait?.isActive = false
            // The reported change may come from a controller with outdated state. So do not rely on it, but send a
            // claim or an extension now, whose answer has the current state.
            if hasHappened, wait == self.neededWait {
                (self.nextAttempt, self.lacksAnswer, self.mayBeAvailable) = (now, false, true)
                self.isWoken = true
                self.forgetOtherTenure()
            } else if self.isStandby, !self.lacksAnswer, let sent = self.lastWait?.sent,
                now < sent + Self.answerTimeout * 2
            {
                // The request to wait for a change of the lease has failed long before its time limit. Send a claim
                // soon. Its answer shows why the request failed, and whether the other holder still has the lease.
                self.nextAttempt = min(self.nextAttempt, now + Self.interval)
            }
        }
        if let limit = self.timeLimit, limit <= now {
            if case .releasing = self.phase { return actions + self.end(isFree: false) }
            actions += [.giveUp] + self.release(now: now)
        }
        let isDue = self.nextAttempt <= now
        self.waitsForTurn = isDue && self.phase == .claiming && !self.takeTurn(now: now)
        if isDue, !self.waitsForTurn, let attempt = self.makeAttempt(now: now) { actions.append(.send(attempt)) }
        if let (wait, due) = self.nextWait, due <= now {
            self.lastWait = (wait, now, true)
            actions.append(.wait(wait))
        }
        return actions
    }

    // MARK: Requests

    /// Returns whether the contender may send a claim now, either because `mayClaim` is true or because it repeats a
    /// recent claim that has not succeeded.
    private mutating func takeTurn(now: Uptime) -> Bool {
        if self.lacksAnswer, !self.lastAttempt.isRefused, now < self.turnEnd { return true }
        if self.mayClaim { self.turnEnd = now + Self.answerTimeout }
        return self.mayClaim
    }

    /// Whether the latest attempt suggests that its controller has failed, so that the client should switch to another
    /// one. A controller that is only busy does not count as failed, because moving all of the client's leases and
    /// watches to another controller would add to the load.
    private func suspectsController(now: Uptime) -> Bool {
        guard self.lacksAnswer else { return false }
        // A recent result for any lease shows that the controller works. Count only results from the second half of the
        // time since the attempt was sent, because the controller may have frozen after an earlier result.
        let deliversResults = now - self.lastResult < (now - self.lastAttempt.sent) / 2
        let isHolder = self.phase != .claiming
        // If a busy controller keeps rejecting requests, switch only if this client holds the lease. A holder has
        // little time before its lease expires, and the other controllers may not be overloaded.
        if self.lastAttempt.isRefused { return isHolder && self.backoff.failures > 1 && !deliversResults }
        return !deliversResults || isHolder && self.lastAttempt.isRetry
    }

    private mutating func makeAttempt(now: Uptime) -> Attempt? {
        let request: Request
        var (interval, timeout) = (Self.interval, Self.answerTimeout)
        var mayWait = false
        switch self.phase {
        case .claiming where self.terms.claimsDirectly && self.mayBeAvailable && self.unresolvedClaim == nil:
            request = .claim(self.terms.longestClaim, asCandidate: false)
            self.unresolvedClaim = self.attempts + 1
            self.effectiveClaims += 1
        case .claiming:
            // If the lease has expired three times before the client could extend it, the cluster is too slow for short
            // claims. The client then claims a longer duration. It also sends no `standby` request, because a standby
            // gets the lease only for a short time.
            let isTooSlow = self.expiredGrants >= 3
            if let tenure = self.otherTenure, tenure.answers >= 2, self.isCandidate, !isTooSlow {
                (request, mayWait) = (.standby(token: tenure.token), true)
                if self.isStandby { interval = Self.answerTimeout }
                break
            }
            let duration = isTooSlow ? self.terms.longestClaim : self.terms.claimDuration
            // The client joins the lease's queue of candidates if it waits for the lease. It also joins if
            // `claimsDirectly` is false, for example because it has a priority, which only candidates can have. If the
            // lease is held, a client that does not wait leaves the queue again.
            request = .claim(duration, asCandidate: self.waiting != .zero || !self.terms.claimsDirectly)
            self.effectiveClaims += 1
            if duration >= self.terms.longestClaim { self.mayHaveLongGrant = true }
        case .granted(let token):
            request = .extend(token: token)
            self.mayHaveLongGrant = true
        case .holding(let token):
            request = .extend(token: token)
            (interval, timeout) = (self.terms.attemptInterval, self.terms.attemptInterval * 4)
            mayWait = interval >= .milliseconds(500) && now + interval * 3 <= self.safeUntil - self.terms.grace
        case .releasing where self.terms.sharesInstance:
            guard let tenure = self.otherTenure else { return nil }
            request = self.unresolvedClaim.map { .resolve(attempt: $0) } ?? .withdraw(token: tenure.token)
        case .releasing:
            // If a claim has an unknown outcome, normally send a `resolve` first, so that the claim cannot be applied
            // after the revoke. But an overloaded cluster may reject the `resolve`, and the lease would then stay held.
            request = self.needsEarlyRevoke ? .revoke : self.unresolvedClaim.map { .resolve(attempt: $0) } ?? .revoke
            if request == .revoke, self.unresolvedClaim != nil { self.lastEarlyRevoke = self.attempts + 1 }
        case .restored, .ended: return nil
        }
        self.attempts += 1
        self.nextAttempt = now + max(interval, min(self.latency * 2, timeout, self.longestInterval(now: now)))
        let needsAnotherController = self.suspectsController(now: now)
        self.lastAttempt = (now, isRefused: false, isRetry: self.lacksAnswer && !self.lastAttempt.isRefused)
        self.lacksAnswer = true
        return Attempt(
            request: request,
            needsAnotherController: needsAnotherController,
            timeout: timeout,
            mayWait: mayWait,
            sent: now,
            number: self.attempts
        )
    }

    /// The longest time between two attempts that leaves enough time to try another controller.
    private func longestInterval(now: Uptime) -> Duration {
        let interval =
            switch self.phase {
            case .holding: (self.safeUntil - self.terms.grace - now) / 3
            case .claiming where !self.isCandidate: Self.answerTimeout
            case .claiming, .granted: self.terms.claimDuration / 2
            case .restored, .releasing, .ended: Self.answerTimeout / 2
            }
        return self.timeLimit.map { min(interval, ($0 - now) / 3) } ?? interval
    }

    private var neededWait: Wait? {
        switch self.phase {
        case .claiming where self.isStandby: self.otherTenure.map { .changed(since: $0.token) }
        case .claiming: self.isHeldByOther && self.isCandidate ? .granted : nil
        case .holding(let token): .changed(since: max(token, self.sessionVersion))
        case .granted, .restored, .releasing, .ended: nil
        }
    }

    private var nextWait: (wait: Wait, due: Uptime)? {
        guard let wait = self.neededWait else { return nil }
        guard let last = self.lastWait, last.wait == wait else {
            return (wait, self.phase == .claiming ? self.start : self.heldSince + Self.watchDelay)
        }
        return last.isActive ? nil : (wait, last.sent + Self.interval)
    }

    // MARK: Answers

    private mutating func receive(_ answer: Answer, to attempt: Attempt, now: Uptime) -> [Action] {
        switch (attempt.request, answer) {
        case (.claim(_, asCandidate: false), .held), (.claim, .failed(_, _, mayBeApplied: false)):
            self.effectiveClaims -= 1
        case (.resolve, .failed), (_, .granted): self.needsEarlyRevoke = true
        case (_, .failed): break
        case (.revoke, _): self.needsEarlyRevoke = false
        default: break
        }
        if let claim = self.unresolvedClaim, self.resolves(claim, answer, to: attempt) {
            self.unresolvedClaim = nil
            if case .granted = answer { self.mayHaveLongGrant = true }
            if case .releasing = self.phase {
                (self.nextAttempt, self.lacksAnswer) = (now, false)
                return self.effectiveClaims == 0 ? self.end(isFree: true) : []
            }
        }
        if case .failed(_, let retryAfter, _) = answer {
            if attempt.number == self.attempts, self.lacksAnswer {
                self.lastAttempt.isRefused = answer.isRefusal
                self.pause(retryAfter, now: now)
            }
            return []
        }
        switch (self.phase, attempt.request) {
        case (.claiming, .claim): break
        case (.claiming, .standby(let token)): guard token == self.otherTenure?.token else { return [] }
        case (.granted(let token), .extend(let extended)), (.holding(let token), .extend(let extended)):
            guard token == extended else { return [] }
        case (.releasing, .revoke) where attempt.number > self.lastEarlyRevoke: return self.end(isFree: true)
        case (.releasing, .withdraw): return self.end(isFree: true)
        case (.releasing, _) where attempt.number == self.attempts:
            // The client is releasing the lease, and was waiting for this answer before it sends the revoke. Send the
            // next request now.
            (self.nextAttempt, self.lacksAnswer) = (now, false)
            return []
        default: return []
        }
        (self.lacksAnswer, self.isWoken) = (false, false)
        self.backoff.reset()
        switch (answer, self.phase) {
        case (.granted(let token, let remaining, let version), _):
            self.sessionVersion = max(self.sessionVersion, version)
            return self.granted(token, for: remaining, attempt, now: now)
        case (.revoking, .holding):
            self.nextAttempt = max(self.safeUntil, now + Self.interval)
            return [.reportRevoking]
        case (.restored, .holding):
            self.phase = .restored
            return [.lose(reason: "the cluster was restored from a backup")]
        case (_, .holding):
            let reason = now < self.safeUntil ? "it was revoked" : "it has expired"
            return [.lose(reason: reason)] + self.end(isFree: true)
        case (.held(_, let token, let isPinned), _): self.foundOtherHolder(token, isPinned: isPinned, attempt, now: now)
        case (_, .claiming) where attempt.request.isStandby:
            // The `standby` request has shown that the other holder no longer has the lease. The cluster then shortens
            // this client's time in the queue of candidates, so claim again now.
            self.forgetOtherTenure()
            self.nextAttempt = now
        default:
            if case .notHeld = answer { self.expiredGrants += 1 }
            self.phase = .claiming
        }
        return []
    }

    private mutating func foundOtherHolder(_ token: UInt64, isPinned: Bool, _ attempt: Attempt, now: Uptime) {
        (self.phase, self.isHeldByOther, self.mayBeAvailable) = (.claiming, true, false)
        let answers = self.otherTenure.map { $0.token == token ? $0.answers : 0 } ?? 0
        self.otherTenure = (token, answers + 1)
        // If this client is now among the lease's candidates, repeat the claim before the candidacy expires. Otherwise,
        // claim again at once to become a candidate.
        (self.isCandidate, self.isStandby, self.nextAttempt) =
            switch attempt.request {
            case .standby where isPinned: (true, true, attempt.sent + Self.pinnedInterval)
            case .standby: (true, true, attempt.sent + HoldingTerms.standbyDuration * 0.75)
            case .claim(_, asCandidate: true): (true, false, attempt.sent + self.terms.claimDuration * 0.4)
            default: (false, false, now)
            }
    }

    /// Forgets the other holder, so that the client sends short claims again. If the client was a standby, it also
    /// stops counting as a candidate. It then does not watch the lease until the answer to a claim has named the new
    /// holder.
    private mutating func forgetOtherTenure() {
        if self.isStandby { self.isCandidate = false }
        (self.otherTenure, self.isStandby) = (nil, false)
    }

    /// Whether an answer shows that the claim of an earlier attempt cannot be applied later.
    private func resolves(_ claim: Int, _ answer: Answer, to attempt: Attempt) -> Bool {
        if case .notHeld = answer, attempt.request == .resolve(attempt: claim) { return true }
        return attempt.number == claim && !answer.mayBeAppliedLater
    }

    private mutating func granted(_ token: UInt64, for remaining: Duration, _ attempt: Attempt, now: Uptime) -> [Action]
    {
        let safeUntil = attempt.sent + safeTime(ofGranted: remaining)
        self.forgetOtherTenure()
        if self.phase != .holding(token: token) {
            let isShort =
                if case .claim(let duration, _) = attempt.request { duration < self.terms.duration } else { false }
            guard !isShort, safeUntil - self.terms.grace > now else {
                (self.phase, self.nextAttempt, self.isHeldByOther) = (.granted(token: token), now, false)
                return []
            }
            (self.phase, self.heldSince) = (.holding(token: token), now)
        }
        self.safeUntil = max(self.safeUntil, safeUntil)
        // Schedule the next extension in proportion to the time that was actually granted. An overloaded cluster grants
        // more time than requested, so that holders extend their leases less often.
        self.nextAttempt = attempt.sent + self.terms.renewAfter * (remaining / self.terms.duration)
        return [.hold(token: token, safeUntil: self.safeUntil, sessionVersion: self.sessionVersion)]
    }

    /// Chooses the time of the next attempt after a failure. Shortens the pause if the lease could end before several
    /// more attempts were made.
    private mutating func pause(_ retryAfter: Duration?, now: Uptime) {
        var pause = max(retryAfter ?? .zero, self.backoff.next(random: Double(self.random.next() % 1_000) / 1_000))
        switch self.phase {
        case .claiming, .restored, .ended: break
        case .holding where now < self.safeUntil - self.terms.grace:
            pause = min(pause, max((self.safeUntil - self.terms.grace - now) / 4, .milliseconds(100)))
        case .holding, .granted, .releasing: pause = min(pause, Self.interval)
        }
        self.nextAttempt = now + pause
    }

    // MARK: Ending

    /// Returns how long a client tries to reach the cluster. `waiting` is how long the client would wait for another
    /// holder.
    static func timeForAnswer(waiting: Duration) -> Duration {
        waiting <= .zero ? Self.answerTimeout : max(waiting, Self.interval)
    }

    /// When the client stops waiting for the lease, or stops trying to revoke it.
    private var timeLimit: Uptime? {
        switch self.phase {
        // Wait longer for the answer to a claim if other processes share this client's holder name and instance. Such a
        // client never revokes the lease, so it could not undo a grant that arrives after it has given up.
        case .claiming where self.terms.sharesInstance && self.unresolvedClaim == self.attempts:
            self.waiting.map { self.start + $0 + Self.answerTimeout }
        case .claiming where self.isHeldByOther: self.waiting.map { self.start + $0 }
        case .claiming: self.waiting.map { self.start + Self.timeForAnswer(waiting: $0) }
        case .granted: self.waiting.map { self.start + max($0, Self.answerTimeout) + Self.answerTimeout }
        case .releasing(let limit): limit
        case .holding, .restored, .ended: nil
        }
    }

    private mutating func release(now: Uptime) -> [Action] {
        if case .releasing = self.phase { return [] }
        guard self.effectiveClaims > 0 else { return self.end(isFree: true) }
        if self.terms.sharesInstance, self.otherTenure == nil { return self.end(isFree: false) }
        if self.phase == .claiming, self.lacksAnswer {
            // Wait briefly for the answer to the claim. Otherwise, the revoke could be applied before the claim.
            self.nextAttempt = min(self.nextAttempt, now + Self.interval)
        } else {
            (self.nextAttempt, self.lacksAnswer) = (now, false)
        }
        // Keep trying to revoke for a long time only if the cluster may have granted the lease for a long duration.
        // Otherwise try for two seconds, because a short claim blocks the lease for only a few seconds anyway.
        self.phase = .releasing(
            until: now + (self.hasRequestedLongGrant ? self.terms.longestRelease : .seconds(2))
        )
        return []
    }

    private mutating func end(isFree: Bool) -> [Action] {
        self.phase = .ended
        return [.end(isFree: isFree)]
    }
}
