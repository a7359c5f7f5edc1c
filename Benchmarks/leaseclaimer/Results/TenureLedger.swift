/// Checks two guarantees of the cluster: a lease never has two holders at the same time, and each new holder gets a
/// larger fencing token than the holder before.
///
/// The check uses only what the contenders can observe. A tenure is the time during which a contender can rely on a
/// lease. It begins when the response with the grant arrives, and ends when the lease could have expired (see
/// `SafeTime`). It ends earlier if the contender loses or revokes the lease.
struct TenureLedger: Sendable {
    fileprivate struct Tenure: Sendable {
        var contender: Int
        var from: Instant
        var until: Instant
        /// Whether this tenure (one contender's time as the holder) has already been counted as overlapping another
        /// one. This prevents counting the same overlap again when either tenure is extended.
        var isOverlapping = false
    }

    fileprivate struct History: Sendable {
        var tenures: [Tenure] = []
        var highestToken: (token: UInt64, contender: Int)?
    }

    /// How many recent tenures (periods with one holder) are stored for each lease. A new tenure is checked for
    /// overlaps only against these.
    fileprivate static let tenuresKept = 16

    private var histories: [Int: History] = [:]
    /// How often two contenders held one lease at the same time.
    private(set) var overlaps = 0
    /// The number of grants whose fencing token was too small. Each new holder must get a larger token than all earlier
    /// holders.
    private(set) var tokenViolations = 0

    /// Records that a claim or an extension was granted, and that the response arrived at `now`. The contender can rely
    /// on the lease until the time `until`.
    mutating func hold(lease: Int, contender: Int, token: UInt64, now: Instant, until: Instant) {
        let (overlaps, isTokenValid) = self.histories[lease, default: History()]
            .hold(contender: contender, token: token, now: now, until: until)
        self.overlaps += overlaps
        if !isTokenValid { self.tokenViolations += 1 }
    }

    /// Records that the contender lost the lease at `now`, or that it is about to revoke it.
    mutating func end(lease: Int, contender: Int, now: Instant) { self.histories[lease]?.end(contender, now) }
}

extension TenureLedger.History {
    fileprivate mutating func hold(
        contender: Int,
        token: UInt64,
        now: Instant,
        until: Instant
    ) -> (overlaps: Int, isTokenValid: Bool) {
        let isTokenValid = self.checkToken(token, contender)
        let index: Int
        if let last = self.tenures.lastIndex(where: { $0.contender == contender && $0.until >= now }) {
            self.tenures[last].until = max(self.tenures[last].until, until)
            index = last
        } else {
            if self.tenures.count == TenureLedger.tenuresKept { self.tenures.removeFirst() }
            self.tenures.append(TenureLedger.Tenure(contender: contender, from: now, until: until))
            index = self.tenures.count - 1
        }
        return (self.countOverlaps(with: index), isTokenValid)
    }

    /// Returns whether a granted fencing token is valid. It must be larger than all earlier tokens of this lease,
    /// unless the current holder receives its own token again.
    private mutating func checkToken(_ token: UInt64, _ contender: Int) -> Bool {
        if let highest = self.highestToken, token <= highest.token {
            return token == highest.token && contender == highest.contender
        }
        self.highestToken = (token, contender)
        return true
    }

    private mutating func countOverlaps(with index: Int) -> Int {
        let tenure = self.tenures[index]
        var overlaps = 0
        for (other, earlier) in self.tenures.enumerated() where earlier.contender != tenure.contender {
            guard max(earlier.from, tenure.from) < min(earlier.until, tenure.until),
                !earlier.isOverlapping || !self.tenures[index].isOverlapping
            else { continue }
            self.tenures[index].isOverlapping = true
            self.tenures[other].isOverlapping = true
            overlaps += 1
        }
        return overlaps
    }

    fileprivate mutating func end(_ contender: Int, _ now: Instant) {
        guard let last = self.tenures.lastIndex(where: { $0.contender == contender }) else { return }
        self.tenures[last].until = min(self.tenures[last].until, now)
    }
}
