import HoldfastUtilities

/// A point in global time, which is the cluster's clock for leases. It is counted in milliseconds, and was 0 when the
/// cluster was created.
///
/// The leader writes the global time into each log entry. It measures the passed time with its own clock, so the clocks
/// of the machines can show different times. Global time stops while the cluster has no leader. So a lease can expire
/// later than granted, but never earlier.
package struct GlobalTime: Hashable, Comparable, Sendable {
    package var milliseconds: UInt64

    package init(milliseconds: UInt64) { self.milliseconds = milliseconds }

    package static let zero = GlobalTime(milliseconds: 0)
    /// The global time at which simulations and clusters with fault injection begin: 50 days, which is more than 2³²
    /// milliseconds. Starting this late tests what happens when a controller joins an old cluster. A new controller's
    /// global time is 0 until it applies an entry, so it begins many days behind the others.
    package static let startOfTests = GlobalTime(milliseconds: 50 * 86_400_000)
    package static let distantFuture = GlobalTime(milliseconds: .max)

    package static func < (left: GlobalTime, right: GlobalTime) -> Bool { left.milliseconds < right.milliseconds }

    /// Returns the time that is `milliseconds` after this one. Returns `distantFuture` if the sum is too large.
    package func advanced(byMilliseconds milliseconds: UInt64) -> GlobalTime {
        let (sum, overflow) = self.milliseconds.addingReportingOverflow(milliseconds)
        return GlobalTime(milliseconds: overflow ? .max : sum)
    }

    /// The latest deadline (`LeaseOperation.notAfter`) that an operation may have at this global time.
    package var horizon: GlobalTime { self.advanced(byMilliseconds: LeaseLimits.notAfterHorizonMilliseconds) }

    /// Returns the number of milliseconds from this time to `later`. Returns 0 if `later` is not after this time.
    package func milliseconds(until later: GlobalTime) -> UInt64 {
        later.milliseconds > self.milliseconds ? later.milliseconds - self.milliseconds : 0
    }
}
