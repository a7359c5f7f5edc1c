import DequeModule
package import HoldfastUtilities

/// Decides when a client claims, confirms and revokes the leases in one session. A `LeaseHolding` extends the session
/// itself.
///
/// This type has no side effects. The client library and the simulator carry out the actions and the attempts that it
/// returns.
///
/// All claims and revokes of a session use the same holder name and instance. So the cluster cannot tell a delayed
/// operation from a new one, and a delayed operation could affect a later tenure of the same lease. Therefore each
/// lease has at most one operation in flight, and an operation with an unknown outcome is resolved before the next one
/// is sent.
package struct SessionHolding<Key: Hashable & Sendable>: Sendable {
    package typealias Answer = LeaseHolding.Answer

    package enum Request: Sendable, Hashable {
        case claim
        /// Releases the lease if it has the fencing token `token`. With nil, releases the lease whatever its token is,
        /// or removes the session from the lease's candidates.
        case revoke(token: UInt64?)
        /// Ensures that the lease's latest claim or revoke is not applied later. Success has the answer `notHeld`.
        case resolve
        /// Asks whether the session still holds the lease with this fencing token. The answer is `granted`, `revoking`
        /// or `notHeld`.
        case confirm(token: UInt64)
    }

    package struct Attempt: Sendable {
        package let key: Key
        package let request: Request
        package let timeout: Duration
        package let number: Int
        let sent: Uptime
        /// The result of the latest extension of the session, as it was when this attempt was sent.
        let session: Extension
    }

    /// The result of a claim or an extension of the session itself. It contains the time until which the client can
    /// rely on the session, and the session's version. The version increases whenever the session loses a lease that
    /// the holder has not revoked.
    package struct Extension: Sendable {
        let safeUntil: Uptime
        let version: UInt64

        package init(safeUntil: Uptime, version: UInt64) {
            self.safeUntil = safeUntil
            self.version = version
        }
    }

    package struct Claim: Sendable {
        /// Whether the claim makes the session a candidate if another holder has the lease.
        let isCandidacy: Bool
        /// When to give up if another holder has the lease. Nil means never.
        let deadline: Uptime?
        /// When to give up if the cluster does not answer.
        let answerDeadline: Uptime?

        /// - Parameters:
        ///   - waiting: how long to wait for the lease. Nil means no limit.
        ///   - timeout: how long the client tries to reach the cluster. By default, this follows from `waiting`.
        package init(isCandidacy: Bool, waiting: Duration?, timeout: Duration? = nil, now: Uptime) {
            self.isCandidacy = isCandidacy
            self.deadline = waiting.map { now + $0 }
            self.answerDeadline = waiting.map { now + (timeout ?? LeaseHolding.timeForAnswer(waiting: $0)) }
        }
    }

    package enum Event: Sendable {
        /// Pass this event whenever `deadline` has passed.
        case timer
        /// The program requests a lease. The session must not already hold or be claiming this lease for the program.
        case claim(Key, Claim)
        /// The program no longer uses or wants the lease.
        case release(Key)
        case extended(Extension)
        /// Each attempt must get exactly one answer.
        case answered(Attempt, Answer)
        case waitEnded(Key, number: Int, hasHappened: Bool)
    }

    package enum Action: Sendable, Hashable {
        /// Wait until the lease is free or belongs to the session.
        case wait(Key, number: Int)
        /// The program may use the lease until `safeUntil`. This is repeated after each extension.
        case hold(Key, token: UInt64, safeUntil: Uptime)
        /// Report to the program that the lease cannot be extended any more.
        case reportRevoking(Key)
        /// The program must stop using the lease immediately.
        case lose(Key)
        /// Report to the program that it has not got the lease in time.
        case giveUp(Key)
        /// The session no longer holds the lease and cannot get it any more. This action comes some time after
        /// `release`, `giveUp` or `lose`.
        case freed(Key)
    }

    private enum Use {
        case wanted(Claim, limit: TimerID?)
        /// `version` is the version that the session had when the cluster last confirmed the lease.
        case held(token: UInt64, version: UInt64)
    }

    private enum Activity: Equatable {
        case idle
        /// The lease waits in a queue to send a request. `number` identifies its element in that queue. Older elements
        /// for the same lease have another number, and are skipped.
        case queued(number: Int)
        case inFlight(number: Int)
        case waiting(number: Int, since: Uptime)
        case pausing(TimerID)
    }

    private struct Entry {
        var use: Use?
        var activity = Activity.idle
        /// The revoke that must succeed before the lease is claimed again.
        var revoke: Request?
        var needsResolve = false
        /// The number of claims that have made the session the holder or a candidate, or may still do so.
        var effectiveClaims = 0
        /// Whether the latest claim that was sent makes the session a candidate if another holder has the lease.
        var hasSentCandidacy = false
    }

    /// The leases that wait to send one kind of request. Each kind has its own queue, so that refused claims delay
    /// nothing else.
    private struct Queue {
        var waiting = Deque<(key: Key, request: Request, number: Int)>()
        var inFlight = 0
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
        var pausedUntil = Uptime.zero

        var hasAttempt: Bool { !self.waiting.isEmpty && self.inFlight < SessionHolding.mostInFlight }
    }

    private enum Timer {
        case giveUp(Key)
        case endPause(Key)
    }

    /// The largest number of unanswered requests of one kind. It is also the largest number of leases that one call can
    /// have.
    package static var mostInFlight: Int { 1_000 }
    /// The shortest time between two claims of a lease that is not available yet.
    private static var interval: Duration { .seconds(1) }

    private let duration: Duration
    private var session: Extension
    private var random: SeededGenerator
    private var entries: [Key: Entry] = [:]
    private var queues = Array(repeating: Queue(), count: 4)
    private var timers = TimerHeap<Timer>()
    private var lastNumber = 0
    /// The time-out of an attempt. It is short at first, so that the client soon switches away from a controller that
    /// does not answer. It grows while the whole cluster is slow.
    private var timeout = Duration.seconds(2)
    private var actions: [Action] = []

    package init(duration: Duration, _ session: Extension, seed: UInt64) {
        self.duration = duration
        self.session = session
        self.random = SeededGenerator(seed: seed)
    }

    /// When the caller must pass the next `Event.timer`, and then call `takeAttempts`. It can be in the past.
    package var deadline: Uptime? {
        self.queues.reduce(self.timers.nextTime) { earliest, queue in
            queue.hasAttempt ? min(queue.pausedUntil, earliest ?? queue.pausedUntil) : earliest
        }
    }

    package mutating func handle(_ event: Event, now: Uptime) -> [Action] {
        switch event {
        case .timer:
            while let timer = self.timers.popDue(now: now) {
                switch timer {
                case .giveUp(let key): self.giveUp(key)
                case .endPause(let key): self.queueNextRequest(key)
                }
            }
        case .claim(let key, let claim):
            self.want(key, claim, until: claim.answerDeadline)
            if self.entries[key]?.activity == .idle { self.queueNextRequest(key) }
        case .release(let key): self.release(key)
        case .extended(let session): self.extendLeases(with: session)
        case .answered(let attempt, let answer): self.receive(answer, to: attempt, now: now)
        case .waitEnded(let key, let number, let hasHappened):
            guard case .waiting(number, let since) = self.entries[key]?.activity else { break }
            self.pause(key, until: hasHappened ? now : since + Self.interval)
        }
        return exchange(&self.actions, with: [])
    }

    // MARK: Requests

    /// Returns the attempts that the caller must send now.
    package mutating func takeAttempts(now: Uptime) -> [Attempt] {
        var attempts: [Attempt] = []
        for index in self.queues.indices where self.queues[index].pausedUntil <= now {
            while self.queues[index].hasAttempt {
                let (key, request, number) = self.queues[index].waiting.removeFirst()
                guard var entry = self.entries[key], entry.activity == .queued(number: number) else { continue }
                entry.activity = .inFlight(number: number)
                if request == .claim, case .wanted(let claim, _) = entry.use {
                    entry.effectiveClaims += 1
                    entry.hasSentCandidacy = claim.isCandidacy
                }
                self.entries[key] = entry
                self.queues[index].inFlight += 1
                attempts.append(
                    Attempt(
                        key: key,
                        request: request,
                        timeout: self.timeout,
                        number: number,
                        sent: now,
                        session: self.session
                    )
                )
            }
        }
        return attempts
    }

    private static func queueIndex(of request: Request) -> Int {
        switch request {
        case .confirm: 0
        case .revoke: 1
        case .resolve: 2
        case .claim: 3
        }
    }

    /// Queues the next request that a lease needs, and cancels any pause. Removes the lease's entry if nothing is left
    /// to do. The lease must have no operation in flight.
    private mutating func queueNextRequest(_ key: Key) {
        guard var entry = self.entries[key] else { return }
        if case .pausing(let timer) = entry.activity { self.timers.cancel(timer) }
        if entry.effectiveClaims == 0, entry.revoke.take() != nil { self.actions.append(.freed(key)) }
        entry.activity = .idle
        if let request = self.nextRequest(for: entry) {
            self.lastNumber += 1
            entry.activity = .queued(number: self.lastNumber)
            self.queues[Self.queueIndex(of: request)].waiting.append((key, request, self.lastNumber))
        }
        self.entries[key] = entry.activity == .idle && entry.use == nil ? nil : entry
    }

    private func nextRequest(for entry: Entry) -> Request? {
        if entry.needsResolve { return .resolve }
        if let revoke = entry.revoke { return revoke }
        switch entry.use {
        case .wanted: return .claim
        case .held(let token, let version): return version < self.session.version ? .confirm(token: token) : nil
        case nil: return nil
        }
    }

    private mutating func pause(_ key: Key, until time: Uptime) {
        let timer = self.timers.insert(.endPause(key), at: time)
        self.entries[key]?.activity = .pausing(timer)
    }

    // MARK: What the program wants

    private mutating func setUse(of key: Key, to use: Use?) {
        let previous = exchange(&self.entries[key, default: Entry()].use, with: use)
        if case .wanted(_, let limit) = previous { self.timers.cancel(limit) }
    }

    private mutating func want(_ key: Key, _ claim: Claim, until deadline: Uptime?) {
        let limit = deadline.map { self.timers.insert(.giveUp(key), at: $0) }
        self.setUse(of: key, to: .wanted(claim, limit: limit))
    }

    private mutating func giveUp(_ key: Key) {
        self.actions.append(.giveUp(key))
        self.release(key)
    }

    private mutating func release(_ key: Key) {
        guard let entry = self.entries[key], let use = entry.use else { return }
        self.setUse(of: key, to: nil)
        if case .held(let token, _) = use {
            // For a held lease, only a `confirm` request can be in flight. Its answer no longer matters, so the revoke
            // need not wait for it.
            self.entries[key]?.revoke = .revoke(token: token)
        } else {
            self.entries[key]?.revoke = entry.revoke ?? .revoke(token: nil)
            if case .inFlight = entry.activity { return }
        }
        self.queueNextRequest(key)
    }

    /// Passes an extension of the session on to its leases, by extending the `safeUntil` of each one. If the session's
    /// version has increased, the session has lost some lease, but the client cannot tell which. The client then asks
    /// the cluster to confirm each lease before it extends that lease's `safeUntil`.
    private mutating func extendLeases(with session: Extension) {
        self.session = session
        var unconfirmed: [(key: Key, token: UInt64)] = []
        for (key, entry) in self.entries {
            guard case .held(let token, let version) = entry.use else { continue }
            if version >= session.version {
                self.actions.append(.hold(key, token: token, safeUntil: session.safeUntil))
            } else if entry.activity == .idle {
                unconfirmed.append((key, token))
            }
        }
        // Sort the leases, because the order of a dictionary is random, and simulations must be reproducible.
        for lease in unconfirmed.sorted(by: { $0.token < $1.token }) { self.queueNextRequest(lease.key) }
    }

    // MARK: Answers

    private mutating func receive(_ answer: Answer, to attempt: Attempt, now: Uptime) {
        self.updateQueue(after: answer, to: attempt, now: now)
        let key = attempt.key
        guard self.entries[key]?.activity == .inFlight(number: attempt.number) else { return }
        self.entries[key]?.activity = .idle
        switch (attempt.request, answer) {
        case (.claim, .failed(_, _, mayBeApplied: true)), (.revoke(token: nil), .failed(_, _, mayBeApplied: true)):
            self.entries[key]?.needsResolve = true
        case (.claim, .failed): self.entries[key]?.effectiveClaims -= 1
        case (_, .failed): break
        case (.claim, _): return self.claimAnswered(answer, attempt, now: now)
        case (.resolve, _): self.entries[key]?.needsResolve = false
        case (.revoke, _): self.entries[key]?.effectiveClaims = 0
        case (.confirm(let token), .granted):
            // The cluster has confirmed that the session still holds the lease. So the lease can use the time limit
            // from `attempt.session`, the last extension of the session before this request was sent.
            self.hold(key, token: token, attempt.session)
        // An operator or a candidate wants the lease, so report that to the program. The program still holds the lease
        // for now, and a forced revoke could end it early. To detect that, send another `confirm`, but only after the
        // next extension of the session.
        case (.confirm, .revoking): return self.actions.append(.reportRevoking(key))
        case (.confirm, _):
            self.entries[key] = nil
            self.actions += [.lose(key), .freed(key)]
        }
        self.queueNextRequest(key)
    }

    private mutating func claimAnswered(_ answer: Answer, _ attempt: Attempt, now: Uptime) {
        let key = attempt.key
        if case .held = answer, self.entries[key]?.hasSentCandidacy == false { self.entries[key]?.effectiveClaims -= 1 }
        guard let entry = self.entries[key], entry.revoke == nil, case .wanted(let claim, _) = entry.use else {
            return self.queueNextRequest(key)
        }
        switch answer {
        case .granted(let token, let remaining, let version) where remaining > .zero:
            let safeUntil = attempt.sent + safeTime(ofGranted: min(remaining, self.duration))
            self.hold(key, token: token, Extension(safeUntil: safeUntil, version: version))
            self.queueNextRequest(key)
        case .held:
            if let deadline = claim.deadline, deadline <= now { return self.giveUp(key) }
            self.want(key, claim, until: claim.deadline)
            self.entries[key]?.activity = .waiting(number: attempt.number, since: now)
            self.actions.append(.wait(key, number: attempt.number))
        case .revoking:
            // An operator or a candidate has requested the lease before the program got it. So revoke the lease at
            // once.
            self.entries[key]?.revoke = .revoke(token: nil)
            self.queueNextRequest(key)
        default: self.pause(key, until: attempt.sent + Self.interval)
        }
    }

    private mutating func hold(_ key: Key, token: UInt64, _ confirmed: Extension) {
        self.setUse(of: key, to: .held(token: token, version: confirmed.version))
        let isCurrent = confirmed.version >= self.session.version
        let safeUntil = isCurrent ? max(confirmed.safeUntil, self.session.safeUntil) : confirmed.safeUntil
        self.actions.append(.hold(key, token: token, safeUntil: safeUntil))
    }

    private mutating func updateQueue(after answer: Answer, to attempt: Attempt, now: Uptime) {
        let index = Self.queueIndex(of: attempt.request)
        self.queues[index].inFlight -= 1
        self.timeout = min(max((now - attempt.sent) * 2, .seconds(2)), .seconds(10))
        guard case .failed(_, let retryAfter, _) = answer else { return self.queues[index].backoff.reset() }
        // Pause the queue after a failure, but only once for attempts that were in flight together. To do so, ignore
        // the failure of an attempt that was sent before the latest pause ended.
        guard attempt.sent >= self.queues[index].pausedUntil else { return }
        let pause = self.queues[index].backoff.next(random: Double(self.random.next() % 1_000) / 1_000)
        self.queues[index].pausedUntil = now + max(pause, retryAfter ?? .zero)
    }
}

extension LeaseHolding.Answer {
    /// Creates the answer to `SessionHolding.Request.confirm` from the state of the lease.
    ///
    /// - Parameters:
    ///   - token: nil if the tenure has ended.
    ///   - sessionVersion: 0 if the lease has left its session, because an operator or a candidate has requested it.
    package init(confirming token: UInt64?, sessionVersion: UInt64) {
        switch token {
        case nil: self = .notHeld
        case _ where sessionVersion == 0: self = .revoking
        case let token?: self = .granted(token: token, remaining: .zero, sessionVersion: sessionVersion)
        }
    }
}
