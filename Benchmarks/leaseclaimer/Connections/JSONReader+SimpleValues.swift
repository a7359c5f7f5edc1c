import HoldfastWire

// These methods are faster than `value(in:)`, because they allocate no memory. But they read only simple values. If one
// of them returns `nil`, read the whole text again with `JSONValue.parse`.
extension JSONReader {
    /// Skips `text` if exactly these bytes come next. Returns whether they were skipped.
    @inline(__always)
    mutating func skip(exactly text: StaticString, in bytes: Span<UInt8>) -> Bool {
        let end = self.index + text.utf8CodeUnitCount
        guard end <= bytes.count, bytes.extracting(self.index..<end).equals(text) else {
            return false
        }
        self.index = end
        return true
    }

    /// Reads a key of printable ASCII characters without escapes, and the colon after it. Returns the range of the key,
    /// or `nil` for everything else.
    @inline(__always)
    mutating func plainKey(in bytes: Span<UInt8>) -> Range<Int>? {
        guard let key = self.plainString(in: bytes), self.skip(UInt8(ascii: ":"), in: bytes) else { return nil }
        return key
    }
}

extension Span<UInt8> {
    /// Whether the span contains exactly the UTF-8 bytes of `text`.
    @inline(__always)
    func equals(_ text: StaticString) -> Bool {
        guard self.count == text.utf8CodeUnitCount else { return false }
        // Compare all bytes instead of returning at the first difference. The compiler can then compare a short
        // constant text in a few instructions.
        var difference: UInt8 = 0
        for index in self.indices { difference |= self[index] ^ text.utf8Start[index] }
        return difference == 0
    }
}
