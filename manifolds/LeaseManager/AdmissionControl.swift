import HoldfastResources
import Leases
import Utilities

/// Rejects operations on this controller while the leader is overloaded, so that the leader does not have to reject
/// them. The leader reports which operations it does not accept at present.
///
/// One in 64 of the operations that the leader does not accept is sent to it anyway. The leader's response contains a
/// new report, which shows whether the overload has ended.
enum AdmissionControl {
    private static let sampling: UInt64 = 64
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
        switch operation.command {
        case .revoke, .pin, .unpin, .resolve, .account: return nil
        case .claim(let key, _, _), .candidate(let key, _, _, _, _):
            guard let retryAfter = load.claimRetryAfterMilliseconds, !key.isSingularController else { return nil }
            return Self.rejection(of: operation.id, retryAfter: UInt64(retryAfter), now: now)
        case .extend(let key, _, _):
            guard Self.shedsExtension(of: key, load: load),
                var rejection = Self.rejection(of: operation.id, retryAfter: Self.extensionRetryAfter, now: now)
            else { return nil }
            if let expiry = leaseExpiry(), let retryAfter = rejection.retryAfterMilliseconds {
                // Use at most a quarter of the remaining time of the lease, so that several attempts are possible
                // before it expires.
                rejection.retryAfterMilliseconds = min(retryAfter, UInt64(max((expiry - now).wholeMilliseconds / 4, 1)))
            }
            return rejection
        }
    }

    private static func rejection(of id: OperationID, retryAfter: UInt64, now: Uptime) -> Rejection? {
        // Send one in 64 operations to the leader anyway. A hash of the id and the time selects them. Without the time,
        // all retries of an operation would get the same decision, because they have the same id.
        let mixed = (id.low ^ UInt64(truncatingIfNeeded: now.wholeMilliseconds / 100)) &* 0x9E37_79B9_7F4A_7C15
        guard (mixed >> 32) % Self.sampling != 0 else { return nil }
        // Return one to two times the given delay, so that the clients do not all retry at the same time.
        let spread = retryAfter * ((mixed >> 48) % 1_024) / 1_024
        return Rejection(.overloaded, retryAfterMilliseconds: retryAfter + spread)
    }
}
