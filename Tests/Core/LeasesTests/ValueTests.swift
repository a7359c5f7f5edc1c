import Leases
import Testing

@Suite("Values that holders publish")
struct ValueTests {
    @Test("a tenure keeps the value of its claim, which other operations need not repeat", arguments: ["i", nil])
    func tenure(instance: String?) throws {
        var scene = Scene()
        let holder = Holder("a", instance: instance)
        scene.claim(by: Holder("a", instance: instance, value: "host:1"))
        #expect(scene.extend(by: holder) == granted(holder, 1, 5_000))
        #expect(scene.claim(by: Holder("a", instance: instance, value: "host:2")) == granted(holder, 1, 5_000))
        let restored = try LeaseState(decoding: scene.state.encodedSnapshot())
        #expect(try #require(restored.lease(key("db"))).holder.parts == ("a", instance, "host:1"))
        #expect(scene.revoke(by: holder) == .revoked)
    }

    @Test("a candidate in a session publishes its value when it gets the lease")
    func candidate() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.apply(.claim(key("i", namespace: "session"), holder: Holder("b", instance: "i"), milliseconds: 5_000))
        let holder = Holder("b", instance: "i", value: "host:2")
        scene.apply(.candidate(key("db"), holder: holder, milliseconds: 0, priority: 0, requestsHandover: false))
        scene.revoke(by: "a")
        #expect(scene.state.lease(key("db"))?.holder.parts.value == "host:2")
    }

    @Test("name, instance and value can have 510 bytes together", arguments: [508, 509])
    func limit(bytes: Int) {
        var scene = Scene()
        scene.claim(by: Holder("a", instance: "i", value: String(repeating: "x", count: bytes)))
        #expect(scene.state.count == (bytes == 508 ? 1 : 0))
    }

    @Test("only log entries with a value have version 5, and a value in version 4 is invalid as before")
    func versions() throws {
        var scene = Scene()
        func entry(_ holder: Holder) -> [UInt8] {
            let operation = scene.operation(.claim(key("db"), holder: holder, milliseconds: 5_000))
            return LeaseBatch(clock: at(0), operations: [operation]).encoded()
        }
        var bytes = entry(Holder("a", value: "v"))
        #expect(entry("a")[2] == 4 && bytes[2] == 5)
        bytes[2] = 4
        scene.claim(by: "a")
        #expect(try scene.state.apply(entry: bytes).results == [.invalid("holder contains a control character")])
    }
}
