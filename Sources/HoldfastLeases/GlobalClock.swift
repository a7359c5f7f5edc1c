import HoldfastUtilities

/// One controller's estimate of global time: the time of the latest log entry, plus that entry's age.
///
/// A controller applies an entry after the leader has proposed it, so the age never exceeds the time that has really
/// passed. A new leader can therefore continue from its estimate, however long the cluster has been silent.
package struct GlobalClock: Hashable, Sendable {
    /// The longest time between two readings that counts as time that has passed. After a longer gap, the controller's
    /// own clock may have jumped, while no time has passed for the holders.
    package static let longestStep: Duration = .seconds(2)

    /// Whether the age grows. Call `read` before changing this.
    package var isRunning: Bool = false
    /// Nil until the clock is set.
    private var base: GlobalTime?
    private var age: Duration = .zero
    private var lastReading: Duration = .zero

    package init() {}

    package var isSet: Bool { self.base != nil }

    /// Continues from `time`, even if that sets the clock back, because a new leader may have counted less time.
    package mutating func set(to time: GlobalTime, now: Duration) {
        (self.base, self.age, self.lastReading) = (time, .zero, now)
    }

    /// Records a reading of the controller's own clock. Returns false if the time since the previous one is left out.
    @discardableResult package mutating func read(now: Duration) -> Bool {
        let step: Duration = max(now - self.lastReading, .zero)
        self.lastReading += step
        guard self.isRunning, step <= Self.longestStep else { return false }
        self.age += step
        return true
    }

    /// Returns the estimate, rounded down to milliseconds. It is zero until the clock is set.
    package func time(at now: Duration) -> GlobalTime {
        var clock: GlobalClock = self
        clock.read(now: now)
        return self.base?.advanced(byMilliseconds: UInt64(clamping: clock.age.wholeMilliseconds)) ?? .zero
    }
}
