import HoldfastUtilities
import NIOCore

/// A simulated client that competes with others for a lease. This type does no I/O: it receives an input, and returns
/// the next step and the events to count.
///
/// A contender claims its lease. After a grant, it extends the lease at regular times. After a denial, it waits until
/// the lease is free and claims it again. If it loses the lease, for example because no extension is granted before the
/// safe time ends (see `SafeTime`), it claims the lease again.
///
/// This needs fewer calls than the client library does, so it measures the capacity of the controllers. `LibraryRun` uses the library.
struct Contender: Sendable {
    /// The settings that all contenders of a run share.
    struct Plan: Sendable, Hashable {
        /// The duration of each claim and extension.
        var claimTime: TimeAmount
        /// The time between two extensions. It can be longer while the cluster is overloaded.
        var renewTime: TimeAmount
        /// Whether holders revoke their leases at the end of the run.
        var revokesAtEnd = false
        /// Whether contenders follow the controllers' recommendations to retry or extend later.
        var obeysHints = true
    }

    enum Input: Sendable, Hashable {
        case begin
        /// The answer to the claim, extension or revocation that was sent at `sent`.
        case answered(Answer, sent: Instant)
        /// A wait for the lease has ended. `isFree` is false if it timed out, and true if the lease is free or
        /// `--storm` has ended the wait.
        case waited(isFree: Bool)
        /// The operation has no valid answer, for example because it timed out. It may have been applied.
        case failed(reason: String)
        /// The contender has slept until the time in `Step.sleep`.
        case wokeUp
        /// The run is over.
        case end
    }

    /// What the contender does next. The workload executes the step, and passes the result to `handle` as an `Input`.
    enum Step: Sendable, Hashable {
        case call(LoadOperation, timeout: TimeAmount)
        case sleep(until: Instant)
        case finished
    }

    /// An event that the workload counts.
    enum Event: Sendable, Hashable {
        /// The contender got the lease, and can rely on it until `safeUntil`.
        case granted(token: UInt64, safeUntil: Instant)
        /// Another contender holds the lease.
        case denied
        case extended(token: UInt64, safeUntil: Instant)
        /// An operation failed for a reason other than `denied`, for example because of an overload.
        case failed(LoadOperation, reason: String)
        /// An attempt to extend the lease has failed, but there is time for another one.
        case retried
        /// The contender could not extend its lease. The next event is always `lost`.
        case extendFailed
        case lost(reason: String)
        /// The contender is about to revoke its lease.
        case released
    }

    struct Output: Sendable, Hashable {
        var events: [Event] = []
        var step: Step
    }

    struct Tenure: Sendable, Hashable {
        var token: UInt64
        /// The contender can rely on the lease until this time.
        var safeUntil: Instant
        /// When the next extension is due.
        var due: Instant
    }

    enum State: Sendable, Hashable {
        case new
        case claiming
        /// The contender sleeps. If `thenWait` is true, it then waits until the lease is free. Otherwise, it then
        /// claims the lease.
        case pausing(thenWait: Bool)
        case waiting(since: Instant)
        case holding(Tenure)
        case extending(Tenure)
        case retrying(Tenure, lastReason: String)
        case revoking
        case finished
    }

    private let plan: Plan
    /// When the contender begins. Its extensions are due at this time plus multiples of the renew time. While the
    /// cluster is overloaded, it can recommend a later time, which also shifts all extensions after it.
    ///
    /// A late extension does not delay the extensions after it. Otherwise, all contenders would send their extensions
    /// at the same moment after an outage.
    private let start: Instant
    private(set) var state = State.new
    private var random: SeededGenerator
    /// The number of failures since the last success or the last loss of the lease. It determines the length of the
    /// next pause.
    private var failures = 0
    /// The number of consecutive waits that ended after less than 100 ms. It shows whether a controller wrongly reports
    /// the lease as free.
    private var emptyWaits = 0

    init(plan: Plan, start: Instant, seed: UInt64) {
        self.plan = plan
        self.start = start
        self.random = SeededGenerator(seed: seed)
    }

    /// Whether the contender continues after the end of the run, because it is still extending or revoking its lease.
    var mustContinue: Bool {
        switch self.state {
        case .extending, .retrying, .revoking: true
        case .new, .claiming, .pausing, .waiting, .holding, .finished: false
        }
    }

    /// Processes an input, and returns the next step.
    ///
    /// The `default` case ends the contender. It is used after the end of the run and after a revocation. It is also
    /// used if an input does not fit the state, which would be a programming error.
    mutating func handle(_ input: Input, now: Instant) -> Output {
        switch (self.state, input) {
        case (.holding, .end) where self.plan.revokesAtEnd:
            self.state = .revoking
            // Count the lease as free before the request is sent, because another contender can get it before the
            // answer arrives.
            return Output(events: [.released], step: .call(.revoke, timeout: self.attemptTimeout))
        case (.new, .begin): return self.pause(until: self.start)
        case (.pausing(let thenWait), .wokeUp): return thenWait ? self.wait(now) : self.claim()
        case (.claiming, .answered(let answer, let sent)): return self.claimAnswered(answer, sent, now)
        case (.claiming, .failed(let reason)): return self.claimFailed(reason, now)
        case (.waiting(let since), .waited(let isFree)): return self.waited(isFree, since, now)
        case (.waiting, .failed(let reason)):
            return self.pause(until: now + self.backoff(), thenWait: true, [.failed(.wait, reason: reason)])
        case (.holding(let tenure), .wokeUp): return self.extend(tenure, lastReason: "came too late", now)
        case (.retrying(let tenure, let lastReason), .wokeUp): return self.extend(tenure, lastReason: lastReason, now)
        case (.extending(let tenure), .answered(let answer, let sent)):
            return self.extendAnswered(tenure, answer, sent, now)
        case (.extending(let tenure), .failed(let reason)): return self.extendFailed(tenure, reason, now)
        case (.revoking, .answered(let answer, _)) where answer.outcome != .applied:
            return self.finish([.failed(.revoke, reason: answer.reasonText)])
        case (.revoking, .failed(let reason)): return self.finish([.failed(.revoke, reason: reason)])
        default: return self.finish()
        }
    }

    private mutating func finish(_ events: [Event] = []) -> Output {
        self.state = .finished
        return Output(events: events, step: .finished)
    }

    private mutating func pause(until: Instant, thenWait: Bool = false, _ events: [Event] = []) -> Output {
        self.state = .pausing(thenWait: thenWait)
        return Output(events: events, step: .sleep(until: until))
    }

    // MARK: Times

    /// The time limit of each claim, extension and revocation: a fifth of the claim time, but at least 0.5 s and at
    /// most 5 s. So if an extension fails, the holder has time for more attempts. An extension also times out when the
    /// safe time ends.
    private var attemptTimeout: TimeAmount {
        min(max(self.plan.claimTime * 0.2, .milliseconds(500)), .seconds(5))
    }

    private mutating func backoff() -> TimeAmount {
        self.failures += 1
        let backoff = ExponentialBackoff(first: .milliseconds(40), longest: .seconds(1))
        return TimeAmount(backoff.delay(afterFailures: self.failures, random: self.random.nextUnit()))
    }

    /// Returns how long to pause after a failed attempt. With `obeysHints`, this is at least the time that the
    /// controller recommended.
    private mutating func pause(after answer: Answer?) -> TimeAmount {
        max(self.backoff(), self.plan.obeysHints ? answer?.retryAfter ?? .zero : .zero)
    }

    /// Returns the granted duration divided by the requested one. For example, this is 1.5 if an overloaded cluster has
    /// granted a lease for 45 s instead of 30 s. Returns `nil` for a normal grant, or without `obeysHints`.
    ///
    /// `Answer` does not contain the granted duration. So it is computed from `nextRenewal`, which is about half of it.
    private func extraLength(_ answer: Answer) -> Double? {
        guard self.plan.obeysHints, let nextRenewal = answer.nextRenewal else { return nil }
        let factor = nextRenewal / (self.plan.claimTime * 0.5)
        // For a normal grant, the factor is about 1. It is usually slightly less, because some time has passed since
        // the grant.
        return factor > 1.02 ? factor : nil
    }

    /// Returns the time of the first extension of a lease that was claimed at `sent`.
    func firstExtension(after sent: Instant) -> Instant {
        let intervals = max(((sent - self.start) / self.plan.renewTime).rounded(.down), -1) + 1
        return self.start + self.plan.renewTime * intervals
    }

    // MARK: Claiming

    private mutating func claim(_ events: [Event] = []) -> Output {
        self.state = .claiming
        return Output(events: events, step: .call(.claim, timeout: self.attemptTimeout))
    }

    private mutating func claimAnswered(_ answer: Answer, _ sent: Instant, _ now: Instant) -> Output {
        switch answer.outcome {
        case .applied:
            guard let token = answer.token else { return self.claimFailed("granted without a token", now) }
            let safeUntil = sent + SafeTime.of(self.plan.claimTime * (self.extraLength(answer) ?? 1))
            guard now < safeUntil else { return self.claimFailed("granted too late", now) }
            self.emptyWaits = 0
            let tenure = Tenure(token: token, safeUntil: safeUntil, due: self.firstExtension(after: sent))
            return self.hold(tenure, .granted(token: token, safeUntil: safeUntil))
        case .held: return self.wait(now, [.denied])
        case .refused, .never, .unknown, .error, .free: return self.claimFailed(answer.reasonText, now, answer)
        }
    }

    private mutating func claimFailed(_ reason: String, _ now: Instant, _ answer: Answer? = nil) -> Output {
        self.pause(until: now + self.pause(after: answer), [.failed(.claim, reason: reason)])
    }

    // MARK: Waiting

    private mutating func wait(_ now: Instant, _ events: [Event] = []) -> Output {
        self.state = .waiting(since: now)
        return Output(events: events, step: .call(.wait, timeout: .seconds(30)))
    }

    private mutating func waited(_ isFree: Bool, _ since: Instant, _ now: Instant) -> Output {
        guard isFree else { return self.wait(now) }
        // The controller can be slow to apply log entries, and report a lease as free that already has a new holder.
        // The claim is then denied, and the next wait ends immediately again. If this happens twice, pause before the
        // next claim.
        self.emptyWaits = now - since < .milliseconds(100) ? self.emptyWaits + 1 : 0
        if self.emptyWaits == 0 { self.failures = 0 }
        return self.emptyWaits > 1 ? self.pause(until: now + self.backoff()) : self.claim()
    }

    // MARK: Holding

    private mutating func hold(_ tenure: Tenure, _ event: Event) -> Output {
        self.failures = 0
        self.state = .holding(tenure)
        return Output(events: [event], step: .sleep(until: tenure.due))
    }

    private mutating func extend(_ tenure: Tenure, lastReason: String, _ now: Instant) -> Output {
        guard now < tenure.safeUntil else { return self.lose(lastReason) }
        self.state = .extending(tenure)
        return Output(step: .call(.extend, timeout: min(tenure.safeUntil - now, self.attemptTimeout)))
    }

    private mutating func extendAnswered(
        _ tenure: Tenure,
        _ answer: Answer,
        _ sent: Instant,
        _ now: Instant
    ) -> Output {
        switch answer.outcome {
        // The extension was granted, but the safe time is over. The holder has already stopped using the lease, so
        // count it as lost.
        case .applied where now >= tenure.safeUntil: return self.lose("extended too late")
        case .applied:
            var tenure = tenure
            tenure.token = answer.token ?? tenure.token
            let extraLength = self.extraLength(answer)
            tenure.safeUntil = max(tenure.safeUntil, sent + SafeTime.of(self.plan.claimTime * (extraLength ?? 1)))
            repeat { tenure.due += self.plan.renewTime } while tenure.due <= now
            // The cluster is overloaded, and has granted the lease for longer than requested. So extend it later, too.
            if let extraLength { tenure.due = max(tenure.due, sent + self.plan.renewTime * extraLength) }
            return self.hold(tenure, .extended(token: tenure.token, safeUntil: tenure.safeUntil))
        case .held: return self.lose("held by another")
        case .never where answer.reason == "not-held": return self.lose("not held")
        case .refused, .never, .unknown, .error, .free:
            return self.extendFailed(tenure, answer.reasonText, now, answer)
        }
    }

    private mutating func extendFailed(
        _ tenure: Tenure,
        _ reason: String,
        _ now: Instant,
        _ answer: Answer? = nil
    ) -> Output {
        let next = now + self.pause(after: answer)
        var events = [Event.failed(.extend, reason: reason)]
        if next < tenure.safeUntil { events.append(.retried) }
        self.state = .retrying(tenure, lastReason: reason)
        // Sleep until the next attempt. If the safe time ends before that, sleep only until its end, because the
        // contender has lost the lease then.
        return Output(events: events, step: .sleep(until: min(next, tenure.safeUntil)))
    }

    private mutating func lose(_ reason: String) -> Output {
        self.failures = 0
        return self.claim([.extendFailed, .lost(reason: reason)])
    }
}

extension Answer {
    /// The reason why the operation was not applied, as text for the results.
    var reasonText: String {
        let reason = self.reason ?? "\(self.outcome)"
        return self.outcome == .error ? "not valid: \(reason)" : reason
    }
}

/// The part of the granted time during which a holder can rely on its lease. This part begins when the holder sends the
/// request.
///
/// The safe time is one per cent shorter than the granted time, because clocks can run at different speeds. It is
/// shortened by another 250 ms, so that the holder can complete actions that it has already started. The client library
/// uses the same rule.
enum SafeTime {
    static func of(_ granted: TimeAmount) -> TimeAmount { granted * 0.99 - .milliseconds(250) }
}
