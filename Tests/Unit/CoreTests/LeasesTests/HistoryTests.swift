import Testing

@testable import HoldfastLeases

@Suite struct HistoryTests {
    @Test("the history contains the holder, the token, the dates and the end of each tenure")
    func tenures() throws {
        var scene = Scene()
        func apply(_ commands: [LeaseCommand], clock: UInt64, date: UInt64) {
            let operations = commands.map { scene.operation($0) }
            _ = scene.state.apply(LeaseBatch(clock: at(clock), date: date, operations: operations, version: 9))
        }
        // With this version, the tokens are consecutive.
        scene.version = 9
        scene.tick(1)
        apply([.claim(key("db"), holder: "a", milliseconds: 2_000)], clock: 0, date: 100)
        apply([.claim(key("other"), holder: "x", milliseconds: 2_000)], clock: 2_002, date: 200)
        apply([.claim(key("db"), holder: "b", milliseconds: 2_000)], clock: 2_002, date: 300)
        apply([.revoke(key("db"), holder: "b", force: false)], clock: 2_002, date: 400)
        apply([.claim(key("db"), holder: "c", milliseconds: 2_000)], clock: 2_002, date: 500)
        let expected = [
            Tenure(holder: "a", token: FencingToken(1), start: 100, end: 200, reason: .expired),
            Tenure(holder: "b", token: FencingToken(3), start: 300, end: 400, reason: .revoked, isReleased: true),
            Tenure(holder: "c", token: FencingToken(4), start: 500),
        ]
        #expect(scene.state.history.tenures(of: key("db"), current: scene.state.lease(key("db"))) == expected)
        #expect((1...5).map { scene.state.history.start(of: FencingToken($0)) } == [100, 200, 300, 500, nil])
        let restored = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(restored.history.tenures(of: key("db"), current: nil) == expected)
        #expect(restored.encodedSnapshot() == scene.state.encodedSnapshot())
    }

    @Test("the history of a held lease contains the current tenure, even if the beginning is not stored any more")
    func current() {
        var scene = Scene()
        scene.claim(by: "a")
        let lease = scene.state.lease(key("db"))
        #expect(LeaseHistory().tenures(of: key("db"), current: lease) == [Tenure(holder: "a", token: FencingToken(1))])
    }

    @Test(
        "a quiet lease keeps its tenure next to a busy one, and next to many leases of another model",
        arguments: [false, true]
    )
    func limit(isOtherModel: Bool) {
        var history = LeaseHistory()
        history.append(.claimed(key("quiet"), holder: "a", token: FencingToken(1)), date: 1)
        history.append(.revoked(key("quiet"), holder: "a", token: FencingToken(1)), date: 2)
        #expect(!history.mayLackEntries(of: "model"))
        for number in 2...UInt64(2 * LeaseLimits.historyEntries) {
            let other = isOtherModel ? LeaseKey(namespace: "lease", model: "other", name: "\(number)") : key("busy")
            history.append(.claimed(other, holder: "b", token: FencingToken(number)), date: number)
        }
        #expect(
            history.mayLackEntries(of: "model") != isOtherModel && history.mayLackEntries(of: "other") == isOtherModel
                && history.entries.count <= LeaseLimits.historyEntries
        )
        #expect(
            history.tenures(of: key("quiet"), current: nil) == [
                Tenure(holder: "a", token: FencingToken(1), start: 1, end: 2, reason: .revoked)
            ]
        )
    }
}
