import Testing

@testable import HoldfastLeases

/// Tests leases that last as long as a session.
@Suite struct SessionTests {
    private let holder = Holder("app", instance: "s1")

    /// Opens the session `s1`, or extends it.
    @discardableResult
    private func open(
        _ scene: inout Scene,
        _ name: String = "s1",
        for milliseconds: UInt64 = 10_000,
        clock: UInt64 = 0
    ) -> OperationResult {
        let session = key(name, namespace: LeaseNamespace.session)
        return scene.apply(
            .claim(session, holder: Holder("app", instance: name), milliseconds: milliseconds),
            clock: clock
        )
    }

    private func claim(_ scene: inout Scene, _ name: String, clock: UInt64 = 0) -> OperationResult {
        scene.claim(name, by: self.holder, for: 0, clock: clock)
    }

    private func claimMany(_ count: Int, _ scene: inout Scene) {
        let claims = (0..<count).map {
            scene.operation(.claim(key("lease-\($0)"), holder: self.holder, milliseconds: 0))
        }
        _ = scene.state.apply(LeaseBatch(clock: .zero, operations: claims))
    }

    @Test("an ended session and its leases cannot be extended while the leases are still being removed")
    func endingSession() {
        var scene = Scene()
        self.open(&scene)
        self.claimMany(LeaseLimits.expiriesPerBatch + 1, &scene)
        let session = key("s1", namespace: LeaseNamespace.session)
        _ = scene.apply(.revoke(session, holder: self.holder, force: false), clock: 0)
        #expect(scene.state.lease(session) != nil)
        for key in [session, key("lease-0"), key("lease-\(LeaseLimits.expiriesPerBatch)")] {
            var copy = scene
            #expect(copy.apply(.extend(key, holder: self.holder, milliseconds: 5_000), clock: 0) == .notHeld)
        }
    }

    @Test("a lease in a session lasts as long as the session, and needs no extension of its own")
    func duration() {
        var scene = Scene()
        #expect(self.claim(&scene, "a") == .noSession)
        self.open(&scene)
        #expect(self.claim(&scene, "a") == granted(self.holder, 2, 10_000, version: 1))
        self.open(&scene, clock: 9_000)
        #expect(scene.state.lease(key("a"))?.remainingMilliseconds == 10_000)
        #expect(scene.tick(19_000).isEmpty)
        #expect(
            scene.tick(19_001) == [
                .expired(key("a"), holder: self.holder, token: FencingToken(2)),
                .expired(key("s1", namespace: "session"), holder: self.holder, token: FencingToken(1)),
            ]
        )
        #expect(scene.state.allLeases.isEmpty)
        #expect(self.claim(&scene, "a") == .noSession)
    }

    @Test("a claim without a duration needs an instance with a session")
    func invalid() {
        var scene = Scene()
        self.open(&scene)
        guard case .invalid = scene.claim("a", by: "app", for: 0) else {
            Issue.record("a holder without an instance has a session")
            return
        }
        #expect(scene.claim("a", by: Holder("app", instance: "s2"), for: 0) == .noSession)
        #expect(self.open(&scene, "s3", for: 0) != granted(Holder("app", instance: "s3"), 2, 0))
        scene.revoke("s1", by: nil)
        scene.apply(.revoke(key("s1", namespace: "session"), holder: nil, force: false))
        #expect(self.claim(&scene, "a") == .noSession, "an operator has revoked the session")
    }

    @Test("when a session is revoked, all its leases are free immediately, except pinned ones")
    func revoked() {
        var scene = Scene()
        self.open(&scene)
        for name in ["a", "b", "c"] { _ = self.claim(&scene, name) }
        scene.pin("b", by: "p")
        #expect(scene.apply(.revoke(key("s1", namespace: "session"), holder: self.holder, force: false)) == .revoked)
        #expect(scene.state.allLeases.map(\.0.name) == ["b"])
        #expect(scene.state.lease(key("b"))?.remainingMilliseconds == 10_000)
        scene.tick(20_000)
        #expect(scene.state.lease(key("b")) != nil)
        scene.unpin("b", by: "p")
        scene.tick(20_000)
        #expect(scene.state.lease(key("b")) == nil)
    }

    @Test(
        "the leases of a closed session count as released, unless an operator has revoked them or the session",
        arguments: [false, true]
    )
    func history(isSessionRevoked: Bool) {
        var scene = Scene()
        self.open(&scene)
        for name in ["a", "b"] { _ = self.claim(&scene, name) }
        let session = key("s1", namespace: LeaseNamespace.session)
        scene.apply(.revoke(isSessionRevoked ? session : key("b"), holder: nil, force: false))
        scene.apply(.revoke(session, holder: self.holder, force: false))
        scene.tick(20_000)
        let tenures = ["a", "b"].flatMap { scene.state.history.tenures(of: key($0), current: nil) }
        #expect(tenures.map(\.reason) == [.revoked, .revoked])
        #expect(tenures.map(\.isReleased) == [!isSessionRevoked, false])
    }

    @Test("the leases of a large session end over several log entries, but are free immediately")
    func largeSession() throws {
        var scene = Scene()
        self.open(&scene)
        let count = LeaseLimits.expiriesPerBatch + 10
        self.claimMany(count, &scene)
        #expect(scene.tick(10_001).count == LeaseLimits.expiriesPerBatch)
        // The first log entry has ended only the newest leases. `lease-0` is the oldest and has not been removed yet,
        // but it must already count as free.
        #expect(scene.state.lease(key("lease-0")) == nil)
        #expect(scene.state.allLeases.map(\.0.name) == ["s1"])
        #expect(scene.state.nextExpiry == scene.state.globalTime)
        #expect(scene.extend("lease-1", by: self.holder) == .notHeld)
        let restored = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(restored.encodedSnapshot() == scene.state.encodedSnapshot())
        #expect(scene.claim("lease-0", by: "other") == granted("other", UInt64(count) + 2, 5_000))
        #expect(scene.tick(10_001).isEmpty)
        #expect(scene.state.allLeases.map(\.0.name) == ["lease-0"])
    }

    @Test("the version of a session changes when its holder loses a lease without revoking it")
    func version() {
        var scene = Scene()
        func version() -> UInt64 {
            if case .granted(let grant) = self.open(&scene) { return grant.sessionVersion }
            return .max
        }
        _ = version()
        for name in ["a", "b", "c"] { _ = self.claim(&scene, name) }
        let first = version()
        scene.revoke("a", by: self.holder)
        #expect(version() == first, "the holder itself has revoked the lease")
        scene.revoke("b", by: nil, force: true)
        let second = version()
        scene.revoke("c", by: nil)
        let third = version()
        // Revoke the session and open a new one with the same name. Its version must differ from all versions of the
        // old session.
        scene.apply(.revoke(key("s1", namespace: LeaseNamespace.session), holder: self.holder, force: false))
        _ = version()
        _ = self.claim(&scene, "a")
        #expect(Set([first, second, third, version()]).count == 4)
    }

    @Test("a replica that has restored a snapshot while a session ends gets the same state as the others")
    func restoredWhileEnding() throws {
        var scene = Scene()
        self.open(&scene)
        let count = LeaseLimits.expiriesPerBatch + 10
        self.claimMany(count, &scene)
        scene.claim("other", by: "x", for: 10_005)
        for name in ["lease-0", "other"] {
            let holder = Holder("candidate of \(name)")
            scene.apply(
                .candidate(key(name), holder: holder, milliseconds: 60_000, priority: 0, requestsHandover: false)
            )
        }
        scene.tick(10_001)
        var restored = try LeaseState(decoding: scene.state.encodedSnapshot())
        let next = LeaseBatch(clock: at(10_010), operations: [])
        #expect(restored.apply(next).events == scene.state.apply(next).events)
        #expect(restored.encodedSnapshot() == scene.state.encodedSnapshot())
    }

    @Test("a lease in a session that an operator revokes ends when the time has passed that the session had then")
    func revoking() {
        var scene = Scene()
        self.open(&scene)
        _ = self.claim(&scene, "a")
        #expect(scene.revoke("a", by: nil, clock: 4_000) == .revoking(remainingMilliseconds: 6_000))
        self.open(&scene, clock: 9_000)
        #expect(scene.state.lease(key("a"))?.remainingMilliseconds == 1_000)
        #expect(scene.tick(10_001) == [.revoked(key("a"), holder: self.holder, token: FencingToken(2))])
    }
}

@Suite struct CandidateTests {
    private func candidate(
        _ holder: Holder,
        priority: UInt8 = 0,
        for milliseconds: UInt64 = 60_000,
        requestsHandover: Bool = false
    ) -> LeaseCommand {
        .candidate(
            key("db"),
            holder: holder,
            milliseconds: milliseconds,
            priority: priority,
            requestsHandover: requestsHandover
        )
    }

    @Test("the log entry that frees a lease grants it to the candidate with the highest priority that waits longest")
    func order() {
        var scene = Scene()
        #expect(scene.apply(self.candidate("a")) == granted("a", 1, 60_000), "the lease was free")
        for (holder, priority) in [("b", 1), ("c", 2), ("d", 2)] as [(Holder, UInt8)] {
            #expect(scene.apply(self.candidate(holder, priority: priority)) == held("a", 1, 60_000))
        }
        // A candidate that repeats its request keeps its position in the queue.
        scene.apply(self.candidate("c", priority: 2))
        var events: [LeaseEvent] = []
        for holder: Holder in ["a", "c", "d", "b"] {
            events += scene.apply(scene.operation(.revoke(key("db"), holder: holder, force: false))).1
        }
        let claimed = events.compactMap { event in
            if case .claimed(_, let holder, let token) = event { "\(holder) \(token.rawValue)" } else { nil }
        }
        #expect(claimed == ["c 2", "d 3", "b 4"])
        #expect(scene.state.lease(key("db")) == nil)
    }

    @Test("a candidate gets a lease that expires, until the end of its candidacy")
    func expiry() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.apply(self.candidate("early", for: 4_000))
        scene.apply(self.candidate("b", for: 8_000))
        #expect(
            scene.tick(5_001) == [
                .expired(key("db"), holder: "a", token: FencingToken(1)),
                .claimed(key("db"), holder: "b", token: FencingToken(2)),
            ]
        )
        #expect(scene.state.lease(key("db"))?.remainingMilliseconds == 2_999)
        #expect(scene.apply(self.candidate("b", for: 8_000)) == granted("b", 2, 8_000))
    }

    /// Queues `holder` for the lease for 60 s, as a standby for the current holder whose fencing token is `token`.
    @discardableResult
    private func standBy(_ scene: inout Scene, _ holder: Holder, token: UInt64, priority: UInt8 = 0) -> OperationResult
    {
        var operation = scene.operation(self.candidate(holder, priority: priority))
        operation.token = FencingToken(token)
        return scene.apply(operation).0
    }

    @Test("a claim as a standby has no effect unless it names the current tenure")
    func standbyForOtherTenure() {
        var scene = Scene()
        #expect(self.standBy(&scene, "b", token: 1) == .notHeld)
        scene.claim(by: "a")
        #expect(self.standBy(&scene, "b", token: 2) == .notHeld && scene.state.candidateCount == 0)
        #expect(self.standBy(&scene, "b", token: 1) == held("a", 1, 5_000) && scene.state.candidateCount == 1)
    }

    @Test("any number of killed standbys block a lease for 4 s, also after a snapshot", arguments: [false, true])
    func killedStandbys(usesSnapshot: Bool) throws {
        var scene = Scene()
        scene.claim(by: "a", for: 30_000)
        for holder: Holder in ["b", "c", "d"] {
            self.standBy(&scene, holder, token: 1, priority: holder == "c" ? 100 : 0)
        }
        scene.apply(self.candidate("alive"))
        if usesSnapshot { scene.state = try LeaseState(decoding: scene.state.encodedSnapshot()) }
        scene.revoke(by: "a", clock: 20_000)
        #expect(scene.state.lease(key("db"))?.holder == "c" && scene.tick(24_000).isEmpty)
        #expect(scene.tick(24_001).last == .claimed(key("db"), holder: "alive", token: FencingToken(3)))
        #expect(scene.state.lease(key("db"))?.remainingMilliseconds == 35_999)
    }

    @Test("a standby keeps its place, even if an earlier short claim arrives late")
    func standbyOrder() {
        var scene = Scene()
        scene.claim(by: "a", for: 30_000)
        for holder: Holder in ["b", "c"] { scene.apply(self.candidate(holder, for: 4_000)) }
        for holder: Holder in ["c", "b"] { self.standBy(&scene, holder, token: 1) }
        scene.apply(self.candidate("b", for: 4_000))
        scene.revoke(by: "a", clock: 20_000)
        #expect(scene.state.lease(key("db"))?.holder == "b")
        #expect(scene.state.lease(key("db"))?.remainingMilliseconds == 4_000)
    }

    @Test("a candidate can withdraw, and is no candidate after the end of its session")
    func withdrawal() {
        var scene = Scene()
        let sessionHolder = Holder("s", instance: "s1")
        let session = key("s1", namespace: LeaseNamespace.session)
        #expect(scene.apply(self.candidate(sessionHolder, for: 0)) == .noSession)
        scene.claim(by: "a")
        #expect(scene.apply(self.candidate(sessionHolder, for: 0)) == .noSession)
        scene.apply(.claim(session, holder: sessionHolder, milliseconds: 5_000))
        scene.apply(self.candidate(sessionHolder, for: 0))
        scene.apply(self.candidate("b"))
        #expect(scene.revoke(by: "b") == .revoked)
        #expect(scene.revoke(by: "b") == .notHeld)
        scene.apply(.revoke(session, holder: sessionHolder, force: false))
        scene.revoke(by: "a")
        #expect(scene.state.lease(key("db")) == nil)
    }

    @Test("a better candidate can request the lease, and the holder keeps it until its granted time has passed")
    func handover() {
        var scene = Scene()
        scene.apply(self.candidate("a", priority: 5, for: 10_000))
        scene.apply(self.candidate("b", priority: 5, requestsHandover: true))
        #expect(scene.extend(by: "a", for: 10_000) == granted("a", 1, 10_000), "the priorities are equal")
        scene.apply(self.candidate("c", priority: 6, requestsHandover: true), clock: 1_000)
        #expect(scene.extend(by: "a") == .revoking(remainingMilliseconds: 9_000))
        #expect(scene.tick(10_001).last == .claimed(key("db"), holder: "c", token: FencingToken(2)))
    }

    @Test("a pinned lease does not have to be handed over")
    func pinned() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.pin(by: "p")
        scene.apply(self.candidate("b", priority: 9, requestsHandover: true))
        #expect(scene.extend(by: "a") == granted("a", 1, 5_000))
    }

    @Test("there is a limit on the number of candidates, and invalid ones are removed when it is reached")
    func limit() {
        var scene = Scene()
        scene.claim(by: "a", for: 60_000)
        for number in 0..<LeaseLimits.candidatesPerLease {
            scene.apply(self.candidate("c\(number)", for: number == 7 ? 2_000 : 30_000))
        }
        #expect(scene.apply(self.candidate("late")) == .refused(OperationResult.Limit.candidates))
        scene.tick(2_000)
        #expect(scene.apply(self.candidate("late")) == held("a", 1, 58_000))
        guard case .invalid = scene.apply(self.candidate("x", priority: 101)) else {
            Issue.record("a priority of 101 is accepted")
            return
        }
    }

    @Test("a snapshot contains the candidates in their order")
    func snapshot() throws {
        var scene = Scene()
        scene.claim(by: "a")
        for holder: Holder in ["z", "b", "m"] { scene.apply(self.candidate(holder, priority: 3)) }
        var restored = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(restored.encodedSnapshot() == scene.state.encodedSnapshot())
        let revoke = LeaseBatch(
            clock: .zero,
            operations: [scene.operation(.revoke(key("db"), holder: "a", force: false))]
        )
        #expect(restored.apply(revoke).events.last == .claimed(key("db"), holder: "z", token: FencingToken(2)))
    }
}
