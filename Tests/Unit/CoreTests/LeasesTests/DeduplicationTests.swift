import HoldfastUtilities
import Testing

@testable import HoldfastLeases

/// Tests that an operation is applied only once, even if it is sent again with the same id. It is never applied after
/// its time limit, `notAfter`.
@Suite struct DeduplicationTests {
    @Test("guarantee 3: a repeated claim returns the first token and is not applied again")
    func claimAgain() {
        var scene = Scene()
        let claim = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
        #expect(scene.apply(claim).0 == granted("x", 1, 5_000))
        let (again, events) = scene.apply(claim, clock: 2_000)
        #expect(again == granted("x", 1, 3_000))
        #expect(events.isEmpty)
        #expect(scene.state.lease(key("db"))?.end == at(5_000))
    }

    @Test("guarantee 3: a claim that is repeated after a revoke does not grant the lease again")
    func noResurrection() {
        var scene = Scene()
        let claim = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
        _ = scene.apply(claim)
        scene.revoke(by: "x")
        #expect(scene.apply(claim).0 == granted("x", 1, 0))
        #expect(scene.state.count == 0)
        scene.claim(by: "x", for: 9_000)
        #expect(scene.apply(claim).0 == granted("x", 1, 0), "the time left belongs to another grant")
    }

    @Test(
        "stored outcomes are found until they expire, however their ids are ordered",
        arguments: 0..<8 as Range<UInt64>
    )
    func consecutiveIDs(seed: UInt64) {
        var (table, random) = (DeduplicationTable(), SeededGenerator(seed: seed))
        var lastIntervals: [OperationID: UInt64] = [:]
        let ids = (0..<1_200).map { OperationID(high: $0 / 600, low: $0 % 600 &- 20) }
        // With odd seeds, choose a late start time to test an overflow. The table counts time in intervals of 64 ms,
        // and the lower 16 bits of this count then wrap around during the test.
        let start: UInt64 = seed.isMultiple(of: 2) ? 0 : 65_536 * 64 - 100_000
        for now in stride(from: start, to: start + 200_000, by: 2_000) {
            table.removeExpired(now: now)
            lastIntervals = lastIntervals.filter { $0.value >= DeduplicationTable.interval(now) }
            let notAfter = now + UInt64.random(in: 0...2, using: &random) * 2_000
            let run = ids.dropFirst(.random(in: 0..<1_200, using: &random)).prefix(.random(in: 1...300, using: &random))
            for id in run where Int.random(in: 0..<20, using: &random) > 0 {
                if lastIntervals[id] == nil {
                    table.insert(.init(id: id, outcome: StoredOutcome(.notHeld), fingerprint: 0, notAfter: notAfter))
                } else {
                    table.prolong(id, to: notAfter)
                }
                lastIntervals[id] = max(lastIntervals[id] ?? 0, DeduplicationTable.lastInterval(notAfter))
            }
            #expect(ids.allSatisfy { table[$0]?.id == (lastIntervals[$0] == nil ? nil : $0) })
            #expect(table.count == lastIntervals.count)
        }
    }

    @Test(
        "full blocks return their entries unchanged, with similar and with distant ids",
        arguments: [1, 100, 256, .max / 600] as [UInt64]
    )
    func fullBlocks(step: UInt64) {
        var table = DeduplicationTable()
        let entries = (0..<600 as Range<UInt64>).map {
            DeduplicationTable.Entry(
                id: OperationID(high: $0 / 300, low: $0 * step),
                outcome: StoredOutcome(.granted, token: FencingToken.largest - $0),
                fingerprint: .max - UInt32($0),
                notAfter: LeaseLimits.notAfterHorizonMilliseconds
            )
        }
        for entry in entries { table.insert(entry) }
        table.removeExpired(now: LeaseLimits.notAfterHorizonMilliseconds + LeaseLimits.resolveWindowMilliseconds)
        #expect(entries.allSatisfy { table[$0.id] == $0 })
    }

    @Test("guarantee 3: two copies in one batch are applied once")
    func sameBatch() {
        var scene = Scene()
        let claim = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
        let applied = scene.state.apply(LeaseBatch(clock: .zero, operations: [claim, claim, claim]))
        #expect(applied.results == Array(repeating: granted("x", 1, 5_000), count: 3))
        #expect(applied.events.count == 1)
    }

    @Test("guarantee 3: a claim that was denied is not granted when it is repeated after the lease has ended")
    func heldStaysHeld() {
        var scene = Scene()
        scene.claim(by: "x")
        let claim = scene.operation(.claim(key("db"), holder: "y", milliseconds: 5_000))
        #expect(scene.apply(claim).0 == held("x", 1, 5_000))
        scene.revoke(by: "x")
        #expect(scene.apply(claim).0 == held("", 1, 0), "the name of the earlier holder is not stored")
        #expect(scene.state.count == 0)
    }

    @Test("guarantee 3: repeated revokes, pins and unpins return the first result and change nothing")
    func otherCommands() {
        var scene = Scene()
        scene.claim(by: "x")
        let revoke = scene.operation(.revoke(key("db"), holder: "x", force: false))
        #expect(scene.apply(revoke).0 == .revoked)
        scene.claim(by: "x")
        #expect(scene.apply(revoke).0 == .revoked)
        #expect(scene.state.count == 1)
        let pin = scene.operation(.pin(key("db"), entity: "p"))
        #expect(scene.apply(pin).0 == .pinned(true))
        scene.unpin(by: "p")
        #expect(scene.apply(pin).0 == .pinned(true))
        #expect(scene.state.pins(key("db")).isEmpty)
    }

    @Test("guarantee 3: an operator's revoke that is sent again returns whether the lease has ended since")
    func operatorRevokeAgain() {
        var scene = Scene()
        scene.claim(by: "x")
        let revoke = scene.operation(.revoke(key("db"), holder: nil, force: false))
        #expect(scene.apply(revoke).0 == .revoking(remainingMilliseconds: 5_000))
        #expect(scene.apply(revoke, clock: 4_000).0 == .revoking(remainingMilliseconds: 1_000))
        #expect(scene.apply(revoke, clock: 5_001).0 == .revoked)
        scene.claim(by: "y", clock: 5_001)
        #expect(scene.apply(revoke, clock: 5_001).0 == .revoked)
        #expect(scene.state.lease(key("db"))?.isRevoking == false)
    }

    @Test("guarantee 3: an operation is never applied after its notAfter")
    func expired() {
        var scene = Scene()
        let claim = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: at(1_000),
            command: .claim(key("db"), holder: "x", milliseconds: 5_000)
        )
        scene.tick(1_001)
        #expect(scene.apply(claim).0 == .expired)
        #expect(scene.apply(claim).0 == .expired)
        #expect(scene.state.count == 0)
        #expect(scene.state.storedResultCount == 0)
    }

    @Test("guarantee 3: an operation can be applied at its notAfter, and its result is stored")
    func atNotAfter() {
        var scene = Scene()
        let claim = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: at(1_000),
            command: .claim(key("db"), holder: "x", milliseconds: 2_000)
        )
        #expect(scene.apply(claim, clock: 1_000).0 == granted("x", 1, 2_000))
        #expect(scene.apply(claim, clock: 1_000).0 == granted("x", 1, 2_000))
        scene.revoke(by: "x")
        for clock: UInt64 in [1_001, 1_200, 6_000, 11_000] {
            #expect(scene.apply(claim, clock: clock).0 == granted("x", 1, 0))
        }
        #expect(scene.state.count == 0)
        #expect(scene.apply(claim, clock: 11_100).0 == .resolved(.forgotten))
    }

    @Test("a repeated operation with a later notAfter prolongs the storage of its result")
    func prolonged() {
        var scene = Scene()
        var claim = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: at(1_000),
            command: .claim(key("db"), holder: "x", milliseconds: 2_000)
        )
        _ = scene.apply(claim)
        claim.notAfter = at(90_000)
        _ = scene.apply(claim, clock: 900)
        scene.revoke(by: "x")
        #expect(scene.apply(claim, clock: 90_000).0 == granted("x", 1, 0))
        #expect(scene.state.count == 0)
        scene.tick(100_100)
        #expect(scene.state.storedResultCount == 0)
    }

    @Test("results are removed after the resolve window, also after a long jump of global time")
    func forgotten() {
        var scene = Scene()
        for number in 0..<500 { scene.claim("l\(number)", by: "x", clock: UInt64(number) * 50) }
        #expect(scene.state.storedResultCount == 500)
        scene.tick(70_000 + 250 * 50)
        #expect((200...300).contains(scene.state.storedResultCount))
        scene.tick(1 << 60)
        #expect(scene.state.storedResultCount == 0)
        #expect(scene.claim("new", by: "x", clock: 1 << 60) == granted("x", 501, 5_000))
        #expect(scene.state.storedResultCount == 1)
    }

    @Test("an operation with a notAfter too far ahead is invalid")
    func horizon() {
        var scene = Scene()
        var claim = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
        for notAfter: UInt64 in [LeaseLimits.notAfterHorizonMilliseconds + 1, .max] {
            claim.notAfter = at(notAfter)
            guard case .invalid(let reason) = scene.apply(claim).0 else {
                Issue.record("notAfter \(notAfter) was accepted")
                continue
            }
            #expect(reason.contains("notAfter"))
        }
        #expect(scene.state.count == 0)
        claim.notAfter = at(LeaseLimits.notAfterHorizonMilliseconds)
        #expect(scene.apply(claim).0 == granted("x", 1, 5_000))
    }

    @Test("a second command with the same id is invalid")
    func reusedID() {
        var scene = Scene()
        var operation = scene.operation(.claim(key("db"), holder: "x", milliseconds: 5_000))
        _ = scene.apply(operation)
        operation.command = .revoke(key("db"), holder: "x", force: false)
        guard case .invalid = scene.apply(operation).0 else {
            Issue.record("the id was accepted twice")
            return
        }
        #expect(scene.state.count == 1)
    }

    @Test("an invalid operation can be corrected and sent with the same id")
    func invalidIsForgotten() {
        var scene = Scene()
        var operation = scene.operation(.claim(key("db"), holder: "x", milliseconds: 1))
        _ = scene.apply(operation)
        #expect(scene.state.storedResult(of: operation.id, key: key("db")) == nil)
        operation.command = .claim(key("db"), holder: "x", milliseconds: 5_000)
        #expect(scene.apply(operation).0 == granted("x", 1, 5_000))
        #expect(scene.state.storedResult(of: operation.id, key: key("db")) == granted("x", 1, 5_000))
    }

}
