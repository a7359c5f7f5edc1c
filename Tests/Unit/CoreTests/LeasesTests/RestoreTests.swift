import Testing

@testable import HoldfastLeases

@Suite struct RestoreTests {
    @Test("a restored lease keeps its holder and its pins, and gets a larger token")
    func contents() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.pin(by: "operator")
        scene.state = scene.state.restored(Founding(date: 0, tokensAbove: 1 << 50, salt: 0), backupDate: 0)
        scene.tick(3_600_000)
        #expect(scene.state.pins(key("db")) == ["operator"])
        #expect(scene.state.allLeases.map { "\($0.1.holder.name) \($0.1.token.rawValue)" } == ["a \(1 << 50 + 1)"])
    }

    private static func members(_ hosts: String...) -> [Restoration.Predecessor] {
        hosts.map { Restoration.Predecessor(address: "\($0):1", peerAddress: "\($0):2") }
    }

    private func restore(_ scene: inout Scene, members: [Restoration.Predecessor] = []) throws {
        let state = scene.state.restored(Founding(date: 0, salt: 0), backupDate: 0, members: members)
        scene.state = try LeaseState(decoding: state.encodedSnapshot())
    }

    @Test("guarantee 1: a restored cluster grants nothing, not even to its holders, until it is open and has waited")
    func closed() throws {
        var scene = Scene()
        scene.claim(by: "a", for: 600_000)
        try self.restore(&scene)
        let early = scene.operation(.claim(key("free"), holder: "b", milliseconds: 5_000))
        let candidacy = LeaseCommand.candidate(
            key("db"),
            holder: "b",
            milliseconds: 5_000,
            priority: 9,
            requestsHandover: true
        )
        for result in [scene.apply(early).0, scene.claim(by: "a"), scene.extend(by: "a"), scene.apply(candidacy)] {
            #expect(result == .closed(.untilOpened))
        }
        #expect(scene.extend("free", by: "a") == .notHeld && scene.pin(by: "operator") == .pinned(true))
        #expect(scene.state.candidateCount == 0)

        // The second command replaces the wait of the first.
        for wait in [1_000, 9_000] as [UInt64] {
            #expect(scene.apply(.changeRestoration(.open(waitMilliseconds: wait))) == .accountChanged)
        }
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(scene.claim("free", by: "b", clock: 8_999) == .closed(.waiting(milliseconds: 1)))
        scene.tick(9_000)
        #expect(scene.apply(early).0 == .closed(.waiting(milliseconds: 0)), "a refusal is final")
        #expect(scene.apply(.changeRestoration(.open(waitMilliseconds: 1_000))) == .notHeld)
        scene.claim("free", by: "c")
        #expect(scene.state.lease(key("free"))?.holder == "c")
    }

    @Test("guarantee 1: a cluster that has met another one grants nothing, not even to a candidate, until it is opened")
    func closing() throws {
        var scene = Scene()
        scene.claim(by: "a", for: 5_000)
        scene.apply(.candidate(key("db"), holder: "b", milliseconds: 60_000, priority: 0, requestsHandover: false))
        let rival = Self.members("x", "y")
        for _ in 1...2 { #expect(scene.apply(.changeRestoration(.close(rival: rival))) == .accountChanged) }
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(
            scene.extend(by: "a") == .closed(.byRival(address: "x:1"))
                && scene.state.restoration?.oldClusters == [rival]
        )
        scene.tick(6_000)
        #expect(scene.state.count == 0)

        scene.apply(.changeRestoration(.open(waitMilliseconds: 1_000, forced: ["x:2", "y:2"])))
        scene.apply(.changeRestoration(.open(waitMilliseconds: 0)))
        scene.apply(.changeRestoration(.predecessorEnded(peerAddress: "x:2")))
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(scene.state.closed == nil && scene.state.restoration?.forced == ["y:2"])
        scene.apply(.changeRestoration(.close(rival: rival)))
        #expect(scene.state.restoration?.forced == [], "an old consent must not outlast a closing")
    }

    @Test("a cluster that a newer one has closed keeps its tokens above that one's, however long it runs")
    func tokensAfterMeeting() {
        let start: UInt64 = 1_800_000_000_000
        var older = LeaseState(Founding(date: start * 1_000, salt: 0))
        var newer = older.restored(Founding(date: (start + 86_400_000) * 1_000, salt: 0), backupDate: start * 1_000)
        _ = newer.apply(LeaseBatch(clock: .zero, date: start + 86_400_000, operations: []))
        let close = Restoration.Change.close(rival: Self.members("x"), lastToken: newer.lastToken.rawValue)
        let operation = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: at(5_000),
            command: .changeRestoration(close)
        )
        _ = older.apply(LeaseBatch(clock: .zero, date: start + 86_460_000, operations: [operation]))
        for days in [2, 400] as [UInt64] {
            let batch = LeaseBatch(clock: .zero, date: start + days * 86_400_000, operations: [])
            _ = (older.apply(batch), newer.apply(batch))
            #expect(older.lastToken > newer.lastToken)
        }
    }

    @Test("an entry of version 10 can neither close a cluster nor force its opening")
    func olderFormats() throws {
        for change in [Restoration.Change.close(rival: Self.members("x")), .open(waitMilliseconds: 1, forced: ["x:2"])]
        {
            let operation = LeaseOperation(
                id: OperationID(high: 1, low: 1),
                notAfter: .zero,
                command: .changeRestoration(change)
            )
            var batch = LeaseBatch(clock: .zero, operations: [operation], version: 11)
            #expect(try LeaseBatch(decoding: batch.encoded()) == batch)
            batch.version = 10
            #expect(throws: LeaseCodecError.self) { try LeaseBatch(decoding: batch.encoded()) }
        }
    }

    @Test("a holder with a token from before the restore is told so, and can release the lease without the token")
    func oldHolder() throws {
        var scene = Scene()
        scene.claim(by: "a", for: 600_000)
        let old = try #require(scene.state.lease(key("db"))).token
        try self.restore(&scene)
        func extend(with token: FencingToken) -> OperationResult {
            var operation = scene.operation(.extend(key("db"), holder: "a", milliseconds: 5_000))
            operation.token = token
            return scene.apply(operation).0
        }
        let new = try #require(scene.state.lease(key("db"))).token
        #expect(extend(with: old) == .heldBeforeRestore)
        #expect(scene.apply(.revoke(key("db"), holder: "a", force: false)) == .revoked)
        #expect(extend(with: new) == .notHeld)
    }

    @Test("the leases of a backup do not count as holders")
    func holders() throws {
        var scene = Scene()
        #expect(!scene.state.hasHolders)
        scene.claim(by: "a", for: 600_000)
        #expect(scene.state.hasHolders)
        try self.restore(&scene)
        #expect(!scene.state.hasHolders)
        scene.apply(.changeRestoration(.open(waitMilliseconds: 0)))
        scene.claim("new", by: "b")
        #expect(scene.state.hasHolders)
    }

    @Test("a cluster has served for a minute unless it lacked a leader for 15 s more than its longest silence")
    func service() throws {
        var state = LeaseState(Founding(date: 0, salt: 0))
        let rows: [(clock: UInt64, leaderless: UInt64, hasServed: Bool)] = [
            (0, 0, false), (59_999, 0, false), (60_000, 0, true), (61_000, 75_000, true), (62_000, 150_001, false),
            (121_999, 150_001, false), (122_000, 150_001, true),
        ]
        for row in rows {
            let date = 1_800_000_000_000 + row.clock + row.leaderless
            _ = state.apply(LeaseBatch(clock: GlobalTime(milliseconds: row.clock), date: date, operations: []))
            state = try LeaseState(decoding: state.encodedSnapshot())
            #expect(state.hasServedForAMinute == row.hasServed, "\(row)")
        }
    }

    @Test("the wait can last as long as the longest lease")
    func longestWait() throws {
        var scene = Scene()
        #expect(scene.apply(.changeRestoration(.open(waitMilliseconds: 5))) == .notHeld && scene.state.closed == nil)
        try self.restore(&scene)
        scene.apply(.changeRestoration(.open(waitMilliseconds: LeaseLimits.longest + 1)))
        #expect(scene.state.closed == .untilOpened)
        scene.apply(.changeRestoration(.open(waitMilliseconds: LeaseLimits.longest)))
        #expect(scene.state.closed == .waiting(milliseconds: LeaseLimits.longest))
    }

    @Test(
        "old controllers are called until too few are left for a majority, or for 30 days, also after another restore"
    )
    func predecessors() throws {
        var scene = Scene()
        func toEnd(reused: String = "", at time: UInt64 = 0) -> String {
            let all = scene.state.restoration?.predecessorsToEnd(at: GlobalTime(milliseconds: time)) {
                $0.address == "\(reused):1"
            }
            return String((all ?? []).compactMap(\.address.first).sorted())
        }
        try self.restore(&scene, members: Self.members("a", "b", "c"))
        scene.apply(.changeRestoration(.open(waitMilliseconds: 0)))
        #expect(toEnd() == "abc" && toEnd(reused: "a") == "bc")
        #expect(toEnd(at: Restoration.callingPeriod - 1) == "abc" && toEnd(at: Restoration.callingPeriod) == "")
        scene.apply(.changeRestoration(.predecessorEnded(peerAddress: "b:2")))
        #expect(toEnd() == "ac" && toEnd(reused: "a") == "")

        try self.restore(&scene, members: Self.members("x"))
        #expect(toEnd() == "acx")
        scene.apply(.changeRestoration(.predecessorEnded(peerAddress: "c:2")))
        #expect(toEnd() == "x")
    }

    @Test("exactly half of the old controllers are still called, because one of the others may not have been a voter")
    func halfOfThePredecessors() throws {
        var scene = Scene()
        func toEnd() -> Int? { scene.state.restoration?.predecessorsToEnd(at: .zero) { _ in false }.count }
        try self.restore(&scene, members: Self.members("a", "b", "c", "d"))
        for host in ["a", "b"] { scene.apply(.changeRestoration(.predecessorEnded(peerAddress: "\(host):2"))) }
        #expect(toEnd() == 2)
        scene.apply(.changeRestoration(.predecessorEnded(peerAddress: "c:2")))
        #expect(toEnd() == 0)
    }

    @Test("a state keeps a limited number of old clusters and members")
    func limits() throws {
        var scene = Scene()
        let members = (0...Restoration.limit).flatMap { Self.members("\($0)") }
        for _ in 0...Restoration.limit { try self.restore(&scene, members: members) }
        let counts = scene.state.restoration?.oldClusters.map(\.count)
        #expect(counts == Array(repeating: Restoration.limit, count: Restoration.limit))
    }
}
