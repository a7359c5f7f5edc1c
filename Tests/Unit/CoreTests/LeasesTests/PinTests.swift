import HoldfastLeases
import Testing

/// Tests pins. A lease with a pin does not expire, even if its holder no longer extends it.
@Suite struct PinTests {
    @Test("guarantee 4: a pinned lease does not expire when its time has passed")
    func doesNotExpire() {
        var scene = Scene()
        scene.claim(by: "x")
        #expect(scene.pin(by: "p") == .pinned(true))
        #expect(scene.tick(1_000_000).isEmpty)
        let lease = scene.state.lease(key("db"))
        #expect(lease?.isPinned == true)
        #expect(lease?.remainingMilliseconds == 0)
        #expect(scene.claim(by: "y", clock: 1_000_000) == held("x", 1, 0, isPinned: true))
        #expect(scene.state.nextExpiry == nil)
    }

    @Test("guarantee 4: the holder can extend a pinned lease after its time has passed, and keeps its token")
    func extendOverdue() {
        var scene = Scene()
        scene.claim(by: "x")
        scene.pin(by: "p")
        #expect(scene.extend(by: "x", clock: 50_000) == granted("x", 1, 5_000))
        scene.unpin(by: "p")
        #expect(scene.state.nextExpiry == at(55_001))
    }

    @Test("guarantee 4: an overdue lease expires with the next entry after its last pin is removed")
    func unpin() {
        var scene = Scene()
        scene.claim(by: "x")
        scene.pin(by: "p")
        scene.pin(by: "q")
        scene.tick(9_000)
        #expect(scene.unpin(by: "p") == .pinned(true))
        #expect(scene.tick(9_000).isEmpty)
        #expect(scene.unpin(by: "q") == .pinned(false))
        #expect(scene.state.lease(key("db"))?.holder == "x")
        #expect(scene.state.nextExpiry == at(5_001))
        #expect(scene.tick(9_000) == [.expired(key("db"), holder: "x", token: FencingToken(1))])
    }

    @Test("guarantee 4: an operator's unpin removes all pins")
    func operatorUnpin() {
        var scene = Scene()
        scene.claim(by: "x")
        scene.pin(by: "p")
        scene.pin(by: "q")
        #expect(scene.unpin(by: nil) == .pinned(false))
        #expect(scene.state.pins(key("db")).isEmpty)
        #expect(scene.tick(5_001).count == 1)
    }

    @Test("guarantee 4: a pin of a free key applies to the next holders")
    func inherited() {
        var scene = Scene()
        #expect(scene.pin(by: "p") == .pinned(true))
        scene.claim(by: "x")
        #expect(scene.tick(100_000).isEmpty)
        #expect(scene.revoke(by: "x") == .revoked)
        scene.claim(by: "y", clock: 100_000)
        #expect(scene.tick(200_000).isEmpty)
        #expect(scene.state.lease(key("db"))?.isPinned == true)
    }

    @Test("a repeated pin counts once, and removing a pin that does not exist changes nothing")
    func idempotent() {
        var scene = Scene()
        scene.pin(by: "p")
        scene.pin(by: "p")
        #expect(scene.state.pins(key("db")) == ["p"])
        #expect(scene.unpin(by: "q") == .pinned(true))
        #expect(scene.unpin(by: "p") == .pinned(false))
        #expect(scene.unpin(by: "p") == .pinned(false))
        #expect(scene.unpin("other", by: nil) == .pinned(false))
    }

    @Test("the number of pins of a key is limited")
    func bounded() {
        var scene = Scene()
        for number in 0..<LeaseLimits.pinsPerKey {
            #expect(scene.pin(by: "p\(number)") == .pinned(true))
        }
        guard case .refused = scene.pin(by: "one more") else {
            Issue.record("a pin above the limit was accepted")
            return
        }
        #expect(scene.pin(by: "p0") == .pinned(true))
        #expect(scene.state.pins(key("db")).count == LeaseLimits.pinsPerKey)
    }

    /// Returns a test state in which a pinned lease (one that does not expire) has just changed its holder. The holder
    /// x had the lease, y and z queued for it, and y received it at time 0.
    private func grantToStandby(version: UInt8) throws -> Scene {
        var scene = Scene()
        scene.version = version
        scene.claim(by: "x")
        for holder in ["y", "z"] as [Holder] {
            var claim = scene.operation(
                .candidate(key("db"), holder: holder, milliseconds: 60_000, priority: 0, requestsHandover: false)
            )
            claim.token = FencingToken(1)
            _ = scene.apply(claim)
        }
        scene.pin(by: "before")
        scene.revoke(by: "x")
        scene.pin(by: "after")
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        return scene
    }

    @Test(
        "the version of the granting entry decides whether a dead standby keeps a pinned lease",
        arguments: [8, 9] as [UInt8],
        [8, 9] as [UInt8]
    )
    func deadStandby(version: UInt8, laterVersion: UInt8) throws {
        var scene = try self.grantToStandby(version: version)
        scene.version = laterVersion
        scene.tick(4_001)
        #expect(scene.state.lease(key("db"))?.holder == (version == 8 ? "y" : nil))
        #expect(scene.state.pins(key("db")).count == 2)
    }

    @Test(
        "a standby confirms its grant with a claim or an extension, also under an older leader",
        arguments: [true, false]
    )
    func confirmation(isClaim: Bool) throws {
        var scene = try self.grantToStandby(version: 9)
        scene.version = 8
        if isClaim { scene.claim(by: "y") } else { scene.extend(by: "y") }
        #expect(scene.tick(1_000_000).isEmpty)
    }

    @Test("the second standby must also confirm a pinned lease")
    func secondStandby() throws {
        var scene = try self.grantToStandby(version: 9)
        scene.revoke(by: "y")
        #expect(scene.tick(4_001) == [.expired(key("db"), holder: "z", token: FencingToken(3))])
    }
}
