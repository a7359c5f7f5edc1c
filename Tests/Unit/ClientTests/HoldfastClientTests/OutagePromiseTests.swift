import HoldfastHolding
import Testing

@Suite struct OutagePromiseTests {
    /// The time that a client gets to connect to the new leader, and to receive its answer.
    private static let reconnection = Duration.seconds(2)

    /// Returns whether the holder gets an extension before its program must stop. The outage begins just before the
    /// extension is due, and every request during it is lost.
    private func survives(_ outage: Duration, duration: Duration, isRefused: Bool, seed: UInt64) throws -> Bool {
        let terms = HoldingTerms(duration: duration)
        var holding = LeaseHolding(terms: terms, waiting: nil, seed: seed, now: .zero)
        var (now, events) = (Duration.zero, [LeaseHolding.Event.timer])
        while true {
            for case .send(let attempt) in holding.handle(events.removeFirst(), now: now) {
                if now >= terms.renewAfter + outage {
                    return now + Self.reconnection < safeTime(ofGranted: duration) - terms.grace
                } else if now == .zero {
                    events.append(.answered(attempt, .granted(token: 1, remaining: duration, sessionVersion: 0)))
                } else if isRefused {
                    events.append(.answered(attempt, .failed("no leader")))
                }
            }
            if events.isEmpty { (now, events) = (try #require(holding.deadline), [.timer]) }
        }
    }

    @Test("a lease survives 40 % of its duration without a leader", arguments: [30, 31, 45, 60, 600], [false, true])
    func longestOutage(seconds: Int, isRefused: Bool) throws {
        let duration = Duration.seconds(seconds)
        for seed in 0..<20 as Range<UInt64> {
            #expect(
                try self.survives(
                    duration * 0.4 + .milliseconds(1),
                    duration: duration,
                    isRefused: isRefused,
                    seed: seed
                )
            )
            #expect(try !self.survives(duration * 0.67, duration: duration, isRefused: isRefused, seed: seed))
        }
    }
}
