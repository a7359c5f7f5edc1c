/// Reduces the number of lease extensions during an overload. Times are in seconds.
///
/// First, extensions are granted for up to twice the requested duration, so that holders extend their leases less
/// often. If that is not enough, the extensions of some leases are rejected. These are always the same leases, so that
/// all other leases keep their holders.
///
/// To select the leases, a hash divides them into 128 buckets (`LeaseKey.sheddingBucket`). Extensions are accepted only
/// if the number of the lease's bucket is below the *bucket limit*. This limit applies only to accounts whose own
/// extensions have had to wait too long in the queue.
///
/// Holders whose leases were extended at the same time also send their next extensions at the same time. So the load
/// has peaks. Between two peaks, all extensions are accepted, but the limit is kept for the next peak.
struct ExtensionOverloadControl: Sendable {
    private static let allBuckets = 128.0
    private static let longestDurationPercent = 200

    /// Values that are measured during an *interval* or a *window*. After each interval, the granted duration and the
    /// bucket limit are adjusted. After each window, the load is checked for the beginning or the end of a peak. An
    /// interval lasts `ThroughputEstimate.observationInterval`, and a window lasts half as long.
    private struct Measurement: Sendable {
        var accepted = 0
        /// The estimated number of extensions that clients have asked for, including rejected ones. Retries do not
        /// count.
        var requested = 0.0
        var proposed = 0
        /// How many extensions could have been proposed in this time.
        var capacity = 0.0
        /// After each batch, the queue estimates how long it needs to propose the remaining extensions. This is the
        /// shortest of these estimates.
        var shortestDrainTime = Double.infinity
    }

    /// The duration to grant for extensions, in percent of the requested duration.
    private(set) var durationPercent = 100
    /// Extensions are accepted only for leases whose bucket is below this limit, unless `isPaused` is true. With the
    /// limit `allBuckets`, the extensions of all leases are accepted.
    private var bucketLimit = Self.allBuckets
    /// Whether `bucketLimit` is ignored at the moment, because the load is between two peaks.
    private var isPaused = false

    /// How long an extension can wait in the queue, on average: until its lease expires or its deadline passes,
    /// whichever is first.
    private var allowedWait = 0.0
    /// The average remaining time of a lease when an extension for it arrives. This is also used as an estimate of the
    /// time between two extensions by the same holder.
    private(set) var renewalInterval = 0.0
    /// The time that the queue needs to propose all queued extensions, estimated after the last batch.
    private var drainTime = 0.0

    /// The demand in the last window. This is the estimated number of requested extensions, including rejected ones,
    /// divided by the number that could be proposed. For example, 1.5 means that there were 50 % too many.
    private var currentDemand = 1.0
    /// The average demand (see `currentDemand`) over about one `renewalInterval`.
    private var averageDemand = 0.0
    /// Like `averageDemand`, but only with the extensions that were accepted.
    private var averageLoad = 0.0
    /// The load from accepted extensions during peaks. It is an average like `averageLoad`, but it rises quickly and
    /// falls slowly.
    private var peakLoad = 0.0
    /// For how many intervals in a row the demand has been less than half of the capacity.
    private var quietIntervals = 0

    private var window = Measurement()
    private var interval = Measurement()

    /// Extensions are currently accepted only for leases whose bucket is below this number. It is 128 if the extensions
    /// of all leases are accepted.
    var admittedBuckets: UInt8 { UInt8(self.currentLimit) }

    /// Whether the extensions of some leases are currently rejected.
    var isShedding: Bool { self.currentLimit < Self.allBuckets }

    /// Whether the extensions of some leases are rejected, or were rejected recently and may be rejected again at the
    /// next peak.
    var hasBucketLimit: Bool { self.bucketLimit < Self.allBuckets }

    /// Whether extensions are being rejected or may soon be: `bucketLimit` is already lowered, or the queue is so long
    /// that it may soon be lowered.
    var mayShed: Bool { self.hasBucketLimit || self.drainTime > self.allowedWait * 0.5 }

    /// The fraction of the next batch to reserve for claims. The fraction refers to the space that is left after the
    /// critical operations. Even if it is 0, the scheduler reserves a twentieth of the whole batch for claims.
    ///
    /// Extensions get the space that they need, and half of the rest is reserved for claims. For example, if extensions
    /// need 60 % of the space, the result is 0.2. The result is 0 if the queued extensions could then not be proposed
    /// in time.
    var shareForClaims: Double {
        let share = (1 - self.currentDemand) / 2
        return share > 0 && self.drainTime <= (self.allowedWait - self.drainTime) * share ? share : 0
    }

    /// Whether an overload of extensions has ended. This is true if new extensions need less than three quarters of the
    /// capacity, and the queued ones can be proposed in time. The queue can still contain many old extensions.
    var isRecovering: Bool { self.shareForClaims > 0.125 }

    /// Records that an extension was added to the queue with the high priority of a needed renewal
    /// (`Assessment.isDue`).
    ///
    /// - Parameters:
    ///   - allowedWait: the time until the lease expires or the deadline of the extension passes, whichever is first.
    ///   - leaseLeft: the time until the lease expires, or nil if that is unknown.
    ///   - isLimited: whether the bucket limit applies to the account.
    mutating func extensionQueued(allowedWait: Double, leaseLeft: Double?, isLimited: Bool) {
        let requested = isLimited ? Self.allBuckets / self.currentLimit : 1
        self.window.requested += requested
        self.interval.requested += requested
        self.interval.accepted += 1
        Self.smooth(&self.allowedWait, max(allowedWait, 0))
        if let leaseLeft { Self.smooth(&self.renewalInterval, max(leaseLeft, 0)) }
    }

    /// Call this after each batch.
    ///
    /// - Parameters:
    ///   - proposed: the number of extensions in the batch.
    ///   - capacity: how many extensions the batch had space for.
    ///   - drainTime: the time that the queue needs to propose the remaining extensions.
    mutating func batchFinished(proposed: Int, capacity: Double, drainTime: Double) {
        self.window.capacity += capacity
        self.interval.capacity += capacity
        self.interval.proposed += proposed
        self.interval.shortestDrainTime = min(self.interval.shortestDrainTime, drainTime)
        self.drainTime = drainTime
    }

    /// Call this after the queue was idle for `time`. The extensions of all leases are then accepted until the next
    /// peak.
    mutating func idled(for time: Double) {
        self.setPaused(self.hasBucketLimit)
        self.currentDemand = 0
        self.drainTime = 0
        // No extensions arrived while the queue was idle, so reduce the averages in proportion to the idle time.
        let weight = min(time / max(self.renewalInterval, 1e-9), 1)
        self.averageLoad *= 1 - weight
        self.averageDemand *= 1 - weight
        self.peakLoad *= 1 - weight / 3
    }

    /// Detects the beginning and the end of a load peak. Call this after each window, which lasts half of
    /// `ThroughputEstimate.observationInterval`.
    ///
    /// - Returns: true if the caller must now reject the queued extensions whose bucket is `admittedBuckets` or higher.
    mutating func windowEnded() -> Bool {
        guard self.window.capacity > 0 else { return false }
        self.currentDemand = self.window.requested / self.window.capacity
        self.window = Measurement()
        guard self.hasBucketLimit else {
            self.isPaused = false
            return false
        }
        if self.isPaused {
            guard self.drainTime > self.allowedWait * 0.25 else { return false }
            self.setPaused(false)
            return true
        }
        if self.currentDemand < 0.9, self.drainTime <= self.allowedWait * 0.5 {
            self.setPaused(true)
            self.raiseBucketLimit(to: self.bucketLimit + 0.02 * Self.allBuckets)
        }
        return false
    }

    /// Call this after each interval, to adjust the granted duration and the bucket limit to the load.
    ///
    /// After each batch, the queue estimates how long it needs to propose the remaining extensions. If all estimates in
    /// the interval were longer than `targetWait`, this method increases the granted duration. If the duration is
    /// already at its maximum, this method can lower the bucket limit instead. When there is enough capacity, it
    /// reverses these changes.
    ///
    /// - Returns: true if the caller must now reject the queued extensions whose bucket is `admittedBuckets` or higher.
    mutating func intervalEnded(length: Double, targetWait: Double) -> Bool {
        defer { self.interval = Measurement() }
        let interval = self.interval
        guard interval.capacity > 0 else { return false }
        let load = Double(interval.accepted) / interval.capacity
        let demand = interval.requested / interval.capacity
        let weight = min(max(length / max(self.renewalInterval, 1e-9), 0.01), 1)
        self.averageLoad += weight * (load - self.averageLoad)
        self.averageDemand += weight * (demand - self.averageDemand)
        self.peakLoad += (load > self.peakLoad ? 0.25 : weight / 3) * (min(load, 2) - self.peakLoad)
        self.quietIntervals = demand < 0.5 ? self.quietIntervals + 1 : 0

        if interval.shortestDrainTime > targetWait {
            if self.durationPercent < Self.longestDurationPercent {
                self.durationPercent = min(self.durationPercent * 5 / 4, Self.longestDurationPercent)
            } else if !self.isPaused, interval.shortestDrainTime > self.allowedWait * (self.isShedding ? 0.25 : 0.75) {
                return self.lowerBucketLimit(interval, demand: demand)
            }
        } else if self.hasBucketLimit {
            if self.averageDemand < 0.9 {
                self.bucketLimit = Self.allBuckets
            } else if self.quietIntervals >= 2 {
                // Raise the limit slowly. If the extensions of all leases were accepted at once, they would cause the
                // next peak.
                self.raiseBucketLimit(to: self.bucketLimit * 1.15)
            } else if self.averageLoad < 0.9 {
                self.raiseBucketLimit(to: self.bucketLimit + 0.01 * Self.allBuckets)
            }
        } else if self.durationPercent > 100 {
            // Holders of shorter leases extend them more often. So reduce the granted duration only if there is
            // capacity for more extensions.
            let shorter = max(self.durationPercent * 4 / 5, 100)
            if self.peakLoad * Double(self.durationPercent) / Double(shorter) < 0.8 { self.durationPercent = shorter }
        }
        return false
    }

    /// Lowers `bucketLimit`, so that the extensions of fewer leases are accepted. Returns whether the limit was
    /// lowered.
    ///
    /// For example, if only 70 % of the accepted extensions were proposed, the limit is multiplied by 0.7. This factor
    /// is at least 0.5 and at most 0.95. The limit is never lowered so far that extensions would need less than 85 % of
    /// the capacity.
    private mutating func lowerBucketLimit(_ interval: Measurement, demand: Double) -> Bool {
        let proposedShare = Double(interval.proposed) / Double(max(interval.accepted, 1))
        // If clearly more extensions were proposed than were added to the queue, the queue is already getting shorter.
        // Do not lower the limit then.
        guard interval.accepted > 0, proposedShare < 1.05 else { return false }
        let before = self.bucketLimit
        let fitting = 0.85 * Self.allBuckets / demand
        self.bucketLimit = min(before, max(1, fitting, before * min(max(proposedShare, 0.5), 0.95)))
        return self.bucketLimit < before
    }

    /// Changes `isPaused`, and starts the measurement of the interval again. The demand is calculated from the number
    /// of accepted extensions and the current limit. It would be wrong if the limit had changed during the measurement.
    private mutating func setPaused(_ isPaused: Bool) {
        guard isPaused != self.isPaused else { return }
        self.isPaused = isPaused
        self.interval = Measurement()
    }

    private mutating func raiseBucketLimit(to limit: Double) { self.bucketLimit = min(limit, Self.allBuckets) }

    private var currentLimit: Double { self.isPaused ? Self.allBuckets : self.bucketLimit }

    private static func smooth(_ average: inout Double, _ sample: Double) {
        average += (average == 0 ? 1 : 0.01) * (sample - average)
    }
}
