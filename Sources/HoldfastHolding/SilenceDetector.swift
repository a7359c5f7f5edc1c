package import HoldfastUtilities

/// Decides whether the controller at the other end of a connection is silent. This type has no side effects.
///
/// If a program waits for a call and the controller sends nothing for a while, the client sends a ping. The controller
/// is silent if it then still sends nothing. Both times grow with the measured time until a response, so a slow
/// controller or a slow link is not mistaken for a silent one.
package struct SilenceDetector: Sendable {
    package enum Action: Sendable {
        case ping
        case reportSilence
    }

    /// The shortest times before and after the ping. Together, they are about as long as an election.
    private static let shortestTimes = (beforePing: Duration.milliseconds(150), afterPing: Duration.milliseconds(350))
    /// The limit of `usualWait`. With longer waits, the calls time out before this type could report anything.
    private static let longestWait = Duration.seconds(2)

    /// How long the client recently had to wait for a response. A long wait raises this at once, and each short one
    /// halves it. The wait for the response to a ping includes the time before the ping. So if a controller answers
    /// only pings, for example during an outage, the time between two pings doubles.
    private var usualWait = Duration.zero
    /// The last two round trips of a ping or the log-in. `usualWait` does not fall below the shorter one, because the
    /// responses to concurrent calls can follow each other much more quickly.
    private var roundTrips: (Duration, Duration)
    private var openCalls = 0
    /// Since when the client has waited for a response. Nil if it waits for none.
    private var waitStart: Uptime?
    private var pingTime: Uptime?

    package private(set) var isSilent = false

    /// - Parameter roundTrip: how long the log-in has taken.
    package init(roundTrip: Duration) {
        self.roundTrips = (roundTrip, roundTrip)
        self.raiseUsualWait(to: roundTrip)
    }

    /// When the caller must call `check`. Nil if no timer is needed.
    package var deadline: Uptime? {
        guard let waitStart = self.waitStart, !self.isSilent else { return nil }
        return self.pingTime.map { $0 + max(Self.shortestTimes.afterPing, self.usualWait * 4) }
            ?? waitStart + max(Self.shortestTimes.beforePing, self.usualWait * 2)
    }

    /// Records that the client has sent a call for which a program waits.
    package mutating func callBegan(now: Uptime) {
        self.openCalls += 1
        self.waitStart = self.waitStart ?? now
    }

    /// Records that such a call has ended. If it has got a response, call `responded` afterwards.
    package mutating func callEnded() { self.openCalls -= 1 }

    /// Records a response to any call, even if it is an error.
    package mutating func responded(now: Uptime) {
        if let waitStart = self.waitStart {
            self.usualWait /= 2
            self.raiseUsualWait(to: max(now - waitStart, min(self.roundTrips.0, self.roundTrips.1)))
        }
        (self.waitStart, self.pingTime, self.isSilent) = (self.openCalls > 0 ? now : nil, nil, false)
    }

    /// Records how long a ping has taken. Call `responded` too.
    package mutating func measured(roundTrip: Duration) { self.roundTrips = (self.roundTrips.1, roundTrip) }

    package mutating func check(now: Uptime) -> Action? {
        guard let due = self.deadline, due <= now else { return nil }
        // If this check is late, the client itself is slow, and may not have read a response yet.
        self.raiseUsualWait(to: now - due)
        guard self.pingTime != nil else {
            self.pingTime = now
            return .ping
        }
        self.isSilent = self.deadline.map { $0 <= now } == true
        return self.isSilent ? .reportSilence : nil
    }

    private mutating func raiseUsualWait(to time: Duration) {
        self.usualWait = min(max(self.usualWait, time), Self.longestWait)
    }
}
