import Glibc
import HoldfastHolding
import NIOCore
import SwiftOverlayShims

/// A point in time, in nanoseconds since the machine was started. The clock continues while the machine is suspended,
/// because leases also expire during that time.
///
/// `ContinuousClock.Instant` uses the same clock, but it is too slow: its 128-bit arithmetic took a tenth of this
/// program's processor time. For the same reason, this program mostly uses `TimeAmount` instead of `Duration`.
struct Instant: Sendable, Hashable, Comparable {
    var nanoseconds: Int64

    static let distantFuture = Instant(nanoseconds: .max)

    static var now: Instant {
        var time = timespec()
        // This cannot fail, because every supported Linux has this clock.
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Instant(nanoseconds: Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec))
    }

    static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

    static func + (left: Instant, right: TimeAmount) -> Instant {
        Instant(nanoseconds: left.nanoseconds + right.nanoseconds)
    }

    static func - (left: Instant, right: Instant) -> TimeAmount { .nanoseconds(left.nanoseconds - right.nanoseconds) }

    static func += (left: inout Instant, right: TimeAmount) { left.nanoseconds += right.nanoseconds }
}

extension TimeAmount {
    static func * (left: TimeAmount, right: Double) -> TimeAmount {
        .nanoseconds(Int64((Double(left.nanoseconds) * right).rounded()))
    }

    static func / (left: TimeAmount, right: TimeAmount) -> Double {
        Double(left.nanoseconds) / Double(right.nanoseconds)
    }

    /// The duration in whole milliseconds, rounded towards zero.
    var wholeMilliseconds: Int64 { self.nanoseconds / 1_000_000 }

    var inSeconds: Double { Double(self.nanoseconds) / 1e9 }
}

/// Computes the safe time of a lease: how long its holder can rely on it, counted from when the holder sent the
/// request.
enum SafeTime {
    static func of(_ granted: TimeAmount) -> TimeAmount { TimeAmount(safeTime(ofGranted: Duration(granted))) }
}
