/// Describes which operations the leader accepts from busy accounts at present, for metrics.
package struct OperationLoad: Sendable, Hashable {
    /// `nil` while the leader accepts claims. Otherwise, the delay after which clients should try to claim again, in
    /// milliseconds.
    package var claimRetryAfterMilliseconds: UInt32?
    /// Each lease has a fixed `LeaseKey.sheddingBucket`, a number in 0..<128. Extensions are accepted only if this
    /// number is below `admittedBuckets`. With 128, all extensions are accepted. The controllers' own leases are
    /// exempt.
    package var admittedBuckets: UInt8
    /// The duration that the leader grants for extensions, in percent of the requested duration.
    package var durationPercent: UInt16

    package init(
        claimRetryAfterMilliseconds: UInt32? = nil,
        admittedBuckets: UInt8 = 128,
        durationPercent: UInt16 = 100
    ) {
        self.claimRetryAfterMilliseconds = claimRetryAfterMilliseconds
        self.admittedBuckets = admittedBuckets
        self.durationPercent = durationPercent
    }
}
