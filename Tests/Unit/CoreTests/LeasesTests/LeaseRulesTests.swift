import HoldfastLeases
import Testing

@Suite struct LeaseRulesTests {
    @Test("guarantee 1: the first claim of a free key gets token 1, and the next grant gets a larger token")
    func claim() {
        var scene = Scene()
        #expect(scene.claim("a", by: "x") == granted("x", 1, 5_000))
        #expect(scene.claim("b", by: "y", for: 2_000) == granted("y", 2, 2_000))
        #expect(scene.state.count == 2)
        #expect(scene.state.lease(key("a"))?.holder == "x")
        #expect(scene.state.lease(key("c")) == nil)
    }

    @Test("guarantee 1: the result of a claim for a held key contains the holder, its token and the remaining time")
    func heldByAnother() {
        var scene = Scene()
        scene.claim(by: "x", clock: 100)
        #expect(scene.claim(by: "y", clock: 1_100) == held("x", 1, 4_000))
        #expect(scene.extend(by: "y", clock: 1_100) == held("x", 1, 4_000))
    }

    @Test("guarantee 1: the token stays the same when the holder extends the lease or claims it again")
    func keepsToken() {
        var scene = Scene()
        scene.claim(by: "x")
        #expect(scene.extend(by: "x", for: 9_000, clock: 1_000) == granted("x", 1, 9_000))
        #expect(scene.claim(by: "x", for: 20_000, clock: 2_000) == granted("x", 1, 20_000))
        scene.revoke(by: "x")
        #expect(scene.claim(by: "x") == granted("x", 2, 5_000))
    }

    @Test("programs with the same name and different instances never hold a lease at the same time")
    func instances() {
        var scene = Scene()
        let (first, second) = (Holder("cron", instance: "1"), Holder("cron", instance: "2"))
        #expect(scene.claim(by: first) == granted(first, 1, 5_000))
        #expect(scene.claim(by: first) == granted(first, 1, 5_000))
        #expect(scene.claim(by: second) == held(first, 1, 5_000))
        #expect(scene.claim(by: "cron") == held(first, 1, 5_000), "the name alone is another holder")
        #expect(scene.extend(by: second) == held(first, 1, 5_000))
        #expect(scene.revoke(by: second) == .notHeld)
        #expect(scene.revoke(by: first) == .revoked)
        #expect(scene.claim(by: second) == granted(second, 2, 5_000))
    }

    @Test("an operation for a certain token has no effect on a later tenure")
    func tokens() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.revoke(by: "a")
        scene.claim(by: "a")
        func apply(_ command: LeaseCommand, token: UInt64) -> OperationResult {
            var operation = scene.operation(command)
            operation.token = FencingToken(token)
            return scene.apply(operation).0
        }
        for command: LeaseCommand in [
            .extend(key("db"), holder: "a", milliseconds: 9_000), .revoke(key("db"), holder: "a", force: false),
            .revoke(key("db"), holder: nil, force: true),
        ] {
            #expect(apply(command, token: 1) == .notHeld)
        }
        #expect(apply(.extend(key("db"), holder: "a", milliseconds: 9_000), token: 2) == granted("a", 2, 9_000))
        #expect(apply(.revoke(key("db"), holder: nil, force: true), token: 2) == .revoked)
    }

    @Test("the instance of a holder has the same limits as its name")
    func instanceLimits() {
        var scene = Scene()
        for instance in ["", "a\u{1F}b", "a\n", String(repeating: "i", count: 511)] {
            let result = scene.claim(by: Holder("x", instance: instance))
            guard case .invalid = result else {
                Issue.record("\(instance.debugDescription): \(result)")
                continue
            }
        }
        let longest = Holder("x", instance: String(repeating: "i", count: 510))
        #expect(scene.claim(by: longest) == granted(longest, 1, 5_000))
    }

    @Test("guarantee 1: holders and keys are compared by their bytes, not by Unicode equivalence")
    func bytesDecide() {
        var scene = Scene()
        let (composed, decomposed) = ("caf\u{e9}", "cafe\u{301}")
        scene.claim(by: Holder(composed))
        #expect(scene.claim(by: Holder(decomposed)) == held(Holder(composed), 1, 5_000))
        #expect(scene.claim(composed, by: "x") == granted("x", 2, 5_000))
        #expect(scene.claim(decomposed, by: "y") == granted("y", 3, 5_000))
        #expect(key(composed) != key(decomposed))
    }

    @Test("guarantee 2: an extend or a repeated claim never shortens a lease")
    func neverShortens() {
        var scene = Scene()
        scene.claim(by: "x", for: 10_000)
        #expect(scene.extend(by: "x", for: 2_000, clock: 1_000) == granted("x", 1, 9_000))
        #expect(scene.claim(by: "x", for: 2_000, clock: 2_000) == granted("x", 1, 8_000))
        #expect(scene.state.lease(key("db"))?.end == at(10_000))
    }

    @Test("guarantee 2: a lease is held until the last millisecond of its time")
    func lastsAtLeast() {
        var scene = Scene()
        scene.claim(by: "x", for: 5_000, clock: 1_000)
        #expect(scene.state.nextExpiry == at(6_001))
        #expect(scene.tick(6_000).isEmpty)
        #expect(scene.claim(by: "y", clock: 6_000) == held("x", 1, 0))
        #expect(scene.tick(6_001) == [.expired(key("db"), holder: "x", token: FencingToken(1))])
        #expect(scene.state.lease(key("db")) == nil)
        #expect(scene.state.nextExpiry == nil)
    }

    @Test("guarantee 2: global time does not go back if a batch has an earlier clock value")
    func clockGoesBack() {
        var scene = Scene()
        scene.claim(by: "x", clock: 9_000)
        scene.tick(3_000)
        #expect(scene.state.globalTime == at(9_000))
        #expect(scene.claim(by: "y", clock: 4_000) == held("x", 1, 5_000))
    }

    @Test("guarantee 2: durations under 2 s and over 24 h are invalid")
    func durations() {
        var scene = Scene()
        for milliseconds: UInt64 in [1, 1_999, 86_400_001, .max] {
            for result in [scene.claim(by: "x", for: milliseconds), scene.extend(by: "x", for: milliseconds)] {
                guard case .invalid(let reason) = result else {
                    Issue.record("\(milliseconds) ms gave \(result)")
                    continue
                }
                #expect(reason.contains("\(milliseconds) ms"))
            }
        }
        #expect(scene.state.count == 0)
        #expect(scene.claim("a", by: "x", for: 2_000) == granted("x", 1, 2_000))
        #expect(scene.claim("b", by: "x", for: 86_400_000) == granted("x", 2, 86_400_000))
    }

    @Test("leases expire before the operations of the same batch, so that a claim can be granted")
    func expiryFirst() {
        var scene = Scene()
        scene.claim(by: "x")
        let (result, events) = scene.apply(
            scene.operation(.claim(key("db"), holder: "y", milliseconds: 5_000)),
            clock: 5_001
        )
        #expect(result == granted("y", 2, 5_000))
        #expect(
            events == [
                .expired(key("db"), holder: "x", token: FencingToken(1)),
                .claimed(key("db"), holder: "y", token: FencingToken(2)),
            ]
        )
    }

    @Test("extending a free or expired lease returns `notHeld`")
    func extendOfFree() {
        var scene = Scene()
        #expect(scene.extend(by: "x") == .notHeld)
        scene.claim(by: "x")
        #expect(scene.extend(by: "x", clock: 5_001) == .notHeld)
    }

    @Test("an extension and a repeated claim cause no event")
    func noEvents() {
        var scene = Scene()
        scene.claim(by: "x")
        #expect(scene.apply(scene.operation(.claim(key("db"), holder: "x", milliseconds: 9_000))).1.isEmpty)
        #expect(scene.apply(scene.operation(.extend(key("db"), holder: "x", milliseconds: 9_000))).1.isEmpty)
    }

    @Test("a new state has no leases and global time 0")
    func start() {
        let state = LeaseState()
        #expect(state.globalTime == .zero)
        #expect(state.count == 0)
        #expect(state.nextExpiry == nil)
        #expect(state.allLeases.isEmpty)
    }
}
