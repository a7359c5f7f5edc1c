import HoldfastUtilities
import Testing

@Suite struct ProbeRulesTests {
    /// A clock whose sleeps end at once, and move the time forward.
    private struct JumpingClock: Clock {
        let time = Locked(ContinuousClock.now)
        let minimumResolution = Duration.zero
        var now: ContinuousClock.Instant { self.time.withLock { $0 } }

        func sleep(until deadline: ContinuousClock.Instant, tolerance: Duration?) {
            self.time.withLock { $0 = max($0, deadline) }
        }
    }

    /// Returns the time from the beginning of each probe until that of the next one.
    private func gaps(probeTime: Duration) async throws -> [Duration] {
        let clock = JumpingClock()
        var times: [ContinuousClock.Instant] = []
        try await ProbeRules.waitUntilReady(every: .seconds(2), clock: clock) { _ in
            times.append(clock.now)
            clock.sleep(until: clock.now + probeTime, tolerance: nil)
            return times.count < 40 ? "not yet" : nil
        }
        return zip(times.dropFirst(), times).map { $0 - $1 }
    }

    @Test("during a start, probes begin quickly and slow down to their interval")
    func slowingDown() async throws {
        let gaps = try await self.gaps(probeTime: .zero)
        #expect(gaps.first == .milliseconds(50) && gaps.last == .seconds(2) && gaps == gaps.sorted())
    }

    @Test("a slow probe gets an equally long pause")
    func slowProbe() async throws {
        #expect(try await self.gaps(probeTime: .milliseconds(700)).first == .milliseconds(1_400))
    }
}
