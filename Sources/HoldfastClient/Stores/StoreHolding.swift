import HoldfastHolding
import HoldfastUtilities

/// Decides how one contender gets, extends and releases a lease in a `LeaseStore`. This is a value without side
/// effects.
///
/// Each write replaces the version that the contender has last seen, so an outdated read can only make a write fail.
/// The rules are:
///
/// - A released lease is taken at once, unless its token shows that it is an old copy. It then counts as missing.
/// - Any other record is held, even without a holder. It is taken when it has been unchanged for its duration, on this
///   contender's clock.
/// - A missing record may have been deleted while a holder works. The contender writes itself in, and extends the lease
///   for the longest duration that it knows before it begins. This is its *probation*.
struct StoreHolding: Sendable {
    enum Answer: Sendable {
        case read(LeaseRecord?)
        case written(version: String)
        case conflict
        case failed(String, retryAfter: Duration?)
    }

    enum Event: Sendable {
        case timer
        case answered(request: Int, Answer)
        /// The watch has reported this record.
        case observed(LeaseRecord?)
        case watchEnded(retryAfter: Duration?)
        case release
    }

    enum Action: Sendable {
        /// Sends a request. The answers to all earlier ones no longer matter.
        case read(request: Int), write(request: Int, LeaseRecord)
        /// Begins a watch, which replaces an earlier one.
        case watch, stopWatching
        case hold(token: UInt64, safeUntil: Uptime)
        case lose(String)
        /// An extension has failed for this reason.
        case explain(String)
        case waits(WaitReason)
        /// The time to wait for the lease is over.
        case giveUp
        case end(isFree: Bool)
    }

    private enum Phase: Sendable {
        case contending
        /// The record names this contender, which may work after a write that was sent at `worksFrom` or later.
        case owning(token: UInt64, worksFrom: Uptime, renewAt: Uptime)
        /// Nothing happens until the release.
        case idle
        case releasing(until: Uptime)
        case ended
    }

    /// What a record means for a contender.
    private enum Standing: Equatable {
        case missing, released
        case held(for: Duration)
    }

    /// How long a contender leaves a lease to others after its own process has released it. Others may only poll.
    static let courtesy = Duration.seconds(2)
    /// How long a call that must not wait tries to reach the store.
    static let shortestPatience = Duration.seconds(5)
    private static let firstPatience: Duration = .seconds(2)

    private let own: LeaseRecord
    private let processPrefix: String
    private let terms: HoldingTerms
    private let giveUpAt: Uptime?
    private let patientUntil: Uptime
    private var random: SeededGenerator
    private var phase = Phase.contending
    /// The latest record, and when this version was first seen.
    private var seen: (record: LeaseRecord?, since: Uptime)?
    private var mustRead = true
    private var pending: (number: Int, sent: Uptime, limit: Duration, record: LeaseRecord?)?
    /// The time that a request is expected to need at most. It doubles after each timeout.
    private var patience: Duration = StoreHolding.firstPatience
    /// How long the store has taken for the latest write that it has answered.
    private var writeTime: Duration = .zero
    /// When the work must stop unless the lease is extended.
    private var workEnd: Uptime = .zero
    private var requestCount = 0
    private var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
    private var retryAt = Uptime.zero
    private var isFailing = false
    /// When the next watch may begin. Nil while one runs.
    private var watchAt: Uptime? = .zero
    private var watchBackoff = ExponentialBackoff(first: .milliseconds(100), longest: .seconds(2))
    /// The latest attempt to take the lease.
    private var claim: (token: UInt64, needsProbation: Bool)?
    /// When the claim or the latest confirmed write was sent.
    private var lastOwnWrite: Uptime = .zero
    /// The token of the tenure whose work has begun.
    private var heldToken: UInt64?
    private var largestToken: UInt64 = 0
    /// The largest token that was seen in the store, and the longest duration that was seen with it.
    private var newest: (token: UInt64, duration: Duration) = (0, .zero)
    private var longestDuration: Duration
    private var hasSeenChange = false
    private var actions: [Action] = []

    /// - Parameters:
    ///   - own: the holder, instance, duration and value of this contender.
    ///   - processPrefix: the beginning of the instances that this process uses for the same holder.
    init(own: LeaseRecord, processPrefix: String, terms: HoldingTerms, waiting: Duration?, seed: UInt64, now: Uptime) {
        (self.own, self.processPrefix, self.terms, self.longestDuration) = (own, processPrefix, terms, own.duration)
        (self.giveUpAt, self.patientUntil) = (waiting.map { now + $0 }, now + Self.shortestPatience)
        self.random = SeededGenerator(seed: seed)
    }

    /// When `Event.timer` is due.
    var deadline: Uptime? {
        let request = self.pending.map { $0.sent + $0.limit } ?? self.nextRequest.map { max($0, self.retryAt) }
        let limit: Uptime? = if case .releasing(let until) = self.phase { until } else { self.timeToGiveUp }
        return [request, limit, self.needsWatch ? self.watchAt : nil].compactMap(\.self).min()
    }

    /// How much longer than usual a caller should wait for a release. A slow store must first finish an extension that
    /// is in progress, and then write the release. After the end of the work, the lease is almost free anyway.
    func extraTimeForRelease(now: Uptime) -> Duration { min(self.writeTime * 2, max(self.workEnd - now, .zero)) }

    /// - Parameter unixTime: the microseconds since 1970, which only tokens use.
    mutating func handle(_ event: Event, now: Uptime, unixTime: UInt64) -> [Action] {
        if case .ended = self.phase { return [] }
        switch event {
        case .timer: break
        case .answered(let number, let answer): if self.pending?.number == number { self.receive(answer, now: now) }
        case .observed(let record):
            guard case .contending = self.phase else { break }
            // Each watch begins with the current record, even one that then fails.
            if record?.version != self.seen?.record?.version { self.watchBackoff.reset() }
            // If only a label or an annotation has changed, keep counting the time since the holder's last write. That
            // is safe only here, because a watch reports each write, whereas a read can miss some.
            if let sign = record?.signOfLife, sign == self.seen?.record?.signOfLife { self.seen?.record = record }
            self.see(record, now: now)
        case .watchEnded(let retryAfter):
            self.watchAt = now + max(self.watchBackoff.next(random: self.random.nextUnit()), retryAfter ?? .zero)
            guard case .contending = self.phase else { break }
            (self.mustRead, self.retryAt) = (true, max(self.retryAt, now + (retryAfter ?? .zero)))
        case .release: self.beginRelease(now: now)
        }
        if let pending = self.pending, pending.sent + pending.limit <= now {
            self.expect(requestsToTake: max(self.patience, pending.limit))
            self.receive(.failed("the store has not answered in time", retryAfter: nil), now: now)
            // The store has answered a read, so a write that may still get more time is no reason to give up.
            if pending.record != nil, self.patience > pending.limit { self.isFailing = false }
        }
        self.proceed(now: now, unixTime: unixTime)
        return exchange(&self.actions, with: [])
    }

    // MARK: What is due

    /// Shortens a time limit or a pause, so that a holder has time for another attempt before its work must stop.
    private func fitted(_ time: Duration, now: Uptime) -> Duration {
        now < self.workEnd ? min(time, max((self.workEnd - now) / 2, .milliseconds(50))) : time
    }

    private mutating func expect(requestsToTake time: Duration) {
        self.patience = max(min(time * 2, self.own.duration / 3), Self.firstPatience)
    }

    private var nextRequest: Uptime? {
        switch self.phase {
        case .idle, .ended: return nil
        case .releasing: return .zero
        case .owning(_, _, let renewAt): return self.mustRead ? .zero : renewAt
        case .contending:
            guard !self.mustRead, let since = self.seen?.since, let record = self.seen?.record else { return .zero }
            if case .held(let duration) = self.standing { return since + duration }
            return record.instance.hasPrefix(self.processPrefix) ? since + Self.courtesy : .zero
        }
    }

    private var standing: Standing {
        guard let record = self.seen?.record, record.holder != nil || record.token > 0 else { return .missing }
        let isOldCopy: Bool = record.token < self.newest.token
        if record.isReleased { return isOldCopy ? .missing : .released }
        return .held(for: isOldCopy ? self.longestDuration : self.newest.duration)
    }

    private var isHeld: Bool { self.standing != .missing && self.standing != .released }

    private var needsWatch: Bool {
        guard case .contending = self.phase else { return false }
        return !self.mustRead && self.pending == nil && self.isHeld
    }

    /// A contender that has seen no change must wait, because otherwise no later one could take a dead holder's lease.
    private var timeToGiveUp: Uptime? {
        guard let limit = self.giveUpAt, self.heldToken == nil else { return nil }
        switch self.phase {
        case .contending where self.isFailing: return max(limit, self.patientUntil)
        case .contending:
            return self.hasSeenChange && self.seen?.record?.holder != nil && self.pending == nil ? limit : nil
        case .owning(_, let worksFrom, _): return self.isFailing ? max(limit, self.patientUntil, worksFrom) : nil
        case .idle, .releasing, .ended: return nil
        }
    }

    /// The duration of a record from any writer, within limits.
    private func duration(of record: LeaseRecord) -> Duration {
        record.duration > .zero ? min(record.duration, .seconds(365 * 86_400)) : self.own.duration
    }

    // MARK: Requests

    private mutating func proceed(now: Uptime, unixTime: UInt64) {
        if case .releasing(let until) = self.phase, until <= now { return self.end(isFree: false) }
        if self.pending == nil, let due = self.nextRequest, max(due, self.retryAt) <= now {
            self.request(now: now, unixTime: unixTime)
        }
        if let time = self.timeToGiveUp, time <= now {
            self.actions.append(.giveUp)
            self.beginRelease(now: now)
            return self.proceed(now: now, unixTime: unixTime)
        }
        if self.needsWatch, let time = self.watchAt, time <= now {
            self.watchAt = nil
            self.actions.append(.watch)
        }
    }

    private mutating func request(now: Uptime, unixTime: UInt64) {
        guard !self.mustRead else { return self.send(nil, now: now) }
        var record = self.own
        record.version = self.seen?.record?.version
        switch self.phase {
        case .contending:
            let needsProbation = self.standing == .missing
            self.largestToken = max(min(self.largestToken, .max - 1) + 1, TokenClock.firstToken(at: unixTime))
            (self.claim, self.lastOwnWrite) = ((self.largestToken, needsProbation), now)
            record.token = self.largestToken
            // The next holder must also wait for the rest of this contender's probation.
            if needsProbation { record.duration = self.longestDuration }
        case .owning(let token, let worksFrom, _):
            record.token = token
            if now < worksFrom { record.duration = self.longestDuration }
        case .releasing:
            guard let stored = self.seen?.record, stored.isHeld(by: self.own.instance) else {
                return self.end(isFree: true)
            }
            guard self.mayWork(under: stored.token) else { return self.end(isFree: false) }
            record = stored.released
        case .idle, .ended: return
        }
        self.send(record, now: now)
    }

    /// Whether no earlier holder can still work, so that this tenure may be released.
    private func mayWork(under token: UInt64) -> Bool {
        guard token >= self.newest.token else { return false }
        return token == self.heldToken || token == self.claim?.token && self.claim?.needsProbation == false
    }

    private mutating func send(_ record: LeaseRecord?, now: Uptime) {
        self.requestCount += 1
        // A holder gives up on a request later, because each repetition also needs a read, and uses up its time.
        var limit: Duration = self.patience
        if case .owning = self.phase, self.heldToken != nil { limit = self.fitted(max(limit, .seconds(10)), now: now) }
        self.pending = (self.requestCount, now, limit, record)
        self.actions.append(record.map { .write(request: self.requestCount, $0) } ?? .read(request: self.requestCount))
    }

    private mutating func beginRelease(now: Uptime) {
        if case .releasing = self.phase { return }
        self.stopWatching()
        guard self.claim != nil else { return self.end(isFree: true) }
        if case .owning = self.phase {} else { self.mustRead = true }
        self.phase = .releasing(until: now + self.own.duration)
    }

    private mutating func end(isFree: Bool) {
        (self.phase, self.pending) = (.ended, nil)
        self.actions.append(.end(isFree: isFree))
    }

    private mutating func stopWatching() {
        guard self.watchAt == nil else { return }
        self.watchAt = .zero
        self.actions.append(.stopWatching)
    }

    // MARK: Answers

    private mutating func receive(_ answer: Answer, now: Uptime) {
        guard let (_, sent, _, written) = self.pending.take() else { return }
        switch answer {
        case .read(let record):
            (self.mustRead, self.isFailing) = (false, false)
            if record?.version != self.seen?.record?.version { self.backoff.reset() }
            self.see(record, now: now)
        case .written(let version):
            guard var record = written else { return }
            record.version = version
            (self.seen, self.mustRead, self.isFailing) = ((record, now), false, false)
            self.remember(record)
            self.writeTime = now - sent
            self.expect(requestsToTake: self.writeTime)
            self.backoff.reset()
            if record.holder == nil { self.end(isFree: true) } else { self.confirm(record, sent: sent, now: now) }
        case .conflict:
            // If the record of a holder has changed unnoticed, the watch is broken.
            if self.seen?.record?.version == written?.version { self.stopWatching() }
            // The first conflict is followed by a read at once. Further ones come from outdated reads.
            let delay = self.backoff.next(random: self.random.nextUnit())
            (self.mustRead, self.isFailing, self.retryAt) = (true, false, self.backoff.failures > 1 ? now + delay : now)
        case .failed(let problem, let retryAfter):
            (self.mustRead, self.isFailing) = (true, true)
            var pause: Duration = max(self.backoff.next(random: self.random.nextUnit()), retryAfter ?? .zero)
            // A process that exits waits only a few seconds for its release.
            if case .releasing = self.phase { pause = min(pause, Self.firstPatience) }
            self.retryAt = now + self.fitted(pause, now: now)
            self.actions.append(self.heldToken == nil ? .waits(.unavailable(problem)) : .explain(problem))
        }
    }

    private mutating func see(_ record: LeaseRecord?, now: Uptime) {
        if self.seen == nil || self.seen?.record?.version != record?.version {
            if self.seen != nil, record?.holder != nil { self.hasSeenChange = true }
            // A release shows that the holder was still alive when the time to wait ended.
            if case .contending = self.phase, self.isHeld, record?.isReleased == true, let limit = self.giveUpAt,
                limit <= now
            {
                self.actions.append(.giveUp)
                self.beginRelease(now: now)
            }
            self.seen = (record, now)
        }
        if let record { self.remember(record) }
        let isOwn = record?.isHeld(by: self.own.instance) == true
        switch self.phase {
        case .owning(let token, _, _) where isOwn && record?.token == token: return
        case .owning where self.heldToken != nil:
            self.phase = .idle
            return self.actions.append(
                .lose(record?.holder.map { "its record names \($0) now" } ?? "its record was deleted or cleared")
            )
        case .owning, .contending: self.phase = .contending
        case .idle, .releasing, .ended: return
        }
        guard let record, case .held(let duration) = self.standing else { return }
        guard let holder = record.holder else { return self.actions.append(.waits(.missingRecord(wait: duration))) }
        // The answer to a claim was lost. Only another write tells how long the lease is safe.
        if isOwn {
            self.beginTenure(record.token, now: now)
        } else {
            self.actions.append(.waits(.held(by: holder, token: record.token)))
        }
    }

    private mutating func remember(_ record: LeaseRecord) {
        self.largestToken = max(self.largestToken, record.token)
        if record.token > self.newest.token { self.newest = (record.token, .zero) }
        guard !record.isReleased else { return }
        self.longestDuration = max(self.longestDuration, self.duration(of: record))
        guard record.token == self.newest.token else { return }
        self.newest.duration = max(self.newest.duration, self.duration(of: record))
    }

    /// Begins a tenure whose record was stored no later than `now`.
    private mutating func beginTenure(_ token: UInt64, now: Uptime) {
        self.stopWatching()
        let probation: Duration? = self.mayWork(under: token) ? nil : self.longestDuration
        // A claim that arrives late, after a deletion, can have a smaller token than a holder that came in between.
        if token < self.largestToken { self.largestToken = min(self.largestToken, .max - 1) + 1 }
        self.phase = .owning(token: self.largestToken, worksFrom: probation.map { now + $0 } ?? .zero, renewAt: now)
        if let probation { self.actions.append(.waits(.missingRecord(wait: probation))) }
    }

    private mutating func confirm(_ record: LeaseRecord, sent: Uptime, now: Uptime) {
        if case .contending = self.phase { self.beginTenure(record.token, now: now) }
        guard case .owning(let token, var worksFrom, _) = self.phase, token == record.token else { return }
        // The record may have expired meanwhile, and a failover may have lost the claim of the holder that followed.
        let previous: Uptime = exchange(&self.lastOwnWrite, with: sent)
        if self.heldToken == nil, sent > previous + self.own.duration {
            worksFrom = now + self.longestDuration
            self.actions.append(.waits(.missingRecord(wait: self.longestDuration)))
        }
        let (safeUntil, renewAt) = (sent + safeTime(ofGranted: self.own.duration), sent + self.terms.renewAfter)
        self.phase = .owning(
            token: token,
            worksFrom: worksFrom,
            renewAt: sent < worksFrom ? min(renewAt, worksFrom) : renewAt
        )
        // After a slow answer, the work would have to stop before the next extension.
        guard sent >= worksFrom, self.heldToken != nil || now < safeUntil - self.terms.grace else { return }
        (self.heldToken, self.workEnd) = (token, safeUntil - self.terms.grace)
        self.actions.append(.hold(token: token, safeUntil: safeUntil))
    }
}
