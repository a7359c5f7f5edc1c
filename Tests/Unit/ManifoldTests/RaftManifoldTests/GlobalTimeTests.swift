import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

/// Tests how the leader sets the global time of log entries, with a simulated clock.
@Suite struct GlobalTimeTests {
    private static let status = RaftStatus(
        id: 1,
        role: .leader,
        term: 2,
        commitIndex: 0,
        appliedIndex: 0,
        leader: nil,
        isServing: true
    )

    @Test(
        "guarantee 5: under constant load and without clock ticks, global time advances and leases expire on time",
        arguments: [firstSeed]
    )
    func noStarvation(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let replica = LeaseReplica()
        let meter = RaftMeter(Self.status, now: .seconds(100))
        var now = Uptime.seconds(100)
        let leaderClock = ClockBase(globalTime: .zero, now: now)
        meter.clockChanged(leaderClock)
        let key = LeaseKey(namespace: "n", model: "m", name: "due")
        var freedAt: Uptime?
        var slowest = Duration.zero
        for number in 0..<4_000 as Range<UInt64> {
            // Each entry is proposed as soon as the previous one is applied, so the log is never idle.
            let clock = leaderClock.globalTime(at: now)
            let command: LeaseCommand =
                number == 0
                ? .claim(key, holder: "a", milliseconds: 5_000)
                : .claim(LeaseKey(namespace: "n", model: "m", name: "busy"), holder: "b", milliseconds: 60_000)
            let operation = LeaseOperation(
                id: OperationID(high: 1, low: number),
                notAfter: clock.advanced(byMilliseconds: 1_000),
                command: command
            )
            let proposedAt = now
            let commit = Duration.microseconds(Int64(random.next() % 20_000))
            slowest = max(slowest, commit)
            now += commit
            let old = replica.globalTime
            let entry = LeaseBatch(clock: clock, operations: [operation]).encoded()
            let (_, events) = try replica.apply(entry)
            let output = LeaseMachine.Output(events: events, timeBefore: old, timeAfter: replica.globalTime)
            meter.applied(output, after: commit, now: now)
            #expect(replica.globalTime == clock, "seed \(seed)")
            // Global time (`clock`) must never run faster than the simulated time. It was 0 when the simulated time was
            // 100 s.
            #expect(clock.milliseconds <= UInt64((proposedAt - .seconds(100)).wholeMilliseconds), "seed \(seed)")
            if freedAt == nil, replica.read({ $0.lease(key) == nil }) { freedAt = now }
        }
        let lag = meter.statistics(Self.status, replica, now: now).worstClockLagSeconds
        // `lag` is the most that global time was behind the leader's clock. An entry carries the time at which it was
        // proposed, and is applied up to 20 ms later. Global time then keeps this value until the next entry is
        // applied, up to 20 ms after that. So the lag is at most 40 ms, plus 2 ms for rounding.
        #expect(lag <= 2 * 0.020 + 0.002, "seed \(seed)")
        guard let freedAt else {
            Issue.record("seed \(seed): the lease never ended")
            return
        }
        #expect(freedAt - .seconds(100) > .seconds(5), "seed \(seed)")
        #expect(freedAt - .seconds(105) <= slowest + slowest + .milliseconds(2), "seed \(seed)")
        #expect(meter.statistics(Self.status, replica, now: now).expiries[.other] == 1)
    }

    @Test("a leader's lag is measured by its clock, and a follower's lag by the time since the last change")
    func lag() throws {
        let replica = LeaseReplica()
        let meter = RaftMeter(Self.status, now: .seconds(10))
        #expect(meter.statistics(Self.status, replica, now: .seconds(12)).clockLagSeconds == 2)
        _ = try replica.apply(LeaseBatch(clock: GlobalTime(milliseconds: 100), operations: []).encoded())
        let output = LeaseMachine.Output(events: [], timeBefore: .zero, timeAfter: replica.globalTime)
        meter.applied(output, after: nil, now: .seconds(13))
        #expect(meter.statistics(Self.status, replica, now: .seconds(14)).clockLagSeconds == 1)
        meter.clockChanged(ClockBase(globalTime: replica.globalTime, now: .seconds(20)))
        #expect(meter.statistics(Self.status, replica, now: .milliseconds(20_500)).clockLagSeconds == 0.5)
    }
}
