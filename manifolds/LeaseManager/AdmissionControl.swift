import HoldfastResources
import Leases
import Utilities

/// Rejects operations on this controller while the leader is overloaded, so that the leader does not have to reject
/// them. The leader reports which operations it does not accept at present.
enum AdmissionControl {
    /// The retry delay for rejected extensions, in milliseconds. The leader's delay for claims is not used, because it
    /// can be longer than the duration of a lease.
    private static let extensionRetryAfter: UInt64 = 500

    /// Whether the leader accepts all operations, which is the usual case.
    static func acceptsAll(_ load: OperationLoad) -> Bool {
        load.claimRetryAfterMilliseconds == nil && load.admittedBuckets >= 128
    }

    /// Whether the leader rejects all extensions of this lease at present. During an overload, the leader extends only
    /// some leases, because it could not extend all of them in time; see `LeaseKey.sheddingBucket`.
    static func shedsExtension(of key: LeaseKey, load: OperationLoad) -> Bool {
        load.admittedBuckets < 128 && !key.isSingularController && key.sheddingBucket >= load.admittedBuckets
    }

    /// Returns the rejection for `operation`, or `nil` if the operation may be sent to the leader.
    ///
    /// - Parameter leaseExpiry: returns the time at which the lease expires, or `nil` if this time is unknown. Called
    ///   only for extensions that are rejected.
    static func rejection(
        of operation: LeaseOperation,
        load: OperationLoad,
        now: Uptime,
        leaseExpiry: () -> Uptime? = { nil }
    ) -> Rejection? {
        // Return early, because reading the command of a packed extension allocates memory.
        guard operation.kind != .extend || load.admittedBuckets < 128 else { return nil }
        switch operation.command {
        case .revoke, .pin, .unpin, .resolve, .account: return nil
        case .claim(let key, _, _), .candidate(let key, _, _, _, _):
            guard let retryAfter = load.claimRetryAfterMilliseconds, !key.isSingularController else { return nil }
            return Self.rejection(retryAfter: UInt64(retryAfter), seed: operation.id.low)
        case .extend(let key, _, _):
            guard Self.shedsExtension(of: key, load: load) else { return nil }
            var rejection = Self.rejection(retryAfter: Self.extensionRetryAfter, seed: operation.id.low)
            if let expiry = leaseExpiry(), let retryAfter = rejection.retryAfterMilliseconds {
                // Use at most a quarter of the remaining time of the lease, so that several attempts are possible
                // before it expires.
                rejection.retryAfterMilliseconds = min(retryAfter, UInt64(max((expiry - now).wholeMilliseconds / 4, 1)))
            }
            return rejection
        }
    }

    /// Returns a rejection with one to two times the given delay, so that the clients do not all retry at the same time.
    ///
    /// - Parameter seed: a number that differs between clients.
    private static func rejection(retryAfter: UInt64, seed: UInt64) -> Rejection {
        let spread = retryAfter * ((seed &* 0x9E37_79B9_7F4A_7C15) >> 54) / 1_024
        return Rejection(.overloaded, retryAfterMilliseconds: retryAfter + spread)
    }
}

/// Limits how many claims of bulk calls this controller has in progress. Smaller calls, and calls for the
/// controllers' own leases, are neither counted nor limited.
///
/// The leader's report alone is not enough. Each time the leader reports that it accepts claims again, the controllers would
/// send many times more than it can grant, and those clients would wait long for their rejections.
///
/// When the leader rejects claims, the limit becomes at most the number of the other claims in progress. It grows by one for every 32
/// claims that get a result. After half of `quietTicks` without a rejection, it doubles with each tick. Ticks do not count while the limit is
/// reached, because the overload then continues.
struct ClaimWindow: Sendable {
    /// A call with at least this many claims is a bulk call.
    static let bulkClaims = Submission.smallestBulk
    /// The limit ends when this many ticks have counted since `ended` last received a rejected claim.
    static let quietTicks = 8
    /// A rejected call gets a random delay from this range, so that clients do not all retry at the same time.
    static let retryAfterMilliseconds: Range<UInt64> = 250..<500
    /// A controller rejects bulk calls while it has this many claims in progress, even before the leader has rejected any. They are enough
    /// to fill a log entry. At the start of an overload, further claims would keep the leader so busy that it would report the overload late.
    static let fixedLimit = 4_096
    /// The limit while extensions wait in `ExtensionWindow`. The leader does not see those, and would give their space in its
    /// log entries to claims. By default, the leader reserves about 200 operations of each entry for claims. The limit is
    /// about a third of that, because three controllers share them.
    static let limitWhileExtensionsWait = 64

    private var inProgress = 0
    private var limit: Double?
    private var ticksLeft = 0

    /// Whether rejections by the leader have caused a limit, or so many claims are in progress that an overload may be beginning.
    var isBusy: Bool { self.limit != nil || self.inProgress >= Self.fixedLimit / 4 }

    private var isBelowLimit: Bool { Double(self.inProgress) < self.limit ?? .infinity }

    /// Whether another bulk call may start. If none is in progress, one always may, so that the limit can grow again.
    var admitsCall: Bool { self.isBelowLimit && self.inProgress < Self.fixedLimit }

    var admitsCallWhileExtensionsWait: Bool { self.admitsCall && self.inProgress < Self.limitWhileExtensionsWait }

    mutating func started(_ count: Int) { self.inProgress += count }

    /// Records the outcomes of the claims of one call.
    mutating func ended(_ outcomes: some Sequence<LeaseStatistics.Outcome>) {
        var (count, change) = (0, 0.0)
        for outcome in outcomes {
            count += 1
            switch outcome {
            case .applied, .held, .denied: change += 1 / 32
            case .never, .unknown: break
            case .shed:
                change -= 1
                self.limit = min(self.limit ?? .infinity, Double(self.inProgress))
                self.ticksLeft = Self.quietTicks
            }
        }
        self.limit = self.limit.map { max($0 + change, 1) }
        self.inProgress -= count
    }

    /// Raises or removes the limit after a time without rejections. Call this every `LeaseManagerWorker.checkInterval`.
    mutating func tick() {
        guard self.isBelowLimit else { return }
        self.ticksLeft = max(self.ticksLeft - 1, 0)
        if self.ticksLeft == 0 { self.limit = nil }
        guard self.ticksLeft <= Self.quietTicks / 2 else { return }
        self.limit = self.limit.map { 2 * $0 }
    }
}
