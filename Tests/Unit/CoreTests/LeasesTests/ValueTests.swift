import HoldfastLeases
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
}
