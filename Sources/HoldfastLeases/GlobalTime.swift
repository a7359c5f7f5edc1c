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

/// Computes global time on the leader. It stores the global time at which the controller began to work as the leader,
/// and adds the time that has passed since then on the controller's own clock.
package struct ClockBase: Hashable, Sendable {
    private let globalTime: GlobalTime
    private var start: Duration

    /// Starts to compute global time on a controller that has become the leader.
    ///
    /// - Parameters:
    ///   - globalTime: the global time of the controller's lease state, after this state has applied all log entries of
    ///     earlier leaders.
    ///   - now: the current time of the controller's own clock. This clock can start at any value, but it must never go
    ///     back.
    package init(globalTime: GlobalTime, now: Duration) {
        self.globalTime = globalTime
        self.start = now
    }

    /// Leaves a period of the controller's clock out of global time.
    package mutating func skip(_ gap: Duration) { self.start += gap }

    /// Returns the global time to write into a log entry that is proposed at `now`, a time of the controller's own
    /// clock. The result is rounded down to whole milliseconds.
    package func globalTime(at now: Duration) -> GlobalTime {
        let passed = UInt64(clamping: (now - self.start).wholeMilliseconds)
        return self.globalTime.advanced(byMilliseconds: passed)
    }
}
