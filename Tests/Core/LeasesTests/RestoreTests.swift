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

}
