import Testing

@testable import HoldfastLeases

@Suite struct RecordTests {
    private func replace(_ name: String = "job", _ previous: String?, _ value: String?, by owner: String = "user-ann")
        -> LeaseCommand
    {
        .replaceRecord(key(name), previous: previous, with: value.map { StoredRecord(value: $0, owner: owner) })
    }

    @Test("a record is replaced only if it has the previous value, and does not affect a lease")
    func replacing() {
        var scene = Scene()
        scene.claim("job", by: "bob")
        let steps: [(String?, String?)] = [
            ("a", "b"), (nil, "a"), (nil, "b"), ("b", "c"), ("a", "\u{E9}"), ("e\u{301}", "c"),
        ]
        #expect(
            steps.map { scene.apply(self.replace("job", $0, $1)) == .accountChanged } == [
                false, true, false, false, true, false,
            ]
        )
        #expect(
            scene.state.frozen.record(key("job"))?.value == "\u{E9}" && scene.state.lease(key("job"))?.holder == "bob"
        )
    }

    @Test("a record counts against its creator until it is removed, and a replacement needs no quota")
    func usage() {
        var scene = Scene()
        let growth = scene.state.growth(by: self.replace("job", nil, "a"))
        scene.apply(self.replace("job", nil, "a"))
        #expect(scene.state.growth(by: self.replace("job", "a", "longer")) == .zero)
        scene.apply(self.replace("job", "a", "longer", by: "user-bob"))
        #expect(
            growth.leases == 1 && scene.state.usage(of: "ann", in: ["model"]) == growth
                && scene.state.bytes == growth.bytes
        )
        scene.apply(self.replace("job", "longer", nil))
        #expect(scene.state.usage(of: "ann", in: ["model"]) == .zero && scene.state.bytes == 0)
    }

    @Test("a log entry, a snapshot and a restore keep a record, and the removal of its model does not")
    func lifetime() throws {
        var scene = Scene()
        let batch = LeaseBatch(clock: at(0), operations: [scene.operation(self.replace("job", nil, "a"))])
        #expect(try LeaseBatch(decoding: batch.encoded()) == batch && batch.oldestVersion == 11)
        scene.apply(.changeModel("team", to: StoredModel(uuid: "model", number: 1, tokensAbove: 0), version: 0))
        scene.apply(self.replace("job", nil, "a"))
        let copy = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(copy.records.byKey == scene.state.records.byKey && copy.bytes == scene.state.bytes)
        #expect(copy.restored(Founding(date: 0, salt: 0), backupDate: 0).frozen.record(key("job"))?.value == "a")
        scene.apply(.changeModel("team", to: nil, version: 1))
        #expect(scene.apply(self.replace("job", nil, "a")) != .accountChanged && scene.state.records.byKey.isEmpty)
    }

    @Test("values and the number of records have limits")
    func limits() {
        var scene = Scene()
        for number in 1..<LeaseLimits.records {
            scene.state.records.set(key("\(number)"), to: .init(value: "a", owner: "ann"))
        }
        let commands = [
            self.replace("last", nil, String(repeating: "x", count: 513)), self.replace("last", nil, ""),
            self.replace("last", nil, String(repeating: "x", count: 512)), self.replace("more", nil, "a"),
            self.replace("1", "a", "b"),
        ]
        #expect(commands.map { scene.apply($0) == .accountChanged } == [false, false, true, false, true])
    }
}
