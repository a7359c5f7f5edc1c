import Testing

@testable import HoldfastLeases

/// Tests the text functions that read eight bytes at a time. The tests try texts of every length, and change the byte
/// at every position.
@Suite struct TextTests {
    private func texts(ofLength length: Int, with byte: UInt8) -> [String] {
        (0..<length).map { position in
            String(decoding: (0..<length).map { $0 == position ? byte : UInt8(ascii: "m") }, as: UTF8.self)
        }
    }

    @Test("texts are ordered by their bytes, and different texts have different hashes")
    func order() {
        let texts = (0...18).flatMap { self.texts(ofLength: $0, with: 0x61) + self.texts(ofLength: $0, with: 0x7a) }
        let sorted = texts.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
        #expect(texts.sorted { $0.compareBytes(with: $1) < 0 } == sorted)
        #expect(Set(texts.map { key($0).stableHash }).count == texts.count)
    }

    @Test("a control character is found at each position", arguments: 1...25)
    func controlCharacters(length: Int) {
        #expect(self.texts(ofLength: length, with: 0x1e).allSatisfy { Holder(text: $0).parts.value != nil })
        #expect(self.texts(ofLength: length, with: 0x7f).allSatisfy { LeaseLimits.violation(of: $0, as: "") != nil })
        #expect(self.texts(ofLength: length, with: 0x20).allSatisfy { LeaseLimits.violation(of: $0, as: "") == nil })
    }
}
