import NIOCore

/// Counts what happens to the leases during a run, for example grants, losses, and violations of the cluster's
/// guarantees.
struct Statistics: Sendable {
    /// A change of a lease, as one of the simulated programs (contenders) observes it.
    enum Event: Sendable, Hashable {
        /// The contender got the lease, and can rely on it until `safeUntil`.
        case granted(token: UInt64, safeUntil: Instant)
        case extended(token: UInt64, safeUntil: Instant)
        case lost(reason: String)
    }

    var claimsGranted = 0
    var claimsDenied = 0
    var extendsGranted = 0
    /// See `LoadResult.failedExtends`.
    var extendsFailed = 0
    /// How often a holder lost its lease without revoking it.
    var lost = 0
    /// The numbers of failed operations and of lost leases, by reason. Two examples of keys are `claim: overloaded` and
    /// `lost: not held`.
    var failures: [String: Int] = [:]
    /// The number of leases that contenders hold at the moment.
    var held = 0
    /// How often two contenders held one lease at the same time.
    var overlaps = 0
    /// The number of grants whose fencing token was too small. Each new holder must get a larger token than all earlier
    /// holders.
    var tokenViolations = 0
    private(set) var gap: GrantGap
    var tenures = TenureLedger()

    init(startingAt start: Instant) { self.gap = GrantGap(from: start) }

    /// Ends the current period without grants, so that `gap` can record the longest such period. Call this at the end
    /// of the run, and after each grant that is not passed to `record`.
    mutating func endGap(at now: Instant) { self.gap.end(at: now) }

    mutating func record(_ event: Event, lease: Int, contender: Int, now: Instant) {
        switch event {
        case .granted(let token, let safeUntil):
            self.claimsGranted += 1
            self.held += 1
            self.hold(lease: lease, contender: contender, token: token, now: now, until: safeUntil)
        case .extended(let token, let safeUntil):
            self.extendsGranted += 1
            self.hold(lease: lease, contender: contender, token: token, now: now, until: safeUntil)
        case .lost(let reason):
            self.lost += 1
            self.held -= 1
            self.failures.add("lost: \(reason)")
            self.tenures.end(lease: lease, contender: contender, now: now)
        }
    }

    private mutating func hold(lease: Int, contender: Int, token: UInt64, now: Instant, until: Instant) {
        self.gap.end(at: now)
        self.tenures.hold(lease: lease, contender: contender, token: token, now: now, until: until)
        self.overlaps = self.tenures.overlaps
        self.tokenViolations = self.tenures.tokenViolations
    }

    /// The problems of the run, with one sentence for each. Empty if there were none.
    var problems: [String] {
        var problems: [String] = []
        if self.lost > 0 { problems.append("\(self.lost) leases were lost by their holders.") }
        if self.extendsFailed > 0 { problems.append("\(self.extendsFailed) extensions were not granted in time.") }
        if self.overlaps > 0 { problems.append("Two contenders held the same lease \(self.overlaps) times.") }
        if self.tokenViolations > 0 { problems.append("\(self.tokenViolations) tokens were out of order.") }
        return problems
    }
}

/// Measures the longest gap, which is the longest time during which no claim and no extension was granted.
struct GrantGap: Sendable, Hashable {
    private var last: Instant
    private(set) var longest = TimeAmount.zero
    /// When the longest period without a grant ended.
    private(set) var endedAt: Instant

    init(from start: Instant) {
        self.last = start
        self.endedAt = start
    }

    /// Records that a claim or an extension was granted at `now`, or that the run ended.
    mutating func end(at now: Instant) {
        if now - self.last > self.longest {
            self.longest = now - self.last
            self.endedAt = now
        }
        self.last = max(self.last, now)
    }
}
