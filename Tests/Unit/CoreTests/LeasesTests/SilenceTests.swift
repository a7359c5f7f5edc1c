import HoldfastConsensus
import HoldfastLeases
import Testing

@Suite struct SilenceTests {
    private var scene = Scene()

    @Test("the next entry is due after a minute, after 11 s with leases, or at an expiry")
    mutating func nextEntry() {
        self.scene.tick(1_000)
        #expect(self.scene.state.nextEntry == at(61_000))
        self.scene.claim(by: "a", for: 15_000, clock: 2_000)
        #expect(self.scene.state.nextEntry == at(13_000))
        self.scene.tick(13_000)
        #expect(self.scene.state.nextEntry == at(17_001))
        #expect(self.scene.tick(17_001).count == 1)
        #expect(self.scene.state.nextEntry == at(77_001))
    }

    @Test("a cluster with controllers of the previous release keeps an entry each second")
    mutating func previousRelease() {
        self.scene.version = 10
        self.scene.tick(1_000)
        #expect(self.scene.state.nextEntry == at(2_000))
    }

    @Test("many stored results keep an entry each second")
    mutating func manyResults() {
        for _ in 1..<10_000 { self.scene.revoke(by: "a", clock: 1_000) }
        #expect(self.scene.state.nextEntry == at(61_000))
        self.scene.revoke(by: "a")
        #expect(self.scene.state.nextEntry == at(2_000))
    }

    @Test("the entry that is due opens a closed cluster, and ends an old account token")
    mutating func otherReasons() {
        self.scene.state = LeaseState().restored(Founding(date: 0, salt: 1), backupDate: 0)
        self.scene.apply(.changeRestoration(.open(waitMilliseconds: 5_000)), clock: 1_000)
        self.scene.state.estimatedTime = at(4_000)
        #expect(self.scene.state.closed == .waiting(milliseconds: 2_000))
        #expect(self.scene.state.nextEntry == at(6_000))
        self.scene.tick(6_000)
        #expect(self.scene.state.closed == nil)

        let account = StoredAccount.active(.user, tokenHash: "new", models: [0])
        let version = self.scene.state.accounts.version
        self.scene.apply(.rotateToken("ci", to: account, oldHash: "old", milliseconds: 2_500, version: version))
        #expect(self.scene.state.nextEntry == at(9_000) && self.scene.state.accounts.oldTokens.count == 1)
        self.scene.tick(9_000)
        #expect(self.scene.state.accounts.oldTokens.isEmpty)
    }

    @Test("guarantee 2: a reader's estimate shortens the remaining time, but changes neither the state nor a result")
    mutating func estimate() {
        self.scene.claim(by: "a", for: 5_000, clock: 1_000)
        let digest = self.scene.state.digest
        self.scene.state.estimatedTime = at(4_000)
        #expect(self.scene.state.lease(key("db"))?.remainingMilliseconds == 2_000)
        #expect(self.scene.state.secondsOverdue == 0)
        self.scene.state.estimatedTime = at(9_001)
        #expect(self.scene.state.lease(key("db"))?.remainingMilliseconds == 0)
        #expect(self.scene.state.secondsOverdue == 3 && self.scene.state.digest == digest)
        #expect(self.scene.claim(by: "b", clock: 2_000) == held("a", 1, 4_000))
    }

    @Test("the first renewal after a silence may wait for others")
    mutating func firstRenewal() {
        self.scene.claim(by: "a", for: 30_000, clock: 1_000)
        let renewal = self.scene.operation(.extend(key("db"), holder: "a", milliseconds: 30_000))
        self.scene.state.estimatedTime = at(11_000)
        #expect(self.scene.state.assess(renewal).urgency == .routine(20_000))
    }

    @Test("guarantee 5: under constant load and without empty entries, a lease expires on time")
    mutating func noStarvation() {
        self.scene.claim(by: "a", for: 5_000, clock: 1_000)
        for time: UInt64 in stride(from: 1_020, to: 7_000, by: 20) {
            self.scene.claim("busy", by: "b", clock: time)
            #expect((self.scene.state.lease(key("db")) == nil) == (time > 6_000))
        }
    }
}
