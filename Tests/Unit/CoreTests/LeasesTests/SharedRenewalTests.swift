import HoldfastLeases
import Testing

@Suite struct SharedRenewalTests {
    private var scene = Scene()

    @Test("holders reach the same moments, with renewals that are due", arguments: [2_000, 10_000, 30_000])
    mutating func holders(duration: UInt64) throws {
        let renewal = self.scene.operation(.extend(key("db"), holder: "a", milliseconds: duration))
        var moments: Set<UInt64> = []
        let outcome = OperationOutcome.applied(granted("a", 1, duration), index: 1)
        for var now in 7 * duration..<8 * duration {
            for _ in 1...4 {
                let delay = renewal.sharedRenewal(after: outcome, now: at(now)) ?? 0
                try check(delay >= duration / 4 && delay <= duration / 3 + 1, "at \(now)")
                now += delay
            }
            moments.insert(now % duration)
        }
        #expect(moments.count == 3 && moments.contains(0))
        self.scene.claim(by: "a", for: duration, clock: 0)
        self.scene.state.estimatedTime = at(duration / 4)
        #expect(self.scene.state.assess(renewal).isDue)
    }

    @Test("a standby shares the moments of holders, but a short candidacy and a prolonged grant do not")
    mutating func others() {
        var claim = self.scene.operation(
            .candidate(key("db"), holder: "b", milliseconds: 60_000, priority: 0, requestsHandover: false)
        )
        let denied = OperationOutcome.applied(held("a", 1, 5_000), index: 1)
        #expect(claim.sharedRenewal(after: denied, now: at(125_000)) == nil)
        claim.token = FencingToken(1)
        #expect(claim.sharedRenewal(after: denied, now: at(125_000)) == 35_000)
        #expect(claim.sharedRenewal(after: .applied(granted("b", 2, 60_001), index: 1), now: at(1)) == nil)
    }

    @Test("the leader collects the renewals of a shared moment, until another operation arrives")
    mutating func collecting() {
        self.scene.claim(by: "a", for: 30_000, clock: 10_000)
        let renewal = self.scene.operation(.extend(key("db"), holder: "a", milliseconds: 30_000))
        var queue = OperationQueue<Submission>()
        func submit(at time: UInt64, _ operation: LeaseOperation?) -> Duration {
            self.scene.state.estimatedTime = at(time)
            let assessment = self.scene.state.assess(operation)
            let submission = Submission(operation: operation, assessment: assessment, deadline: .seconds(60)) { _ in }
            queue.submit([submission], now: .milliseconds(time))
            return queue.proposeBy
        }
        #expect(submit(at: 20_001, renewal) == .milliseconds(20_061))
        #expect(submit(at: 20_050, renewal) == .milliseconds(20_061))
        #expect(submit(at: 20_055, nil) == .zero)
        _ = queue.takeBatch(limit: 10, byteLimit: 1 << 20, now: .milliseconds(20_055))
        #expect(submit(at: 20_081, renewal) == .zero, "a renewal at another time does not wait")
    }

    @Test("more than 500 leases renew at their own moments")
    mutating func manyLeases() {
        for number in 1...500 { self.scene.claim("\(number)", by: "a") }
        #expect(self.scene.state.sharesRenewals)
        self.scene.claim(by: "a")
        #expect(!self.scene.state.sharesRenewals)
    }
}
