import Testing

@testable import HoldfastLeases

/// Tests `LeaseCommand.resolve`, with which a client finds out whether another operation was applied. The result
/// *never* means that this operation was not applied. If it arrives later, it is rejected.
///
/// Some tests use *covered* operations. These are extensions that were replaced by another extension of the same lease.
@Suite struct ResolveTests {
    private func claim(_ low: UInt64, notAfter: UInt64 = 8_000, by holder: Holder = "x") -> LeaseOperation {
        LeaseOperation(
            id: OperationID(high: 1, low: low),
            notAfter: at(notAfter),
            command: .claim(key("db"), holder: holder, milliseconds: 5_000)
        )
    }

    private func resolve(_ operation: LeaseOperation, _ scene: inout Scene, clock: UInt64) -> OperationResult {
        scene.apply(
            .resolve(operation.command.key ?? key("db"), operation.id, notAfter: operation.notAfter),
            clock: clock
        )
    }

    @Test("guarantee 3: resolving an applied operation returns its result with the remaining time")
    func applied() {
        var scene = Scene()
        let claim = self.claim(1)
        _ = scene.apply(claim)
        #expect(self.resolve(claim, &scene, clock: 1_000) == .resolved(.applied(granted("x", 1, 4_000))))
        scene.revoke(by: "x")
        #expect(self.resolve(claim, &scene, clock: 1_000) == .resolved(.applied(granted("", 1, 0))))
    }

    @Test("guarantee 3: an operation that was resolved before it arrived is never applied")
    func poisoned() {
        var scene = Scene()
        var claim = self.claim(1)
        #expect(self.resolve(claim, &scene, clock: 1_000) == .resolved(.never))
        for clock: UInt64 in [1_000, 8_000, 8_001, 18_000] {
            #expect(scene.apply(claim, clock: clock).0 == .expired)
            #expect(self.resolve(claim, &scene, clock: clock) == .resolved(.never))
        }
        claim.notAfter = at(60_000)
        #expect(scene.apply(claim, clock: 18_000).0 == .expired, "a later notAfter does not make it valid again")
        #expect(scene.apply(claim, clock: 60_000).0 == .expired)
        #expect(scene.state.count == 0)
    }

    @Test("guarantee 3: an unknown operation resolves to never within the resolve window, and to forgotten later")
    func window() {
        var scene = Scene()
        let claim = self.claim(1, notAfter: 1_000)
        #expect(self.resolve(claim, &scene, clock: 1_001) == .resolved(.never))
        var later = claim
        later.notAfter = at(9_000)
        #expect(scene.apply(later, clock: 1_002).0 == .expired, "never is final, also for a later attempt")
        let other = self.claim(2, notAfter: 1_000)
        #expect(scene.apply(other, clock: 11_000).0 == .expired)
        #expect(self.resolve(other, &scene, clock: 11_001) == .resolved(.forgotten))
        #expect(scene.apply(other, clock: 11_001).0 == .resolved(.forgotten))
        #expect(scene.state.count == 0)
    }

    @Test("an operation with a distant notAfter does not block others when the table is full")
    func distantNotAfter() {
        var scene = Scene()
        scene.state.results.limit = 4
        for number in 0..<3 as Range<UInt64> { _ = scene.apply(self.claim(number)) }
        #expect(scene.apply(self.claim(10, notAfter: 120_000)).0 == .resolved(.forgotten))
        scene.state.results.limit = 100
        #expect(scene.apply(self.claim(11, notAfter: 20_000)).0 != granted("x", 1, 5_000))
        #expect(scene.apply(self.claim(12, notAfter: 20_001)).0 == granted("x", 1, 5_000))
    }

    @Test("a resolve that is rejected because the table is full does not block operations")
    func resolveWithoutRoom() {
        var scene = Scene()
        scene.state.results.limit = 4
        for number in 0..<3 as Range<UInt64> { _ = scene.apply(self.claim(number)) }
        let unknown = self.claim(10)
        guard case .refused = self.resolve(unknown, &scene, clock: 0) else {
            Issue.record("a resolve used the capacity that is reserved for urgent operations")
            return
        }
        #expect(scene.revoke(by: "x") == .revoked)
        scene.state.results.limit = 100
        #expect(scene.apply(unknown).0 == granted("x", 2, 5_000))
    }

    @Test(
        "guarantee 3: a result is stored for the whole time in which an unknown operation resolves to never",
        arguments: 0..<64
    )
    func windowIsLongEnough(offset: UInt64) {
        var scene = Scene()
        let claim = self.claim(1, notAfter: 1_000 + offset)
        _ = scene.apply(claim, clock: 500)
        guard case .resolved(.applied) = self.resolve(claim, &scene, clock: 11_000 + offset) else {
            Issue.record("the result was removed too early")
            return
        }
        scene.tick(11_001 + offset + 64)
        #expect(self.resolve(claim, &scene, clock: 0) == .resolved(.forgotten))
    }

    @Test("guarantee 3: an operation that was rejected because of a limit is not applied when it is repeated")
    func refused() throws {
        var scene = Scene()
        for number in 0..<LeaseLimits.pinsPerKey { scene.pin(by: "p\(number)") }
        let pin = scene.operation(.pin(key("db"), entity: "one more"))
        guard case .refused = scene.apply(pin).0 else {
            Issue.record("a pin above the limit was accepted")
            return
        }
        scene.unpin(by: nil)
        guard case .refused = scene.apply(pin).0 else {
            Issue.record("a rejected pin was accepted later")
            return
        }
        let refusal = scene.apply(pin).0
        #expect(self.resolve(pin, &scene, clock: 0) == .resolved(.denied(refusal)))
        #expect(scene.state.pins(key("db")).isEmpty)
    }

    @Test(
        "guarantee 3: when the table of results is nearly full, claims are rejected first, then extensions, then all operations"
    )
    func full() throws {
        var scene = Scene()
        scene.state.results.limit = 160
        for number in 0..<120 as Range<UInt64> {
            #expect(scene.apply(self.claim(number)).0 == granted("x", 1, 5_000))
        }
        let late = self.claim(1_000, notAfter: 9_000)
        let rejection = OperationResult.refused(OperationResult.Limit.results)
        #expect(scene.apply(late).0 == rejection)
        for _ in 0..<30 { #expect(scene.extend(by: "x") == granted("x", 1, 5_000)) }
        #expect(scene.extend(by: "x") == .resolved(.forgotten))
        let own = LeaseKey(namespace: "singular-controller", model: "m", name: "c")
        #expect(scene.apply(.claim(own, holder: "c", milliseconds: 5_000)) == granted("c", 2, 5_000))
        for _ in 0..<9 { #expect(scene.revoke("none", by: "x") == .notHeld) }
        #expect(scene.revoke("none", by: "x") == .resolved(.forgotten))
        #expect(self.resolve(self.claim(2_000), &scene, clock: 0) == rejection)
        #expect(self.resolve(self.claim(3), &scene, clock: 0) == .resolved(.applied(granted("x", 1, 5_000))))

        // Let the table store more results. New operations are then accepted again. But `late`, which was rejected
        // because the table was full, is still rejected.
        scene.state.results.limit = 1_000
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(scene.apply(late, clock: 6_000).0 == rejection)
        #expect(scene.apply(self.claim(1_001, notAfter: 9_001), clock: 6_000).0 == granted("x", 3, 5_000))
    }

    @Test("a resolve with a notAfter too far ahead is invalid, and an expired one changes nothing")
    func lateResolve() {
        var scene = Scene()
        let far = self.claim(1, notAfter: LeaseLimits.notAfterHorizonMilliseconds + 1)
        guard case .invalid = self.resolve(far, &scene, clock: 0) else {
            Issue.record("the resolve was accepted")
            return
        }
        let claim = self.claim(2)
        let resolve = LeaseOperation(
            id: OperationID(high: 2, low: 0),
            notAfter: at(1_000),
            command: .resolve(key("db"), claim.id, notAfter: claim.notAfter)
        )
        #expect(scene.apply(resolve, clock: 1_001).0 == .expired)
        #expect(scene.apply(claim, clock: 1_001).0 == granted("x", 1, 5_000))
    }

    @Test("guarantee 3: a resolve that is itself very late expires, and does not report a stored result as forgotten")
    func lateQuestion() {
        var scene = Scene()
        var question = scene.operation(.resolve(key("a"), OperationID(high: 9, low: 9), notAfter: at(30_000)))
        question.notAfter = at(1_000)
        #expect(scene.apply(question, clock: 20_000).0 == .expired)
    }
}
