import HoldfastController
import Testing

@Suite struct SuccessionTests {
    private func controller(model: String = "m", cursorBase: UInt64 = 6, at address: String = "a:2")
        -> Succession.Introduction
    {
        Succession.Introduction(model: model, cursorBase: cursorBase, addresses: ["a:1", address])
    }

    private func isReplaced(by other: Succession.Introduction) -> Bool {
        var succession = Succession(model: "m")
        succession.cursorBase = 5
        succession.found(other, at: "a:2")
        return succession.isReplaced
    }

    @Test("only a later cluster with the same model replaces a cluster, and only at the dialled address")
    func rules() {
        #expect(self.isReplaced(by: self.controller()))
        #expect(!self.isReplaced(by: self.controller(model: "other")))
        #expect(!self.isReplaced(by: self.controller(cursorBase: 5)))
        #expect(!self.isReplaced(by: self.controller(cursorBase: 4)))
        #expect(!self.isReplaced(by: self.controller(at: "practice:2")))
    }

    @Test("a controller decides only when it knows the age of its own cluster", arguments: [5, 7] as [UInt64])
    func withoutSnapshot(own: UInt64) {
        var succession = Succession(model: "m")
        succession.found(self.controller(), at: "a:2")
        #expect(!succession.isReplaced)
        succession.cursorBase = own
        #expect(succession.isReplaced == (own == 5))
    }
}
